//! Tracks the owner of each native object: the Kubernetes object that it was created from.
//!
//! A native object is one of swarm's own, like a service, a config or a secret. Each Kubernetes object is stored
//! in a config, which is called its record.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::network::NetworkSpec;

use crate::cursor::Cursor;
use crate::names::{Key, NETWORK, OWNER_LABEL, WAITING_LABEL, valid_name};
use crate::native::Native;
use crate::object_index::WORKLOADS;
use crate::state::{Changes, Request, State};

/// The label of the objects that `swarm apply --set` has created. Its value names the set that they belong to.
const SET_LABEL: &str = "swarm.set";

type Id = (Kind, Name);

/// Compares the existing objects with the declared ones, to find name conflicts and unused objects.
pub(crate) struct Ownership<'a> {
    request: &'a Request,
    /// The labels of each existing object.
    existing: BTreeMap<Id, &'a BTreeMap<String, String>>,
    /// The owner of each object that this translation has declared.
    declared: BTreeMap<Id, String>,
}

impl<'a> Ownership<'a> {
    pub(crate) fn new(request: &'a Request, state: &'a State) -> Self {
        let objects = state.objects.iter().map(|it| ((it.kind(), it.name().clone()), it.labels()));
        let services =
            state.services.iter().map(|it| ((Kind::Service, it.name.clone()), &it.labels));
        Self { request, existing: objects.chain(services).collect(), declared: BTreeMap::new() }
    }

    fn label(&self, kind: Kind, name: Name, label: &str) -> Option<&str> {
        self.existing.get(&(kind, name))?.get(label).map(String::as_str)
    }

    /// Whether `--prune` removes this object if the request does not declare it.
    fn is_pruned(&self, kind: Kind, name: Name) -> bool {
        let set = self.request.set.as_ref().filter(|_| self.request.prune);
        set.is_some_and(|set| self.label(kind, name, SET_LABEL) == Some(set.as_str()))
    }

    /// Whether the Kubernetes object `key`, which has a record, is gone after this request. It is gone if the
    /// request deletes or prunes it. It is also gone if the request does not name it and `is_lost` is true.
    pub(crate) fn is_gone(&self, key: &Key) -> bool {
        if self.request.objects.iter().any(|it| it.key == *key) {
            return self.request.delete;
        }
        self.is_pruned(Kind::Config, key.record()) || self.is_lost(key)
    }

    /// Whether the service or balancer that was created from the Kubernetes object `key` has been removed with one
    /// of swarm's own commands.
    pub(crate) fn is_lost(&self, key: &Key) -> bool {
        let is_lost = |kind| self.label(kind, key.native(), OWNER_LABEL) != Some(&key.owner());
        let waits = self.label(Kind::Config, key.record(), WAITING_LABEL).is_some();
        WORKLOADS.contains(&key.kind.as_str()) && is_lost(Kind::Service) && !waits
            || key.kind == "Service" && is_lost(Kind::Balancer)
    }

    /// Notes that the Kubernetes object at `root` declares the object `native`. Refuses the Kubernetes object if
    /// the name of `native` is taken by an object that has another owner or no owner.
    pub(crate) fn declare(&mut self, root: &Cursor<'_>, native: &Native) {
        let (id, own) = (native.id(), root.key().owner());
        let there = self.existing.get(&id).map(|labels| labels.get(OWNER_LABEL).cloned());
        let (kind, name) = &id;
        let reason = match self.declared.insert(id.clone(), own.clone()).map(Some).or(there) {
            Some(Some(owner)) if owner != own => format!("belongs to {owner}:"),
            Some(None) => "exists, and was not made from a manifest: remove it, or".to_owned(),
            Some(Some(_)) | None => return,
        };
        root.get("metadata.name").refuse(format!("{kind} {name} {reason} choose another name"));
    }

    /// The existing objects to remove. Volumes are never removed. `staying` lists the Kubernetes objects that
    /// exist after the request. `changed` lists the Kubernetes objects that were deleted or fully declared again.
    pub(crate) fn unneeded(&self, state: &State, staying: &[&Key], changed: &[&Key]) -> Vec<Id> {
        let records: BTreeSet<Name> = staying
            .iter()
            .flat_map(|key| [key.record(), key.history(), key.pod_metadata()])
            .collect();
        let owners = |keys: &[&Key]| keys.iter().map(|key| key.owner()).collect::<BTreeSet<_>>();
        let (staying, changed) = (owners(staying), owners(changed));
        // A Secret that was deleted while in use leaves its native secrets behind. These native secrets are
        // removed at the next change of a service that uses them.
        let users = state
            .services
            .iter()
            .filter(|it| it.labels.get(OWNER_LABEL).is_some_and(|it| changed.contains(it)));
        let used = users.flat_map(|it| &it.task_template.runtime.program().secrets);
        let used: BTreeSet<&str> = used.map(|it| it.name.as_str()).collect();
        let goes = |id: &Id, owner: &String| match id {
            _ if self.declared.contains_key(id) => false,
            (Kind::Volume, _) => false,
            (Kind::Config, name) if records.contains(name) => false,
            (Kind::Secret, name) if used.contains(name.as_str()) && !staying.contains(owner) => {
                true
            }
            _ => changed.contains(owner),
        };
        let made =
            self.existing.iter().filter_map(|(id, labels)| Some((id, labels.get(OWNER_LABEL)?)));
        made.filter(|(id, owner)| goes(id, owner)).map(|(id, _)| id.clone()).collect()
    }

    /// Declares the pod network if it is needed, and either does not exist or would be removed by `--prune`. All
    /// sets share this network. An existing network is otherwise not declared again, so that it stays in the set
    /// that first created it.
    pub(crate) fn add_network(&self, changes: &mut Changes) {
        let mut programs = changes.services.iter().map(|it| it.task_template.runtime.program());
        let is_needed = changes.objects.iter().any(|it| it.kind() == Kind::Balancer)
            || programs.any(|it| !it.networks.is_empty());
        let name = valid_name(NETWORK);
        let exists = self.existing.contains_key(&(Kind::Network, name.clone()));
        if is_needed && (!exists || self.is_pruned(Kind::Network, name.clone())) {
            let (labels, driver) = Default::default();
            let network = NetworkSpec { name, labels, driver, subnet: None, internal: false };
            changes.objects.insert(0, network.into());
        }
    }
}
