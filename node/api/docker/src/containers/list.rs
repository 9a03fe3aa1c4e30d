//! Lists, shows and prunes containers.

use serde_json::{Value, json};
use swarm_model::clock::Clock as _;
use swarm_node::api::types::{ContainerEntry, ContainerState};
use swarm_node::clock::SystemClock;

use super::{details, find, route, summary};
use crate::call::Call;
use crate::error::Error;
use crate::filters::Filters;
use crate::reply::{self, Reply};

/// Whether a name contains `pattern`. The only supported regex syntax is `^` and `$`.
fn is_named(name: &str, pattern: &str) -> bool {
    let (start, end) = (pattern.starts_with('^'), pattern.ends_with('$'));
    let part = pattern.trim_start_matches('^').trim_start_matches('/').trim_end_matches('$');
    match (start, end) {
        (true, true) => name == part,
        (true, false) => name.starts_with(part),
        (false, true) => name.ends_with(part),
        (false, false) => name.contains(part),
    }
}

/// Whether a container matches one filter value; `None` for an unknown filter.
pub(super) fn matches(entry: &ContainerEntry, key: &str, value: &str) -> Option<bool> {
    let mounts = &entry.task_template.runtime.program().mounts;
    Some(match key {
        "id" => entry.id.starts_with(value),
        "name" => is_named(&entry.name, value),
        "label" => Filters::has_label(&summary::labels(entry), value),
        "label!" => !Filters::has_label(&summary::labels(entry), value),
        "status" => summary::state(entry) == value,
        "exited" => entry.state == ContainerState::Exited && entry.exit_code.to_string() == value,
        "health" => summary::health(entry).unwrap_or("none") == value,
        "is-task" => entry.task_template.standalone().is_none().to_string() == value,
        "ancestor" => {
            let (name, id) = summary::image(entry);
            let plain = |name: &str| name.trim_end_matches(":latest").to_owned();
            plain(&name) == plain(value)
                || id.trim_start_matches("sha256:").starts_with(value.trim_start_matches("sha256:"))
        }
        "network" => summary::networks(entry)
            .iter()
            .any(|(name, it)| name == value || it["NetworkID"] == value),
        "volume" => mounts
            .iter()
            .any(|it| it.target == value || it.volume().is_some_and(|it| it.name == value)),
        _ => return None,
    })
}

/// The containers that match the filters of a request, newest first.
async fn filtered(call: &Call) -> Result<Vec<ContainerEntry>, Error> {
    let filters = Filters::of(&call.query)?;
    let known = [
        "ancestor", "exited", "health", "id", "is-task", "label", "label!", "name", "network",
        "status", "volume",
    ];
    filters.allow(&known)?;
    let mut all: Vec<ContainerEntry> = call.node.get("/v1/containers", &[]).await?;
    all.retain(|entry| filters.all(&|key, value| matches(entry, key, value) == Some(true)));
    Ok(all)
}

/// Lists containers; by default only running ones.
pub(crate) async fn list(call: &Call) -> Result<Reply, Error> {
    let most = call.query.text("limit").and_then(|limit| limit.parse::<usize>().ok());
    let most = most.filter(|most| *most > 0);
    let by_state = !Filters::of(&call.query)?.take("status").is_empty();
    let all = call.query.flag("all") || most.is_some() || by_state;
    let (found, now) = (filtered(call).await?, SystemClock.now());
    let found = found.iter().filter(|it| {
        all || matches!(it.state, ContainerState::Running | ContainerState::Restarting)
    });
    let found: Vec<Value> =
        found.take(most.unwrap_or(usize::MAX)).map(|it| summary::to_docker(it, now)).collect();
    reply::ok(&found)
}

/// Shows one container.
pub(crate) async fn inspect(call: &Call, container: &str) -> Result<Reply, Error> {
    reply::ok(&details::to_docker(&find(&call.node, container).await?))
}

/// Removes stopped standalone containers.
pub(crate) async fn prune(call: &Call) -> Result<Reply, Error> {
    let mut removed = Vec::new();
    for entry in filtered(call).await? {
        if entry.state.is_active() || entry.task_template.standalone().is_none() {
            continue;
        }
        match call.node.delete(&route(&entry.id, ""), &[]).await {
            Ok(()) => removed.push(entry.id),
            // It was removed or started in the meantime.
            Err(error) if error.is_not_found() || error.code == "conflict" => {}
            Err(error) => return Err(error),
        }
    }
    reply::ok(&json!({ "ContainersDeleted": removed, "SpaceReclaimed": 0 }))
}
