//! Resource usage of the processes of tasks. A task's processes are those in its cgroup. Without a cgroup, they
//! are the processes in the task's session, and those with the task's id in their environment.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read as _;

use rustix::param::{clock_ticks_per_second, page_size};
use swarm_model::id::TaskId;
use swarm_model::units;

use super::counters::micros;
use super::launch_record::LaunchRecord;
use super::process_table::ProcessTable;
use super::processes::Stat;
use super::record::StartRecord;
use super::watch::State;
use super::{Inner, account, control, exec};
use crate::{Failure, ProcessSample, Samples};

/// Maximum length of a displayed command line in bytes.
const COMMAND_MAX: u64 = 512;

/// All processes of running tasks, sorted by pid within each task. Tasks that this runtime does not know are left
/// out. Blocking.
pub(super) fn sample(inner: &Inner, tasks: &[TaskId]) -> Samples {
    let machine = Machine::look();
    let of_task = |task: &TaskId| match pids(inner, *task, &machine.census) {
        Err(Failure::UnknownTask { .. }) => None,
        Err(failure) => Some((*task, Err(failure))),
        // Processes that exit in the meantime are left out.
        Ok(pids) => {
            Some((*task, Ok(pids.into_iter().filter_map(|pid| machine.one(pid)).collect())))
        }
    };
    tasks.iter().filter_map(of_task).collect()
}

/// The process ids of a running task. Blocking.
pub(super) fn pids(
    inner: &Inner,
    task: TaskId,
    census: &ProcessTable,
) -> Result<BTreeSet<i32>, Failure> {
    let (start, LaunchRecord { group, .. }) = running(inner, task)?;
    Ok(group.members().unwrap_or_else(|| census.related_processes(&start, task)))
}

/// The records of a running task.
pub(super) fn running(inner: &Inner, task: TaskId) -> Result<(StartRecord, LaunchRecord), Failure> {
    let dir = inner.run_dir(task);
    // A task also counts as running while its hooks run.
    let start = match control::look(&dir)? {
        State::Running { start, .. } => start,
        state => exec::running(task, state)?,
    };
    let launch =
        dir.launch().map_err(|error| Failure::at("read launch record in", dir.path(), error))?;
    Ok((start, launch))
}

/// Data that all processes of one scan share.
#[derive(Debug, Default)]
struct Machine {
    /// `/etc/passwd`.
    passwd: Vec<u8>,
    uptime_ms: u64,
    census: ProcessTable,
}

impl Machine {
    fn look() -> Self {
        let uptime = fs::read_to_string("/proc/uptime").unwrap_or_default();
        let uptime = uptime.split(' ').next().and_then(|seconds| seconds.parse().ok());
        Self {
            passwd: fs::read("/etc/passwd").unwrap_or_default(),
            uptime_ms: millis(uptime.unwrap_or(0.0)),
            census: ProcessTable::default(),
        }
    }

    fn one(&self, pid: i32) -> Option<ProcessSample> {
        let stat = Stat::read(pid).filter(|stat| !stat.zombie)?;
        let status = fs::read(format!("/proc/{pid}/status")).ok()?;
        // A process name need not be valid UTF-8.
        let status = String::from_utf8_lossy(&status);
        let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name));
        let uid: u32 = field("Uid:")?.split_whitespace().next()?.parse().ok()?;
        let started_ms = stat.start_ticks.saturating_mul(1000) / clock_ticks_per_second();
        Some(ProcessSample {
            pid: pid.unsigned_abs(),
            parent: stat.parent.unsigned_abs(),
            user: account::name_of(uid, &self.passwd),
            cpu_us: micros(stat.cpu_ticks),
            memory: stat.resident_pages.saturating_mul(page_size() as u64),
            age_ms: self.uptime_ms.saturating_sub(started_ms),
            command: command(pid).or_else(|| Some(format!("[{}]", field("Name:")?.trim())))?,
        })
    }
}

/// Converts fractional seconds, as in `/proc/uptime`, to milliseconds.
fn millis(seconds: f64) -> u64 {
    std::time::Duration::try_from_secs_f64(seconds).map_or(0, units::millis)
}

fn command(pid: i32) -> Option<String> {
    let mut line = Vec::new();
    let file = File::open(format!("/proc/{pid}/cmdline")).ok()?;
    file.take(COMMAND_MAX).read_to_end(&mut line).ok()?;
    let words = line.split(|byte| *byte == 0).map(String::from_utf8_lossy);
    let text = words.collect::<Vec<_>>().join(" ");
    let text = text.trim_end();
    (!text.is_empty()).then(|| text.to_owned())
}
