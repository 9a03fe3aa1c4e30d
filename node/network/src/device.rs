//! The outer end of a task's veth pair. This interface is in the network namespace that routes the traffic of the
//! node's containers. This module names the interface, and removes it without the help of a data plane.

use std::io;

use swarm_model::id::TaskId;

use crate::kernel::{Links, Namespace, within};

/// The name prefix of the network namespaces that route the containers' traffic, and of the host interfaces that
/// connect to these namespaces.
pub(crate) const PREFIX: &str = "swarm-";

/// The name of the outer end of a container's veth pair. Interface names have at most 15 characters.
pub(crate) fn task_device(task: TaskId) -> String {
    let id = task.to_string();
    format!("t{}", &id[id.len().saturating_sub(13)..])
}

/// Removes the interface of a task, if it exists. If several nodes run on this machine, the namespaces of all
/// these nodes are searched. This is safe, because the interface's name is unique to the task.
pub(crate) fn remove(task: TaskId) -> io::Result<()> {
    let name = task_device(task);
    Namespace::all(PREFIX)?.iter().try_for_each(|it| within(it, || Links::here()?.remove(&name)))
}
