//! What the cgroups of a task have counted, in both versions. A value is `None` if no group has its controller.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use super::group::Group;
use crate::MemoryUse;

/// Reads a file with a single call: the kernel returns these files at once.
fn text(group: &Path, name: &str) -> Option<String> {
    let mut bytes = [0; 4096];
    let length = File::open(group.join(name)).ok()?.read(&mut bytes).ok()?;
    Some(str::from_utf8(&bytes[..length]).ok()?.to_owned())
}

fn number(group: &Path, name: &str) -> Option<u64> {
    text(group, name)?.trim().parse().ok()
}

fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

fn memory(group: &Path, [total, inactive, rss]: [&str; 3]) -> Option<MemoryUse> {
    let (total, stat) = (number(group, total)?, text(group, "memory.stat")?);
    let working_set = total.saturating_sub(field(&stat, inactive)?);
    Some(MemoryUse { total, working_set, rss: field(&stat, rss)? })
}

impl Group {
    fn find<T>(&self, v2: fn(&Path) -> Option<T>, v1: fn(&Path) -> Option<T>) -> Option<T> {
        self.unified.as_deref().and_then(v2).or_else(|| self.joined.iter().find_map(|it| v1(it)))
    }

    /// CPU time of all processes that were ever in the groups. In v2, it needs no controller.
    pub(crate) fn cpu_us(&self) -> Option<u64> {
        self.find(
            |v2| field(&text(v2, "cpu.stat")?, "usage_usec"),
            |v1| Some(number(v1, "cpuacct.usage")? / 1000),
        )
    }

    /// Like [`Self::members`], but cheaper for the usual group: a few processes, and no subgroup.
    pub(crate) fn pids(&self) -> Option<Vec<i32>> {
        let leaf =
            self.unified.as_deref().filter(|it| it.metadata().is_ok_and(|it| it.nlink() == 2));
        // A longer list may need several reads.
        match leaf.and_then(|it| text(it, "cgroup.procs")).filter(|it| it.len() < 2048) {
            Some(listed) => Some(listed.lines().filter_map(|it| it.parse().ok()).collect()),
            None => self.members().map(Vec::from_iter),
        }
    }

    pub(crate) fn throttled_us(&self) -> Option<u64> {
        self.find(
            |v2| field(&text(v2, "cpu.stat")?, "throttled_usec"),
            |v1| Some(field(&text(v1, "cpu.stat")?, "throttled_time")? / 1000),
        )
    }

    pub(crate) fn memory_use(&self) -> Option<MemoryUse> {
        self.find(
            |v2| memory(v2, ["memory.current", "inactive_file", "anon"]),
            |v1| memory(v1, ["memory.usage_in_bytes", "total_inactive_file", "total_rss"]),
        )
    }

    pub(crate) fn oom_kills(&self) -> Option<u64> {
        self.find(
            |v2| field(&text(v2, "memory.events")?, "oom_kill"),
            |v1| field(&text(v1, "memory.oom_control")?, "oom_kill"),
        )
    }

    /// Bytes read and written. Tasks do not join the `blkio` hierarchy of v1.
    pub(crate) fn disk_bytes(&self) -> Option<[u64; 2]> {
        let stat = text(self.unified.as_deref()?, "io.stat")?;
        let sum = |key: &str| -> u64 {
            stat.split_whitespace().filter_map(|it| it.strip_prefix(key)?.parse::<u64>().ok()).sum()
        };
        Some([sum("rbytes="), sum("wbytes=")])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(files: &[(&str, &str)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        files.iter().for_each(|(name, text)| std::fs::write(dir.path().join(name), text).unwrap());
        dir
    }

    #[test]
    fn both_versions_yield_the_same_counters() {
        let new = group(&[
            ("cpu.stat", "usage_usec 70\nuser_usec 60\nthrottled_usec 5\n"),
            ("memory.current", "900\n"),
            ("memory.stat", "anon_thp 1\nanon 400\ninactive_anon 2\ninactive_file 300\n"),
            ("memory.events", "oom 3\noom_kill 2\n"),
            ("io.stat", "8:0 rbytes=1 wbytes=20 rios=9\n8:16 rbytes=2 wbytes=30 dbytes=7\n"),
        ]);
        let old = group(&[
            ("cpuacct.usage", "70000\n"),
            ("cpu.stat", "nr_throttled 1\nthrottled_time 5000\n"),
            ("memory.usage_in_bytes", "900\n"),
            ("memory.stat", "rss 1\ninactive_file 2\ntotal_rss 400\ntotal_inactive_file 300\n"),
            ("memory.oom_control", "oom_kill_disable 0\noom_kill 2\n"),
        ]);
        let v2 = Group { unified: Some(new.path().to_owned()), ..Group::default() };
        let v1 = Group { joined: vec![old.path().to_owned()], ..Group::default() };
        for it in [&v2, &v1] {
            assert_eq!([it.cpu_us(), it.throttled_us(), it.oom_kills()], [70, 5, 2].map(Some));
            assert_eq!(it.memory_use(), Some(MemoryUse { total: 900, working_set: 600, rss: 400 }));
        }
        assert_eq!([v2.disk_bytes(), v1.disk_bytes()], [Some([3, 50]), None]);
    }
}
