//! The files of cgroup v1: limits, killing with the help of the freezer, counting out-of-memory kills.

use std::fs;
use std::io;
use std::path::Path;

use swarm_model::units::{Bytes, MilliCpu};

use super::{CPU_PERIOD_US, Refused, write};

/// The kernel charges memory to a group in batches, so the group's usage may stay this far below the limit.
const CHARGED_AT_ONCE: u64 = 1 << 20;

/// Sets the CPU bandwidth of a group of the `cpu` hierarchy.
pub(super) fn limit_cpu(group: &Path, MilliCpu(milli): MilliCpu) -> Result<(), Refused> {
    let quota = milli.saturating_mul(CPU_PERIOD_US / 1000);
    write(&group.join("cpu.cfs_period_us"), &CPU_PERIOD_US.to_string())
        .and_then(|()| write(&group.join("cpu.cfs_quota_us"), &quota.to_string()))
        .map_err(|source| Refused { limit: "cpu", source })
}

/// Sets the memory limit of a group of the `memory` hierarchy. The limit includes swap if swap accounting is
/// enabled.
pub(super) fn limit_memory(group: &Path, Bytes(bytes): Bytes) -> Result<(), Refused> {
    let text = bytes.to_string();
    let memory = || write(&group.join("memory.limit_in_bytes"), &text);
    let with_swap = || write(&group.join("memory.memsw.limit_in_bytes"), &text);
    // The memory limit cannot exceed the limit for memory plus swap, so the combined limit may have to be raised
    // first.
    let set = memory().or_else(|error| with_swap().map_or(Err(error), |()| memory()));
    set.map_err(|source| Refused { limit: "memory", source })?;
    with_swap().ok();
    Ok(())
}

/// Sets the weight of a group of the `cpu` hierarchy.
pub(super) fn set_shares(group: &Path, shares: u64) -> io::Result<()> {
    write(&group.join("cpu.shares"), &shares.to_string())
}

/// Sets the CPUs of a group of the `cpuset` hierarchy.
pub(super) fn set_cpus(group: &Path, cpus: &str) -> io::Result<()> {
    inherit_cpus(group)?;
    write(&group.join("cpuset.cpus"), cpus)
}

/// Makes a new group of the `cpuset` hierarchy usable. A new group has neither CPUs nor memory nodes. These
/// settings are therefore copied down from the level above: to the parent group, and then to the group itself.
pub(super) fn inherit_cpus(group: &Path) -> io::Result<()> {
    for dir in group.parent().into_iter().chain([group]) {
        for name in ["cpuset.cpus", "cpuset.mems"] {
            if fs::read_to_string(dir.join(name))?.trim().is_empty() {
                write(&dir.join(name), &fs::read_to_string(dir.with_file_name(name))?)?;
            }
        }
    }
    Ok(())
}

/// Limits the number of processes in a group of the `pids` hierarchy.
pub(super) fn limit_pids(group: &Path, pids: u64) -> Result<(), Refused> {
    write(&group.join("pids.max"), &pids.to_string())
        .map_err(|source| Refused { limit: "pids", source })
}

/// Freezes every process in a group of the `freezer` hierarchy, or thaws them.
pub(super) fn freeze(group: &Path, frozen: bool) -> io::Result<()> {
    write(&group.join("freezer.state"), if frozen { "FROZEN" } else { "THAWED" })
}

/// Whether a freeze has been requested for a group of the `freezer` hierarchy, and whether all its processes are
/// frozen.
pub(super) fn frozen(group: &Path) -> (bool, bool) {
    let state = fs::read_to_string(group.join("freezer.state")).unwrap_or_default();
    (matches!(state.trim(), "FREEZING" | "FROZEN"), state.trim() == "FROZEN")
}

/// Whether the group ever reached its memory limit. This function looks at the peak usage, because the kernel's
/// own counter (`memory.failcnt`) stays 0 on some kernels, such as 6.18.
pub(super) fn reached_limit(group: &Path) -> bool {
    let bytes = |name: &str| -> Option<u64> {
        fs::read_to_string(group.join(name)).ok()?.trim().parse().ok()
    };
    let (most, limit) = (bytes("memory.max_usage_in_bytes"), bytes("memory.limit_in_bytes"));
    most.zip(limit).is_some_and(|(most, limit)| most.saturating_add(CHARGED_AT_ONCE) >= limit)
}

/// Number of out-of-memory kills. It includes kills at the group's limit and kills because the machine ran out of
/// memory.
pub(super) fn oom_kills(group: &Path) -> u64 {
    super::counter(&group.join("memory.oom_control"), "oom_kill")
}
