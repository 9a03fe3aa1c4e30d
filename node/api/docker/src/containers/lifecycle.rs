//! Starts, stops and removes containers, and waits for them.

use std::time::Duration;

use http::StatusCode;
use serde_json::json;
use swarm_model::runtime::{Signal, Stop};
use swarm_model::task_state::ObservedState;
use swarm_native::types::ContainerEntry;
use tokio::sync::OwnedSemaphorePermit;

use super::template::grace_ms;
use super::{find, image, missing, port_ranges, running, update};
use crate::call::Call;
use crate::error::Error;
use crate::events::journal::{self, Signalling};
use crate::lines::translated;
use crate::node::Node;
use crate::reply::{self, Reply};
use crate::retry;
use crate::volumes::ANONYMOUS;

/// A part of a start error from the native API, the phrase to append to that error, and the container's exit code.
/// Docker's client maps the appended phrase to the same exit code.
const EXIT_WORDS: [(&str, &str, i32); 2] = [
    ("is not in the image", "executable file not found", 127),
    ("cannot be executed", "permission denied", 126),
];

/// The exit code of a container whose program is missing or cannot be executed; `None` for other containers.
pub(super) fn start_failure(entry: &ContainerEntry) -> Option<i32> {
    let status = entry.status.as_ref().filter(|it| it.state == ObservedState::Rejected)?;
    EXIT_WORDS.iter().find(|(own, ..)| status.error.contains(own)).map(|(.., code)| *code)
}

/// Posts an action to the native API. Responds with 304 if nothing has changed.
async fn act<F: Future<Output = Result<bool, Error>>>(
    container: &str,
    action: impl FnMut() -> F,
) -> Result<Reply, Error> {
    // A start is an update of the container's job, so it can conflict with another change.
    let done = retry::on_conflict(action).await;
    let is_changed = done.map_err(missing(container)).map_err(|mut error| {
        let words = EXIT_WORDS.iter().find(|(own, ..)| error.message.contains(own));
        error.message.extend(words.map(|(_, words, _)| format!(" ({words})")));
        error
    })?;
    Ok(reply::empty(if is_changed { StatusCode::NO_CONTENT } else { StatusCode::NOT_MODIFIED }))
}

/// Reads a container without asking the leader, if this node knows the container.
async fn find_local(node: &Node, container: &str) -> Result<ContainerEntry, Error> {
    match node.ask().stale(true).container(container).await {
        Ok(entry) => Ok(entry),
        Err(_unknown) => find(node, container).await,
    }
}

/// Chooses the ports of a container that has ranges. The caller keeps the permit until the container has started.
async fn reserve_ports(
    node: &Node,
    entry: &ContainerEntry,
) -> Result<Option<OwnedSemaphorePermit>, Error> {
    if entry.state.is_active() || !port_ranges::has_range(&entry.task_template) {
        return Ok(None);
    }
    let turn = port_ranges::turn(node).await;
    retry::on_conflict(|| update::choose_ports(node, &entry.id)).await?;
    Ok(turn)
}

/// Starts a container.
pub(crate) async fn start(call: &Call, container: &str) -> Result<Reply, Error> {
    let _turn = reserve_ports(&call.node, &find_local(&call.node, container).await?).await?;
    act(container, || call.node.ask().start_container(container, false, Stop::default())).await
}

/// Stops a container, or restarts it if `again` is set.
pub(crate) async fn stop(call: &Call, container: &str, again: bool) -> Result<Reply, Error> {
    let seconds = call.query.text("t").map(str::parse::<i64>).transpose();
    let seconds = seconds.map_err(|_text| Error::invalid("the parameter t is not a number"))?;
    let grace = seconds.map(|seconds| Duration::from_millis(grace_ms(seconds)));
    let (node, entry) = (&call.node, find_local(&call.node, container).await?);
    let signal = match call.query.text("signal") {
        None if seconds.is_some() && !again => signal_of_task(node, &entry).await,
        given => given.map(str::to_owned),
    };
    let signal = signal.filter(|it| !it.is_empty()).map(|it| it.parse::<Signal>()).transpose();
    let stop = Stop { signal: signal.map_err(|error| Error::invalid(error.to_string()))?, grace };
    let _turn = if again { reserve_ports(node, &entry).await? } else { None };

    let events =
        Signalling::stop(node, &entry, stop.signal.unwrap_or(entry.task_template.stop_signal))
            .await;
    let reply = match again {
        true => act(container, || node.ask().start_container(container, true, stop)).await?,
        false => act(container, || node.ask().stop_container(container, stop)).await?,
    };
    events.confirm();
    if again {
        journal::container(node, &entry, "restart").await;
    }
    Ok(reply)
}

/// The stop signal that a service's container inherits from its image.
async fn signal_of_task(node: &Node, entry: &ContainerEntry) -> Option<String> {
    let template = &entry.task_template;
    if template.standalone().is_some() || template.stop_signal != Signal::TERM {
        return None;
    }
    image(node, entry).await.ok()?.config.stop_signal
}

/// Sends a signal. After SIGKILL, a standalone container is not restarted.
pub(crate) async fn kill(call: &Call, container: &str) -> Result<Reply, Error> {
    let signal = call.query.text("signal").unwrap_or("KILL");
    let entry = find(&call.node, container).await?;
    if !entry.state.is_active() {
        running(&entry)?;
    }
    let sent = signal.parse::<Signal>().map_err(|error| Error::invalid(error.to_string()))?;
    let events = Signalling::kill(&call.node, &entry, sent).await;
    let stops = sent == Signal::KILL && entry.task_template.standalone().is_some();
    let (id, signal) = (&entry.id, Some(sent));
    match stops {
        true => {
            act(id, || call.node.ask().stop_container(id, Stop { signal, grace: None })).await?
        }
        false => act(id, || call.node.ask().signal_container(id, signal)).await?,
    };
    events.confirm();
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Pauses or unpauses a container.
pub(crate) async fn pause(call: &Call, container: &str, is_paused: bool) -> Result<Reply, Error> {
    let (action, unchanged) = if is_paused { ("pause", "already") } else { ("unpause", "not") };
    let entry = find_local(&call.node, container).await?;
    let done = match is_paused {
        true => call.node.ask().pause_container(container).await,
        false => call.node.ask().unpause_container(container).await,
    };
    match done.map_err(missing(container))? {
        true => {
            journal::container(&call.node, &entry, action).await;
            Ok(reply::empty(StatusCode::NO_CONTENT))
        }
        false => Err(Error::conflict(format!("Container {container} is {unchanged} paused"))),
    }
}

/// Removes a container, and on request its anonymous volumes.
pub(crate) async fn remove(call: &Call, container: &str) -> Result<Reply, Error> {
    if call.query.flag("link") {
        return Err(Error::invalid(format!("{container} is not a link: write CONTAINER/ALIAS")));
    }
    let entry = find(&call.node, container).await?;
    let force = call.query.flag("force");
    let events = Signalling::kill(&call.node, &entry, Signal::KILL).await;
    call.node.ask().remove_container(&entry.id, force).await.map_err(missing(container))?;
    events.confirm();
    if call.query.flag("v") {
        remove_volumes(&call.node, &entry).await?;
    }
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

async fn remove_volumes(node: &Node, entry: &ContainerEntry) -> Result<(), Error> {
    let program = entry.task_template.runtime.program();
    let volumes: Vec<_> =
        program.volumes().filter(|it| it.labels.contains_key(ANONYMOUS)).collect();
    for volume in volumes {
        match node.ask().remove_local_volume(&volume.name, false).await {
            // Another container uses the volume, or it is already removed.
            Err(error) if error.code == "in_use" || error.is_not_found() => {}
            other => other?,
        }
    }
    Ok(())
}

/// Waits until a container exits. Clients start the container once they have the response headers.
pub(crate) async fn wait(call: &Call, container: &str) -> Result<Reply, Error> {
    let condition = call.query.text("condition");
    let failed = if matches!(condition, None | Some("not-running")) {
        let entry = find(&call.node, container).await?;
        start_failure(&entry).filter(|_code| !entry.state.is_active())
    } else {
        None
    };
    let answer = call.node.ask().wait_for_container(container, condition).await;
    let end = translated(answer.map_err(missing(container))?, move |line, out| {
        let Some(line) = line else { return };
        let shown = match line {
            Ok(end) => json!({ "StatusCode": failed.unwrap_or(end.exit_code), "Error": null }),
            Err(message) => json!({ "StatusCode": 125, "Error": { "Message": message } }),
        };
        out.extend_from_slice(format!("{shown}\n").as_bytes());
    });
    Ok(reply::stream("application/json", end))
}
