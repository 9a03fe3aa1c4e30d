//! The state of one slot. It tells a healthy start from a failure.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_control::{Outlook, outlook};
use swarm_model::container_status::{ContainerPhase, ContainerStatus, WaitReason};
use swarm_model::id::{NodeId, TaskId};
use swarm_model::node::Reachability;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::{ExitStatus, Task};
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::pod;

/// Whether a slot does its work.
#[derive(Clone, Copy)]
pub(crate) enum SlotState<'a> {
    /// A task is ready, or has completed and needs no restart.
    Ready,
    /// A task starts without an error, within the start timeout of the service.
    Starting,
    /// The task waits because this node is down.
    Lost(&'a Task, NodeId),
    /// This task shows why the slot is not ready.
    Failing(&'a Task),
}

/// The tasks whose program has been ready, and no longer is. Their start is over, however young they are.
#[derive(Debug, Default)]
pub(crate) struct Lapses(BTreeSet<TaskId>);

impl Lapses {
    /// Takes a change of a task; `new` is `None` after its removal.
    pub(crate) fn note(&mut self, old: &Task, new: Option<&Task>) {
        let was_ready = self.0.remove(&old.id) || old.status.is_ready();
        let run = |it: &Task| (it.status.pid, it.status.restarts);
        if was_ready
            && new
                .is_some_and(|it| run(it) == run(old) && it.status.runs() && !it.status.is_ready())
        {
            self.0.insert(old.id);
        }
    }
}

/// The state of the slot that has `tasks`; `None` if the slot is not wanted.
pub(crate) fn state<'a>(
    view: &View,
    service: &Service,
    tasks: &[&'a Task],
    lapses: &Lapses,
    now: Timestamp,
) -> Option<SlotState<'a>> {
    let node = |task: &Task| task.node.and_then(|id| view.nodes.get(&id));
    let down = |task: &Task| {
        node(task).filter(|it| it.status.reachability == Reachability::Down).map(|it| it.id)
    };
    let all = || tasks.iter().copied();
    if all().any(|it| it.takes_work() && down(it).is_none()) {
        return Some(SlotState::Ready);
    }
    let wanted = all().filter(|it| it.desired <= DesiredState::Running);
    let task = wanted.max_by_key(|it| (it.is_active(), it.meta.created_at))?;
    if task.status.state.is_terminal() {
        let is_done = outlook(view, task, now) == Outlook::Done;
        return Some(if is_done { SlotState::Ready } else { SlotState::Failing(task) });
    }
    let before = all().filter(|it| it.id != task.id).max_by_key(|it| it.meta.created_at);
    let is_placed = task.node.is_some();
    if let Some(node) = if is_placed { down(task) } else { before.and_then(down) } {
        return (task.slot != Slot::Node(node)).then_some(SlotState::Lost(task, node));
    }
    let awaits_turn =
        !is_placed && (before.is_some_and(Task::holds_node) || awaits_dependency(view, service));
    // A single end, or one without a result, may have been a reboot.
    let is_repeated =
        |ended: &Task| task.restart.streak > 1 && last_exit(ended) != Some(ExitStatus::default());
    let is_excused = awaits_turn || task.status.is_restarting() && !is_repeated(task);
    let has_error = !task.status.error.is_empty() && !task.status.runs() && !is_excused;
    if has_error || task.status.containers.iter().any(cannot_start) || pod::keeps_failing(task) {
        return Some(SlotState::Failing(task));
    }
    let repeats = |it: &&Task| {
        it.template_version == task.template_version
            && (ended_at(it).is_some() || it.status.state == ObservedState::Rejected)
            && is_repeated(it)
    };
    if let Some(failed) = before.filter(repeats).filter(|_| !task.status.runs()) {
        return Some(SlotState::Failing(failed));
    }
    let changed = task.status.since.min(task.meta.updated_at).max(task.meta.created_at);
    // The record of a node changes when its daemon starts.
    let booted = node(task).filter(|_| task.status.restarts.is_some()).map(|it| it.meta.updated_at);
    let timeout = Duration::from_millis(service.update_policy().start_timeout_ms);
    let is_late = now.since(changed.max(booted.unwrap_or_default())) >= timeout;
    let has_lapsed = lapses.0.contains(&task.id);
    Some(if is_late || has_lapsed { SlotState::Failing(task) } else { SlotState::Starting })
}

/// The status of a pod has no error for such a container.
fn cannot_start(container: &ContainerStatus) -> bool {
    use WaitReason::{Config, Files, Image};
    matches!(container.state, ContainerPhase::Waiting(Image | Files | Config))
}

fn awaits_dependency(view: &View, service: &Service) -> bool {
    idle_dependencies(view, service).next().is_some()
}

/// The services that `service` depends on, and that have no ready task. Jobs that have completed are left out.
pub(crate) fn idle_dependencies<'a>(
    view: &'a View,
    service: &'a Service,
) -> impl Iterator<Item = &'a Service> {
    let names = service.spec.depends_on.iter();
    let found = names.filter_map(|name| view.service_from(service.spec.home(), name));
    found.map(|it| &**it).filter(|it| {
        let counts = swarm_control::counts(view, it);
        if it.spec.mode.is_job() { counts.completed < counts.desired } else { counts.running == 0 }
    })
}

/// When the program of `task` last ended by itself. The success of a job does not count.
pub(crate) fn ended_at(task: &Task) -> Option<Timestamp> {
    let has_ended = task.status.state == ObservedState::Failed
        || task.status.state == ObservedState::Complete && task.slot.run().is_none();
    let in_place = task.status.restarts.filter(|it| it.count > 0).map(|it| it.ended_at);
    // The clock of the task's node may be ahead.
    has_ended.then_some(task.status.since).or(in_place).map(|it| it.min(task.meta.updated_at))
}

/// How the program of `task` last ended.
pub(crate) fn last_exit(task: &Task) -> Option<ExitStatus> {
    task.status.exit.or_else(|| task.status.restarts?.last_exit)
}

/// What is wrong with `task`, in words.
pub(crate) fn cause(view: &View, task: &Task, now: Timestamp) -> String {
    let status = &task.status;
    let probe = status.health.as_ref().filter(|it| !it.ready && !it.message.is_empty());
    let why = match (last_exit(task), probe) {
        _ if !status.error.is_empty() => status.error.clone(),
        (_, Some(probe)) if task.is_active() => format!("not ready: {}", probe.message),
        (Some(exit), _) => format!("exit code {}", exit.shell_code()),
        (None, _) => format!("not ready: {}", status.message),
    };
    let node = task.node.and_then(|id| view.nodes.get(&id));
    let place = node.map(|it| format!(" on {}", it.description.hostname)).unwrap_or_default();
    match outlook(view, task, now) {
        Outlook::GivenUp { reason } => format!("{}{place}: {why}; {reason}", label(task)),
        Outlook::Open | Outlook::Done | Outlook::Waits { .. } => {
            format!("{}{place}: {why}", label(task))
        }
    }
}

/// What users call `task` within its service.
pub(crate) fn label(task: &Task) -> String {
    task.slot.ordinal().map_or_else(|| "the task".to_owned(), |it| format!("task {it}"))
}
