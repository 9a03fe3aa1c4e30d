//! Reads the counters of running tasks: from their cgroups, or else from their own processes.
//!
//! A node does this every few seconds, so the records of a task are parsed only after they have changed.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use rustix::param::{clock_ticks_per_second, page_size};
use swarm_model::id::TaskId;

use super::launch_record::LaunchRecord;
use super::process_table::ProcessTable;
use super::processes::Stat;
use super::record::StartRecord;
use crate::cgroup::Group;
use crate::{Counters, Detail, MemoryUse, TaskCounters};

/// Maximum number of processes that are followed in a task without a cgroup.
const PROCESSES_MAX: usize = 4096;

/// Remembers where the counters of each task are.
#[derive(Debug, Default)]
pub(super) struct Reader(Mutex<BTreeMap<TaskId, Source>>);

#[derive(Debug)]
struct Source {
    /// The last change of the run directory. Each record is written by a rename, which changes this time.
    changed_at: SystemTime,
    /// Whether the records were read twice with that time. Two changes within a tick have the same time.
    is_settled: bool,
    start: StartRecord,
    group: Group,
    has_interface: bool,
    /// The highest CPU time so far. A sum of processes can miss one that is just exiting.
    cpu_us: u64,
}

impl Reader {
    /// The counters of those `tasks` that run. `root` has their run directories. Blocking.
    pub(super) fn read(
        &self,
        root: &Path,
        tasks: &[TaskId],
        detail: Detail,
        locate: impl Fn(TaskId) -> Option<(StartRecord, LaunchRecord)>,
    ) -> TaskCounters {
        let census = ProcessTable::default();
        let of_task = |task: &TaskId| {
            let mut sources = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let changed_at = fs::metadata(root.join(task.to_string())).ok()?.modified().ok()?;
            let known = sources.get(task).filter(|it| it.changed_at == changed_at);
            let (is_settled, cpu_us) = (known.is_some(), known.map_or(0, |it| it.cpu_us));
            if !known.is_some_and(|it| it.is_settled) {
                let (start, LaunchRecord { group, interface, .. }) = locate(*task)?;
                let has_interface = interface.is_some();
                sources.insert(
                    *task,
                    Source { changed_at, is_settled, start, group, has_interface, cpu_us },
                );
            }
            Some((*task, sources.get_mut(task)?.read(*task, detail, &census)))
        };
        tasks.iter().filter_map(of_task).collect()
    }

    pub(super) fn forget(&self, task: TaskId) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(&task);
    }
}

impl Source {
    fn read(&mut self, task: TaskId, detail: Detail, census: &ProcessTable) -> Counters {
        let (group, start) = (&self.group, &self.start);
        let pids = LazyCell::new(|| -> Vec<i32> {
            let known = group.pids().or_else(|| descendants(start.supervisor.pid));
            known.unwrap_or_else(|| Vec::from_iter(census.related_processes(start, task)))
        });
        let stats =
            LazyCell::new(|| pids.iter().copied().filter_map(Stat::read).collect::<Vec<_>>());
        self.cpu_us = self.cpu_us.max(group.cpu_us().unwrap_or_else(|| {
            // Includes exited children: the kernel adds their CPU time to the parent.
            let orphans = Stat::read(start.supervisor.pid).map_or(0, |it| it.children_ticks);
            micros(orphans + stats.iter().map(|it| it.cpu_ticks + it.children_ticks).sum::<u64>())
        }));
        let memory = group.memory_use().unwrap_or_else(|| {
            let rss = stats.iter().map(|it| it.resident_pages).sum::<u64>() * page_size() as u64;
            MemoryUse { total: rss, working_set: rss, rss }
        });
        let basic =
            Counters { started_at: start.at, cpu_us: self.cpu_us, memory, ..Counters::default() };
        match detail {
            Detail::Basic => basic,
            Detail::Full => Counters {
                throttled_us: group.throttled_us(),
                oom_kills: group.oom_kills(),
                disk: group.disk_bytes(),
                network: if self.has_interface { traffic(start.program.pid) } else { None },
                ..basic
            },
        }
    }
}

/// Converts clock ticks to microseconds.
pub(super) fn micros(ticks: u64) -> u64 {
    ticks.saturating_mul(1_000_000) / clock_ticks_per_second()
}

/// The descendants of a supervisor, which adopts the orphans of its task. `None` if the kernel lists no children.
fn descendants(supervisor: i32) -> Option<Vec<i32>> {
    let children = |thread: &Path| -> Option<Vec<i32>> {
        let listed = fs::read_to_string(thread.join("children")).ok()?;
        Some(listed.split_whitespace().filter_map(|it| it.parse().ok()).collect())
    };
    let mut found = children(Path::new(&format!("/proc/{supervisor}/task/{supervisor}")))?;
    for next in 0..PROCESSES_MAX {
        let Some(pid) = found.get(next).copied() else { break };
        let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        found.extend(threads.filter_map(|it| children(&it.path())).flatten());
    }
    Some(found)
}

/// The sums of the interfaces in the network namespace of `pid`, without loopback.
fn traffic(pid: i32) -> Option<[[u64; 4]; 2]> {
    let table = fs::read(format!("/proc/{pid}/net/dev")).ok()?;
    let table = String::from_utf8_lossy(&table);
    let mut sums = [[0_u64; 4]; 2];
    for (_, row) in
        table.lines().filter_map(|it| it.split_once(':')).filter(|it| it.0.trim() != "lo")
    {
        let row: Vec<u64> = row.split_whitespace().filter_map(|it| it.parse().ok()).collect();
        for (direction, columns) in sums.iter_mut().zip(row.chunks(8)) {
            direction.iter_mut().zip(columns).for_each(|(sum, it)| *sum = sum.saturating_add(*it));
        }
    }
    Some(sums)
}
