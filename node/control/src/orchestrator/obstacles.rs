//! Failures of a whole update, not of single slots: no node meets its constraints, or none of its tasks is ready.

use std::time::Duration;

use swarm_model::service::ServiceMode;
use swarm_model::units::Timestamp;
use swarm_model::update::{UpdateKind, UpdateState};

use super::Round;
use super::clock::over_at;
use super::permits::PlannedSlot;
use super::slot::SlotPlan;
use crate::enforcer::{meets_constraints, takes};

/// Why the new version does not work.
#[derive(Debug)]
pub(super) struct Obstacle {
    /// The reason, as text.
    pub(super) reason: String,
    /// The time at which the obstacle makes the update fail; `None` if the update fails now.
    pub(super) until: Option<Timestamp>,
}

/// Checks whether the new version's constraints leave no node for the service's tasks. `wanted` is the number of
/// tasks that the service should have. If no node meets the constraints, the update fails at once, for both
/// replicated and global services. If some nodes meet the constraints but none of these nodes accepts tasks at the
/// moment, the result depends on the mode. The update of a global service waits until the start time-out and then
/// fails. For a replicated service, this function reports nothing.
pub(super) fn unmet_constraints(
    round: &Round<'_, '_>,
    update: &UpdateState,
    slots: &[PlannedSlot<'_, '_>],
    wanted: usize,
) -> Option<Obstacle> {
    let (facts, service) = (round.facts, round.service);
    let constraints = &service.template.placement.constraints;
    let is_global = service.spec.mode == (ServiceMode::Global {});
    if constraints.is_empty() || wanted == 0 && !is_global || had_them_before(round, update) {
        return None;
    }
    if crate::holds::waits_for_nodes(service) {
        return None;
    }
    let nodes = facts.view.nodes.values();
    let mut met = nodes.filter(|node| meets_constraints(service, node)).peekable();
    let (lack, until) = if met.peek().is_none() {
        let mut all = facts.view.nodes.values();
        let tainted = all.any(|node| constraints.iter().all(|rule| rule.allows(node)));
        (if tainted { "without a taint meets" } else { "meets" }, None)
    } else if is_global && slots.iter().all(|slot| is_empty(slot.plan)) {
        let mut since = update.started_at;
        for node in met {
            if takes(facts.view, service, node) {
                return None;
            }
            since = since.max(node.meta.updated_at);
        }
        let patience = Duration::from_millis(service.update_policy().start_timeout_ms);
        ("accepts tasks and meets", over_at(facts, since, patience))
    } else {
        return None;
    };
    let rules: Vec<_> = constraints.iter().map(ToString::to_string).collect();
    Some(Obstacle { reason: format!("no node {lack} {}", rules.join(", ")), until })
}

/// Checks whether an update that has reached all slots has left the service without a ready task. One is enough,
/// because standbys are never ready. With `--wait-for-ready`, each slot has been checked by itself.
pub(super) fn never_ready(
    round: &Round<'_, '_>,
    update: &UpdateState,
    slots: &[PlannedSlot<'_, '_>],
) -> Option<Obstacle> {
    let (service, template) = (round.service, &round.service.template);
    let tasks = || slots.iter().filter_map(|slot| slot.plan.keep);
    if update.kind == UpdateKind::Rollback
        || template.ready.is_none()
        || template.wait_for_ready
        || tasks().any(|task| task.status.is_ready())
    {
        return None;
    }
    let own = tasks().filter(|task| task.update == Some(update.id));
    let (ran_at, last) =
        own.filter_map(|task| Some((task.ran_at?, task))).max_by_key(|(at, _)| *at)?;
    let said = last.status.health.as_ref().map_or("", |it| &it.message);
    let colon = if said.is_empty() { "" } else { ": " };
    let patience = Duration::from_millis(service.update_policy().start_timeout_ms);
    Some(Obstacle {
        reason: format!("no new task passes its readiness probe{colon}{said}"),
        until: over_at(round.facts, ran_at, patience),
    })
}

/// Whether the previous version had the same constraints. If so, the constraints are unmet because the nodes have
/// changed, and a rollback would not help.
fn had_them_before(round: &Round<'_, '_>, update: &UpdateState) -> bool {
    let history = round.facts.view.histories.get(&round.service.id);
    let mut records = history.into_iter().flat_map(|history| history.records());
    let before = records.find(|record| record.template_version == update.from);
    let now = &round.service.template.placement.constraints;
    before.is_some_and(|record| record.spec.task_template.placement.constraints == *now)
}

fn is_empty(plan: &SlotPlan<'_>) -> bool {
    plan.keep.is_none() && plan.old.is_none() && !plan.held && plan.overdue.is_empty()
}
