//! Due times of jobs: decides which due times start a run.
//!
//! A *due time* is a time at which a job's schedule calls for a run. The leader reports due times. This module
//! ensures that each due time has at most one run. It also applies the schedule's overlap rule, which says what
//! happens if an earlier run is still active.

use swarm_model::event::{Action, Subject};
use swarm_model::id::ServiceId;
use swarm_model::job::RunPhase;
use swarm_model::schedule::{DUE_MAX, Overlap};
use swarm_model::service::Service;
use swarm_model::units::Timestamp;

use super::Change;
use crate::mistake::{Mistake, plant};

/// Maximum number of concurrent runs of one job, even if runs may overlap. Without a limit, programs that never
/// exit would pile up.
pub(super) const ACTIVE_RUNS_MAX: usize = 100;

impl Change<'_> {
    /// If `service` has reached its limit of concurrent runs, returns the number of the active run that prevents a
    /// new run. With the overlap rule `Replace`, the function instead ends the active runs and returns `None`.
    pub(super) fn in_the_way(&mut self, service: &Service) -> Option<u64> {
        let most = match overlap(service) {
            Overlap::Skip => 1,
            Overlap::Allow => ACTIVE_RUNS_MAX,
            Overlap::Replace => {
                self.end_runs(service, None, &RunPhase::Replaced);
                return None;
            }
        };
        let active = self.view.runs_of(service.id).rev().filter(|run| run.is_active());
        active.map(|run| run.number).nth(most - 1)
    }

    /// Starts or skips a run for each time in `due`, and moves the schedule's cursor from `cursor_was` to
    /// `cursor`. The cursor is the time up to which all due times have been handled.
    ///
    /// Changes nothing and returns `None` if the cursor has moved since the leader's decision. The service keeps
    /// its version, so that a scheduled run never conflicts with a user's change.
    pub(super) fn fire(
        &mut self,
        id: ServiceId,
        cursor_was: Timestamp,
        cursor: Timestamp,
        due: &[Timestamp],
    ) -> Option<()> {
        let found = self.view.services.get(&id)?;
        let mut service = Service::clone(found);
        let state = service.schedule.as_mut()?;
        let mut moved = state.cursor != cursor_was;
        plant(Mistake::FireTwice, &mut moved, false);
        if service.removing || moved || due.len() > DUE_MAX {
            return None;
        }
        state.cursor = cursor;
        self.view.put_service(service.clone());
        // If a wrong clock has advanced the cursor too far, the leader moves the cursor back and may report some
        // due times again. Ignore the due times that already have a run.
        let undecided: Vec<Timestamp> =
            due.iter().copied().filter(|due| !self.has_run(id, *due)).collect();
        if undecided.is_empty() {
            // No run starts, so emit an event to make the leader reconcile the job again.
            let why =
                if due.is_empty() { "the clock was ahead" } else { "each due time had its run" };
            let more = [("schedule", format!("continues from {cursor}: {why}"))];
            let name = service.spec.name.to_string();
            self.emit(Subject::Service(id), Action::Update, &name, &more);
        }
        let newest = undecided.last().copied();
        for due in undecided {
            if overlap(&service) == Overlap::Replace && Some(due) != newest {
                self.skip(&service, due, "a newer one was due as well".to_owned());
                continue;
            }
            match self.in_the_way(&service) {
                None => self.start_run(&service, Some(due)),
                Some(run) => self.skip(&service, due, format!("run {run} still went on")),
            }
        }
        Some(())
    }

    /// Whether a run for that due time is stored.
    fn has_run(&self, id: ServiceId, due: Timestamp) -> bool {
        let mut found = self.view.runs_of(id).any(|run| run.due == Some(due));
        plant(Mistake::FireTwice, &mut found, false);
        found
    }

    /// Records a skipped run.
    fn skip(&mut self, service: &Service, due: Timestamp, reason: String) {
        let skipped = self.new_run(service, Some(due));
        self.finish(skipped, RunPhase::Skipped { reason });
    }
}

fn overlap(service: &Service) -> Overlap {
    service.spec.schedule.as_ref().map(|schedule| schedule.overlap).unwrap_or_default()
}
