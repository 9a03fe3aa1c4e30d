//! All namespaces that have settings, with running totals of what they use.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};

use super::amounts::Amounts;
use super::spec::{Confinement, NamespaceRecord, Tenant};
use super::trust::TrustRules;
use crate::encoding::{Format, encode};
use crate::history::History;
use crate::id::ServiceId;
use crate::kind::ObjectSpec;
use crate::namespace::Namespace;
use crate::ordering::IntoMap as _;
use crate::service::{Service, ServiceMode};
use crate::task::Task;
use crate::update::UpdateState;

/// The namespaces that have settings. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Namespaces {
    records: OrdMap<Namespace, Arc<NamespaceRecord>>,
    /// The number of the newest tenant.
    pub last_tenant: u32,
    /// For each namespace, the sum of all its charges. The sums wrap around.
    pub charged: OrdMap<Namespace, Amounts>,
    pub(crate) totals: OrdMap<Namespace, Totals>,
}

/// An index of what one namespace uses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    /// The cost of all that is stored, and of the tasks that services with a constant cost declare.
    pub(crate) constant: Amounts,
    /// The services whose cost depends on nodes, runs or an open update.
    pub(crate) varying: OrdSet<ServiceId>,
    /// The cost of the tasks that may have a process.
    running: Amounts,
    /// The cost of the earlier versions that are kept for rollbacks.
    pub(crate) retained: Amounts,
}

impl Namespaces {
    /// The settings of a namespace. One without settings is privileged, and has no quota.
    pub fn get(&self, namespace: &Namespace) -> Option<&NamespaceRecord> {
        self.records.get(namespace).map(|it| &**it)
    }

    /// All settings by name, for comparing two views.
    pub fn all(&self) -> &OrdMap<Namespace, Arc<NamespaceRecord>> {
        &self.records
    }

    /// All settings, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = &NamespaceRecord> {
        self.records.values().map(|it| &**it)
    }

    /// The number of a namespace that is a tenant.
    pub fn tenant(&self, namespace: &Namespace) -> Option<Tenant> {
        self.get(namespace)?.tenant
    }

    /// Whether this tenant has existed, and was removed.
    pub fn is_retired(&self, tenant: Tenant) -> bool {
        tenant.0 <= self.last_tenant && !self.iter().any(|it| it.tenant == Some(tenant))
    }

    /// What nodes apply to the tasks of a namespace.
    pub fn confinement(&self, namespace: &Namespace) -> Option<Confinement> {
        self.get(namespace).filter(|it| it.confines()).map(NamespaceRecord::confinement)
    }

    /// The keys that sign the images of a namespace.
    pub fn trust(&self, namespace: &Namespace) -> &TrustRules {
        static NONE: TrustRules = TrustRules::new();
        self.get(namespace).map_or(&NONE, |it| &it.spec.trust)
    }

    /// The rules of all namespaces that have any.
    pub fn all_trust(&self) -> BTreeMap<Namespace, TrustRules> {
        let specs = self.iter().map(|it| &it.spec).filter(|it| !it.trust.is_empty());
        specs.map(|it| (it.name.clone(), it.trust.clone())).into_map()
    }

    /// The cost of a namespace's tasks that may have a process, including those that are stopping.
    pub fn running(&self, namespace: &Namespace) -> Amounts {
        self.totals.get(namespace).map(|it| it.running).unwrap_or_default()
    }

    /// Keeps a filtered copy up to date, at the cost of what has changed between the two tables.
    pub fn follow(&mut self, [old, new]: [&Self; 2], shows: impl Fn(&Namespace) -> bool) {
        for change in old.records.diff(&new.records) {
            match change {
                DiffItem::Add(name, it) | DiffItem::Update { new: (name, it), .. } => {
                    self.records.extend(shows(name).then(|| (name.clone(), it.clone())))
                }
                DiffItem::Remove(name, _) => drop(self.records.remove(name)),
            }
        }
        self.totals = new.totals.clone();
    }

    /// Stores settings, with empty totals.
    pub(crate) fn put(&mut self, record: NamespaceRecord) {
        self.totals.insert(record.spec.name.clone(), Totals::default());
        self.records.insert(record.spec.name.clone(), Arc::new(record));
    }

    /// Forgets the settings of a namespace.
    pub fn remove(&mut self, namespace: &Namespace) {
        self.records.remove(namespace);
        self.totals.remove(namespace);
        self.charged.remove(namespace);
    }

    fn totals_mut(&mut self, namespace: &Namespace) -> Option<(&NamespaceRecord, &mut Totals)> {
        Some((self.records.get(namespace)?, self.totals.get_mut(namespace)?))
    }

    /// Updates the totals for a service, given as it was and as it is.
    pub(crate) fn count_service(&mut self, both: [Option<&Service>; 2]) {
        for (service, is_new) in sides(both) {
            let spec = &service.spec;
            let Some((record, totals)) = self.totals_mut(&spec.namespace) else { continue };
            let mut cost = Amounts::of_entry(size(&**spec));
            let is_settled =
                !service.removing && !service.update.as_ref().is_some_and(UpdateState::is_open);
            if let (ServiceMode::Replicated { replicas }, true) = (spec.mode, is_settled) {
                let tasks = spec.autoscale.as_ref().map_or(replicas, |it| it.max);
                let each = Amounts::of_task(&spec.task_template.resources, record.limits());
                cost = cost.plus(each.times(tasks.into()));
            } else if is_new {
                totals.varying.insert(service.id);
            } else {
                totals.varying.remove(&service.id);
            }
            adjust(&mut totals.constant, cost, is_new);
        }
    }

    /// Like [`Self::count_service`], for a named object.
    pub(crate) fn count_object(&mut self, both: [Option<&ObjectSpec>; 2]) {
        for (spec, is_new) in sides(both) {
            let Some((_, totals)) = self.totals_mut(spec.namespace()) else { continue };
            adjust(&mut totals.constant, Amounts::of_entry(size(spec)), is_new);
        }
    }

    /// Like [`Self::count_service`], for an earlier version of an object.
    pub(crate) fn count_former(&mut self, both: [Option<&ObjectSpec>; 2]) {
        for (spec, is_new) in sides(both) {
            let Some((_, totals)) = self.totals_mut(spec.namespace()) else { continue };
            adjust(&mut totals.retained, Amounts::of_entry(size(spec)), is_new);
        }
    }

    /// Like [`Self::count_service`], for the history of a service.
    pub(crate) fn count_history(&mut self, both: [Option<&History>; 2]) {
        for (history, is_new) in sides(both) {
            for record in history.records() {
                let Some((_, totals)) = self.totals_mut(&record.spec.namespace) else { break };
                adjust(&mut totals.retained, Amounts::of_entry(size(&*record.spec)), is_new);
            }
        }
    }

    /// The bytes of a namespace's earlier versions.
    pub fn retained(&self, namespace: &Namespace) -> u64 {
        self.totals.get(namespace).map_or(0, |it| it.retained.state)
    }

    /// Like [`Self::count_service`], for a task in `namespace`.
    pub(crate) fn count_task(&mut self, namespace: &Namespace, both: [Option<&Task>; 2]) {
        for (task, is_new) in sides(both) {
            if let Some((amendment, (_, totals))) =
                task.amendment.as_ref().zip(self.totals_mut(namespace))
            {
                // A pin keeps the whole task.
                let pinned = if amendment.is_pinned { 1024 + task.template.weight() } else { 0 };
                let state = (amendment.size() + pinned) as u64;
                adjust(&mut totals.constant, Amounts { state, ..Amounts::default() }, is_new);
            }
        }
        for (task, is_new) in sides(both).filter(|it| it.0.node.is_some() && it.0.holds_node()) {
            let Some((record, totals)) = self.totals_mut(namespace) else { return };
            adjust(
                &mut totals.running,
                Amounts::of_task(&task.template.resources, record.limits()),
                is_new,
            );
        }
    }
}

fn size(spec: &impl serde::Serialize) -> usize {
    encode(0, Format::NEWEST, spec).map_or(0, |it| it.len())
}

fn sides<T>(both: [Option<T>; 2]) -> impl Iterator<Item = (T, bool)> {
    both.into_iter().zip([false, true]).filter_map(|(it, is_new)| Some((it?, is_new)))
}

fn adjust(total: &mut Amounts, cost: Amounts, is_new: bool) {
    *total = total.zip(cost, if is_new { u64::wrapping_add } else { u64::wrapping_sub });
}
