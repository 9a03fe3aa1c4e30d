//! Detects that a task's program exited because another program on the node uses the task's published port. Pure.
//!
//! Another program can take a port at any time until the task's program listens on it, and the kernel cannot
//! reserve a port for a program. A conflict can therefore only be detected when the task's program exits.

use std::time::Duration;

use swarm_model::port::HostPort;
use swarm_model::task::TaskStatus;
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;

/// A program that ran longer than this has bound its port successfully, so a port conflict cannot be the reason
/// for its exit.
const START_MAX: Duration = Duration::from_secs(60);

/// Finds the port conflict that made a task fail: returns the first of `ports` that another program uses. `start`
/// is the task's start time, and `end` is its final status.
pub(crate) fn find(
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

/// Turns the final status of a task into a rejection, because another program on this node uses `port`.
pub(crate) fn rejection(end: TaskStatus, port: HostPort) -> TaskStatus {
    let why = &end.error;
    let error = format!("port {port} is in use by another program of this node ({why})");
    TaskStatus { state: ObservedState::Rejected, error, ..end }
}
