//! Begins an upgrade of this machine's node, at the request of either a local user or a manager that sent the
//! program.

use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_model::id::RequestId;
use swarm_native::types::{ClusterStatus, Info};
use tokio::time::{Instant, sleep};

use super::daemon::spelling;
use super::keys::{self, Rotation};
use super::probe::{program, version};
use super::programs::Programs;
use super::record::{Lock, Record};
use super::signature;
use super::trial::{Request, begin, busy};
use crate::client::{Client, Endpoint};
use crate::exit::{Exit, Failure};

/// Extra time for an upgrade, on top of the node's time limit for rejoining. The extra time is needed because
/// systemd may wait 90 s for a daemon to stop.
pub(crate) const LEEWAY: Duration = Duration::from_secs(120);
/// How long a node waits for a safe moment if a manager asks. That manager has seen a majority, so the node has
/// probably just lost its contact with the leader.
const PATIENCE: Duration = Duration::from_secs(20);
const LOOK_PAUSE: Duration = Duration::from_millis(300);

/// Who asks for an upgrade.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Asker {
    /// The owner of the data directory, on this machine.
    Owner { allows_downgrade: bool },
    /// A manager, for a user or a hub. The id identifies the upgrade.
    Manager(RequestId),
}

/// The versions of an upgrade that has begun.
#[derive(Debug)]
pub(crate) struct Begun {
    /// The version before the upgrade.
    pub(crate) from: String,
    /// The new version.
    pub(crate) to: String,
}

/// Checks that no upgrade is in progress. `invocation` is the `swarm` command with the options that select this
/// node. The error message uses it to suggest a command.
///
/// # Errors
/// A conflict that says how to complete an interrupted upgrade.
pub(crate) fn check_idle(data_dir: &Path, invocation: &str) -> Result<(), Failure> {
    let unfinished = Record::load(data_dir)?.filter(|record| !record.step.is_last());
    unfinished.map_or(Ok(()), |record| {
        let message = format!(
            "the upgrade to {} is in progress; if it was interrupted, `{invocation} upgrade --finish` completes \
             it",
            record.to
        );
        Err(Failure::new(Exit::Conflict, message))
    })
}

/// Takes the lock of upgrades, which also guards the keys.
///
/// # Errors
/// When an upgrade is in progress; see [`check_idle`].
pub(crate) fn lock_idle(data_dir: &Path, invocation: &str) -> Result<Lock, Failure> {
    // The process of an upgrade that has just begun would fail if it found the lock taken.
    check_idle(data_dir, invocation)?;
    let lock = Lock::take(data_dir)?.ok_or_else(busy)?;
    check_idle(data_dir, invocation).map(|()| lock)
}

/// Checks the node and the new program, and starts the process that performs the upgrade. Every upgrade begins
/// here.
///
/// # Errors
/// The reason why the upgrade cannot start. In that case, the node's program is unchanged.
pub(crate) async fn start(
    data_dir: &Path,
    binary: &Path,
    within: Duration,
    asker: Asker,
) -> Result<Begun, Failure> {
    let client = Client::new(Endpoint::of_data_dir(data_dir));
    let info: Info = client.get("/v1/info", &[]).await?;
    let data_dir = spelling(data_dir, info.daemon_pid);
    let (program, running) = program(info.daemon_pid, &data_dir)?;
    let lock = lock_idle(&data_dir, "swarm")?;
    let (from, staged) = (info.version, Programs::of(&program).staged);
    let checked: Result<Admitted, Failure> = async {
        let admitted = admit(&data_dir, binary, &staged, &from, asker).await?;
        let patience = if matches!(asker, Asker::Manager(_)) { PATIENCE } else { Duration::ZERO };
        match lasting_danger(patience, None, || client.get("/v1/status", &[])).await? {
            Some(reason) => {
                Err(Failure::new(Exit::Conflict, format!("{reason}; nothing was changed")))
            }
            None => Ok(admitted),
        }
    }
    .await;
    let Admitted { next, to, rotation } =
        checked.inspect_err(|_refused| drop(swarm_file::remove_if_exists(&staged)))?;
    let request = match asker {
        Asker::Owner { .. } => None,
        Asker::Manager(request) => Some(request),
    };
    let begun = Begun { from: from.clone(), to: to.clone() };
    let asked = Request { data_dir, program, running, next, from, to, within, request, rotation };
    blocking(move || begin(asked, lock)).await.map(|()| begun)
}

/// A program that may be installed.
struct Admitted {
    next: PathBuf,
    to: String,
    rotation: Option<Rotation>,
}

/// Checks the new program. A node with keys runs and installs only the verified copy in `staged`.
async fn admit(
    data_dir: &Path,
    binary: &Path,
    staged: &Path,
    from: &str,
    asker: Asker,
) -> Result<Admitted, Failure> {
    let (keys, source, copy) = (keys::load(data_dir)?, binary.to_owned(), staged.to_owned());
    if keys.is_empty() {
        return Ok(Admitted { next: source, to: version(binary, binary).await?, rotation: None });
    }
    let (signed, old) = blocking(move || signature::stage(&keys, &source, &copy)).await?;
    if !signed.may_replace(from) && !matches!(asker, Asker::Owner { allows_downgrade: true }) {
        return Err(Failure::failed(format!(
            "version {} is older than {from}: sign it with `--downgrade-from {from}`, or run `swarm upgrade \
             --allow-downgrade` on the node; nothing was changed",
            signed.version
        )));
    }
    let to = version(staged, binary).await?;
    if to != signed.version {
        return Err(Failure::failed(format!(
            "the program has version {to}, but was signed as {}; nothing was changed",
            signed.version
        )));
    }
    let rotation = signed.next_key.map(|new| Rotation { old, new });
    Ok(Admitted { next: staged.to_owned(), to, rotation })
}

/// Programs must not be read or copied on the daemon's async threads.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Failure::failed(error.to_string()))?
}

/// Waits until a node may be restarted, or returns the reason against it after `patience`. `is_voter` tells
/// whether that node votes, unless it is the node whose `status` is read.
///
/// # Errors
/// Those of `status`.
pub(crate) async fn lasting_danger<F: Future<Output = Result<ClusterStatus, Failure>>>(
    patience: Duration,
    is_voter: Option<bool>,
    status: impl Fn() -> F,
) -> Result<Option<String>, Failure> {
    let end = Instant::now() + patience;
    loop {
        let status = status().await?;
        let found = danger(&status, is_voter.unwrap_or(status.info.voter));
        if found.is_none() || Instant::now() >= end {
            return Ok(found);
        }
        sleep(LOOK_PAUSE).await;
    }
}

/// The reason why a node must not be restarted now, if there is one. `is_voter` tells whether that node votes.
fn danger(status: &ClusterStatus, is_voter: bool) -> Option<String> {
    let (voters, reachable) = (status.voters, status.voters_reachable);
    if !status.quorum {
        return Some(
            "the cluster has no majority of managers, so no node can rejoin it".to_owned(),
        );
    }
    let majority = voters / 2 + 1;
    // With one or two voters, any restart of a voter interrupts the cluster. Waiting would not help, so the
    // restart is allowed.
    let is_needed = is_voter && voters > 2 && reachable <= majority;
    is_needed.then(|| {
        format!(
            "only {reachable} of {voters} voting managers are reachable, and the cluster needs {majority}: \
             upgrade when the others are back"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(is_voter: bool, reachable: u32, voters: u32) -> ClusterStatus {
        let id = "0".repeat(25);
        serde_json::from_value(serde_json::json!({
            "Info": {
                "NodeID": id, "ClusterID": id, "NodeAddr": "10.0.0.1:2377", "Hostname": "alpha",
                "Role": "manager", "DaemonPID": 1, "ControlAvailable": true, "Leader": null, "Term": 3,
                "Revision": 40, "Voter": is_voter, "DataDir": "/d", "Version": "0.1.0",
                "CertificateExpiresAt": "2026-01-04T00:00:00Z", "Cgroup": "none", "Managers": 1,
                "Nodes": 2, "DiskBytesWritten": 1, "StartedAt": "2026-01-01T00:00:00Z"
            },
            "Quorum": reachable > voters / 2, "Voters": voters, "VotersReachable": reachable,
            "Replicas": [], "NodesReady": 1, "NodesDown": 1, "NodesUnknown": 2, "Services": 2,
            "ServicesShort": [], "DiskBytesPerDay": 2
        }))
        .unwrap()
    }

    #[track_caller]
    fn check(is_voter: bool, reachable: u32, voters: u32, expect: Option<&str>) {
        let found = danger(&status(is_voter, reachable, voters), is_voter);
        let as_expected = match (&found, expect) {
            (Some(found), Some(part)) => found.contains(part),
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        assert!(as_expected, "{reachable} of {voters}: {found:?}");
    }

    #[test]
    fn a_manager_that_the_majority_needs_is_not_restarted() {
        check(true, 3, 3, None);
        check(true, 2, 3, Some("only 2 of 3 voting managers are reachable"));
        check(true, 4, 5, None);
        check(true, 3, 5, Some("needs 3"));
        check(false, 2, 3, None);
        check(false, 1, 3, Some("no majority"));
        // Clusters with one or two voters could never be upgraded if the restart were refused.
        check(true, 1, 1, None);
        check(true, 2, 2, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_loss_of_the_leader_only_delays_an_upgrade() {
        for (seconds, is_refused) in [(8, false), (60, true)] {
            let back = Instant::now() + Duration::from_secs(seconds);
            let read = async || Ok(status(false, u32::from(Instant::now() >= back), 1));
            let found = lasting_danger(PATIENCE, None, read).await.unwrap();
            assert_eq!(found.is_some(), is_refused, "{seconds} s");
        }
    }
}
