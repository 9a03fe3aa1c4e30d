//! The rules for connecting a running container to a network.

use swarm_model::runtime::NetworkReference;
use swarm_model::service::ServiceSpec;
use swarm_native::types::ContainerEntry;

use crate::error::Error;

/// A label on a container's job. The value is the id of a task that has disconnected from all its networks. Such a
/// task keeps its network interface, so the task can join a network again.
const DETACHED: &str = "swarm.docker.detached";

/// Checks that the running container `entry` can join or leave a network. `joins` is the network to join, or
/// `None` if the container leaves a network. If the container leaves its last network, marks the container as
/// detached in `spec`.
///
/// # Errors
/// When the container is already in the network to join, or has no network interface to join it with.
pub(crate) fn prepare_change(
    entry: &ContainerEntry,
    spec: &mut ServiceSpec,
    joins: Option<&NetworkReference>,
) -> Result<(), Error> {
    let task = entry.task.map(|task| task.to_string()).unwrap_or_default();
    let (name, networks) = (&entry.name, &spec.task_template.runtime.program().networks);
    let was_detached = spec.labels.remove(DETACHED).is_some_and(|detached| detached == task);
    match joins {
        Some(new) if networks.iter().any(|it| it.network == new.network) => Err(Error::forbidden(
            format!("endpoint with name {name} already exists in network {}", new.name),
        )),
        Some(_) if networks.is_empty() && !was_detached => Err(Error::conflict(format!(
            "container {name} was started without a network of the cluster: stop it first"
        ))),
        None if networks.len() == 1 => {
            spec.labels.insert(DETACHED.to_owned(), task);
            Ok(())
        }
        Some(_) | None => Ok(()),
    }
}
