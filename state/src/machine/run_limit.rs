//! The limit on concurrent tasks in a job's run. This module checks whether the run may have one more task.
//!
//! Without this check, a plan based on an older view could create too many tasks, or create a task for a slot that
//! has succeeded in the meantime.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::id::ServiceId;
use swarm_model::job::Run;
use swarm_model::plan::NewTask;
use swarm_model::service::ServiceMode;
use swarm_model::slot::Slot;
use swarm_model::view::View;

use super::Change;

/// The occupied slots of runs while a plan is applied; computed once per plan.
#[derive(Debug, Default)]
pub(super) struct Busy(BTreeMap<(ServiceId, u64), BTreeSet<Slot>>);

impl Busy {
    /// Whether `slot` of `run` may get a task: either the slot is already occupied, or fewer than `most` slots are
    /// occupied. If the result is true, the slot counts as occupied from now on.
    fn admits(&mut self, view: &View, run: &Run, slot: Slot, most: u32) -> bool {
        let taken = self.0.entry((run.service, run.number)).or_insert_with(|| {
            let tasks = view.tasks_of(run.service).filter(|task| task.takes_slot());
            let open = |slot: &Slot| {
                run.index_of(*slot).is_some_and(|index| !run.succeeded.contains(index))
            };
            tasks.map(|task| task.slot).filter(open).collect()
        });
        let most = usize::try_from(most).unwrap_or(usize::MAX);
        if taken.len() >= most && !taken.contains(&slot) {
            return false;
        }
        taken.insert(slot);
        true
    }
}

impl Change<'_> {
    /// Whether a task may be created in the slot of `new`: the run is active, the slot has not succeeded yet, and
    /// the job's limit of concurrent tasks is not reached. Always true for a slot that belongs to no run.
    pub(super) fn run_takes(&self, busy: &mut Busy, new: &NewTask) -> bool {
        let Some(number) = new.slot.run() else { return true };
        let run = self.view.runs.get(&(new.service, number)).filter(|run| run.is_active());
        let Some((run, index)) = run.and_then(|run| Some((run, run.index_of(new.slot)?))) else {
            return false;
        };
        let service = self.view.services.get(&new.service);
        let most = service.map_or(0, |service| match service.spec.mode {
            ServiceMode::ReplicatedJob { max_concurrent, .. } => max_concurrent,
            ServiceMode::Replicated { .. } | ServiceMode::Global {} | ServiceMode::GlobalJob {} => {
                0
            }
        });
        !run.succeeded.contains(index) && (most == 0 || busy.admits(self.view, run, new.slot, most))
    }
}
