//! The restarts of containers within their pod. The status of the task does not count them.

use swarm_model::container_status::{ContainerEnd, ContainerPhase, ContainerStatus};
use swarm_model::pod::ContainerRole;
use swarm_model::task::{ExitStatus, Task};

/// The containers that have ended and were to start again, with that end. After a reboot, a completed init
/// container starts again too, which is no failure.
fn restarted(task: &Task) -> impl Iterator<Item = (&ContainerStatus, &ContainerEnd)> {
    let ended = task.status.containers.iter().filter_map(|it| Some((it, it.last.as_ref()?)));
    ended.filter(|(container, end)| match container.role {
        ContainerRole::Main | ContainerRole::Sidecar => true,
        ContainerRole::Init => !end.is_success(),
        ContainerRole::Post | ContainerRole::Ephemeral => false,
    })
}

fn is_waiting(container: &ContainerStatus) -> bool {
    matches!(container.state, ContainerPhase::Waiting(_))
}

/// The latest end of a container that restarts.
pub(crate) fn last_end(task: &Task) -> Option<&ContainerEnd> {
    restarted(task).map(|(_, end)| end).max_by_key(|it| it.ended_at)
}

/// The restarts of all containers, including the pending ones.
pub(crate) fn restarts(task: &Task) -> u32 {
    let counts = restarted(task).map(|(it, _)| it.restarts.saturating_add(is_waiting(it).into()));
    counts.fold(0, u32::saturating_add)
}

/// The most restarts of one container since its last long run.
pub(crate) fn streak(task: &Task) -> u32 {
    restarted(task).map(|(it, _)| it.streak).max().unwrap_or_default()
}

/// Whether a container has ended at least twice in a row, and is not ready again. An end without a result was a
/// reboot.
pub(crate) fn keeps_failing(task: &Task) -> bool {
    restarted(task).any(|(it, end)| {
        !it.ready
            && it.streak > u32::from(!is_waiting(it))
            && end.exit != Some(ExitStatus::default())
    })
}
