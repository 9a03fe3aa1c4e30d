//! Finds updates that wait for each other: the new task of each needs a host port of the next one's old task.
//!
//! This module stops nothing.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;

use super::{Fate, Scheduler, Wish, filter};
use crate::host_ports::{changes_ports_and_more, gives_up_port, has_port_of};
use crate::round_context::is_current;

/// The waiting tasks of a service that accept the same nodes: only this one, or all.
type Group = (ServiceId, Option<NodeId>);

/// An old task that has a port to give up, and whose successor waits for a node.
#[derive(Clone, Copy)]
struct Holder<'a> {
    task: &'a Task,
    service: &'a Service,
    successor: Group,
}

impl<'a> Scheduler<'a> {
    /// The old tasks whose successors wait for ports that only become free once these tasks have ended. Call this
    /// after all placements of the round.
    pub(crate) fn in_port_cycles(&mut self, fate: &dyn Fn(&Task) -> Fate) -> BTreeSet<TaskId> {
        let by_node = self.holders(fate);
        let mut blockers: BTreeMap<Group, Vec<Holder<'a>>> = BTreeMap::new();
        for holder in by_node.values().flatten() {
            blockers.entry(holder.successor).or_insert_with(|| self.blockers(holder, &by_node));
        }

        let mut in_cycles = BTreeSet::new();
        for start in blockers.keys() {
            let (mut open, mut seen) = (vec![*start], BTreeSet::from([*start]));
            while let Some(group) = open.pop() {
                for blocker in blockers.get(&group).into_iter().flatten() {
                    if blocker.successor == *start {
                        in_cycles.insert(blocker.task.id);
                    } else if seen.insert(blocker.successor) {
                        open.push(blocker.successor);
                    }
                }
            }
        }
        in_cycles
    }

    /// The holders of all services, also of those that the round does not consider.
    fn holders(&self, fate: &dyn Fn(&Task) -> Fate) -> BTreeMap<NodeId, Vec<Holder<'a>>> {
        let (view, mut all) = (self.facts.view, BTreeMap::<_, Vec<_>>::new());
        for new in view.waiting.iter().filter_map(|id| view.tasks.get(id)) {
            let Some(service) = view.services.get(&new.service) else { continue };
            if !service.is_rolling() || !is_current(new, service) || fate(new) != Fate::Open {
                continue;
            }
            let is_holder = |old: &Task| {
                old.is_active()
                    && fate(old) == Fate::Open
                    && gives_up_port(service, old)
                    && !changes_ports_and_more(&old.template, &service.template)
            };
            for task in view.tasks_in(service.id, new.slot).filter(|old| is_holder(old)) {
                let only = match new.slot {
                    Slot::Node(node) | Slot::JobNode { node, .. } => Some(node),
                    Slot::Replica(_) | Slot::Job { .. } => {
                        Wish::at_home(view, service, new.slot).only
                    }
                };
                let Some(node) = task.node else { continue };
                let holder = Holder { task, service, successor: (service.id, only) };
                all.entry(node).or_default().push(holder);
            }
        }
        all
    }

    /// The holders of the ports that the successor of `own` needs, on the nodes where it fits without holders.
    fn blockers(
        &mut self,
        own: &Holder<'a>,
        by_node: &BTreeMap<NodeId, Vec<Holder<'a>>>,
    ) -> Vec<Holder<'a>> {
        let (service, (_, only)) = (own.service, own.successor);
        let (nodes, class) = self.class(service);
        let accepted = only.map_or_else(|| by_node.range(..), |node| by_node.range(node..=node));
        let mut blockers = Vec::new();
        for (node, holders) in accepted {
            let Some(at) = nodes.position(*node) else { continue };
            let mut place = class.candidate(nodes, at);
            for holder in holders {
                place.free.add(&holder.task.needs());
                place.held = place.held.saturating_sub(u32::from(holder.service.id == service.id));
            }
            if filter::check(&place).is_ok() {
                let blocks = |other: &&Holder<'_>| {
                    other.service.id != service.id && has_port_of(service, other.task)
                };
                blockers.extend(holders.iter().filter(blocks).copied());
            }
        }
        blockers
    }
}
