//! The JSON of requests to `/v1/plan`, which simulates changes, and of the result of a rebalance.

use serde::{Deserialize, Serialize};

use swarm_model::forecast::Move;
use swarm_model::meta::Version;
use swarm_model::service::ServiceSpec;

use super::NodeUpdate;

/// The changes to simulate, in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct PlanRequest {
    /// At least one, at most 100.
    pub changes: Vec<Planned>,
}

/// One change to simulate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub enum Planned {
    /// Create a service.
    #[serde(rename_all = "PascalCase")]
    CreateService {
        /// Its spec.
        spec: Box<ServiceSpec>,
    },
    /// Update a service.
    #[serde(rename_all = "PascalCase")]
    UpdateService {
        /// Name, id or unique prefix of the id.
        service: String,
        /// The change is refused if the service is no longer at this version.
        #[serde(default)]
        version: Option<Version>,
        /// The new spec.
        spec: Box<ServiceSpec>,
    },
    /// Roll back a service.
    #[serde(rename_all = "PascalCase")]
    RollbackService {
        /// Name, id or unique prefix of the id.
        service: String,
        /// A version in the service's history. The default is the last version that ran.
        #[serde(default)]
        to: Option<Version>,
    },
    /// Remove a service.
    #[serde(rename_all = "PascalCase")]
    RemoveService {
        /// Name, id or unique prefix of the id.
        service: String,
    },
    /// Change a node's settings.
    #[serde(rename_all = "PascalCase")]
    UpdateNode {
        /// Id, host name, unique prefix of the id, or self.
        node: String,
        /// The change.
        update: NodeUpdate,
    },
}

/// The result of a rebalance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Rebalanced {
    /// The moves that would be an improvement.
    pub moves: Vec<Move>,
    /// Number of moves that were accepted.
    pub applied: u32,
    /// Number of moves that were refused because the task changed at the same time.
    pub refused: u32,
}
