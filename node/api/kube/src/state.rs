//! The input and the output of a translation.

use swarm_model::kind::{Kind, ObjectSpec};
use swarm_model::name::Name;
use swarm_model::service::ServiceSpec;

use crate::finding::Finding;
use crate::names::OWNER_LABEL;
use crate::object::Object;

/// The warning for a claim that is applied again while it is being deleted.
pub(crate) const DELETION_CANCELLED: &str =
    "the deletion of the claim is cancelled: it keeps its data";

/// The objects to apply or delete, with the options of the command.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// The objects of the files.
    pub objects: Vec<Object>,
    /// Whether the objects are removed instead of applied.
    pub delete: bool,
    /// The set that new objects belong to.
    pub set: Option<Name>,
    /// Whether to remove the objects of the set that are not in `objects`.
    pub prune: bool,
    /// Whether a workload may refer to a missing ConfigMap, Secret or volume claim. In that case, only a copy of
    /// the workload is stored. The workload's service is created or updated once the missing objects exist.
    pub may_wait: bool,
}

/// The current state of the cluster.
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

/// The objects to declare and to remove, in one atomic change.
#[derive(Debug, Clone, Default)]
pub struct Changes {
    /// Configs, secrets, volumes, networks and balancers.
    pub objects: Vec<ObjectSpec>,
    /// Services.
    pub services: Vec<ServiceSpec>,
    /// The objects to remove.
    pub removed: Vec<(Kind, Name)>,
    /// Warnings about fields that are ignored, or that work differently than in Kubernetes.
    pub warnings: Vec<Finding>,
}

impl Changes {
    /// Keeps only the changes to two configs: the stored copy of `object` (its record), and the history of its pod
    /// templates. Also keeps the volumes of `object`: declaring a volume cancels the deletion of its claim.
    /// All other changes are dropped, so that running workloads are not affected.
    pub fn keep_record_of(&mut self, object: &Object) {
        let own = [object.key.record(), object.key.history()];
        let owner = object.key.owner();
        self.objects.retain(|it| {
            let is_record = it.kind() == Kind::Config && own.contains(it.name());
            is_record || it.kind() == Kind::Volume && it.labels().get(OWNER_LABEL) == Some(&owner)
        });
        self.services.clear();
        self.removed.clear();
    }

    /// Drops the volumes and the warning about a cancelled deletion, so that the deletion of a claim continues.
    pub fn keep_deletion(&mut self) {
        self.objects.retain(|it| it.kind() != Kind::Volume);
        self.warnings.retain(|it| it.reason != DELETION_CANCELLED);
    }
}
