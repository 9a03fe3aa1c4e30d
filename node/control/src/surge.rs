//! Keeps the tasks of a namespace within twice its quota.
//!
//! A quota counts what services declare. More tasks can have a process: runs overlap, nodes join, and a task may
//! take hours to stop.

use std::collections::BTreeMap;
use std::rc::Rc;

use swarm_model::namespace::Namespace;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::tenant::Amounts;
use swarm_model::view::View;

/// The cost of the tasks that this round has placed, for each namespace with settings.
#[derive(Default)]
pub(crate) struct Surge(BTreeMap<Namespace, Amounts>);

impl Surge {
    /// Why a new task in this slot has to wait.
    pub(crate) fn obstacle(&self, view: &View, service: &Service, slot: Slot) -> Option<Rc<str>> {
        let namespace = &service.spec.namespace;
        let record = view.namespaces.get(namespace)?;
        let cost = Amounts::of_task(&service.template.resources, record.limits());
        let placed = self.0.get(namespace).copied().unwrap_or_default();
        let fits = view
            .namespaces
            .running(namespace)
            .plus(placed)
            .plus(cost)
            .is_within(record.most().times(2));
        // Restarts and updates go on under a lowered quota, but a slot can neither grow nor pile up tasks.
        let earlier = || view.tasks_in(service.id, slot).filter(|it| it.node.is_some());
        let replaces = earlier()
            .any(|it| cost.is_within(Amounts::of_task(&it.template.resources, record.limits())))
            && earlier().filter(|it| it.holds_node()).count() < 2;
        (!fits && !replaces).then(|| {
            "waits for other tasks of its namespace to end: they use twice the quota".into()
        })
    }

    /// Counts a task that has got a node.
    pub(crate) fn add(&mut self, view: &View, service: &Service) {
        if let Some(record) = view.namespaces.get(&service.spec.namespace) {
            let placed = self.0.entry(service.spec.namespace.clone()).or_default();
            *placed = placed.plus(Amounts::of_task(&service.template.resources, record.limits()));
        }
    }
}
