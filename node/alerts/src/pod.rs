//! The restarts in a row of a pod's containers. The restart record of the task does not have them.

use swarm_model::container_status::{ContainerEnd, ContainerStatus};
use swarm_model::task::{ExitStatus, Task};

/// The containers that have ended and were to start again, with that end.
fn restarted(task: &Task) -> impl Iterator<Item = (&ContainerStatus, &ContainerEnd)> {
    task.status.containers.iter().filter_map(|it| Some((it, it.last.as_ref()?)))
}

/// The restarts in a row of the container that has ended last. The streaks of the others may be long over.
pub(crate) fn streak(task: &Task) -> u32 {
    restarted(task).max_by_key(|(_, end)| end.ended_at).map_or(0, |(it, _)| it.streak)
}

/// Whether a container has ended at least twice in a row, and is not ready again. An end without a result was a
/// reboot.
pub(crate) fn keeps_failing(task: &Task) -> bool {
    restarted(task).any(|(it, end)| {
        let has_started = it.runs() || it.end().is_some();
        !it.ready && it.streak > u32::from(has_started) && end.exit != Some(ExitStatus::default())
    })
}
