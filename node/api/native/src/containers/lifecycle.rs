//! The routes that start, stop and remove containers. Each route responds when the change has taken effect.

use std::time::Duration;

use futures::stream;
use http::StatusCode;
use swarm_model::command::Op;
use swarm_model::restart::RestartCondition;
use swarm_model::runtime::{Signal, Stop};
use swarm_model::task_template::STOP_GRACE_MAX_MS;

use super::changes::attribute;
use super::find::NOT_STARTED;
use super::target::Target;
use crate::errors::ApiError;
use crate::serving::answer::Lines;
use crate::serving::call::Call;
use crate::serving::request::Params;
use crate::types::{ContainerEnd, ContainerState};

const KILL: Stop = Stop { signal: Some(Signal::KILL), grace: Some(Duration::ZERO) };

pub(crate) fn signal_of(params: &Params) -> Result<Option<Signal>, ApiError> {
    let signal = params.text("signal").map(str::parse::<Signal>).transpose();
    signal.map_err(|error| ApiError::invalid(error.to_string()))
}

pub(crate) fn stop_of(params: &Params) -> Result<Stop, ApiError> {
    let most = usize::try_from(STOP_GRACE_MAX_MS).unwrap_or(usize::MAX);
    let grace = params.count("grace-ms", 0..=most)?.map(|it| Duration::from_millis(it as u64));
    Ok(Stop { signal: signal_of(params)?, grace })
}

/// Starts a standalone container. If the container belongs to a service and `restart` is set, a new task replaces
/// the container.
#[cfg_attr(test, utoipa::path(post, path = "/v1/containers/{ref}/start", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("restart" = Option<bool>, Query, description = "if it runs, stop it first"),
        ("signal" = Option<String>, Query, description = "default: its stop signal"),
        ("grace-ms" = Option<u64>, Query, description = "time until SIGKILL; default: its grace period")),
    responses((status = 200, description = "false if it was already running", body = bool))))]
pub(crate) async fn start(
    api: &Call,
    reference: &str,
    restart: bool,
    stop: Stop,
) -> Result<bool, ApiError> {
    let write = api.write()?;
    let mut target = Target::find(api, reference).await?;
    let is_active = target.state().is_active();
    if is_active && !restart {
        return Ok(false);
    }
    if let Some(task) = target.found.of_service().map(|task| task.id).filter(|_task| is_active) {
        Box::pin(target.replace_task(&write, task, stop)).await?;
        return Ok(true);
    }
    target.found.check_standalone("start")?;
    let ports = if is_active { Ok(()) } else { target.check_ports().await };
    let refusal = match ports.and_then(|()| target.check_peers()) {
        Ok(()) => match Box::pin(target.launch(&write, stop)).await {
            // The cluster refuses the start if the container asks for an IP address that is in use.
            Err(error) if !is_active && error.status == StatusCode::BAD_REQUEST => {
                Some(error.message.trim_start_matches("invalid service: Networks: ").to_owned())
            }
            // `docker run --rm` shows the refusal only after the container is gone.
            Err(error) if !is_active && error.status == StatusCode::FORBIDDEN => {
                drop(Box::pin(target.halt(&write, KILL)).await);
                return Err(error);
            }
            other => other?,
        },
        Err(obstacle) => Some(obstacle.message),
    };
    let Some(reason) = refusal else { return Ok(true) };
    // Stop a container that failed to start, so that it is neither restarted nor left waiting.
    Box::pin(target.halt(&write, KILL)).await?;
    Err(ApiError::invalid(format!("container {} did not start: {reason}", target.found.name())))
}

/// Stops a container. A standalone container is not started again by its restart policy. For the container of a
/// service, the service's restart policy decides whether a new task follows.
#[cfg_attr(test, utoipa::path(post, path = "/v1/containers/{ref}/stop", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("signal" = Option<String>, Query, description = "default: its stop signal"),
        ("grace-ms" = Option<u64>, Query, description = "time until SIGKILL; default: its grace period")),
    responses((status = 200, description = "false if it was not running", body = bool))))]
pub(crate) async fn stop(api: &Call, reference: &str, stop: Stop) -> Result<bool, ApiError> {
    let write = api.write()?;
    let mut target = Target::find(api, reference).await?;
    let is_active = target.state().is_active();
    if is_active && target.found.of_service().is_some() {
        Box::pin(target.end_task(stop)).await?;
    } else if is_active {
        let halted = Box::pin(target.halt(&write, stop)).await;
        // Without a leader, the node stops the container by itself, unless the policy would start it again.
        let can_end = target.found.running().is_some()
            && target.found.service.restart_policy().condition == RestartCondition::None;
        match halted {
            Err(error) if can_end && error.status == StatusCode::SERVICE_UNAVAILABLE => {
                Box::pin(target.end_task(stop)).await?;
            }
            other => other?,
        }
    }
    Ok(is_active)
}

/// Sends a signal to the program of a container.
#[cfg_attr(test, utoipa::path(post, path = "/v1/containers/{ref}/signal", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("signal" = String, Query, description = "name or number")),
    responses((status = 200, description = "sent", body = bool))))]
pub(crate) async fn signal(
    api: &Call,
    reference: &str,
    signal: Option<Signal>,
) -> Result<bool, ApiError> {
    let target = Target::find(api, reference).await?;
    let signal = signal.ok_or_else(|| ApiError::invalid("the parameter `signal` is missing"))?;
    target.local()?.signal(target.running()?, signal).await.map_err(ApiError::conflict)?;
    Ok(true)
}

/// Removes a standalone container with its files.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/containers/{ref}", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("force" = Option<bool>, Query, description = "kill it if it runs")),
    responses((status = 200, description = "removed", body = bool))))]
pub(crate) async fn remove(api: &Call, reference: &str, force: bool) -> Result<bool, ApiError> {
    let write = api.write()?;
    let mut target = Target::find(api, reference).await?;
    target.found.check_standalone("remove")?;
    if target.state().is_active() && !force {
        return Err(ApiError::conflict(format!(
            "cannot remove container {}: it is running: stop the container before removing it, or force \
             the removal",
            target.found.name()
        )));
    }
    if !target.found.service.removing {
        let op = Op::RemoveService { id: target.found.service.id };
        Box::pin(target.change(&write, KILL, op)).await?;
    }
    while !target.is_gone {
        target.advance().await?;
    }
    Ok(true)
}

/// Waits until a container has exited or has been removed, depending on `condition`. The response headers are sent
/// at once; any exit after that point is reported.
#[cfg_attr(test, utoipa::path(get, path = "/v1/containers/{ref}/wait", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("condition" = Option<String>, Query, description = "not-running (default), next-exit or removed")),
    responses((status = 200, description = "one line", body = ContainerEnd,
        content_type = "application/x-ndjson"))))]
pub(crate) async fn wait(
    api: &Call,
    reference: &str,
    condition: Option<&str>,
) -> Result<Lines<ContainerEnd>, ApiError> {
    let mut target = Target::find(api, reference).await?;
    let condition = condition.unwrap_or("not-running");
    if !["not-running", "next-exit", "removed"].contains(&condition) {
        let known = "is not one of: not-running, next-exit, removed";
        return Err(ApiError::invalid(format!("parameter condition: \"{condition}\" {known}")));
    }
    let until_removed = condition == "removed";
    let mut is_due = condition == "not-running";
    let end = async move {
        let mut code = None;
        loop {
            let state = target.state();
            let has_ended = code.is_some() || is_due && !state.is_active();
            if target.is_gone || has_ended && !until_removed {
                let exit_code = code.unwrap_or_else(|| target.found.exit_code());
                return Ok(ContainerEnd { exit_code });
            }
            is_due |= state == ContainerState::Running;
            for event in target.advance().await? {
                let rejected =
                    (attribute(&event, "state") == Some("Rejected")).then_some(NOT_STARTED);
                let is_own = attribute(&event, "container_on").is_some();
                let ended = attribute(&event, "exit_code").and_then(|code| code.parse().ok());
                let ended = ended.or(rejected).filter(|_code| is_own);
                code = if until_removed { ended.or(code) } else { code.or(ended) };
            }
        }
    };
    Ok(api.lines(stream::once(Box::pin(end))))
}
