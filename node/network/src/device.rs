//! The router-side end of a task's veth pair, in the containers' network: its name, and how to remove it without a
//! data plane.

use std::io;

use swarm_model::id::TaskId;

use crate::kernel::{Links, Namespace, within};

/// The name prefix of the containers' network namespaces, and of the host's links to them.
pub(crate) const PREFIX: &str = "swarm-";

/// The name of the other end of a container's interface. Names of interfaces have at most 15 characters.
pub(crate) fn task_device(task: TaskId) -> String {
    let id = task.to_string();
    format!("t{}", &id[id.len().saturating_sub(13)..])
}

/// Removes the interface of a task, if it exists. Its name is unique among the nodes on this machine.
pub(crate) fn remove(task: TaskId) -> io::Result<()> {
    let name = task_device(task);
    Namespace::all(PREFIX)?.iter().try_for_each(|it| within(it, || Links::here()?.remove(&name)))
}
