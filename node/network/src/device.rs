//! The outer end of a task's veth pair. This interface is in the network namespace that routes the traffic of the
//! node's containers. This module names the interface, finds the task's namespace from it, and removes it without
//! the help of a data plane.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;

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

/// Records the network namespace `inside` of a task, and a process in that namespace, in the alias of the task's
/// interface. Unlike an open file, the record survives the data plane, and does not keep the namespace alive.
pub(crate) fn record_namespace(
    links: &mut Links,
    task: TaskId,
    (pid, inside): (i32, &File),
) -> io::Result<()> {
    links.set_alias(&task_device(task), &format!("{pid} {}", inside.metadata()?.ino()))
}

/// Opens the network namespace of a task. `None` if the recorded process has exited, or if version 0.6.0 or older
/// has created the interface.
pub(crate) fn open_namespace(links: &mut Links, task: TaskId) -> Option<File> {
    let alias = links.alias(&task_device(task)).ok()?;
    let (pid, inode) = alias.split_once(' ')?;
    let namespace = File::open(format!("/proc/{pid}/ns/net")).ok()?;
    // The pid may belong to another process by now.
    (namespace.metadata().ok()?.ino() == inode.parse::<u64>().ok()?).then_some(namespace)
}

/// Removes the interface of a task, if it exists. If several nodes run on this machine, the namespaces of all
/// these nodes are searched. This is safe, because the interface's name is unique to the task.
pub(crate) fn remove(task: TaskId) -> io::Result<()> {
    let name = task_device(task);
    Namespace::all(PREFIX)?.iter().try_for_each(|it| within(it, || Links::here()?.remove(&name)))
}
