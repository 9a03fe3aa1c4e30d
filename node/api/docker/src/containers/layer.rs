//! `diff`, `export` and `commit`: the files that a container has changed.

use http::StatusCode;
use serde_json::{Value, json};
use swarm_native::types::{ChangeKind, CommitRequest, ContainerEntry, FileChange};

use super::{details, find, missing};
use crate::body::{self, is_set};
use crate::call::Call;
use crate::canonical;
use crate::error::Error;
use crate::images::tagged;
use crate::node::Node;
use crate::reply::{self, Reply};

/// Lists the files that differ from the image.
pub(crate) async fn changes(call: &Call, container: &str) -> Result<Reply, Error> {
    let changes = call.node.ask().container_changes(container).await;
    let change = |FileChange { path, kind }| {
        let kind = match kind {
            ChangeKind::Modified => 0,
            ChangeKind::Added => 1,
            ChangeKind::Deleted => 2,
        };
        json!({ "Path": path, "Kind": kind })
    };
    reply::ok(&changes.map_err(missing(container))?.into_iter().map(change).collect::<Vec<_>>())
}

/// The size of the files that a container has added or modified. `None` if a file disappears
/// while the sizes are added up.
pub(super) async fn size(node: &Node, entry: &ContainerEntry) -> Option<u64> {
    node.ask().container_size(&entry.id).await.ok()
}

/// Sends all files as an archive.
pub(crate) async fn export(call: &Call, container: &str) -> Result<Reply, Error> {
    call.node.ask().export_container(container).await.map(reply::tar).map_err(missing(container))
}

/// The configuration of an image that is committed from `entry`. The settings in `given` replace the container's;
/// variables, labels, ports and volumes are merged.
pub(super) fn config(entry: &ContainerEntry, given: &Value) -> Value {
    let mut config = details::to_docker(entry)["Config"].take();
    if is_set(&given["Entrypoint"]) {
        config["Cmd"] = Value::Null;
    }
    for (field, value) in given.as_object().into_iter().flatten() {
        match (field.as_str(), &mut config[field], value) {
            ("Env", Value::Array(own), Value::Array(more)) => {
                let name = |it: &Value| it.as_str()?.split('=').next().map(str::to_owned);
                own.retain(|old| more.iter().all(|new| name(new) != name(old)));
                own.extend(more.iter().cloned());
            }
            (
                "ExposedPorts" | "Labels" | "Volumes",
                own @ (Value::Null | Value::Object(_)),
                Value::Object(more),
            ) => {
                more.iter().for_each(|(key, value)| own[key] = value.clone());
            }
            (_, own, _) if is_set(value) => *own = value.clone(),
            _ => {}
        }
    }
    if let Value::Array(env) = &mut config["Env"] {
        env.retain(|text| text.as_str().is_some_and(|text| text.contains('=')));
    }
    if let Some(user) = config["User"].as_str().and_then(canonical::user) {
        config["User"] = json!(user);
    }
    config
}

/// Creates an image from a container.
pub(crate) async fn commit(call: &mut Call) -> Result<Reply, Error> {
    let given = call.body::<Value>().await?.value;
    let query = &call.query;
    let unnamed = || Error::invalid("the parameter container is missing");
    let entry = find(&call.node, query.text("container").ok_or_else(unnamed)?).await?;
    let request = Box::new(CommitRequest {
        name: query.text("repo").map(|repository| tagged(call, repository)),
        // The node ignores the fields that images lack, like `Hostname`.
        config: Some(body::parse(config(&entry, &given).to_string().as_bytes())?.value),
        changes: query.texts("changes").into_iter().map(str::to_owned).collect(),
        author: query.text("author").map(str::to_owned),
        comment: query.text("comment").unwrap_or_default().to_owned(),
        pause: query.text("pause").is_none() || query.flag("pause"),
    });
    let image = call.node.ask().commit_container(&entry.id, request).await?;
    reply::json(StatusCode::CREATED, &json!({ "Id": image.id }))
}
