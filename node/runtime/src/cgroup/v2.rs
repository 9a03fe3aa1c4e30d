//! The files of cgroup v2: limits, killing, counting out-of-memory kills.

use std::fs;
use std::io;
use std::path::Path;

use swarm_model::resources::Limits;
use swarm_model::units::MilliCpu;

use super::{CPU_PERIOD_US, Refused, make, write};

/// The daemon moves itself into this subgroup, so that tasks in the same parent group can have limits.
pub(super) const DAEMON: &str = "daemon";
/// Maximum number of passes for moving all processes out of a group. One pass may not be enough, because programs
/// may fork during the move.
const MOVE_ROUNDS: usize = 100;

/// Whether `group` may pass its controllers on to its subgroups. The group of a systemd service must not do so,
/// because systemd would then be unable to restart the daemon in that group while tasks exist below it.
pub(super) fn can_share(group: &Path) -> bool {
    // Find the innermost systemd unit in the path. That unit need not be `group` itself, because this process may
    // be in a subgroup of its service. Outer units do not count, even if one of them is a service, such as the
    // user's service manager.
    let units = group.ancestors().filter_map(|above| above.extension()?.to_str());
    let mut units = units.filter(|kind| matches!(*kind, "service" | "scope" | "slice"));
    units.next() != Some("service")
}

/// Enables the controllers that `limits` need for the subgroups of `parent`.
pub(super) fn enable(parent: &Path, limits: &Limits) -> Result<(), Refused> {
    let wanted = [
        ("cpu", limits.cpu.is_some()),
        ("memory", limits.memory.is_some()),
        ("pids", limits.pids.is_some()),
    ];
    for (controller, _) in wanted.into_iter().filter(|(_, wanted)| *wanted) {
        hand_down(parent, controller).map_err(|source| Refused { limit: controller, source })?;
    }
    Ok(())
}

/// Enables `controller` for the subgroups of `parent`.
fn hand_down(parent: &Path, controller: &str) -> io::Result<()> {
    let switches = parent.join("cgroup.subtree_control");
    let enabled = fs::read_to_string(&switches).unwrap_or_default();
    if enabled.split_whitespace().any(|name| name == controller) {
        return Ok(());
    }
    vacate(parent)?;
    write(&switches, &format!("+{controller}"))
}

/// Moves the processes that are directly in `group` into a subgroup, because subgroups can only use controllers if
/// their parent has no processes. The move is necessary if the daemon and its parent process run in a container,
/// or in a group that was delegated to their user.
///
/// The processes are moved without first trying to enable the controllers, because a success would be misleading.
/// For example, the kernel enables `cpu` and `pids` in a group that has processes, but no process can then join
/// the subgroups.
fn vacate(group: &Path) -> io::Result<()> {
    // Only the root group lacks this file. The root group may have both processes and controllers.
    if !group.join("cgroup.type").exists() {
        return Ok(());
    }
    let part = group.join(DAEMON);
    for _ in 0..MOVE_ROUNDS {
        let listed = fs::read_to_string(group.join("cgroup.procs"))?;
        if listed.is_empty() {
            break;
        }
        make(&part)?;
        for process in listed.lines() {
            // Ignore errors, because the process may have exited. A process that was not moved is listed again in
            // the next pass.
            write(&part.join("cgroup.procs"), process).ok();
        }
    }
    Ok(())
}

/// Sets all given limits.
pub(super) fn limit(group: &Path, limits: &Limits) -> Result<(), Refused> {
    if let Some(MilliCpu(milli)) = limits.cpu {
        let quota = milli.saturating_mul(CPU_PERIOD_US / 1000);
        write(&group.join("cpu.max"), &format!("{quota} {CPU_PERIOD_US}"))
            .map_err(|source| Refused { limit: "cpu", source })?;
    }
    if let Some(bytes) = limits.memory {
        write(&group.join("memory.max"), &bytes.0.to_string())
            .map_err(|source| Refused { limit: "memory", source })?;
        // Some kernels lack this file. On those kernels, swap is not limited.
        write(&group.join("memory.swap.max"), "0").ok();
    }
    if let Some(pids) = limits.pids {
        write(&group.join("pids.max"), &pids.to_string())
            .map_err(|source| Refused { limit: "pids", source })?;
    }
    Ok(())
}

/// Sets the weight of a task's group. 1024 shares in v1 correspond to the default v2 weight of 100.
pub(super) fn set_shares(group: &Path, shares: u64) -> io::Result<()> {
    let weight = (shares.saturating_mul(100) / 1024).clamp(1, 10_000);
    provide(group, "cpu")?;
    write(&group.join("cpu.weight"), &weight.to_string())
}

/// Sets the CPUs of a task's group.
pub(super) fn set_cpus(group: &Path, cpus: &str) -> io::Result<()> {
    provide(group, "cpuset")?;
    write(&group.join("cpuset.cpus"), cpus)
}

/// Makes `controller` available to a task's group, by enabling the controller in the group's parent and
/// grandparent.
pub(super) fn provide(group: &Path, controller: &str) -> io::Result<()> {
    let mut above = [2, 1].into_iter().filter_map(|steps| group.ancestors().nth(steps));
    above.try_for_each(|parent| hand_down(parent, controller))
}

/// Whether a freeze of the group has been requested, and whether all its processes are frozen.
pub(super) fn frozen(group: &Path) -> (bool, bool) {
    let is_wanted =
        fs::read_to_string(group.join("cgroup.freeze")).is_ok_and(|it| it.trim() == "1");
    (is_wanted, is_wanted && super::counter(&group.join("cgroup.events"), "frozen") == 1)
}

/// Kills everything in the group at once (Linux 5.14).
pub(super) fn kill(group: &Path) -> io::Result<()> {
    write(&group.join("cgroup.kill"), "1")
}

/// Freezes or thaws all processes in the group (Linux 5.2).
pub(super) fn freeze(group: &Path, stop: bool) -> io::Result<()> {
    write(&group.join("cgroup.freeze"), if stop { "1" } else { "0" })
}

/// Whether the group ever ran out of memory because of its limit.
pub(super) fn reached_limit(group: &Path) -> bool {
    super::counter(&group.join("memory.events"), "oom") > 0
}

/// Number of out-of-memory kills. It includes kills at the group's limit and kills because the machine ran out of
/// memory.
pub(super) fn oom_kills(group: &Path) -> u64 {
    super::counter(&group.join("memory.events"), "oom_kill")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::super::Cgroups;
    use super::*;

    #[test]
    fn the_group_of_a_systemd_service_is_not_shared() {
        let check =
            |group: &str, expect| assert_eq!(can_share(Path::new(group)), expect, "{group}");
        check("/sys/fs/cgroup", true);
        check("/sys/fs/cgroup/user.slice/user@7.service/app.slice/run-u1.scope", true);
        check("/sys/fs/cgroup/system.slice/swarm.service", false);
        check("/sys/fs/cgroup/system.slice/swarm.service/main", false);
    }

    /// A group directly below the root group, and any controller. Below another group, the process that runs the
    /// tests would be moved. On hybrid machines, v2 has only the controllers that v1 does not use.
    fn top_group() -> Option<(std::path::PathBuf, String)> {
        let tests = Cgroups::probe("swarm-unit-test").unified?;
        let above = tests.parent().filter(|above| !above.join("cgroup.type").exists())?;
        let all = fs::read_to_string(above.join("cgroup.controllers")).ok()?;
        Some((tests, all.split_whitespace().last()?.to_owned()))
    }

    #[test(needs(Optional(&Probe("the root group of cgroup v2", || top_group().is_some()))))]
    fn processes_leave_a_group_before_its_subgroups_get_limits() {
        let (tests, controller) = top_group().unwrap();
        let (above, controller) = (tests.parent().unwrap(), controller.as_str());
        hand_down(above, controller).unwrap();
        hand_down(&tests, controller).unwrap();

        let own = tests.join(format!("own-{}", std::process::id()));
        let part = own.join("task");
        make(&own).unwrap();
        let mut daemon = Command::new("sleep").arg("1000").spawn().unwrap();
        let id = daemon.id().to_string();
        write(&own.join("cgroup.procs"), &id).unwrap();
        hand_down(&own, controller).unwrap();
        make(&part).unwrap();
        let usable = fs::read_to_string(part.join("cgroup.controllers")).unwrap();
        assert_eq!(usable.trim(), controller);
        let moved = fs::read_to_string(own.join(DAEMON).join("cgroup.procs")).unwrap();
        assert_eq!(moved.trim(), id);
        // After the move, both subgroups can have processes.
        write(&part.join("cgroup.procs"), &id).unwrap();

        daemon.kill().unwrap();
        daemon.wait().unwrap();
        for dir in [&part, &own.join(DAEMON), &own] {
            while fs::remove_dir(dir).is_err() {
                std::thread::yield_now();
            }
        }
    }

    #[test]
    fn a_memory_limit_does_not_make_the_kernel_kill_the_whole_group() {
        let group = tempfile::tempdir().unwrap();
        let files = ["memory.max", "memory.oom.group"].map(|name| group.path().join(name));
        files.iter().for_each(|file| fs::write(file, "0").unwrap());
        let memory = Some(swarm_model::units::Bytes(4096));
        limit(group.path(), &Limits { memory, ..Limits::default() }).unwrap();
        assert_eq!(files.map(|file| fs::read_to_string(file).unwrap()), ["4096", "0"]);
    }
}
