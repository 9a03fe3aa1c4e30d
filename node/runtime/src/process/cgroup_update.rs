//! Changes the cgroups of a running task: pauses the task, and sets new limits. All functions block.
//!
//! The kernel's freezer is the only record of a pause, so a pause outlives the daemon and ends with the task.

use swarm_model::id::TaskId;
use swarm_model::resources::Limits;

use super::launch_record::LaunchRecord;
use super::{Inner, control, exec};
use crate::{Cpu, Failure};

/// The launch record of a running task.
fn running(inner: &Inner, task: TaskId) -> Result<LaunchRecord, Failure> {
    let dir = inner.run_dir(task);
    exec::running(task, control::settled(&dir)?)?;
    dir.launch().map_err(|error| Failure::at("read launch record in", dir.path(), error))
}

/// Whether a task is paused.
pub(super) fn is_paused(inner: &Inner, task: TaskId) -> bool {
    inner.run_dir(task).launch().is_ok_and(|launch| launch.is_paused())
}

/// Freezes or thaws a task. Returns whether that changed anything.
pub(super) fn set_paused(inner: &Inner, task: TaskId, is_paused: bool) -> Result<bool, Failure> {
    let launch = running(inner, task)?;
    if launch.kept().is_none() {
        return Err(Failure::Unsupported { what: "pause", runtime: "process" });
    }
    if launch.is_paused() == is_paused {
        return Ok(false);
    }
    let failed = |source| Failure::io("use the freezer of the task's cgroup".to_owned(), source);
    launch.group.set_frozen(is_paused).map(|()| true).map_err(failed)
}

/// Sets new limits. With cgroup v1, each kind of limit has its own cgroup. If the task needs a new cgroup, that
/// cgroup is added to the launch record in the task's run directory.
pub(super) fn limit(
    inner: &Inner,
    task: TaskId,
    limits: &Limits,
    cpu: &Cpu,
) -> Result<(), Failure> {
    let mut launch = running(inner, task)?;
    let before = launch.group.clone();
    let changed = inner.cgroups().change(&mut launch.group, task, limits, cpu);
    if launch.group != before {
        let dir = inner.run_dir(task);
        let _pinned = super::volatile::pin();
        let written = dir.write_launch(&launch);
        written.map_err(|error| Failure::at("write launch record in", dir.path(), error))?;
        // Move the running processes. Programs that `exec` starts from now on find the new groups in the record.
        let moved = launch.group.gather(&before);
        moved
            .map_err(|error| Failure::io("move the task into its new cgroups".to_owned(), error))?;
    }
    changed
}
