//! Limits the CPU use of some processes through a separate cgroup (v1 or v2). The cgroup is removed on drop.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context as _, Result};

static NUMBER: AtomicU32 = AtomicU32::new(0);

/// The kernel's default period of a limit, in microseconds.
const PERIOD_US: u32 = 100_000;

/// The available cgroup controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Controller {
    /// The CPU hierarchy of cgroup v1.
    V1,
    /// The unified hierarchy.
    V2,
}

/// An active limit.
#[derive(Debug)]
pub struct CpuLimit {
    dir: PathBuf,
    parent: PathBuf,
}

impl CpuLimit {
    /// The controller of this machine, if there is one.
    pub fn available() -> Option<Controller> {
        if Path::new("/sys/fs/cgroup/cpu/cpu.cfs_quota_us").exists() {
            return Some(Controller::V1);
        }
        let controllers = fs::read_to_string("/sys/fs/cgroup/cgroup.subtree_control").ok()?;
        controllers.split_whitespace().any(|name| name == "cpu").then_some(Controller::V2)
    }

    /// Limits the processes together to `percent` of one CPU.
    ///
    /// # Errors
    /// When there is no controller or the limit cannot be set.
    pub fn of(pids: &[i32], percent: u32) -> Result<Self> {
        let quota = percent * PERIOD_US / 100;
        Self::with(pids, |controller| match controller {
            Controller::V1 => ("cpu.cfs_quota_us", quota.to_string()),
            Controller::V2 => ("cpu.max", format!("{quota} {PERIOD_US}")),
        })
    }

    /// Gives the processes and their later children together the share of one process, while others compete.
    ///
    /// # Errors
    /// When there is no controller.
    pub fn shared_by(pids: &[i32]) -> Result<Self> {
        Self::with(pids, |controller| match controller {
            Controller::V1 => ("cpu.shares", "1024".to_owned()),
            Controller::V2 => ("cpu.weight", "100".to_owned()),
        })
    }

    fn with(pids: &[i32], setting: impl Fn(Controller) -> (&'static str, String)) -> Result<Self> {
        let controller = Self::available().context("no cgroup CPU controller")?;
        let parent = PathBuf::from(match controller {
            Controller::V1 => "/sys/fs/cgroup/cpu",
            Controller::V2 => "/sys/fs/cgroup",
        });
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let dir = parent.join(format!("swarm_chaos_{}_{number}", std::process::id()));
        fs::create_dir(&dir).with_context(|| format!("create {}", dir.display()))?;
        let (limit, (file, value)) = (Self { dir, parent }, setting(controller));
        limit.set(file, &value)?;
        for pid in pids {
            limit.set("cgroup.procs", &pid.to_string())?;
        }
        Ok(limit)
    }

    fn set(&self, file: &str, value: &str) -> Result<()> {
        let path = self.dir.join(file);
        fs::write(&path, value).with_context(|| format!("write {value} to {}", path.display()))
    }

    /// Number of periods in which the limit stopped a process.
    ///
    /// # Errors
    /// When the controller cannot be read.
    pub fn throttled(&self) -> Result<u64> {
        let text = fs::read_to_string(self.dir.join("cpu.stat"))?;
        let count = text.lines().find_map(|line| line.strip_prefix("nr_throttled "));
        count.and_then(|count| count.parse().ok()).context("no nr_throttled in cpu.stat")
    }
}

impl Drop for CpuLimit {
    fn drop(&mut self) {
        let members = fs::read_to_string(self.dir.join("cgroup.procs")).unwrap_or_default();
        for pid in members.lines() {
            // Fails if the process has exited, which does not matter.
            let _gone = fs::write(self.parent.join("cgroup.procs"), pid);
        }
        if let Err(error) = fs::remove_dir(&self.dir) {
            tracing::error!(dir = %self.dir.display(), %error, "could not remove the CPU cgroup");
        }
    }
}
