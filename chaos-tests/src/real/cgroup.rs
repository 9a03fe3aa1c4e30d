//! A separate cgroup (v1 or v2) for some processes. It is removed on drop.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context as _, Result};

static NUMBER: AtomicU32 = AtomicU32::new(0);

/// A cgroup with its settings.
#[derive(Debug)]
pub(crate) struct Cgroup {
    pub(super) dir: PathBuf,
    parent: PathBuf,
}

impl Cgroup {
    /// Creates a child of `parent`, writes the files of `settings`, and moves the processes into it.
    pub(super) fn new(parent: &Path, settings: &[(&str, &str)], pids: &[i32]) -> Result<Self> {
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let dir = parent.join(format!("swarm_chaos_{}_{number}", std::process::id()));
        fs::create_dir(&dir).with_context(|| format!("create {}", dir.display()))?;
        let group = Self { dir, parent: parent.to_owned() };
        settings.iter().try_for_each(|(file, value)| group.set(file, value))?;
        pids.iter().try_for_each(|pid| group.set("cgroup.procs", &pid.to_string()))?;
        Ok(group)
    }

    /// Makes the kernel kill a process that needs `bytes` more memory than it has now. Nothing is swapped.
    pub(crate) fn limit_growth(pid: i32, bytes: u64) -> Result<Self> {
        let (own, bytes) = (fs::read_to_string(format!("/proc/{pid}/cgroup"))?, &bytes.to_string());
        let Some((_, path)) = own.lines().find_map(|it| it.split_once(":memory:/")) else {
            let settings = [("memory.max", bytes.as_str()), ("memory.swap.max", "0")];
            return Self::new(Path::new("/sys/fs/cgroup"), &settings, &[pid]);
        };
        let settings = [("memory.limit_in_bytes", bytes.as_str()), ("memory.swappiness", "0")];
        Self::new(&Path::new("/sys/fs/cgroup/memory").join(path), &settings, &[pid])
    }

    fn set(&self, file: &str, value: &str) -> Result<()> {
        let path = self.dir.join(file);
        fs::write(&path, value).with_context(|| format!("write {value} to {}", path.display()))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let members = fs::read_to_string(self.dir.join("cgroup.procs")).unwrap_or_default();
        for pid in members.lines() {
            // Fails if the process has exited, which does not matter.
            let _gone = fs::write(self.parent.join("cgroup.procs"), pid);
        }
        if let Err(error) = fs::remove_dir(&self.dir) {
            tracing::error!(dir = %self.dir.display(), %error, "could not remove a cgroup");
        }
    }
}
