//! The question and the answer of a checkup. They are JSON, so nodes of different versions may know different
//! fields.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::namespace::Namespace;
use swarm_model::traffic::AddressRange;
use swarm_model::units::Timestamp;
use swarm_network::control::PeerStatus;
use swarm_network::floating::Standing;

use super::finding::Finding;
use crate::kubeconfig::IssuedKubeconfig;

/// What a node measures.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Question {
    /// The checks of `swarm doctor`.
    Doctor,
    /// The paths to the other nodes.
    Paths,
    /// The sizes of these volumes.
    Volumes(Vec<ObjectId>),
    /// The states of the floating addresses.
    Addresses,
    /// Whether the node could hold these addresses.
    Probe(AddressRange),
    /// The bytes that count towards the storage quotas of these tenants.
    Storage(Vec<Namespace>),
    /// The kubeconfig that the node has issued.
    Kubeconfig,
    /// The state of the HTTP proxy.
    Routes,
    /// The last requests of the HTTP proxy.
    RouteRequests,
}

/// The result. Only the field for the question has entries.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkup {
    /// The findings of `swarm doctor`.
    pub findings: Vec<Finding>,
    /// The paths to the other nodes.
    pub paths: BTreeMap<NodeId, PeerStatus>,
    /// The nodes that the mesh does not reach over UDP, each with its relay, or with `None` for TCP.
    pub detours: BTreeMap<NodeId, Option<NodeId>>,
    /// The states of floating addresses.
    pub addresses: BTreeMap<IpAddr, Standing>,
    /// The bytes of each volume that has a directory on the node.
    pub volumes: Vec<(ObjectId, u64)>,
    /// The bytes of each tenant that the node has measured.
    pub storage: Vec<(Namespace, u64)>,
    /// The node's kubeconfig.
    pub kubeconfig: Option<IssuedKubeconfig>,
    /// The state of the HTTP proxy; `None` if the node is not meant to run one.
    pub routes: Option<RouteReport>,
    /// The last requests of the HTTP proxy.
    pub route_requests: Vec<RouteRequest>,
}

/// The state of a node's HTTP proxy.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteReport {
    /// What keeps it from serving all routes.
    pub problems: Vec<String>,
    /// Names the challenges of ACME that it answers.
    pub challenges: Vec<u64>,
}

/// A finished request to an HTTP route.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct RouteRequest {
    /// When it ended.
    pub time: Timestamp,
    /// The id that the task has got in the header X-Request-Id.
    #[serde(rename = "ID")]
    pub id: String,
    /// The node at which it arrived.
    pub node: String,
    /// The address of its client.
    pub client: String,
    /// Its method, host and path, without the query.
    pub request: String,
    /// Its route; empty if none has matched.
    pub route: String,
    /// The address of the last task that was tried.
    pub task_address: String,
    /// The status of the response; 499 if the client left before.
    pub status: u16,
    /// The time from its head to the end of the response.
    pub duration_ms: u64,
    /// Why the proxy has answered by itself, or has cut the response.
    pub error: String,
}
