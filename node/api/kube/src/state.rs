//! What a translation gets and returns.

use swarm_model::kind::{Kind, ObjectSpec};
use swarm_model::name::Name;
use swarm_model::service::ServiceSpec;

use crate::finding::Finding;
use crate::object::Object;

/// What a user asks for.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// The objects of the files.
    pub objects: Vec<Object>,
    /// Whether they are removed instead of applied.
    pub delete: bool,
    /// The set that new objects belong to.
    pub set: Option<Name>,
    /// Whether the other objects of the set are removed.
    pub prune: bool,
    /// Whether a workload may need a ConfigMap, Secret or claim that does not exist. It is then only recorded, and
    /// its service is created or changed when they are there.
    pub may_wait: bool,
}

/// What a cluster has.
#[derive(Debug, Clone, Default)]
pub struct State {
    /// All secrets (without their contents), volumes, networks and balancers, and the configs with
    /// [`OWNER_LABEL`](crate::OWNER_LABEL).
    pub objects: Vec<ObjectSpec>,
    /// All services.
    pub services: Vec<ServiceSpec>,
    /// The number of nodes.
    pub nodes: usize,
}

/// What has to be declared and removed, all in one change.
#[derive(Debug, Clone, Default)]
pub struct Changes {
    /// Configs, secrets, volumes, networks and balancers.
    pub objects: Vec<ObjectSpec>,
    /// Services.
    pub services: Vec<ServiceSpec>,
    /// What is no longer needed.
    pub removed: Vec<(Kind, Name)>,
    /// The fields that have no effect, or another one than in Kubernetes.
    pub warnings: Vec<Finding>,
}
