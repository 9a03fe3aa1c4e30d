//! The input and the output of a translation.

use std::collections::{BTreeMap, BTreeSet};
use swarm_model::edit::Query;
use swarm_model::kind::{Kind, ObjectSpec};
use swarm_model::name::Name;
use swarm_model::object::Declaration as _;
use swarm_model::resource::ResourceSpec;
use swarm_model::service::ServiceSpec;
use swarm_model::view::View;
use swarm_model::volume::VolumeSpec;

use crate::finding::Finding;
use crate::names::Key;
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
    /// The records of the set that `prune` applies to.
    pub members: Vec<Key>,
    /// Whether a workload may refer to a missing ConfigMap, Secret or volume claim. In that case, only a copy of
    /// the workload is stored. The workload's service is created or updated once the missing objects exist.
    pub may_wait: bool,
}

/// The objects to declare and to remove, in one atomic change.
#[derive(Debug, Clone, Default)]
pub struct Changes {
    /// Configs, secrets, volumes, networks and balancers.
    pub objects: Vec<ObjectSpec>,
    /// Services.
    pub services: Vec<ServiceSpec>,
    /// The ids of the services and objects to remove.
    pub removed: BTreeSet<u128>,
    /// The records to store.
    pub resources: Vec<ResourceSpec>,
    /// The records to remove.
    pub removed_resources: Vec<Key>,
    /// The searches whose results the changes were computed from, with their digests.
    pub premises: BTreeMap<Query, u64>,
    /// Warnings about fields that are ignored, or that work differently than in Kubernetes.
    pub warnings: Vec<Finding>,
}

impl Changes {
    /// Makes the changes conditional on the result of `query` in `view`.
    pub fn require(&mut self, view: &View, query: Query) {
        let digest = view.digest(&query);
        self.premises.insert(query, digest);
    }

    /// Keeps only the record of `object`, its history, and its volumes: declaring a volume cancels the deletion of
    /// its claim. All other changes are dropped, so that running workloads are not affected.
    pub fn keep_record_of(&mut self, object: &Object) {
        self.resources.retain(|it| *it.owner.as_ref().unwrap_or(&it.key) == object.key);
        self.objects.retain(|it| it.kind() == Kind::Volume && it.owner().is(&object.key));
        self.services.clear();
        self.removed.clear();
        self.removed_resources.clear();
    }

    /// Drops the volumes that are being deleted, and the warning about a cancelled deletion, so that the deletion
    /// of a claim continues.
    pub fn keep_deletion(&mut self, view: &View) {
        self.objects.retain(|it| {
            let stored = view.object_from(it.home(), it.kind(), it.name().as_str());
            stored.and_then(|it| VolumeSpec::of(&it.spec)).is_none_or(|it| it.released_at.is_none())
        });
        self.warnings.retain(|it| it.reason != DELETION_CANCELLED);
    }
}
