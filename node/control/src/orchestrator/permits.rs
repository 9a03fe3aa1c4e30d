//! The permits of an update. A slot needs a permit while it changes, so the number of permits limits how many
//! slots change at the same time.

use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::update::Order;
use swarm_model::view::View;

use super::slot::SlotPlan;

/// A slot with its tasks and the decision for it.
#[derive(Debug)]
pub(super) struct PlannedSlot<'p, 'a> {
    pub(super) tasks: &'p [&'a Task],
    pub(super) plan: &'p mut SlotPlan<'a>,
}

/// The empty slots of a service: slots that need a new task, because they have no task or only one that is ending.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Missing {
    /// Number of empty slots.
    pub(super) all: usize,
    /// Number of these slots that can get a task now. In the remaining slots, the last task is still ending.
    pub(super) open: usize,
}

/// The result of handing out permits in one call of `reconcile`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Turns {
    /// Number of empty slots that got a permit.
    pub(super) fresh: usize,
    /// Number of non-empty slots that still wait for a permit.
    pub(super) refused: usize,
    /// Whether the plan of this call completes the update.
    pub(super) over: bool,
}

/// Maximum number of slots that may change at the same time.
/// Under a quota, new tasks run beside old ones in at most a quarter of the `slots`.
pub(super) fn most_permits(view: &View, service: &Service, slots: usize) -> usize {
    let asked = match service.update_policy().parallelism {
        0 => usize::MAX,
        most => usize::try_from(most).unwrap_or(usize::MAX),
    };
    asked.min(quota_permits(view, service, slots))
}

/// The part of [`most_permits`] that follows from the quota.
pub(super) fn quota_permits(view: &View, service: &Service, slots: usize) -> usize {
    let quota = view.namespaces.get(&service.spec.namespace).map(|it| &it.spec.quota);
    let is_counted = quota.is_some_and(|it| {
        it.cpu.or(it.reserved_cpu).is_some()
            || it.memory.or(it.reserved_memory).is_some()
            || it.tasks.is_some()
    });
    if is_counted && service.update_order() != Some(Order::StopFirst) {
        (slots / 4).max(1)
    } else {
        usize::MAX
    }
}
