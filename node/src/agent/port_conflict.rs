//! Recognises programs that ended because another program of the node has their published port. Pure.
//!
//! A port can be taken at any time until the task's program listens there, and the kernel cannot reserve one for a
//! program. So a conflict is only detected when the program ends.

use std::time::Duration;

use swarm_model::port::HostPort;
use swarm_model::task::TaskStatus;
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;

/// A program that runs for longer had its port, so it has ended for another reason.
const START_MAX: Duration = Duration::from_secs(60);

/// The port whose conflict has ended a task: the first one of `ports` that another program uses. `end` is the
/// final status of the task, which was started at `start`.
pub(super) fn find(
    end: &TaskStatus,
    start: Timestamp,
    ports: impl IntoIterator<Item = HostPort>,
    is_free: impl Fn(HostPort) -> bool,
) -> Option<HostPort> {
    let code = end.exit.as_ref().and_then(|exit| exit.code);
    let has_failed = end.state == ObservedState::Failed && code.is_some_and(|code| code != 0);
    let is_early = end.since.since(start) <= START_MAX;
    (has_failed && is_early).then(|| ports.into_iter().find(|port| !is_free(*port)))?
}

/// Turns the final status of a task into a rejection, because another program of this node has `port`.
pub(super) fn rejection(end: TaskStatus, port: HostPort) -> TaskStatus {
    let why = &end.error;
    let error = format!("port {port} is in use by another program of this node ({why})");
    TaskStatus { state: ObservedState::Rejected, error, ..end }
}
