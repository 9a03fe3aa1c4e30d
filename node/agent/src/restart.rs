//! The decision after a run has ended: restart the program in its task, or report the end of the task.
//!
//! The decision comes before any report. The leader may replace a task whose end was reported, even if the node
//! never hears of it, so such a task never runs again.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_model::restart::{RestartPolicy, RunEnd};
use swarm_model::task::{Restarts, TaskStatus};
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_state::mistake::{Mistake, planted};

use crate::record::Record;

/// Finds out whether a leader could replace a task of this node now.
pub trait LeaderCheck: Debug + Send + Sync + 'static {
    /// Whether a leader with a majority answers a request that is sent now. Returns within a fraction of a second
    /// on a local network.
    fn answers(&self) -> BoxFuture<'static, bool>;
}

/// The restarts of a task including the next one, if the node restarts the program itself. `None` means that the
/// end is reported. `healthy_since` is the time from which the run counted as running.
pub(crate) async fn decide(
    leader: &dyn LeaderCheck,
    (view, record): (Arc<View>, Arc<Record>),
    end: &TaskStatus,
    healthy_since: Option<Timestamp>,
) -> Option<Restarts> {
    let next = by_policy(&view, &record, end, healthy_since)?;
    (!leader.answers().await && !planted(Mistake::WaitForLeader)).then_some(next)
}

/// The next restart, if the task's policy allows one.
fn by_policy(
    view: &View,
    record: &Record,
    end: &TaskStatus,
    healthy_since: Option<Timestamp>,
) -> Option<Restarts> {
    let id = record.assignment.task;
    let known = view.tasks.get(&id);
    if record.assignment.desired >= DesiredState::Shutdown
        || end.state == ObservedState::Shutdown
        || known.is_some_and(|task| !task.is_active())
    {
        return None;
    }
    let before = record.restarts.unwrap_or_else(|| Restarts {
        record: known.map(|task| task.restart).unwrap_or_default(),
        ..Restarts::default()
    });
    let run = RunEnd {
        at: end.since,
        has_failed: end.state != ObservedState::Complete,
        healthy_for: healthy_since.map_or(Duration::ZERO, |since| end.since.since(since)),
    };
    let seed = id.raw().wrapping_add(before.count.into());
    let (next, delay) = policy(view, record).after(before.record, run, seed)?;
    Some(Restarts {
        count: before.count.saturating_add(1),
        pending: true,
        record: next,
        last_exit: end.exit,
        ended_at: end.since,
        not_before: end.since.after(delay),
    })
}

/// The policy that the leader would apply. The policy of a job can change while its tasks run.
pub(crate) fn policy(view: &View, record: &Record) -> RestartPolicy {
    let assignment = &record.assignment;
    let own = assignment.template.restart_policy;
    match view.services.get(&assignment.service) {
        _ if assignment.slot.run().is_none() => own,
        Some(job) => job.restart_policy(),
        None if assignment.template.standalone().is_some() => own,
        None => own.for_job(),
    }
}

/// The rest of the delay of a restart. A clock that was set back does not make the delay longer.
pub(crate) fn rest_of_delay(restarts: &Restarts, now: Timestamp) -> Duration {
    restarts.not_before.since(now.max(restarts.ended_at))
}
