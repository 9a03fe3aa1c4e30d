//! Limits the CPU use of some processes through a separate cgroup (v1 or v2). The cgroup is removed on drop.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::cgroup::Cgroup;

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
pub struct CpuLimit(Cgroup);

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
        let parent = Path::new(match controller {
            Controller::V1 => "/sys/fs/cgroup/cpu",
            Controller::V2 => "/sys/fs/cgroup",
        });
        let (file, value) = setting(controller);
        Cgroup::new(parent, &[(file, &value)], pids).map(Self)
    }

    /// Number of periods in which the limit stopped a process.
    ///
    /// # Errors
    /// When the controller cannot be read.
    pub fn throttled(&self) -> Result<u64> {
        let text = fs::read_to_string(self.0.dir.join("cpu.stat"))?;
        let count = text.lines().find_map(|line| line.strip_prefix("nr_throttled "));
        count.and_then(|count| count.parse().ok()).context("no nr_throttled in cpu.stat")
    }
}
