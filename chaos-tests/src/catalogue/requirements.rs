//! What scenarios require of the machine. Where possible, a requirement is checked by trying the operation.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::Ask;
use super::verdict::skipped;
use crate::real::{BUSYBOX, CpuLimit, Disk, can_partition, network, swarm, wrong_clock};

/// A requirement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requirement {
    /// Root privileges and nft.
    Nft,
    /// A separate network namespace.
    OwnNetwork,
    /// `strace` and the permission to use it.
    Strace,
    /// ext4 file systems on loop devices, for simulated power cuts. The value is their total size in MiB.
    PowerCuts(u64),
    /// Small file systems in memory.
    SmallDisks,
    /// The CPU controller of cgroups.
    CpuGroups,
    /// libfaketime, which shifts clocks.
    FakeTime,
    /// Root, and busybox for the images.
    Containers,
    /// Root, the program `ip`, and TUN devices.
    Networks,
    /// The programs of nginx, PostgreSQL and busybox, for an image.
    Servers,
}

/// Maximum disk space for the directories and logs of a cluster.
const NODES_MIB: u64 = 512;
/// Maximum disk space for the history of a scenario.
const HISTORY_MIB: u64 = 128;
/// Maximum disk space for the history of one minute of a soak run.
const SOAK_MIB_MINUTE: u64 = 5;

/// Checks the requirements that all runs share, and the additional requirements in `needs`.
///
/// # Errors
/// The missing requirement, as a reason to skip.
pub(super) fn check_all(needs: &[Requirement], ask: &Ask) -> Result<()> {
    check_room(ask, HISTORY_MIB)?;
    needs.iter().try_for_each(|need| check(*need))?;
    // The binary is checked last, since cargo may have to build it.
    swarm().map_err(|error| skipped(format!("{error:#}")))?;
    Ok(())
}

/// Checks the requirements that all runs share. Also checks that the disk has space for the histories of a soak
/// run that lasts for `time`.
///
/// # Errors
/// The missing requirement, as a reason to skip.
pub(super) fn check_soak(ask: &Ask, time: Duration) -> Result<()> {
    check_all(&[], ask)?;
    check_room(ask, HISTORY_MIB.max(SOAK_MIB_MINUTE * time.as_secs().div_ceil(60)))
}

/// Checks the disk space for nodes and histories.
fn check_room(ask: &Ask, history_mib: u64) -> Result<()> {
    let room = |place: &Path, least| match too_little(place, least) {
        Ok(None) => Ok(()),
        Ok(Some(missing)) => Err(skipped(missing)),
        Err(error) => Err(skipped(format!("{error:#}"))),
    };
    room(&std::env::temp_dir(), NODES_MIB)?;
    std::fs::create_dir_all(&ask.out).map_err(|error| {
        skipped(format!("histories cannot be stored in {}: {error}", ask.out.display()))
    })?;
    room(&ask.out, history_mib)
}

/// Checks one requirement.
///
/// # Errors
/// The missing requirement, as a reason to skip.
pub(super) fn check(need: Requirement) -> Result<()> {
    let missing = match need {
        Requirement::Nft => (!can_partition())
            .then(|| "root and nft are needed (apt-get install nftables)".to_owned()),
        Requirement::OwnNetwork => (!network::is_own())
            .then(|| "root, unshare (util-linux) and ip (iproute2) are needed".to_owned()),
        Requirement::Strace => (!may_trace()).then(|| {
            "strace and the right to trace are needed (apt-get install strace)".to_owned()
        }),
        Requirement::PowerCuts(mib) => no_power_cuts(mib)?,
        Requirement::SmallDisks => no_mount("tmpfs", |at| Disk::small(at, 1)),
        Requirement::CpuGroups => (CpuLimit::available().is_none() || !is_root())
            .then(|| "root and a cgroup CPU controller are needed".to_owned()),
        Requirement::FakeTime => (wrong_clock("+0").is_none())
            .then(|| "libfaketime is needed (apt-get install faketime)".to_owned()),
        Requirement::Networks => (!crate::traffic::can_run())
            .then(|| "root, ip (iproute2) and /dev/net/tun are needed".to_owned()),
        Requirement::Servers => crate::real::servers::postgres_version().is_none().then(|| {
            "servers are needed (apt-get install nginx-light postgresql busybox-static)".to_owned()
        }),
        Requirement::Containers => (!is_root() || !Path::new(BUSYBOX).exists())
            .then(|| format!("root and {BUSYBOX} are needed (apt-get install busybox-static)")),
    };
    missing.map_or(Ok(()), |missing| Err(skipped(missing)))
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

fn may_trace() -> bool {
    let words = ["-f", "-qq", "--seccomp-bpf", "-o", "/dev/null", "-e", "trace=fdatasync", "true"];
    let tried = Command::new("strace").args(words).stdin(Stdio::null()).output();
    tried.is_ok_and(|done| done.status.success())
}

/// Creates a disk and cuts its power. Returns the reason if that is not possible.
fn no_power_cuts(mib: u64) -> Result<Option<String>> {
    let too_little = too_little(&Disk::images(), mib)?;
    Ok(too_little.or_else(|| {
        no_mount("ext4 on a loop device (mount, mkfs.ext4 of e2fsprogs, perl)", |at| {
            let disk = Disk::ext4(at, 16)?;
            Disk::stop_all(&[at.to_owned()])?;
            Ok(disk)
        })
    }))
}

/// The reason why `disk` cannot be created on this machine, if there is one.
fn no_mount(what: &str, disk: impl Fn(&Path) -> Result<Disk>) -> Option<String> {
    if !is_root() {
        return Some("root is needed".to_owned());
    }
    let tried = tempfile::tempdir().context("create a temporary directory");
    let tried = tried.and_then(|scratch| disk(&scratch.path().join("tried")).map(drop));
    tried.err().map(|error| format!("{what} is needed: {error:#}"))
}

fn too_little(place: &Path, least: u64) -> Result<Option<String>> {
    let found = rustix::fs::statvfs(place).with_context(|| format!("statvfs {place:?}"))?;
    let free = found.f_bavail.saturating_mul(found.f_frsize) / (1024 * 1024);
    let told = || format!("{} has {free} MiB free, {least} are needed", place.display());
    Ok((free < least).then(told))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    #[test]
    fn missing_requirement_is_a_reason_to_skip() {
        let error = check(Requirement::PowerCuts(u64::MAX)).expect_err("no disk is that large");
        let verdict = super::super::Verdict::of(&Err(error));
        assert_eq!(verdict.code(), 4);
        assert!(verdict.to_string().contains("MiB free"), "{verdict}");
        let refused = || Err(anyhow::anyhow!("no loop device"));
        let told = no_mount("ext4", |_at| refused()).expect("the mount fails with a reason");
        assert!(told == "root is needed" || told == "ext4 is needed: no loop device", "{told}");
    }

    #[test]
    fn histories_that_cannot_be_stored_are_a_reason_to_skip() {
        let out = PathBuf::from("/proc/nowhere");
        let ask = Ask { name: "x".to_owned(), seed: 1, short: true, rounds: None, out };
        let error = check_all(&[], &ask).expect_err("no file can be created there");
        assert_eq!(super::super::Verdict::of(&Err(error)).code(), 4);
    }

    #[test]
    fn a_soak_too_long_for_the_disk_is_skipped() {
        let out = std::env::temp_dir();
        let ask = Ask { name: "x".to_owned(), seed: 1, short: true, rounds: None, out };
        let error = check_room(&ask, u64::MAX).expect_err("no disk is that large");
        assert!(error.to_string().contains("MiB free"), "{error}");
    }
}
