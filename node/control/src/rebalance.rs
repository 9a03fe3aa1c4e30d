//! Rebalancing: finds tasks that would be better placed on another node. Such tasks exist after nodes were added,
//! came back, or were filled unevenly.
//!
//! This module only proposes moves, at a user's request. Each move improves one criterion without making a more
//! important criterion worse, so repeated calls eventually find no more moves.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use swarm_model::anchor::{Anchor, anchor, moves_with_state};
use swarm_model::forecast::Move;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::ordering::IntoMap as _;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::task::Task;
use swarm_model::units::Timestamp;
use swarm_model::update::UpdateState;
use swarm_model::view::View;

use crate::dependencies;
use crate::enforcer::{Stance, stance};
use crate::node_names::NodeNames;
use crate::round_context::RoundContext;
use crate::scheduler::{Balance, Gain, Pair};

/// Returns up to `most` moves, the best first. Skips global services, jobs, services in an update, and services
/// with data or identity or with the placement preference `binpack`.
pub fn rebalance(view: &View, most: usize, now: Timestamp) -> Vec<Move> {
    // The previous templates of services are not needed, because services in an update are skipped.
    let nothing = Default::default();
    let services = || view.services.values().map(AsRef::as_ref);
    let gates = dependencies::gates(view, services());
    let facts = RoundContext { gates: &gates, ..RoundContext::for_reading(view, now, &nothing) };
    let services: BTreeMap<ServiceId, &Service> = services()
        .filter(|it| is_at_rest(facts, it))
        .map(|service| (service.id, service))
        .into_map();
    let (balance, node_names) = (Balance::new(facts), NodeNames::of(view));
    let mut round = Round { facts, balance, node_names, moves: Vec::new() };
    // A move can make another move worthwhile for a service that was already considered.
    while round.pass(&services, most) {}
    round.moves
}

/// Whether tasks of `service` may be moved. The service must be replicated, without data or identity. It must not
/// be in an update, be waiting for dependencies, or be marked for removal. All of its tasks that have not ended
/// must be running on permitted nodes.
fn is_at_rest(facts: RoundContext<'_>, service: &Service) -> bool {
    let moves = match service.spec.mode {
        ServiceMode::Replicated { .. } => true,
        ServiceMode::Global {} | ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob {} => {
            false
        }
    };
    let updated = service.update.as_ref().is_some_and(UpdateState::is_open);
    let settled = |task: &Task| {
        let ended = task.status.state.is_terminal();
        let runs = task.status.runs() && task.is_active();
        let is_free = || match anchor(facts.view, service, task) {
            Some(Anchor::Data(_) | Anchor::Identity) => false,
            Some(Anchor::Node | Anchor::Delay(_)) | None => {
                !moves_with_state(facts.view, service, task.slot)
            }
        };
        ended || runs && stance(facts, service, task) == Stance::Good && is_free()
    };
    moves
        && !updated
        && !service.removing
        && facts.shut(service).is_none()
        && facts.view.tasks_of(service.id).all(|task| settled(task))
}

struct Round<'a> {
    facts: RoundContext<'a>,
    balance: Balance<'a>,
    node_names: NodeNames<'a>,
    /// The moves so far, the best first.
    moves: Vec<Move>,
}

impl<'a> Round<'a> {
    /// Makes moves, the best first, until no move is left. Returns whether any move was made.
    fn pass(&mut self, services: &BTreeMap<ServiceId, &'a Service>, most: usize) -> bool {
        let mut heap: BinaryHeap<(Gain, ServiceId)> = BinaryHeap::new();
        for service in services.values() {
            heap.extend(self.balance.best(service).map(|pair| (pair.gain, service.id)));
        }
        let mut moved = false;
        while self.moves.len() < most
            && let Some((known, id)) = heap.pop()
        {
            let service = services[&id];
            // Moving tasks of other services may have changed the best move for this service.
            let Some(pair) = self.balance.best(service) else { continue };
            if pair.gain < known && heap.peek().is_some_and(|(next, _)| *next > pair.gain) {
                heap.push((pair.gain, id));
                continue;
            }
            if !self.make(service, &pair) {
                continue;
            }
            moved = true;
            heap.extend(self.balance.best(service).map(|pair| (pair.gain, id)));
        }
        moved && self.moves.len() < most
    }

    /// Moves one task between the nodes of `pair`. Returns whether there was a task to move.
    fn make(&mut self, service: &'a Service, pair: &Pair) -> bool {
        let (from, to) = (self.balance.node(pair.from), self.balance.node(pair.to));
        let moved: BTreeSet<TaskId> = self.moves.iter().map(|it| it.task).collect();
        let view = self.facts.view;
        let tasks = || view.tasks_of(service.id).filter(|task| task.is_active());
        let here =
            |task: &&std::sync::Arc<Task>| task.node == Some(from) && !moved.contains(&task.id);
        let Some(task) = tasks().filter(here).max_by_key(|task| (task.slot, task.id)) else {
            // The source node has no task of the service left to move. If an earlier move brings a task there,
            // redirect that move instead of moving the task twice.
            let own: BTreeSet<TaskId> = tasks().map(|task| task.id).collect();
            let mut last = self.moves.iter_mut().filter(|it| own.contains(&it.task));
            let Some(last) = last.find(|it| it.to.id == from) else { return false };
            if last.from.id == to {
                return false;
            }
            last.to = self.node_names.get(to);
            pair.reason.clone_into(&mut last.reason);
            self.balance.carry(service, pair);
            return true;
        };
        self.balance.carry(service, pair);
        let told = Move {
            task: task.id,
            version: task.meta.version,
            name: format!("{}.{}", service.spec.name, task.slot),
            from: self.node_names.get(from),
            to: self.node_names.get(to),
            gain: pair.gain.gap,
            reason: pair.reason.clone(),
        };
        self.moves.push(told);
        true
    }
}
