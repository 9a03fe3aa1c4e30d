//! `--min-available`: the minimum number of running tasks of a service during planned changes.
//!
//! This module decides whether one more task may be stopped. Other modules choose which task. In all functions,
//! `ends` returns true for the tasks that the caller has already decided to stop.
//!
//! The minimum does not
//! apply to crashes, lost nodes, scaling down, removal, or constraints that a node no longer meets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_model::id::ServiceId;
use swarm_model::node::{Availability, Node};
use swarm_model::service::{Service, ServiceMode};
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::update::UpdateState;

use crate::enforcer::meets_constraints;
use crate::round_context::{Host, RoundContext};

/// How many tasks a service can spare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Budget {
    /// Minimum number of slots with a running task.
    pub(crate) least: usize,
    /// Number of slots that have a running task.
    pub(crate) available: usize,
}

/// The budget of `service`, assuming that every task that matches `ends` is stopped. `None` if the service has no
/// `MinAvailable`.
pub(crate) fn of(
    facts: RoundContext<'_>,
    service: &Service,
    ends: &dyn Fn(&Task) -> bool,
) -> Option<Budget> {
    let share = service.spec.min_available?;
    let wanted = match service.spec.mode {
        ServiceMode::Replicated { replicas } => usize::try_from(replicas).unwrap_or(usize::MAX),
        ServiceMode::Global {} => nodes_of(facts, service),
        // Tasks of a job are never stopped to be replaced.
        ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob {} => return None,
    };
    Some(Budget { least: share.of(wanted), available: served(facts, service, ends).len() })
}

/// The slots of `service` with a running task that is not being stopped.
pub(crate) fn served(
    facts: RoundContext<'_>,
    service: &Service,
    ends: &dyn Fn(&Task) -> bool,
) -> BTreeSet<Slot> {
    let tasks = facts.view.tasks_of(service.id).map(AsRef::as_ref);
    let serving = tasks.filter(|task| serves(facts, task) && !ends(task));
    serving.map(|task| task.slot).collect()
}

/// The number of nodes that counts as 100 % when a global service's minimum is a percentage. These nodes count:
///
/// - Nodes that are suitable for the service and are not drained.
/// - Nodes that still run a task of the service, although an ongoing update has made them unsuitable.
/// - Drained nodes, until the last of them has stopped its task. The minimum therefore does not shrink with each
///   stopped task. After that, drained nodes no longer count, because a minimum that includes them could block
///   updates.
fn nodes_of(facts: RoundContext<'_>, service: &Service) -> usize {
    let (mut open, mut drained, mut drains) = (0, 0, false);
    let updated = service.update.as_ref().is_some_and(UpdateState::is_open);
    let serves_on = |node: &Node| {
        let mut tasks = facts.view.tasks_in(service.id, Slot::Node(node.id));
        updated && tasks.any(|task| serves(facts, task))
    };
    // A node whose taint bars new tasks counts only while the node has a task.
    let has_slot = |node: &Node| {
        crate::taints::admits(facts.view, service, node)
            || facts.view.tasks_in(service.id, Slot::Node(node.id)).any(|task| task.is_active())
    };
    let counts =
        |node: &&Arc<Node>| meets_constraints(service, node) && has_slot(node) || serves_on(node);
    for node in facts.view.nodes.values().filter(counts) {
        if node.spec.availability != Availability::Drain {
            open += 1;
            continue;
        }
        let mut tasks = facts.view.tasks_in(service.id, Slot::Node(node.id)).peekable();
        drained += usize::from(tasks.peek().is_some());
        drains |= tasks.any(|task| serves(facts, task));
    }
    if drains { open + drained } else { open }
}

/// Whether the budget allows stopping `task` in addition to the tasks that match `ends`.
pub(crate) fn allows(
    facts: RoundContext<'_>,
    service: &Service,
    task: &Task,
    ends: &dyn Fn(&Task) -> bool,
) -> bool {
    costs_nothing(facts, service, task, ends)
        || of(facts, service, ends).is_none_or(|budget| budget.available > budget.least)
}

/// Whether stopping `task` uses none of the budget. This is true in three cases: the service has no minimum,
/// `task` does not count as available, or another available task in the same slot keeps running.
pub(crate) fn costs_nothing(
    facts: RoundContext<'_>,
    service: &Service,
    task: &Task,
    ends: &dyn Fn(&Task) -> bool,
) -> bool {
    let mut others = facts.view.tasks_in(task.service, task.slot);
    service.spec.min_available.is_none()
        || !serves(facts, task)
        || others.any(|other| other.id != task.id && serves(facts, other) && !ends(other))
}

/// The budgets of services during a search for tasks to stop. Each budget is computed once and reused for all
/// candidates.
#[derive(Debug, Default)]
pub(crate) struct Budgets(BTreeMap<ServiceId, Option<Budget>>);

/// How much of each budget the tasks chosen so far have used.
#[derive(Debug, Default)]
pub(crate) struct Spent(BTreeMap<ServiceId, usize>);

impl Budgets {
    /// Whether `task` may be stopped in addition to the `chosen` tasks and the tasks that match `ends`. If so,
    /// `spent` is updated. `ends` must not change between calls.
    pub(crate) fn allow(
        &mut self,
        facts: RoundContext<'_>,
        task: &Task,
        chosen: &[&Task],
        spent: &mut Spent,
        ends: &dyn Fn(&Task) -> bool,
    ) -> bool {
        let Some(service) = facts.view.services.get(&task.service) else { return true };
        let gone = |other: &Task| ends(other) || chosen.iter().any(|task| task.id == other.id);
        if costs_nothing(facts, service, task, &gone) {
            return true;
        }
        let budget = self.0.entry(service.id).or_insert_with(|| of(facts, service, ends));
        let Some(Budget { least, available }) = *budget else { return true };
        let spent = spent.0.entry(service.id).or_default();
        let allowed = available > least.saturating_add(*spent);
        *spent += usize::from(allowed);
        allowed
    }
}

/// Whether `task` counts as available: it runs on a reachable node and has not been told to stop.
pub(crate) fn serves(facts: RoundContext<'_>, task: &Task) -> bool {
    let runs = task.is_active() && task.status.runs();
    runs && matches!(facts.host(task.node), Host::Alive(_))
}
