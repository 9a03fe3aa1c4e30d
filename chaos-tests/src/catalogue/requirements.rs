//! What scenarios need of the machine, besides the needs that all tests share.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use swarm_testing::Need;
use swarm_testing::needs::{All, MACHINES, POWER_CUTS, Probe, ROOT};

use super::Ask;
use super::verdict::skipped;
use crate::real::{CpuLimit, Disk, network, swarm};

/// The scenario changes the network of its own process.
pub(super) const OWN_NETWORK: Need =
    All(&[MACHINES, Probe("a separate network namespace", network::is_own)]);
/// Limits on processor time.
pub(super) const CPU_GROUPS: Need =
    All(&[ROOT, Probe("a cgroup CPU controller", || CpuLimit::available().is_some())]);

/// File systems for power cuts, with this total size.
pub(super) const fn disks<const MIB: u64>() -> Need {
    fn has_room<const MIB: u64>() -> bool {
        matches!(too_little(&Disk::images(), MIB), Ok(None))
    }
    const {
        All(&[
            POWER_CUTS,
            Probe(
                "more room for disk images, in /dev/shm or the temporary directory",
                has_room::<MIB>,
            ),
        ])
    }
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
pub(super) fn check_all(needs: &[Need], ask: &Ask) -> Result<()> {
    check_room(ask, HISTORY_MIB)?;
    if let Some(missing) = needs.iter().find_map(|need| need.missing()) {
        return Err(skipped(format!("needs {missing}")));
    }
    // The binary is checked last, since cargo may have to build it.
    swarm().map_err(|error| skipped(format!("{error:#}")))?;
    Ok(())
}

/// Like [`check_all`], and checks that the disk has space for the histories of a soak run that lasts for `time`.
///
/// # Errors
/// The missing requirement, as a reason to skip.
pub(super) fn check_soak(needs: &[Need], ask: &Ask, time: Duration) -> Result<()> {
    check_all(needs, ask)?;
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
        let out = std::env::temp_dir();
        let ask = Ask { name: "x".to_owned(), seed: 1, short: true, rounds: None, out };
        let error = check_all(&[disks::<{ u64::MAX }>()], &ask).expect_err("no disk is that large");
        let verdict = super::super::Verdict::of(&Err(error));
        assert_eq!(verdict.code(), 4);
        assert!(verdict.to_string().contains("needs "), "{verdict}");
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
