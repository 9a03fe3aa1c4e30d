//! The Kubernetes objects at one moment, for resolving references between them. An object is parsed when it is
//! first read, and each search is noted, so that a write can depend on exactly what it has read.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use elsa::FrozenBTreeMap;
use swarm_model::edit::Query;
use swarm_model::kind::{Declaration as _, Kind};
use swarm_model::name::Name;
use swarm_model::namespace::Home;
use swarm_model::ordering::IntoMap as _;
use swarm_model::resource::{Resource, Resources};
use swarm_model::service::ServiceSpec;
use swarm_model::view::View;
use swarm_model::volume::VolumeSpec;

use crate::cursor::Cursor;
use crate::finding::{Finding, MISSING};
use crate::links;
use crate::names::{Key, Names as _};
use crate::object::{self, Object};

pub(crate) use crate::kinds::WORKLOADS;
pub(crate) use crate::pod_template::{pod_labels, template};

/// What a translation has read of the cluster.
#[derive(Default)]
pub(crate) struct Reads {
    pub(crate) parsed: FrozenBTreeMap<Key, Box<Option<Object>>>,
    pub(crate) queries: RefCell<BTreeSet<Query>>,
}

/// The objects, the state of the cluster, and the problems that the translation has found so far.
pub(crate) struct ObjectIndex<'a> {
    pub(crate) view: &'a View,
    /// The records of the view, or those after a request.
    pub(crate) resources: Resources,
    /// The objects of the request, which replace their records.
    pub(crate) given: BTreeMap<&'a Key, &'a Object>,
    pub(crate) reads: Rc<Reads>,
    pub(crate) findings: RefCell<Vec<Finding>>,
    /// Whether pods may wait for their ConfigMaps, Secrets and images.
    pub(crate) may_wait: bool,
    /// The bytes that all pods, also stored ones, have copied from ConfigMaps and Secrets.
    pub(crate) copied: Cell<usize>,
}

impl<'a> ObjectIndex<'a> {
    /// The objects that `view` stores.
    pub(crate) fn new(view: &'a View) -> Self {
        let (given, reads, findings, may_wait, copied) = Default::default();
        Self { view, resources: view.resources.clone(), given, reads, findings, may_wait, copied }
    }

    pub(crate) fn note(&self, query: Query) {
        self.reads.queries.borrow_mut().insert(query);
    }

    fn root(&self, record: &Resource) -> Option<Cursor<'_>> {
        let (key, parsed) = (&record.spec.key, &self.reads.parsed);
        let parse =
            || parsed.insert(key.clone(), Box::new(object::recorded(key, &record.spec.body)));
        let object = match self.given.get(key) {
            Some(given) => given,
            None => parsed.get(key).unwrap_or_else(parse).as_ref()?,
        };
        Some(Cursor::root(object, &self.findings))
    }

    fn roots<'s>(&'s self, records: impl Iterator<Item = &'s Arc<Resource>>) -> Vec<Cursor<'s>> {
        records.filter(|it| !self.is_lost(&it.spec.key)).filter_map(|it| self.root(it)).collect()
    }

    /// Whether the service or balancer of a recorded object was removed with one of swarm's own commands.
    pub(crate) fn is_lost(&self, key: &Key) -> bool {
        let Some(record) = self.resources.get(key) else { return false };
        let has_balancer =
            || self.view.objects_owned_by(key).any(|it| it.spec.kind() == Kind::Balancer);
        record.spec.primary.is_some()
            && !record.spec.waits
            && !self.given.contains_key(key)
            && self.live(key).is_none()
            && !has_balancer()
    }

    /// One object.
    pub(crate) fn get(&self, key: &Key) -> Option<Cursor<'_>> {
        self.note(Query::Resource(key.clone()));
        self.root(self.resources.get(key)?)
    }

    /// The objects that have a link.
    pub(crate) fn linked(&self, link: &str) -> Vec<Cursor<'_>> {
        self.note(Query::Link(link.to_owned()));
        self.roots(self.resources.linked(link))
    }

    /// The objects of a kind, in one namespace or in all.
    pub(crate) fn of_kind(&self, kind: &str, namespace: Option<&str>) -> Vec<Cursor<'_>> {
        self.note(Query::Kind { kind: kind.to_owned(), namespace: namespace.map(str::to_owned) });
        self.roots(self.resources.of_kind(kind, namespace))
    }

    /// The workloads that the Service or budget at `root` may select.
    pub(crate) fn selectable_by(&self, root: &Cursor<'_>) -> Vec<Cursor<'_>> {
        let namespace = &root.key().namespace;
        let Some(wanted) = links::required_labels(root) else { return Vec::new() };
        let all = wanted.iter().map(|label| links::has(namespace, label)).collect();
        match links::rarest(&self.resources, all) {
            Some(link) => self.linked(&link),
            None => WORKLOADS.iter().flat_map(|kind| self.of_kind(kind, Some(namespace))).collect(),
        }
    }

    /// The Services and budgets that may select a pod with these labels, by key.
    pub(crate) fn selecting<'l>(
        &self,
        namespace: &str,
        labels: impl IntoIterator<Item = links::Label<'l>>,
    ) -> Vec<Cursor<'_>> {
        let labels = labels.into_iter().map(Some).chain([None]);
        let found = labels.flat_map(|label| self.linked(&links::selects(namespace, label)));
        found.map(|it| (it.key().clone(), it)).into_map().into_values().collect()
    }

    /// The object of this kind that the field `name` refers to. If the object is missing and not optional, records
    /// a finding that refuses the field.
    pub(crate) fn find(
        &self,
        kind: &str,
        name: &Cursor<'_>,
        is_optional: bool,
    ) -> Option<Cursor<'_>> {
        let key = Key::new(kind, &name.key().namespace, name.non_empty()?);
        let found = self.get(&key);
        if found.is_none() && !is_optional {
            name.refuse(format!("needs {}: {MISSING}", key.title()));
        }
        found
    }

    /// The service of a workload as it is in the cluster.
    pub(crate) fn live(&self, key: &Key) -> Option<&'a ServiceSpec> {
        let service = self.view.service_in(&key.home(), &key.native(self.view))?;
        service.spec.owner.is(key).then_some(&service.spec)
    }

    /// The name of a workload's service. It includes the kind if a workload of another kind had the name first.
    pub(crate) fn service_name(&self, key: &Key) -> Name {
        let of = |key: &Key| self.resources.get(key)?.spec.primary.clone();
        let plain = key.native(self.view);
        if let Some(own) = of(key) {
            return if own == key.with_kind(self.view) { own } else { plain };
        }
        let mut namesakes = WORKLOADS.iter().map(|kind| Key::new(kind, &key.namespace, &key.name));
        let is_taken = namesakes.any(|it| {
            self.note(Query::Resource(it.clone()));
            of(&it).as_ref() == Some(&plain)
        });
        if is_taken && is_upgraded(self.view) { key.with_kind(self.view) } else { plain }
    }

    /// The volume that the object `key` means by `name`.
    pub(crate) fn volume(&self, key: &Key, name: &Name) -> Option<&'a VolumeSpec> {
        let home = Home { namespace: &key.home(), is_global: true };
        VolumeSpec::of(&self.view.object_from(home, Kind::Volume, name.as_str())?.spec)
    }
}

impl ObjectIndex<'_> {
    /// Counts a copy of `bytes`, and returns whether it is within the limit. Reports an excess once.
    pub(crate) fn may_copy(&self, bytes: usize, at: &Cursor<'_>) -> bool {
        const COPIED_MAX: usize = 256 << 20;
        let before = self.copied.replace(self.copied.get().saturating_add(bytes + 128));
        if before <= COPIED_MAX && self.copied.get() > COPIED_MAX {
            at.refuse("the affected pods take more than 256 MiB of files and variables");
        }
        self.copied.get() <= COPIED_MAX
    }
}

/// The reason for refusing a field that older members cannot honour.
pub(crate) const NEEDS_UPGRADE: &str = "needs version 0.10.0 on all nodes";

/// Whether all members know paced rollouts, the rules of runs, and amendments.
pub fn is_upgraded(view: &View) -> bool {
    !view.nodes.values().any(|it| it.description.predates(swarm_model::encoding::Format::Eleventh))
}

/// Like [`NEEDS_UPGRADE`], for [`has_0_11`].
pub(crate) const NEEDS_0_11: &str = "needs version 0.11.0 on all nodes";

/// Whether all members know the storage of slots, rules of autoscalers, orphans, images that change in place, the
/// cluster's own groups, and floating addresses.
pub fn has_0_11(view: &View) -> bool {
    view.all_run("0.11.0")
}
