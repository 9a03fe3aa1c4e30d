//! Takes the nodes that do not admit a global job out of its runs.
//!
//! The state machine begins a run with the same nodes in every version, so it knows neither taints nor root.

use swarm_model::id::NodeId;
use swarm_model::job::{Run, RunPhase};
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::taint::Effect;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use super::super::Round;
use super::attempt::still_there;
use crate::round_context::RoundContext;
use crate::taints::{admits, can_narrow_runs, effect_on_new};

/// Narrows the active runs of the job, and ends those that would have no node. Returns whether a run changes.
pub(super) fn narrow(round: &mut Round<'_, '_>) -> bool {
    let (view, service, mut changes) = (round.facts.view, round.service, false);
    for run in view.runs_of(service.id).filter(|it| it.is_active() && !it.nodes.is_empty()) {
        let without = barred(view, service, run);
        if without.is_empty() || !can_narrow_runs(view) {
            continue;
        }
        if let Some(end) = waits_until(round.facts) {
            round.wake(end);
            continue;
        }
        changes = true;
        if without.len() < run.nodes.len() {
            round.draft.narrow_run(service, run.number, without);
        } else {
            let reason =
                "none of its nodes admits its tasks: see `swarm service explain`".to_owned();
            round.draft.end_run(service, run.number, RunPhase::Failed { reason });
        }
    }
    changes
}

/// The time before which no run is narrowed: after a failed upgrade, a node would stop at that decision.
pub(super) fn waits_until(facts: RoundContext<'_>) -> Option<Timestamp> {
    facts.view.nodes.unsettled_until(facts.now).filter(|_| can_narrow_runs(facts.view))
}

/// The nodes on which the run can no longer succeed. Only `NoExecute` stops a task that a node already has.
fn barred(view: &View, service: &Service, run: &Run) -> Vec<NodeId> {
    let of_slot = |(_, slot)| {
        let Slot::JobNode { node, .. } = slot else { return None };
        let node = view.nodes.get(&node).filter(|it| !admits(view, service, it))?;
        let is_placed = view.tasks_in(service.id, slot).any(|task| still_there(view, task));
        let evicts = effect_on_new(view, service, node) == Some(Effect::NoExecute);
        (evicts || !is_placed).then_some(node.id)
    };
    run.open_slots().filter_map(of_slot).collect()
}
