//! The status of a pod, from the statuses of its containers.

use std::net::SocketAddr;

use serde_json::{Value, json};
use swarm_model::container_status::{ContainerEnd, ContainerPhase, ContainerStatus, WaitReason};
use swarm_model::pod::ContainerRole;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;

use super::cluster::{condition, explained};
use super::pod::Pod;
use super::task_states::{self, INITIALIZING, waiting};
use crate::protobuf::time;
use crate::snapshot::Snapshot;
use crate::stored::items;

/// The address of the task's node.
pub(super) fn host(snapshot: &Snapshot, task: &Task) -> Option<String> {
    let address: SocketAddr = snapshot.view.nodes.get(&task.node?)?.status.addr.parse().ok()?;
    Some(address.ip().to_string())
}

/// The status of a pod that has no task.
pub(super) fn pending(spec: &Value) -> Value {
    let all = items(&spec["containers"])
        .iter()
        .chain(items(&spec["initContainers"]))
        .map(|it| &it["resources"]);
    let amounts: Vec<_> = all
        .flat_map(|it| ["cpu", "memory"].map(|name| (&it["requests"][name], &it["limits"][name])))
        .collect();
    let is_fixed = |(request, limit): &(&Value, &Value)| {
        !limit.is_null()
            && (request.is_null()
                || swarm_kube::is_equivalent(
                    &json!({"resources": request}),
                    &json!({"resources": limit}),
                ))
    };
    let class = if amounts.iter().all(|it| it.0.is_null() && it.1.is_null()) {
        "BestEffort"
    } else if amounts.iter().all(is_fixed) {
        "Guaranteed"
    } else {
        "Burstable"
    };
    json!({"phase": "Pending", "qosClass": class})
}

/// The status of `pod`, whose spec is `spec`.
pub(super) fn status(snapshot: &Snapshot, pod: &Pod<'_>, spec: &Value) -> Value {
    let (task, mut result) = (&pod.task.task, pending(spec));
    if task.node.is_none() && task.is_active() {
        let scheduled = condition("PodScheduled", false, "Unschedulable", task.meta.created_at);
        result["conditions"] = json!([explained(scheduled, &task.status.error)]);
        return result;
    }
    // With `restartPolicy: Never`, each attempt of a job is a separate pod.
    let earlier = if spec["restartPolicy"] == "Never" { &[][..] } else { &pod.earlier[..] };
    let inits =
        items(&spec["initContainers"]).iter().filter(|it| it["restartPolicy"] != "Always").count();
    for (list, field) in [
        ("initContainers", "initContainerStatuses"),
        ("containers", "containerStatuses"),
        ("ephemeralContainers", "ephemeralContainerStatuses"),
    ] {
        let entry = |it: &Value| {
            let name = it["name"].as_str().unwrap_or_default();
            let is_init = list == "initContainers" && it["restartPolicy"] != "Always";
            let mut entry = match task.status.container(name) {
                Some((_, status)) => container(task, status),
                None if list == "ephemeralContainers" => container(
                    task,
                    &ContainerStatus::new(name.to_owned(), ContainerRole::Ephemeral),
                ),
                None => task_states::container(task, earlier, inits, name, is_init),
            };
            (entry["name"], entry["image"]) =
                (name.into(), former_image(task, name).unwrap_or_else(|| it["image"].clone()));
            if !is_init && snapshot.down_node(task).is_some() {
                entry["ready"] = false.into();
            }
            entry
        };
        if !items(&spec[list]).is_empty() {
            result[field] = items(&spec[list]).iter().map(entry).collect();
        }
    }
    let (phase, is_initialized) = match task.status.containers.is_empty() {
        true => task_states::phase(task, earlier, inits),
        false => phase(task),
    };
    result["phase"] = phase.into();
    result["startTime"] = task.meta.created_at.to_string().into();
    result["conditions"] = conditions(snapshot, task, &result, is_initialized);
    let deadline = spec["activeDeadlineSeconds"].as_u64().map(|it| it.saturating_mul(1000));
    if task.status.state.is_terminal() && pod.is_late(snapshot, deadline) {
        (result["phase"], result["reason"]) = ("Failed".into(), "DeadlineExceeded".into());
        result["message"] = "Pod was active on the node longer than the specified deadline".into();
    }
    if task.status.state.is_terminal() && task.status.message == "evicted" {
        (result["reason"], result["message"]) =
            ("Evicted".into(), task.status.error.as_str().into());
    }
    let host = host(snapshot, task);
    let own = if spec["hostNetwork"] == true { host.clone() } else { pod.address() };
    for (field, address) in [("podIP", own), ("hostIP", host)] {
        if let Some(address) = address {
            result[format!("{field}s")] = json!([{"ip": address}]);
            result[field] = address.into();
        }
    }
    result
}

/// The image of a container that has got a new one, and has not restarted yet.
fn former_image(task: &Task, name: &str) -> Option<Value> {
    let new = task.amendment.as_ref()?.images.get(name)?;
    let (_, status) = task.status.container(name)?;
    let is_former = status.new_image.as_ref() != Some(new)
        && !matches!(status.state, ContainerPhase::Waiting(_));
    let image =
        status.new_image.clone().or_else(|| task.template.image_of(name)).filter(|_| is_former)?;
    image.split('@').next().map(Value::from)
}

/// The phase of a pod that reports its containers, and whether it is initialized.
fn phase(task: &Task) -> (&'static str, bool) {
    let mains = || task.status.containers.iter().filter(|it| it.role == ContainerRole::Main);
    let has_run =
        |it: &ContainerStatus| it.last.is_some() || !matches!(it.state, ContainerPhase::Waiting(_));
    let is_through = |it: &ContainerStatus| match it.role {
        ContainerRole::Init => it.end().is_some_and(ContainerEnd::is_success),
        ContainerRole::Sidecar => it.started,
        ContainerRole::Main | ContainerRole::Post | ContainerRole::Ephemeral => true,
    };
    let phase = match task.status.state {
        ObservedState::Complete => "Succeeded",
        ObservedState::Shutdown
            if mains().all(|it| it.end().is_some_and(ContainerEnd::is_success)) =>
        {
            "Succeeded"
        }
        state if state.is_terminal() => "Failed",
        _ if mains().all(has_run) => "Running",
        _ => "Pending",
    };
    (phase, mains().any(has_run) || task.status.containers.iter().all(is_through))
}

fn conditions(snapshot: &Snapshot, task: &Task, status: &Value, is_initialized: bool) -> Value {
    let (created, since) = (task.meta.created_at, task.status.since);
    let is_ready = snapshot.is_ready(task);
    let are_ready =
        task.is_active() && task.status.is_ready() && snapshot.down_node(task).is_none();
    let unready = items(&status["containerStatuses"]).iter().filter(|it| it["ready"] != true);
    let unready: Vec<&str> = unready.filter_map(|it| it["name"].as_str()).collect();
    let (reason, message) = match status["phase"].as_str() {
        Some("Succeeded") => ("PodCompleted", String::new()),
        Some("Failed") => ("PodFailed", String::new()),
        _ if are_ready => ("ReadinessGatesNotReady", "a readiness gate is not \"True\"".to_owned()),
        _ => (
            "ContainersNotReady",
            format!("containers with unready status: [{}]", unready.join(" ")),
        ),
    };
    let readiness = |kind, holds| match holds {
        true => condition(kind, true, "", task.ran_at.unwrap_or(since)),
        false => explained(condition(kind, false, reason, since), &message),
    };
    let has_sandbox = task.holds_node() && task.status.state >= ObservedState::Starting;
    let inits = items(&status["initContainerStatuses"]).iter().filter(|it| it["ready"] != true);
    let inits = Vec::from_iter(inits.filter_map(|it| it["name"].as_str())).join(" ");
    let (reason, incomplete) = match is_initialized {
        true => ("", String::new()),
        false => {
            ("ContainersNotInitialized", format!("containers with incomplete status: [{inits}]"))
        }
    };
    Value::from(vec![
        condition("PodReadyToStartContainers", has_sandbox, "", created),
        explained(condition("Initialized", is_initialized, reason, created), &incomplete),
        readiness("Ready", is_ready),
        readiness("ContainersReady", are_ready),
        condition("PodScheduled", task.node.is_some(), "", created),
    ])
}

fn container(task: &Task, status: &ContainerStatus) -> Value {
    // Log followers take a new id as the sign of a restart.
    let id = |run: u32| format!("swarm://{}-{}-{run}", task.id, status.name);
    let terminated = |end: &ContainerEnd, run| {
        let reason = match end.exit {
            None => "StartError",
            Some(exit) if exit.oom_killed => "OOMKilled",
            Some(exit) if exit.success() => "Completed",
            Some(_) => "Error",
        };
        let state = json!({
            "reason": reason, "exitCode": end.exit.map_or(128, |it| it.shell_code()), "containerID": id(run),
            "startedAt": time(end.started_at), "finishedAt": time(end.ended_at),
        });
        json!({"terminated": explained(state, &end.message)})
    };
    let state = match &status.state {
        ContainerPhase::Running(since) => json!({"running": {"startedAt": time(*since)}}),
        ContainerPhase::Ended(end) => terminated(end, status.restarts),
        ContainerPhase::Waiting(reason) => {
            let reason = match reason {
                WaitReason::Turn | WaitReason::Creating | WaitReason::Files if !phase(task).1 => {
                    INITIALIZING
                }
                WaitReason::Turn | WaitReason::Creating | WaitReason::Files => "ContainerCreating",
                WaitReason::Image => "ImagePullBackOff",
                WaitReason::Config => "CreateContainerConfigError",
                WaitReason::BackOff => "CrashLoopBackOff",
            };
            waiting(reason, &status.message)
        }
    };
    let waits = matches!(status.state, ContainerPhase::Waiting(_));
    let last = status
        .last
        .as_ref()
        .map(|it| terminated(it, status.restarts.saturating_sub(u32::from(!waits))));
    let mut entry = json!({
        "imageID": status.image_id, "ready": status.ready, "started": status.started,
        "restartCount": status.restarts, "state": state, "lastState": last.unwrap_or(json!({})),
    });
    if !waits || status.last.is_some() {
        entry["containerID"] = id(status.restarts).into();
    }
    entry
}

/// The column `STATUS` of `kubectl get pods`.
pub(super) fn summary(status: &Value, spec: &Value) -> String {
    let reason = |it: &Value| {
        let state = &it["state"];
        state["waiting"]["reason"]
            .as_str()
            .or(state["terminated"]["reason"].as_str())
            .map(str::to_owned)
    };
    let mains = || items(&status["containerStatuses"]).iter();
    if mains().any(|it| it["state"]["waiting"]["reason"] == INITIALIZING) {
        for (at, init) in items(&status["initContainerStatuses"]).iter().enumerate() {
            let is_sidecar = spec["initContainers"][at]["restartPolicy"] == "Always";
            if init["state"]["terminated"]["exitCode"] != 0
                && !(is_sidecar && init["started"] == true)
            {
                let count = format!("{at}/{}", items(&spec["initContainers"]).len());
                return format!(
                    "Init:{}",
                    reason(init).filter(|it| it != INITIALIZING).unwrap_or(count)
                );
            }
        }
    }
    let sidecar = items(&status["initContainerStatuses"])
        .iter()
        .find_map(|it| it["state"]["waiting"]["reason"].as_str());
    let worst = mains().filter_map(reason).min_by_key(|it| it == "Completed");
    match status["reason"].as_str().map(str::to_owned).or(worst) {
        Some(it) if it == "Completed" && mains().any(|it| it["state"]["running"].is_object()) => {
            "NotReady".to_owned()
        }
        Some(it) => it,
        None => sidecar.map_or_else(
            || status["phase"].as_str().unwrap_or_default().to_owned(),
            |it| format!("Init:{it}"),
        ),
    }
}

/// The column `READY`, which counts sidecars too.
pub(super) fn readiness(pod: &Value) -> String {
    let (spec, status) = (&pod["spec"], &pod["status"]);
    let sidecars = items(&spec["initContainers"])
        .iter()
        .enumerate()
        .filter(|it| it.1["restartPolicy"] == "Always");
    let mains =
        items(&spec["containers"]).iter().enumerate().map(|it| &status["containerStatuses"][it.0]);
    let all: Vec<&Value> =
        mains.chain(sidecars.map(|it| &status["initContainerStatuses"][it.0])).collect();
    format!("{}/{}", all.iter().filter(|it| it["ready"] == true).count(), all.len())
}

/// The column `RESTARTS`. An init container counts until it has succeeded.
pub(super) fn restarts(status: &Value) -> u64 {
    let inits = items(&status["initContainerStatuses"])
        .iter()
        .filter(|it| it["state"]["terminated"]["exitCode"] != 0);
    inits
        .chain(items(&status["containerStatuses"]))
        .filter_map(|it| it["restartCount"].as_u64())
        .sum()
}
