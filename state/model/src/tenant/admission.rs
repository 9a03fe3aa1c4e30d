//! The leader's verdict on a change of a namespace that has settings. The state machine has no rules about
//! policies and quotas: it only compares the numbers on which the verdict rests.

use serde::{Deserialize, Serialize};

use super::amounts::Amounts;
use crate::id::{ObjectId, ServiceId};
use crate::meta::Version;
use crate::namespace::Namespace;

/// The leader's verdict.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Admission {
    /// The change is allowed while these premises hold.
    Granted {
        /// One for each namespace with settings that the change touches.
        charges: Vec<Charge>,
        /// The versions of the services that change.
        services: Vec<(ServiceId, Version)>,
        /// The versions of the objects that change.
        objects: Vec<(ObjectId, Version)>,
    },
    /// The change is not allowed. The command only fetches the answer to an earlier attempt of its request.
    Refused,
}

/// What a change takes of a quota.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Charge {
    /// The namespace.
    pub namespace: Namespace,
    /// The version of the settings that were applied.
    pub version: Version,
    /// What the change adds.
    pub growth: Amounts,
    /// The sum of the namespace's earlier charges, as the leader saw it.
    pub seen: Amounts,
    /// How much other changes may have been charged since then.
    pub slack: Amounts,
}
