//! Starts, stops and removes containers, and waits for them.

use bytes::Bytes;
use http::{Method, StatusCode};
use serde_json::json;
use swarm_model::runtime::Signal;
use swarm_model::task_state::ObservedState;
use swarm_native::types::{ContainerEnd, ContainerEntry};
use tokio::sync::OwnedSemaphorePermit;

use super::template::grace_ms;
use super::{find, image, missing, port_ranges, route, running, update};
use crate::call::Call;
use crate::error::Error;
use crate::events::journal::{self, Signalling};
use crate::lines::{failure, translated};
use crate::node::{Node, Pairs};
use crate::reply::{self, Reply};
use crate::retry;
use crate::volumes::{ANONYMOUS, local_path};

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
async fn act(call: &Call, container: &str, action: &str, query: Pairs<'_>) -> Result<Reply, Error> {
    let path = route(container, action);
    // A start is an update of the container's job, so it can conflict with another change.
    let done = retry::on_conflict(|| call.node.post::<bool>(&path, query, &())).await;
    let is_changed = done.map_err(missing(container)).map_err(|mut error| {
        let words = EXIT_WORDS.iter().find(|(own, ..)| error.message.contains(own));
        error.message.extend(words.map(|(_, words, _)| format!(" ({words})")));
        error
    })?;
    Ok(reply::empty(if is_changed { StatusCode::NO_CONTENT } else { StatusCode::NOT_MODIFIED }))
}

/// Reads a container without asking the leader, if this node knows the container.
async fn find_local(node: &Node, container: &str) -> Result<ContainerEntry, Error> {
    match node.get(&route(container, ""), &[("stale", "true")]).await {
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
    act(call, container, "start", &[]).await
}

/// Stops a container, or restarts it if `again` is set.
pub(crate) async fn stop(call: &Call, container: &str, again: bool) -> Result<Reply, Error> {
    let seconds = call.query.text("t").map(str::parse::<i64>).transpose();
    let seconds = seconds.map_err(|_text| Error::invalid("the parameter t is not a number"))?;
    let grace = seconds.map(|seconds| grace_ms(seconds).to_string()).unwrap_or_default();
    let (node, entry) = (&call.node, find_local(&call.node, container).await?);
    let signal = match call.query.text("signal") {
        None if seconds.is_some() && !again => signal_of_task(node, &entry).await,
        given => given.map(str::to_owned),
    };
    let mut query = vec![("grace-ms", &*grace), ("signal", signal.as_deref().unwrap_or_default())];
    query.extend(again.then_some(("restart", "true")));
    let _turn = if again { reserve_ports(node, &entry).await? } else { None };
    let sent = signal.as_ref().and_then(|it| it.parse().ok());
    let events =
        Signalling::stop(node, &entry, sent.unwrap_or(entry.task_template.stop_signal)).await;
    let reply = act(call, container, if again { "start" } else { "stop" }, &query).await?;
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
    act(call, &entry.id, if stops { "stop" } else { "signal" }, &[("signal", signal)]).await?;
    events.confirm();
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Pauses or unpauses a container.
pub(crate) async fn pause(call: &Call, container: &str, is_paused: bool) -> Result<Reply, Error> {
    let (action, unchanged) = if is_paused { ("pause", "already") } else { ("unpause", "not") };
    let entry = find_local(&call.node, container).await?;
    let done = call.node.post::<bool>(&route(container, action), &[], &()).await;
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
    let force = call.query.flag("force").to_string();
    let events = Signalling::kill(&call.node, &entry, Signal::KILL).await;
    call.node
        .delete(&route(&entry.id, ""), &[("force", &force)])
        .await
        .map_err(missing(container))?;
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
        match node.delete(&local_path(&volume.name), &[]).await {
            // Another container uses the volume, or it is already removed.
            Err(error) if error.code == "in_use" || error.is_not_found() => {}
            other => other?,
        }
    }
    Ok(())
}

/// Waits until a container exits. Clients start the container once they have the response headers.
pub(crate) async fn wait(call: &Call, container: &str) -> Result<Reply, Error> {
    let condition = call.query.text("condition").unwrap_or_default();
    let failed = if matches!(condition, "" | "not-running") {
        let entry = find(&call.node, container).await?;
        start_failure(&entry).filter(|_code| !entry.state.is_active())
    } else {
        None
    };
    let query = [("condition", condition)];
    let answer = call.node.send(Method::GET, &route(container, "wait"), &query, Bytes::new()).await;
    let end = translated(answer.map_err(missing(container))?.into_body(), move |line, out| {
        let Some(line) = line else { return };
        let shown = match serde_json::from_slice::<ContainerEnd>(line) {
            Ok(end) => json!({ "StatusCode": failed.unwrap_or(end.exit_code), "Error": null }),
            Err(_no_end) => json!({ "StatusCode": 125, "Error": { "Message": failure(line) } }),
        };
        out.extend_from_slice(format!("{shown}\n").as_bytes());
    });
    Ok(reply::stream("application/json", end))
}
