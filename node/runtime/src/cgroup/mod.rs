//! Control groups: finds, limits and kills all processes of a task together.
//!
//! Tasks use v2 if it is available, even without controllers, as on hybrid machines. Tasks use v1 for any limit
//! that v2 cannot enforce on this machine. If no hierarchy is writable, tasks run without groups. This module does
//! not start the programs in the groups.

mod accounting;
mod detect;
mod features;
mod files;
mod group;
mod v1;
mod v2;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use swarm_model::id::TaskId;
use swarm_model::resources::Limits;

use self::detect::Hierarchy;
use self::files::{CPU_PERIOD_US, Refused, counter, make, write};
use super::{Cpu, Failure, ports};
pub use features::Features;
pub(crate) use group::{Group, Part};

/// The kernel refuses a lower CPU quota (1 ms of 100 ms).
const MIN_MILLI_CPU: u64 = 10;
/// The v2 controllers that every container gets, if the machine has them.
const OF_CONTAINERS: [&str; 5] = ["cpu", "cpuset", "io", "memory", "pids"];

/// The groups that this daemon may create: the parent of all task groups in each hierarchy.
#[derive(Debug, Clone, Default)]
pub struct Cgroups {
    unified: Option<PathBuf>,
    cpu: Option<PathBuf>,
    /// The v1 hierarchy for sets of CPUs, and the name of the parent group. Few tasks need that group, so it is
    /// created on demand.
    cpuset: Option<(Hierarchy, String)>,
    /// The same for the v1 hierarchy that counts CPU time.
    cpuacct: Option<(Hierarchy, String)>,
    memory: Option<PathBuf>,
    pids: Option<PathBuf>,
    freezer: Option<PathBuf>,
    /// The v2 controllers that are available to tasks.
    controllers: Vec<String>,
    /// The groups that the supervisors of tasks join, so that a service manager such as systemd does not kill the
    /// supervisors when it stops the daemon.
    refuge: Vec<PathBuf>,
}

/// What this machine's control groups support for tasks.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Limitable {
    /// The available hierarchies; `None` if none is writable.
    pub kind: Option<&'static str>,
    /// Whether CPU time can be limited.
    pub cpu: bool,
    /// Whether memory can be limited.
    pub memory: bool,
    /// Whether the number of processes can be limited.
    pub pids: bool,
    /// Why published ports cannot be translated to the programs' listening ports; `None` if translation works.
    pub port_obstacle: Option<String>,
}

impl Cgroups {
    /// The place for the groups of a pod's containers: below the groups of `sandbox`, where it has them.
    pub(crate) fn below(&self, sandbox: &Group) -> Self {
        let v1 = |parent: &Option<PathBuf>| {
            sandbox
                .joined
                .iter()
                .find(|it| it.parent() == parent.as_deref())
                .or(parent.as_ref())
                .cloned()
        };
        let [cpu, memory, pids, freezer] =
            [&self.cpu, &self.memory, &self.pids, &self.freezer].map(v1);
        // `cpuacct` often shares its hierarchy with `cpu`, where joining it would lift the limit.
        let is_apart = |(at, _): &(Hierarchy, String)| {
            self.cpu.as_ref().is_none_or(|it| !it.starts_with(&at.mount))
        };
        let cpuacct = self.cpuacct.clone().filter(is_apart);
        Self {
            unified: sandbox.unified.clone(),
            cpu,
            cpuacct,
            memory,
            pids,
            freezer,
            ..self.clone()
        }
    }

    /// Finds the writable hierarchies, and creates the parent groups with the name `name`.
    pub(crate) fn probe(name: &str) -> Self {
        let read = |path| fs::read(path).unwrap_or_default();
        let found = detect::detect(&read("/proc/mounts"), &read("/proc/self/cgroup"));
        let unified = found.unified.as_ref().and_then(|at| parent(at, name));
        let above = unified.as_deref().and_then(Path::parent);
        let controllers =
            above.filter(|above| v2::can_share(above)).map_or_else(Vec::new, |above| {
                let text = fs::read_to_string(above.join("cgroup.controllers")).unwrap_or_default();
                text.split_whitespace().map(str::to_owned).collect()
            });
        let usable = |at: &Option<Hierarchy>| at.as_ref().and_then(|at| parent(at, name));
        // Supervisors need their own group only in the hierarchies that a service manager uses to kill processes.
        // Even in those hierarchies, no group is needed if this process is in the root group.
        let refuge = [&found.unified, &found.systemd].into_iter().flatten();
        let refuge = refuge
            .filter(|at| at.own != Path::new(""))
            .filter_map(|at| parent(at, name).map(|parent| parent.join("supervisors")));
        Self {
            refuge: refuge.filter(|group| make(group).is_ok()).collect(),
            cpu: usable(&found.cpu),
            cpuset: found.cpuset.clone().map(|at| (at, name.to_owned())),
            cpuacct: found.cpuacct.clone().map(|at| (at, name.to_owned())),
            memory: usable(&found.memory),
            pids: usable(&found.pids),
            freezer: usable(&found.freezer),
            unified,
            controllers,
        }
    }

    /// The same as [`Limitable::kind`], without creating a group.
    pub fn kind() -> Option<&'static str> {
        let read = |path| fs::read(path).unwrap_or_default();
        let found = detect::detect(&read("/proc/mounts"), &read("/proc/self/cgroup"));
        let usable = |at: &Option<Hierarchy>| {
            at.as_ref().is_some_and(|at| places(at).any(|dir| is_writable(&dir)))
        };
        let v1 = [&found.cpu, &found.memory, &found.pids, &found.freezer];
        kind(usable(&found.unified), v1.into_iter().any(usable))
    }

    /// Finds out which limits this machine supports, and removes all groups that were created for the test.
    pub fn trial(name: &str) -> Limitable {
        let all = Self::probe(name);
        let v2 = |name: &str| all.controllers.iter().any(|controller| controller == name);
        let v1 = [&all.cpu, &all.memory, &all.pids, &all.freezer].into_iter().any(Option::is_some);
        let found = Limitable {
            kind: kind(all.unified.is_some(), v1),
            cpu: v2("cpu") || all.cpu.is_some(),
            memory: v2("memory") || all.memory.is_some(),
            pids: v2("pids") || all.pids.is_some(),
            port_obstacle: all.port_obstacle(),
        };
        let made = [&all.unified, &all.cpu, &all.memory, &all.pids, &all.freezer];
        // The supervisors' groups are below the parent groups.
        for group in all.refuge.iter().chain(made.into_iter().flatten()) {
            fs::remove_dir(group).ok();
        }
        for group in &all.refuge {
            group.parent().map(fs::remove_dir);
        }
        found
    }

    /// The reason why published ports cannot be translated for tasks in these groups; `None` if translation works.
    pub(crate) fn port_obstacle(&self) -> Option<String> {
        // Each trial removes its group, so trials that run at once need different names.
        static TRIALS: AtomicU32 = AtomicU32::new(0);
        let name =
            format!("ports-{}-{}", std::process::id(), TRIALS.fetch_add(1, Ordering::Relaxed));
        let group = self.unified.as_ref().map(|parent| parent.join(name));
        let tried = match group.filter(|group| make(group).is_ok()) {
            Some(group) => {
                let tried = ports::try_in(&group);
                fs::remove_dir(group).ok();
                tried
            }
            None => Err(ports::Obstacle::NoGroup),
        };
        tried.err().map(|obstacle| obstacle.to_string())
    }

    /// The groups that a task's supervisor joins.
    pub(crate) fn refuge(&self) -> &[PathBuf] {
        &self.refuge
    }

    /// Creates the task's groups with its limits. Without a writable hierarchy, a task without limits gets an
    /// empty [`Group`].
    pub(crate) fn create(&self, task: TaskId, limits: &Limits) -> Result<Group, Failure> {
        self.create_with(task, limits, &Cpu::default())
    }

    /// Like `create`, but also sets the task's CPU weight and CPU set.
    pub(crate) fn create_with(
        &self,
        task: TaskId,
        limits: &Limits,
        cpu: &Cpu,
    ) -> Result<Group, Failure> {
        let (mut group, name) = (Group::default(), task.to_string());
        let filled = self.fill(&mut group, &name, limits);
        filled.and_then(|()| self.share(&mut group, &name, cpu)).inspect_err(|_failed| {
            group.remove().ok();
        })?;
        Ok(group)
    }

    /// Adds the controllers that the limits of a container do not need. Java ignores all limits unless it finds
    /// `cpu` and `memory`, and with v1 also `cpuacct` and `cpuset`. A controller that the kernel refuses is left
    /// out, because no limit depends on it.
    pub(crate) fn complete(&self, group: &mut Group, task: TaskId) {
        if let Some(dir) = &group.unified {
            for controller in &self.controllers {
                if OF_CONTAINERS.contains(&controller.as_str()) {
                    v2::provide(dir, controller).ok();
                }
            }
        }
        // Joining v1 groups slows the start, so a container without v1 limits gets none.
        if group.joined.iter().all(|dir| Some(dir) == group.freezer.as_ref()) {
            return;
        }
        let name = task.to_string();
        let [cpuset, cpuacct] = [&self.cpuset, &self.cpuacct]
            .map(|found| found.as_ref().and_then(|(at, all)| parent(at, all)));
        let Some(dir) = cpuset.as_ref().map(|above| above.join(&name)) else { return };
        // No process can join a `cpuset` group that has no CPUs.
        if make(&dir).and_then(|()| v1::inherit_cpus(&dir)).is_err() {
            fs::remove_dir(&dir).ok();
            return;
        }
        for (above, controller) in [
            (&cpuset, "cpuset"),
            (&cpuacct, "cpuacct"),
            (&self.cpu, "cpu"),
            (&self.memory, "memory"),
        ] {
            join(group, above.as_ref(), &name, controller).ok();
        }
    }

    /// Sets the limits of an existing `group`. Any new v1 groups are added to `group`, even if an error is
    /// returned. These new groups have no processes yet. Once set, a limit cannot be removed, except the limit on
    /// the number of processes.
    pub(crate) fn change(
        &self,
        group: &mut Group,
        task: TaskId,
        limits: &Limits,
        cpu: &Cpu,
    ) -> Result<(), Failure> {
        if limits.pids.is_none() {
            for dir in group.unified.iter().chain(&group.joined) {
                // Only one of the groups has this file, and only if the task had such a limit.
                write(&dir.join("pids.max"), "max").ok();
            }
        }
        let name = task.to_string();
        // Set the CPUs first. The kernel often refuses a CPU set, and a memory limit that was set before that
        // failure could not be undone.
        self.share(group, &name, cpu).and_then(|()| self.fill(group, &name, limits))
    }

    /// Gives a task a CPU weight if the machine can. No limit depends on it.
    pub(crate) fn weigh(&self, group: &mut Group, task: TaskId, shares: u64) {
        self.share(group, &task.to_string(), &Cpu { shares: Some(shares), set: None }).ok();
    }

    /// Sets the CPU weight and the CPU set of a task.
    fn share(&self, group: &mut Group, name: &str, cpu: &Cpu) -> Result<(), Failure> {
        let by_v2 = |group: &Group, controller: &str| {
            group.unified.clone().filter(|_dir| self.controllers.iter().any(|it| it == controller))
        };
        if let Some(shares) = cpu.shares {
            let set = match by_v2(group, "cpu") {
                Some(dir) => v2::set_shares(&dir, shares),
                None => v1::set_shares(join(group, self.cpu.as_ref(), name, "cpu")?, shares),
            };
            set.map_err(|source| unsupported(Refused { limit: "cpu", source }))?;
        }
        if let Some(cpus) = &cpu.set {
            let set = if let Some(dir) = by_v2(group, "cpuset") {
                v2::set_cpus(&dir, cpus)
            } else {
                let above = self.cpuset.as_ref().and_then(|(at, name)| parent(at, name));
                v1::set_cpus(join(group, above.as_ref(), name, "cpuset")?, cpus)
            };
            set.map_err(|source| unsupported(Refused { limit: "cpuset", source }))?;
        }
        Ok(())
    }

    fn fill(&self, group: &mut Group, name: &str, limits: &Limits) -> Result<(), Failure> {
        let limits = &Limits {
            cpu: limits.cpu.map(|cpu| cpu.max(swarm_model::units::MilliCpu(MIN_MILLI_CPU))),
            ..*limits
        };
        let mut by_v1 = *limits;
        if let Some(parent) = &self.unified {
            let by_v2 = self.split(&mut by_v1);
            v2::enable(parent.parent().unwrap_or(parent), &by_v2).map_err(unsupported)?;
            v2::enable(parent, &by_v2).map_err(unsupported)?;
            let dir = parent.join(name);
            make(&dir).map_err(|source| Failure::at("make cgroup", &dir, source))?;
            let dir = group.unified.insert(dir);
            v2::limit(dir, &by_v2).map_err(unsupported)?;
        }
        if let Some(cpu) = by_v1.cpu {
            v1::limit_cpu(join(group, self.cpu.as_ref(), name, "cpu")?, cpu)
                .map_err(unsupported)?;
        }
        if let Some(memory) = by_v1.memory {
            let dir = join(group, self.memory.as_ref(), name, "memory")?.clone();
            v1::limit_memory(&dir, memory).map_err(unsupported)?;
            group.memory = Some(dir);
        }
        if let Some(pids) = by_v1.pids {
            let dir = join(group, self.pids.as_ref(), name, "pids")?;
            v1::limit_pids(dir, pids).map_err(unsupported)?;
        }
        if group.unified.is_none() && self.freezer.is_some() {
            group.freezer = Some(join(group, self.freezer.as_ref(), name, "freezer")?.clone());
        }
        Ok(())
    }

    /// Moves the limits that v2 can enforce out of `limits` and into the result.
    fn split(&self, limits: &mut Limits) -> Limits {
        let has = |name: &str| self.controllers.iter().any(|controller| controller == name);
        Limits {
            cpu: if has("cpu") { limits.cpu.take() } else { None },
            memory: if has("memory") { limits.memory.take() } else { None },
            pids: if has("pids") { limits.pids.take() } else { None },
        }
    }
}

fn unsupported(refused: Refused) -> Failure {
    let Refused { limit, source } = refused;
    Failure::LimitUnsupported { limit, why: format!("the kernel refused it ({source})") }
}

/// Creates the task's group in a v1 hierarchy.
fn join<'a>(
    group: &'a mut Group,
    parent: Option<&PathBuf>,
    name: &str,
    limit: &'static str,
) -> Result<&'a PathBuf, Failure> {
    let parent = parent.ok_or_else(|| Failure::LimitUnsupported {
        limit,
        why: why_missing(limit, rustix::process::geteuid().is_root()).to_owned(),
    })?;
    let dir = parent.join(name);
    make(&dir).map_err(|source| Failure::at("make cgroup", &dir, source))?;
    if !group.joined.contains(&dir) {
        group.joined.push(dir.clone());
    }
    Ok(group.joined.iter().find(|joined| **joined == dir).expect("the group was just added"))
}

/// Why no group can enforce `limit`, with the remedy.
fn why_missing(limit: &str, is_root: bool) -> &'static str {
    match (limit, is_root) {
        (_, false) => {
            "the daemon may not use this cgroup controller: run it as root, or see `swarm doctor`"
        }
        ("memory", true) => {
            "the memory cgroup is not available: add cgroup_enable=memory to the kernel's command \
            line (Raspberry Pi: /boot/firmware/cmdline.txt) and reboot, or see `swarm doctor`"
        }
        (_, true) => "no writable cgroup hierarchy has this controller: see `swarm doctor`",
    }
}

/// The name of the usable hierarchies, for users.
fn kind(v2: bool, v1: bool) -> Option<&'static str> {
    match (v2, v1) {
        (true, false) => Some("cgroup v2"),
        (true, true) => Some("cgroup v1 and v2"),
        (false, true) => Some("cgroup v1"),
        (false, false) => None,
    }
}

fn is_writable(dir: &Path) -> bool {
    rustix::fs::access(dir, rustix::fs::Access::WRITE_OK).is_ok()
}

/// Creates the parent group of all tasks at the first possible location.
fn parent(at: &Hierarchy, name: &str) -> Option<PathBuf> {
    places(at).map(|dir| dir.join(name)).find(|dir| make(dir).is_ok() && is_writable(dir))
}

/// The possible locations for the parent group: the hierarchy's root, then this process's own group. The daemon
/// may have moved itself into a subgroup so that tasks can have limits. In that case, the parent of that subgroup
/// is tried before the subgroup.
fn places(at: &Hierarchy) -> impl Iterator<Item = PathBuf> {
    let own = at.mount.join(&at.own);
    let whole = own.parent().filter(|_| at.own.ends_with(v2::DAEMON)).map(Path::to_owned);
    [Some(at.mount.clone()), whole, Some(own)].into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Command, Stdio};
    use swarm_model::units::{Bytes, MilliCpu};

    fn task() -> TaskId {
        TaskId::from_raw(u128::from(std::process::id()))
    }

    /// Starts a program that forks a child, and puts it into all directories of `group`.
    fn fill(group: &Group) -> std::process::Child {
        let mut child = Command::new("sh")
            .args(["-c", "read go; sleep 1000 & sleep 1000"])
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        for dir in group.unified.iter().chain(&group.joined) {
            write(&dir.join("cgroup.procs"), &child.id().to_string()).unwrap();
        }
        drop(child.stdin.take());
        child
    }

    fn check(cgroups: &Cgroups) {
        let group = cgroups.create(task(), &Limits::default()).unwrap();
        let mut child = fill(&group);
        assert!(group.kill(), "{group:?}");
        assert!(!child.wait().unwrap().success());
        assert!(!group.had_oom_kill());
        // The forked process is an orphan now. Its new parent reaps it moments later.
        while group.remove().is_err() {
            std::thread::yield_now();
        }
        assert!(group.remove().is_ok(), "removing again is fine");
    }

    /// One `Cgroups` value for each kind of hierarchy that this machine has.
    fn each_kind() -> impl Iterator<Item = Cgroups> {
        let all = Cgroups::probe("swarm-unit-test");
        let v2 = all.unified.map(|it| Cgroups { unified: Some(it), ..Cgroups::default() });
        let v1 = all.freezer.map(|it| Cgroups { freezer: Some(it), ..Cgroups::default() });
        v2.into_iter().chain(v1)
    }

    #[test]
    fn every_kind_of_cgroup_kills_its_processes() {
        each_kind().for_each(|cgroups| check(&cgroups));
    }

    #[test]
    fn a_subgroup_is_killed_alone_and_with_the_whole_group() {
        let task = TaskId::from_raw(task().raw() + 1);
        for cgroups in each_kind() {
            let group = cgroups.create(task, &Limits::default()).unwrap();
            let [one, other] = ["one", "other"].map(|name| group.part(name).unwrap());
            let mut whole = fill(&group);
            let mut parts = [&one, &other].map(|part| fill(&part.group));
            assert!(one.kill(), "{one:?}");
            assert!(!parts[0].wait().unwrap().success());
            assert!(whole.try_wait().unwrap().is_none() && parts[1].try_wait().unwrap().is_none());
            while one.remove().is_err() {
                std::thread::yield_now();
            }
            assert!(group.kill(), "{group:?}");
            assert!(!whole.wait().unwrap().success() && !parts[1].wait().unwrap().success());
            // The other subgroup is removed together with the task's group.
            while group.remove().is_err() {
                std::thread::yield_now();
            }
        }
        let none = Group::default().part("none").unwrap();
        assert!(!none.kill() && none.remove().is_ok());
    }

    #[test]
    fn without_cgroup_kill_processes_in_subgroups_are_killed_too() {
        let task = TaskId::from_raw(task().raw() + 2);
        for cgroups in each_kind() {
            let group = cgroups.create(task, &Limits::default()).unwrap();
            let mut within = fill(&group.part("part").unwrap().group);
            let dir = group.unified.as_ref().or(group.freezer.as_ref()).unwrap();
            assert!(group::kill_listed(dir));
            assert!(!within.wait().unwrap().success());
            while group.remove().is_err() {
                std::thread::yield_now();
            }
        }
    }

    #[test]
    fn trials_of_ports_that_run_at_once_agree() {
        let name = format!("swarm-ports-{}", std::process::id());
        let groups = Cgroups::probe(&name);
        let alone = groups.port_obstacle();
        let differs = || (0..20).map(|_| groups.port_obstacle()).find(|it| *it != alone);
        let found = std::thread::scope(|scope| {
            [(); 4].map(|()| scope.spawn(differs)).map(|it| it.join().unwrap())
        });
        Cgroups::trial(&name);
        assert_eq!(found, [None, None, None, None]);
    }

    #[test]
    fn a_trial_leaves_no_group_behind() {
        let name = format!("swarm-trial-{}", std::process::id());
        assert_eq!(Cgroups::trial(&name).kind, Cgroups::kind(), "`info` and `doctor` agree");
        let read = |path| fs::read(path).unwrap();
        let found = detect::detect(&read("/proc/mounts"), &read("/proc/self/cgroup"));
        let all =
            [found.unified, found.cpu, found.memory, found.pids, found.freezer, found.systemd];
        for at in all.into_iter().flatten() {
            assert!(!at.mount.join(&name).exists() && !at.mount.join(&at.own).join(&name).exists());
        }
    }

    #[test]
    fn a_daemon_that_moved_to_a_subgroup_finds_its_tasks_again() {
        let check = |own: &str, expect: &[&str]| {
            let at = Hierarchy { mount: "/cg".into(), own: own.into() };
            assert!(places(&at).eq(expect.iter().map(PathBuf::from)), "{own}");
        };
        check("", &["/cg", "/cg"]);
        check("user/swarm.service", &["/cg", "/cg/user/swarm.service"]);
        let whole = "/cg/user/swarm.service";
        check("user/swarm.service/daemon", &["/cg", whole, "/cg/user/swarm.service/daemon"]);
    }

    #[test]
    fn without_a_hierarchy_only_tasks_without_limits_are_accepted() {
        let none = Cgroups::default();
        assert_eq!(none.create(task(), &Limits::default()).unwrap(), Group::default());
        for limits in [
            Limits { cpu: Some(MilliCpu(1)), ..Limits::default() },
            Limits { memory: Some(Bytes(1 << 20)), ..Limits::default() },
            Limits { pids: Some(1), ..Limits::default() },
        ] {
            let failure = none.create(task(), &limits).unwrap_err();
            assert!(matches!(failure, Failure::LimitUnsupported { .. }), "{failure}");
        }
    }

    #[test]
    fn a_missing_controller_is_reported_with_a_remedy_for_the_user() {
        let board = why_missing("memory", true);
        assert!(board.contains("cgroup_enable=memory") && board.contains("cmdline.txt"));
        assert!(!board.contains("as root") && !why_missing("cpu", true).contains("as root"));
        assert!(why_missing("memory", false).contains("as root"));
    }

    #[test]
    fn limits_go_to_v2_where_it_has_the_controller() {
        let controllers = vec!["cpu".to_owned(), "pids".to_owned()];
        let cgroups = Cgroups { controllers, ..Cgroups::default() };
        let mut rest = Limits { cpu: Some(MilliCpu(1)), memory: Some(Bytes(2)), pids: Some(3) };
        let by_v2 = cgroups.split(&mut rest);
        assert_eq!(by_v2, Limits { cpu: Some(MilliCpu(1)), memory: None, pids: Some(3) });
        assert_eq!(rest, Limits { memory: Some(Bytes(2)), ..Limits::default() });
    }

    #[test]
    fn a_container_without_limits_gets_the_controllers_of_v2() {
        let root = tempfile::tempdir().unwrap();
        let unified = root.path().join("swarm");
        make(&unified).unwrap();
        let switches =
            [root.path(), unified.as_path()].map(|dir| dir.join("cgroup.subtree_control"));
        switches.iter().for_each(|file| fs::write(file, "").unwrap());
        let controllers = vec!["cpu".to_owned(), "hugetlb".to_owned()];
        let cgroups = Cgroups { unified: Some(unified), controllers, ..Cgroups::default() };
        let mut group = cgroups.create(task(), &Limits::default()).unwrap();
        cgroups.complete(&mut group, task());
        assert_eq!(switches.map(|file| fs::read_to_string(file).unwrap()), ["+cpu"; 2]);
    }
}
