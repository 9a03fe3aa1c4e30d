//! What a storage quota needs of a task's processes. All functions block.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FsWord, statfs};
use swarm_model::id::TaskId;
use swarm_model::ordering::IntoMap as _;

use super::config::TASKS;
use super::record::RunDir;
use crate::cgroup::Group;

/// Files of this file system count as memory.
const TMPFS_MAGIC: FsWord = 0x0102_1994;

/// The files of one task.
#[derive(Debug)]
pub struct TaskFiles {
    /// The directory with the task's writable layers and unnamed volumes.
    pub dir: PathBuf,
}

impl TaskFiles {
    /// The files of `task` in a data directory.
    pub fn of(data_dir: &Path, task: TaskId) -> Self {
        Self { dir: data_dir.join(TASKS).join(task.to_string()) }
    }

    fn group(&self) -> Group {
        RunDir::new(self.dir.clone()).launch().map(|it| it.group).unwrap_or_default()
    }

    /// The size of the files that are deleted, but that the task keeps open or mapped.
    pub fn deleted_bytes(&self) -> u64 {
        let pids = self.group().members().unwrap_or_default().into_iter();
        let lists = pids.flat_map(|pid| ["fd", "map_files"].map(|it| format!("/proc/{pid}/{it}")));
        let links = lists.flat_map(fs::read_dir).flatten().flatten().map(|it| it.path());
        let deleted = |link: PathBuf| {
            // Reading the link never waits for the server of a network file system.
            fs::read_link(&link).ok().filter(|it| it.to_string_lossy().ends_with(" (deleted)"))?;
            let file = fs::metadata(&link).ok().filter(|it| it.is_file() && it.nlink() == 0)?;
            let is_on_disk = statfs(&link).ok()?.f_type != TMPFS_MAGIC;
            is_on_disk.then(|| ((file.dev(), file.ino()), file.blocks() * 512))
        };
        links.filter_map(deleted).into_map().values().sum()
    }

    /// Kills all processes of the task, including those of a post hook.
    pub fn kill_writers(&self) {
        self.group().clear();
    }
}
