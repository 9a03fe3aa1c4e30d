//! The statuses of containers, inferred from a task that reports only one state for all of them: a task that has
//! not started yet, of a native service, or from a release before 0.10.0.

use serde_json::{Value, json};
use swarm_model::crashing::crashing_companions;
use swarm_model::lifecycle::{AWAITS_IMAGE, PRE_RUNS, PULLS};
use swarm_model::task::{Task, TaskStatus};
use swarm_model::task_state::ObservedState;
use swarm_native::types::TaskEntry;
use swarm_runtime::Failure;

/// The reason of a container that waits for init containers.
pub(super) const INITIALIZING: &str = "PodInitializing";

/// The phase of a pod with `inits` init containers, and whether they have all succeeded. `earlier` has the ended
/// tasks that count as its restarts, the newest first.
pub(super) fn phase(task: &Task, earlier: &[&TaskEntry], inits: usize) -> (&'static str, bool) {
    let states = States::of(task, earlier.first().map(|it| &it.task.status), inits);
    (states.phase, states.is_initialized)
}

/// The status of the container `name`.
pub(super) fn container(
    task: &Task,
    earlier: &[&TaskEntry],
    inits: usize,
    name: &str,
    is_init: bool,
) -> Value {
    let (status, previous) = (&task.status, earlier.first().map(|it| &it.task.status));
    let states = States::of(task, previous, inits);
    let crashing = if task.holds_node() { crashing_companions(status) } else { Vec::new() };
    let others_run =
        !crashing.is_empty() && status.health.as_ref().is_some_and(|it| it.status.is_passing());
    let (state, ready) = if is_init {
        (states.init, states.is_initialized)
    } else if crashing.contains(&name) {
        (waiting("CrashLoopBackOff", "has crashed or cannot start: see its logs"), false)
    } else {
        (states.main, task.takes_work() || others_run)
    };
    let started = earlier.iter().filter(|it| it.task.status.state != ObservedState::Rejected);
    let restarts = started.count() as u64 + status.restarts.map_or(0, |it| u64::from(it.count));
    let last = previous.filter(|it| has_failed_init(it) == is_init).map_or(json!({}), terminated);
    json!({
        "imageID": "", "ready": ready, "started": state.get("running").is_some(),
        "restartCount": restarts, "state": state, "lastState": last,
    })
}

/// The state of a container that waits.
pub(super) fn waiting(reason: &str, message: &str) -> Value {
    let mut state = json!({"reason": reason});
    if !message.is_empty() {
        state["message"] = message.into();
    }
    json!({"waiting": state})
}

/// The phase of a pod, and the states of its containers.
struct States {
    phase: &'static str,
    main: Value,
    /// The state of each init container that is not a sidecar.
    init: Value,
    is_initialized: bool,
}

impl States {
    /// `previous` is the final status of the previous attempt. `inits` is the number of init containers that are
    /// not sidecars.
    fn of(task: &Task, previous: Option<&TaskStatus>, inits: usize) -> Self {
        let status = &task.status;
        let running = json!({"running": {"startedAt": crate::protobuf::time(status.since)}});
        let done = |phase, main| Self {
            phase,
            main,
            init: json!({"terminated": {"reason": "Completed", "exitCode": 0}}),
            is_initialized: true,
        };
        let initializing = |phase, init| Self {
            phase,
            main: waiting(INITIALIZING, ""),
            init,
            is_initialized: false,
        };
        let before = |phase, main| Self {
            is_initialized: inits == 0,
            init: waiting(INITIALIZING, ""),
            ..done(phase, main)
        };
        let is_starting = status.state == ObservedState::Starting;
        match (status.state, previous) {
            _ if status.is_restarting() && status.pid.is_none() => {
                done("Running", waiting("CrashLoopBackOff", outcome(status)))
            }
            (ObservedState::Running, _) => done("Running", running),
            // The program runs, but its probe has not succeeded yet.
            _ if is_starting && status.health.is_some() => done("Running", running),
            _ if is_starting && status.message == PRE_RUNS && inits > 0 => match inits {
                1 => initializing("Pending", running),
                _ => initializing(
                    "Pending",
                    waiting(INITIALIZING, "an init container is running: see its logs"),
                ),
            },
            (ObservedState::Complete, _) => done("Succeeded", terminated(status)),
            _ if has_failed_init(status) && inits > 0 => initializing("Failed", terminated(status)),
            (state, _) if state.is_terminal() && status.exit.is_some() => {
                done("Failed", terminated(status))
            }
            (state, _) if state.is_terminal() => before("Failed", terminated(status)),
            _ if task.node.is_none() => before("Pending", waiting("Pending", outcome(status))),
            _ if status.message == AWAITS_IMAGE
                || status.message.starts_with(PULLS) && !status.error.is_empty() =>
            {
                before("Pending", waiting("ImagePullBackOff", &status.error))
            }
            (_, Some(last)) => {
                let state =
                    waiting("CrashLoopBackOff", &format!("restarts after: {}", outcome(last)));
                match last.exit {
                    _ if has_failed_init(last) && inits > 0 => initializing("Pending", state),
                    Some(_) => before("Running", state),
                    None => before("Pending", state),
                }
            }
            (_, None) if inits > 0 => {
                initializing("Pending", waiting(INITIALIZING, outcome(status)))
            }
            (_, None) => before("Pending", waiting("ContainerCreating", outcome(status))),
        }
    }
}

fn has_failed_init(status: &TaskStatus) -> bool {
    status.state.is_terminal() && Failure::is_text_of_init(&status.error)
}

fn outcome(status: &TaskStatus) -> &str {
    if status.error.is_empty() { &status.message } else { &status.error }
}

/// The state of a container whose task has ended.
fn terminated(status: &TaskStatus) -> Value {
    let reason = match status.exit {
        Some(exit) if exit.oom_killed => "OOMKilled",
        _ if status.state == ObservedState::Complete => "Completed",
        _ => "Error",
    };
    let code = status.exit.and_then(|it| it.code.or(it.signal.map(|signal| 128 + signal)));
    let code = code.or_else(|| Failure::init_exit_code(&status.error));
    json!({
        "terminated": {
            "reason": reason, "message": outcome(status), "exitCode": code.unwrap_or(1),
            "finishedAt": crate::protobuf::time(status.since),
        },
    })
}

#[cfg(test)]
mod tests {
    use swarm_model::units::Timestamp;
    use swarm_runtime::HookEnd;

    use super::*;

    #[test]
    fn a_failed_init_container_shows_its_exit_code() {
        let failure =
            Failure::InitContainer { command: "setup 3".to_owned(), end: HookEnd::Code(7) };
        let failed = TaskStatus::new(ObservedState::Failed, Timestamp::default(), "");
        let status = TaskStatus { error: failure.to_line(), ..failed };
        assert_eq!(terminated(&status)["terminated"]["exitCode"], 7);
    }
}
