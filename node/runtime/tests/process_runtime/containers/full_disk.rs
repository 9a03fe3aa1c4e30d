//! Containers that move into memory because the disk is full.

use std::fs;
use std::sync::Arc;

use swarm_runtime::{Fallback, Mount, ProcessConfig, ProcessRuntime, Source, TaskRuntime as _};

use super::Image;
use crate::conformance::{begin, within};
use crate::{ProcessBench, config};

#[test(one_thread, needs(CONTAINERS))]
async fn a_task_that_restarts_in_memory_keeps_its_unnamed_volumes() {
    let (disk, memory, image) = (ProcessBench::new(), ProcessBench::new(), Image::new());
    let volume = Mount { target: "/data".to_owned(), source: Source::Own {} };
    let launch = image.with("echo run >>/data/runs", |it| it.mounts = vec![volume]);
    let (task, root) = (launch.task, disk.home.path().join("tasks"));
    let runs = root.join(task.to_string()).join("volume-0/runs");
    let defaults = config(memory.home.path(), &memory.logs, memory.cgroup);
    let config = ProcessConfig { former_root: Some(root), ..defaults };
    let in_memory = Arc::new(ProcessRuntime::new(config));
    disk.script(launch.clone()).await;

    // The second daemon finds a disk with room, and the task in memory.
    for (is_writable, expect) in [(false, "run\nrun\n"), (true, "run\nrun\nrun\n")] {
        let runtime = Fallback::new(disk.runtime.clone(), in_memory.clone(), is_writable, || true);
        within(runtime.adopt()).await.unwrap();
        within(runtime.reset(task)).await.unwrap();
        begin(&runtime, launch.clone()).await;
        assert_eq!(within(runtime.wait(task)).await.code, Some(0));
        assert_eq!(fs::read_to_string(&runs).unwrap(), expect);
        if is_writable {
            within(runtime.remove(task)).await.unwrap();
        }
    }
    assert!(!runs.exists(), "the volume is removed with its task");
}
