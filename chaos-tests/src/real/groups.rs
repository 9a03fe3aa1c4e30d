//! Removes the cgroups that the tasks of a killed node leave behind.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use swarm_file::memory::memory_dir;

/// Number of attempts: killed processes need a moment to leave their group.
const TRIES: u32 = 10_000;

/// Removes the cgroups and inputs of all tasks of the node with the data directory `dir`. Their processes must
/// already have been killed.
pub(super) fn remove_all(dir: &Path) {
    swarm_agent::inputs::retain(dir, &[]);
    let homes = [dir.join("tasks"), memory_dir(dir).join("tasks")];
    let tasks = homes.iter().flat_map(fs::read_dir).flatten().flatten();
    for group in tasks.flat_map(|task| groups(&task.path())) {
        for _try in 0..TRIES {
            if remove(&group) {
                break;
            }
            std::thread::yield_now();
        }
    }
}

/// The cgroups of a task, according to the file `launch` in the task's directory.
fn groups(task: &Path) -> Vec<PathBuf> {
    let record = fs::read(task.join("launch")).unwrap_or_default();
    // The record of an encrypted node is in a directory in memory, which would outlive the test.
    if let Ok(target) = fs::read_link(task.join("launch")) {
        fs::remove_file(&target).and_then(|()| fs::remove_dir(target.with_file_name(""))).ok();
    }
    let record: Value = serde_json::from_slice(&record).unwrap_or_default();
    let group = &record["record"]["group"];
    let joined = group["joined"].as_array().into_iter().flatten();
    joined.chain([&group["unified"]]).filter_map(Value::as_str).map(PathBuf::from).collect()
}

/// Tries to remove a cgroup and its child groups. Returns whether the cgroup is gone.
fn remove(group: &Path) -> bool {
    // Sidecars and programs started by `exec` have child groups in the task's group.
    for part in fs::read_dir(group).into_iter().flatten().flatten() {
        if part.file_type().is_ok_and(|kind| kind.is_dir()) {
            let _busy = fs::remove_dir(part.path());
        }
    }
    fs::remove_dir(group).is_ok() || !group.exists()
}
