//! New tasks that run alongside the old task on the same node. If both tasks use the host's network namespace,
//! they share `localhost`. The old task may then respond to the new task's health command, such as `curl
//! localhost:80`. A successful health command therefore proves nothing until the old task has ended.

use std::time::Duration;

use swarm_model::probe::Check;
use swarm_model::task::Task;
use swarm_model::units::Timestamp;

use crate::round_context::{Host, RoundContext};

/// Whether a task shares its node with the task that it replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Overlap {
    /// The task does not share its node, or the old task ended before the new task started.
    None,
    /// The old task has not ended yet.
    Ongoing,
    /// The old task has ended.
    Ended {
        /// When it ended.
        at: Timestamp,
    },
}

/// Whether `task` shares or shared its node with its predecessor. `tasks` are all tasks in its slot.
pub(super) fn overlap(facts: RoundContext<'_>, tasks: &[&Task], task: &Task) -> Overlap {
    let began = task.ran_at.unwrap_or(task.meta.created_at);
    let older = tasks
        .iter()
        .filter(|other| other.template_version != task.template_version && other.node == task.node);
    let mut overlap = Overlap::None;
    for other in older {
        if !other.status.state.is_terminal() {
            if matches!(facts.host(other.node), Host::Alive(_)) {
                return Overlap::Ongoing;
            }
            continue;
        }
        // Use the earlier time, in case a node's clock is wrong.
        let at = other.meta.updated_at.min(other.status.since);
        overlap = match overlap {
            Overlap::Ended { at: last } => Overlap::Ended { at: last.max(at) },
            Overlap::None | Overlap::Ongoing if at > began => Overlap::Ended { at },
            Overlap::None | Overlap::Ongoing => overlap,
        };
    }
    overlap
}

/// How long `task` has to stay healthy after the old task has ended. The time is long enough for the health
/// command to fail so often that the task counts as unhealthy. `None` if the old task cannot have responded to the
/// probe. That is true for HTTP and TCP probes, because they check the task's own sockets. It is also true if
/// `task` has its own network, and therefore its own `localhost`.
pub(super) fn time_alone(task: &Task) -> Option<Duration> {
    let probe = task.template.health.as_ref()?;
    let runtime = &task.template.runtime;
    if runtime.has_own_network() || !runtime.program().networks.is_empty() {
        return None;
    }
    match probe.check {
        Check::Command(_) => {
            let interval = Duration::from_millis(probe.interval_ms);
            let timeout = Duration::from_millis(probe.timeout_ms);
            // With Docker's timing, every probe that hangs delays the next one.
            let delays = if probe.docker_timing { probe.retries } else { 1 };
            let pauses = interval.saturating_mul(probe.retries);
            Some(pauses.saturating_add(timeout.saturating_mul(delays)))
        }
        Check::Http { .. } | Check::Tcp { .. } | Check::Request(_) => None,
    }
}
