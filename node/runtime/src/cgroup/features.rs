//! Which kinds of limits this machine offers. Unlike [`super::Cgroups::trial`], this module creates no group.

use std::fs;
use std::path::Path;

use super::detect::{self, Hierarchies, Hierarchy};
use super::{is_writable, places, v2};

/// The kinds of limits that tasks can have on this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Features {
    /// A CPU quota and a CPU weight.
    pub cpu: bool,
    /// A set of CPUs.
    pub cpuset: bool,
    /// A memory limit.
    pub memory: bool,
    /// Whether the memory limit includes swap.
    pub swap: bool,
    /// A limit on the number of processes.
    pub pids: bool,
}

impl Features {
    /// The features of this machine, for the user of this process.
    pub fn here() -> Self {
        let read = |path| fs::read(path).unwrap_or_default();
        Self::of(&detect::detect(&read("/proc/mounts"), &read("/proc/self/cgroup")))
    }

    fn of(found: &Hierarchies) -> Self {
        let writable = |at: &Option<Hierarchy>| places(at.as_ref()?).find(|dir| is_writable(dir));
        let above = writable(&found.unified).filter(|dir| v2::can_share(dir));
        let listed = above.and_then(|dir| fs::read_to_string(dir.join("cgroup.controllers")).ok());
        let listed = listed.unwrap_or_default();
        let in_v2 = |name: &str| listed.split_whitespace().any(|it| it == name);
        let has = |name: &str, v1: &Option<Hierarchy>| in_v2(name) || writable(v1).is_some();
        // The root group of v2 has no files for limits, so swap is assumed to be limited there.
        let v2_swap = found.unified.as_ref().is_some_and(|at| {
            at.own == Path::new("") || at.mount.join(&at.own).join("memory.swap.max").exists()
        });
        let v1_swap = writable(&found.memory)
            .is_some_and(|dir| dir.join("memory.memsw.limit_in_bytes").exists());
        Self {
            cpu: has("cpu", &found.cpu),
            cpuset: has("cpuset", &found.cpuset),
            memory: has("memory", &found.memory),
            swap: if in_v2("memory") { v2_swap } else { v1_swap },
            pids: has("pids", &found.pids),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_come_from_both_versions_of_cgroups() {
        let home = tempfile::tempdir().unwrap();
        let at = || Some(Hierarchy { mount: home.path().to_owned(), own: "".into() });
        fs::write(home.path().join("cgroup.controllers"), "cpuset cpu io pids\n").unwrap();
        let board = Features { cpu: true, cpuset: true, pids: true, memory: false, swap: false };
        let unified = Hierarchies { unified: at(), ..Hierarchies::default() };
        assert_eq!(Features::of(&unified), board);
        let hybrid = Hierarchies { memory: at(), ..unified };
        assert_eq!(Features::of(&hybrid), Features { memory: true, ..board });
        assert_eq!(Features::of(&Hierarchies::default()), Features::default());
    }
}
