//! Finds the scheduled jobs that have had no result for too long.

use std::time::Duration;

use swarm_control::schedule::Schedule;
use swarm_model::job::{Run, RunPhase};
use swarm_model::service::Service;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

/// How long a run may take while no good one shows what is usual.
const FIRST_RUN: Duration = Duration::from_secs(300);

/// The first run since the last result, if the next due time has passed without one. A job may be slower than its
/// schedule, so the run may also take three times as long as the last good one.
pub(crate) fn overdue<'a>(view: &'a View, job: &Service, now: Timestamp) -> Option<&'a Run> {
    let spec = job.spec.schedule.as_ref()?;
    let (mut first, mut usual, mut is_active) = (None, None, false);
    for run in view.runs_of(job.id) {
        match run.phase {
            RunPhase::Active | RunPhase::Replaced => {
                first.get_or_insert(&**run);
                is_active |= run.is_active();
            }
            RunPhase::Complete => {
                (first, is_active) = (None, false);
                usual = run.ended_at.map(|it| it.since(run.started_at));
            }
            RunPhase::Failed { .. } | RunPhase::Stopped => (first, is_active) = (None, false),
            RunPhase::Skipped { .. } => {}
        }
    }
    let run = first.filter(|_| is_active)?;
    let due = Schedule::new(spec).ok()?.next(run.started_at)?;
    (due <= now && now.since(run.started_at) >= usual.map_or(FIRST_RUN, |it| it * 3)).then_some(run)
}
