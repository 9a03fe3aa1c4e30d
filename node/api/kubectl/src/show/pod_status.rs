//! The status of a pod. A task reports only one state for all its containers, plus a list of its crashing
//! companions. The task does not report which init container is running.

use std::net::SocketAddr;

use serde_json::{Value, json};
use swarm_model::lifecycle::PRE_RUNS;
use swarm_model::task::{Task, TaskStatus};
use swarm_model::task_state::ObservedState;
use swarm_node::agent::companion_health::crashing_companions;
use swarm_runtime::Failure;

use super::cluster::condition;
use super::pod::Pod;
use crate::snapshot::Snapshot;

/// The `reason` of a waiting container while init containers have not completed.
pub(super) const INITIALIZING: &str = "PodInitializing";

/// The address of the node of a task.
pub(super) fn host(snapshot: &Snapshot, task: &Task) -> Option<String> {
    let address: SocketAddr = snapshot.view.nodes.get(&task.node?)?.status.addr.parse().ok()?;
    Some(address.ip().to_string())
}

/// The status of `pod`. `spec` is the pod's Kubernetes spec.
pub(super) fn status(snapshot: &Snapshot, pod: &Pod<'_>, spec: &Value) -> Value {
    let (task, status) = (&pod.task.task, &pod.task.task.status);
    // With `restartPolicy: Never`, each attempt of a job is a separate pod, so earlier attempts do not count as
    // restarts of this pod.
    let earlier = if spec["restartPolicy"] == "Never" { &[][..] } else { &pod.earlier[..] };
    let previous = earlier.first().map(|it| &it.task.status);
    let items = |list| spec[list].as_array().into_iter().flatten();
    let is_sidecar = |it: &&Value| it["restartPolicy"] == "Always";
    let inits = items("initContainers").filter(|it| !is_sidecar(it)).count();
    let states = States::of(task, previous, inits);
    let is_ready = snapshot.is_ready(task);
    let restarts = earlier.len() as u64 + status.restarts.map_or(0, |it| u64::from(it.count));
    let entry = |it: &Value, state: &Value, ready: bool, is_init: bool| {
        let last = previous.filter(|it| has_failed_init(it) == is_init);
        json!({
            "name": it["name"], "image": it["image"], "imageID": "", "ready": ready,
            "restartCount": restarts, "state": state, "lastState": last.map_or(json!({}), terminated),
        })
    };
    let crashing = if task.holds_node() { crashing_companions(status) } else { Vec::new() };
    let others_run =
        !crashing.is_empty() && status.health.as_ref().is_some_and(|it| it.status.is_passing());
    let main = |it: &Value| match crashing.iter().any(|name| it["name"] == *name) {
        true => {
            let why = "has crashed or cannot start: see its logs";
            entry(
                it,
                &json!({"waiting": {"reason": "CrashLoopBackOff", "message": why}}),
                false,
                false,
            )
        }
        false => entry(it, &states.main, is_ready || others_run, false),
    };
    let init = |it: &Value| match is_sidecar(&it) {
        true => main(it),
        false => entry(it, &states.init, states.is_initialized, true),
    };
    let mut result = json!({
        "phase": states.phase, "startTime": task.meta.created_at.to_string(),
        "containerStatuses": items("containers").map(main).collect::<Value>(),
        "conditions": [
            condition("Ready", is_ready, "", status.since),
            condition("PodScheduled", task.node.is_some(), "", task.meta.created_at),
            condition("Initialized", states.is_initialized, "", status.since),
            condition("ContainersReady", is_ready, "", status.since),
        ],
    });
    if items("initContainers").next().is_some() {
        result["initContainerStatuses"] = items("initContainers").map(init).collect();
    }
    for (field, address) in [("podIP", pod.address()), ("hostIP", host(snapshot, task))] {
        if let Some(address) = address {
            result[format!("{field}s")] = json!([{"ip": address}]);
            result[field] = address.into();
        }
    }
    result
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
        let running = json!({"running": {"startedAt": status.since.to_string()}});
        let waiting =
            |reason: &str, why: &str| json!({"waiting": {"reason": reason, "message": why}});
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
            (_, Some(last)) => {
                let state =
                    waiting("CrashLoopBackOff", &format!("restarts after: {}", outcome(last)));
                match last.exit {
                    _ if has_failed_init(last) && inits > 0 => initializing("Pending", state),
                    Some(_) => before("Running", state),
                    None => before("Pending", state),
                }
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
            "finishedAt": status.since.to_string(),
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
