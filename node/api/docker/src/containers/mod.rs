//! `/containers`: the standalone containers of this node, and the containers of its tasks.
//!
//! The module `request` defines the body of a request to create a container, and `template` translates that body
//! into a task template. In the other direction, `summary` produces Docker's form for lists, and `details`
//! produces it for `docker inspect`.

mod ancestors;
pub(crate) mod archive;
pub(crate) mod create;
mod details;
mod host;
mod ignored;
mod inherited;
pub(crate) mod layer;
pub(crate) mod lifecycle;
mod links;
pub(crate) mod list;
mod membership;
pub(crate) mod one_off;
mod one_off_name;
mod options;
mod port_ranges;
mod request;
mod sharing;
mod static_addresses;
pub(crate) mod streams;
pub(crate) mod summary;
mod template;
#[cfg(test)]
mod tests;
pub(crate) mod update;
pub(crate) mod usage;

use swarm_model::id::TaskId;
use swarm_native::types::{ContainerEntry, ContainerState, ImageDetails};

use super::error::Error;
use super::node::Node;

/// Rewords the error for a missing container, because clients match on Docker's text.
pub(crate) fn missing(container: &str) -> impl Fn(Error) -> Error {
    move |error| match error.is_not_found() {
        true => Error::not_found(format!("No such container: {container}")),
        false => error,
    }
}

/// A standalone container is stored as a job, so native error messages begin with the name of a job's field. Each
/// entry has such a prefix and the text that replaces it.
const FIELDS: [(&str, &str); 5] = [
    ("TaskTemplate.Resources.Limits.MemoryBytes: ", "the memory limit "),
    ("TaskTemplate.Resources.Limits.CPUMilli: ", "the CPU limit "),
    ("TaskTemplate.Resources.Limits.Pids: ", "the process limit "),
    ("TaskTemplate.Runtime.Container.Program.Mounts: ", "invalid mount config: "),
    ("Networks: ", ""),
];

/// Rewords an error about the job behind a container, because Docker's clients do not know the job's fields.
fn reworded(mut error: Error) -> Error {
    let reason = error.message.strip_prefix("invalid service: ").unwrap_or(&error.message);
    let plain =
        |(field, words): &(&str, &str)| Some(format!("{words}{}", reason.strip_prefix(field)?));
    if let Some(message) = FIELDS.iter().find_map(plain) {
        error.message = message;
    }
    error
}

/// Reads a container.
///
/// # Errors
/// When this node has no container with this name or id.
pub(crate) async fn find(node: &Node, container: &str) -> Result<ContainerEntry, Error> {
    node.ask().container(container).await.map_err(missing(container))
}

/// Reads the image of a container.
async fn image(node: &Node, entry: &ContainerEntry) -> Result<ImageDetails, Error> {
    let name = entry.task_template.runtime.container().map_or("", |container| &container.image);
    super::images::find(node, name).await
}

/// The task of a running container.
///
/// # Errors
/// When the container is not running.
pub(crate) fn running(entry: &ContainerEntry) -> Result<TaskId, Error> {
    let task = entry.task.filter(|_task| entry.state == ContainerState::Running);
    task.ok_or_else(|| Error::conflict(format!("container {} is not running", entry.id)))
}

/// Whether the program of a container has a terminal.
fn has_terminal(entry: &ContainerEntry) -> bool {
    entry.task_template.runtime.container().is_some_and(|container| container.tty)
}
