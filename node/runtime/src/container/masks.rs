//! `/proc` and `/sys` of a container, without the parts that reveal or change the host.

use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{Dir, Mode, OFlags, mkdirat, openat, symlinkat};
use rustix::mount::MountAttrFlags;

use super::kernel::MountChange;
use super::mounts::{PLAIN, Stage, again, attach, change_mount, fresh, read_only};
use super::path_lookup;
use crate::cgroup::Group;

/// Parts of `/proc` that can be read but not written.
const READ_ONLY: [&str; 5] = ["bus", "fs", "irq", "sys", "sysrq-trigger"];
/// Parts of `/proc` that are hidden: Docker's list.
const HIDDEN_IN_PROC: [&str; 10] = [
    "acpi",
    "asound",
    "interrupts",
    "kcore",
    "keys",
    "latency_stats",
    "sched_debug",
    "scsi",
    "timer_list",
    "timer_stats",
];
const HIDDEN_IN_SYS: [&str; 2] = ["firmware", "devices/virtual/powercap"];
/// The directory of CPUs. Each CPU has counters that reveal the load of other containers.
const PROCESSORS: &str = "devices/system/cpu";
const THROTTLE: &str = "thermal_throttle";
/// The mount point of cgroups on the host.
const CGROUPS: &str = "/sys/fs/cgroup";

/// Mounts `/proc` for the pid namespace of this process. The new mount covers the stage, a temporary file system
/// that is attached at `/proc`.
pub(super) fn mount_proc(root: impl AsFd, is_privileged: bool) -> rustix::io::Result<()> {
    let at = path_lookup::own(&root, "proc")?;
    let proc = fresh("proc", &[], PLAIN)?;
    attach(&proc, &at)?;
    if is_privileged {
        return Ok(());
    }
    let stage = Stage::found(at);
    for path in READ_ONLY {
        if let Some(on) = path_lookup::existing(&proc, path)? {
            let same = again(&proc, path)?;
            read_only(&same)?;
            attach(same, on)?;
        }
    }
    hide(&proc, &stage, &HIDDEN_IN_PROC)
}

fn hide(within: &OwnedFd, stage: &Stage, paths: &[&str]) -> rustix::io::Result<()> {
    for path in paths {
        if let Some(on) = path_lookup::existing(within, path)? {
            stage.cover(on)?;
        }
    }
    Ok(())
}

/// Mounts `/sys` with the task's own cgroups.
pub(super) fn mount_sys(
    root: &OwnedFd,
    stage: &Stage,
    groups: &Group,
    is_privileged: bool,
) -> rustix::io::Result<()> {
    let read =
        if is_privileged { MountAttrFlags::empty() } else { MountAttrFlags::MOUNT_ATTR_RDONLY };
    let sys = fresh("sysfs", &[], PLAIN | read)?;
    attach(&sys, path_lookup::own(root, "sys")?)?;
    if let Some(on) = path_lookup::existing(&sys, "fs/cgroup")? {
        mount_cgroups(&on, groups, is_privileged)?;
    }
    if is_privileged {
        return Ok(());
    }
    hide(&sys, stage, &HIDDEN_IN_SYS)?;
    let Some(processors) = path_lookup::existing(&sys, PROCESSORS)? else { return Ok(()) };
    let listed = openat(&processors, ".", OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    for entry in Dir::new(listed)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy();
        if name.starts_with("cpu") {
            hide(&processors, stage, &[&format!("{name}/{THROTTLE}")])?;
        }
    }
    Ok(())
}

/// Mounts the task's cgroups at the path where programs look for their limits. With v1, each controller has its
/// own directory.
fn mount_cgroups(on: &OwnedFd, groups: &Group, is_privileged: bool) -> rustix::io::Result<()> {
    let show = |group: &Path, on: &OwnedFd| {
        let group = openat(rustix::fs::CWD, group, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        let group = again(group, "")?;
        if !is_privileged {
            let attributes = PLAIN | MountAttrFlags::MOUNT_ATTR_RDONLY;
            change_mount(&group, MountChange::set(attributes), false)?;
        }
        attach(group, on)
    };
    if groups.joined.is_empty() {
        return groups.unified.as_ref().map_or(Ok(()), |group| show(group, on));
    }
    let all = fresh("tmpfs", &[("mode", "755"), ("size", "64k")], PLAIN)?;
    attach(&all, on)?;
    for group in groups.joined.iter().chain(&groups.unified) {
        let below = group.strip_prefix(CGROUPS).ok().and_then(|it| it.components().next());
        // Skip hierarchies that are mounted elsewhere on this host: programs would not look for them here.
        let Some(name) = below.and_then(|it| it.as_os_str().to_str()) else { continue };
        mkdirat(&all, name, Mode::from_raw_mode(0o755))?;
        show(group, &path_lookup::own(&all, name)?)?;
        // If several controllers share a hierarchy (`cpu,cpuacct`), each controller's name is a link to that
        // hierarchy.
        for one in name.split(',').filter(|one| *one != name) {
            symlinkat(name, &all, one)?;
        }
    }
    read_only(all)
}
