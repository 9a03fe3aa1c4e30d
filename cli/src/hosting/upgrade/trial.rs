//! Performs an upgrade step by step, in a separate process.
//!
//! The upgrade is complete when the cluster has recorded the node's new version. From then on, the node may store
//! data that the old program cannot read, so the old program is never restored after that point.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use swarm_manifest::duration;
use swarm_model::id::RequestId;
use swarm_node::setup::directory_lock::DAEMON_LOG;
use tokio::process::Command;
use tokio::time::sleep;

use super::keys::Rotation;
use super::programs::{Programs, is_same};
use super::record::{Lock, Record, Step};
use super::{daemon, programs};
use crate::client::{Client, Endpoint};
use crate::exit::{Exit, Failure};
use crate::hosting::launch::{self, Daemon};
use crate::hosting::systemd;

/// Pause between two checks of the node.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// Pause before the next attempt to restore the old program.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// A requested upgrade.
#[derive(Debug)]
pub(super) struct Request {
    /// The node's data directory.
    pub(super) data_dir: PathBuf,
    /// The file that is replaced.
    pub(super) program: PathBuf,
    /// A path to the program that the daemon runs. The path works even if the program's file was replaced.
    pub(super) running: PathBuf,
    /// The new program.
    pub(super) next: PathBuf,
    /// The current version.
    pub(super) from: String,
    /// The new version.
    pub(super) to: String,
    /// Time for the node to rejoin its cluster.
    pub(super) within: Duration,
    /// Identifies the upgrade if a manager requested it.
    pub(super) request: Option<RequestId>,
    /// The change of keys that the new program brings.
    pub(super) rotation: Option<Rotation>,
}

/// Prepares an upgrade and starts the process that performs it.
///
/// # Errors
/// When a file cannot be written, or the process cannot be started. A failure
/// leaves the node's program unchanged. If the process cannot be started, the record of the upgrade is removed
/// again.
pub(super) fn begin(asked: Request, lock: Lock) -> Result<(), Failure> {
    let files = Programs::of(&asked.program);
    let failed = |error: std::io::Error| {
        let dir = asked.program.parent().unwrap_or(Path::new("/"));
        Failure::failed(format!("cannot copy the programs into {}: {error}", dir.display()))
    };
    files.prepare(&asked.next, &asked.running).map_err(failed)?;
    // The upgrade's process runs the same program as the current process, because that program is known to work on
    // this machine. The daemon's program is not used, because it may be too old to perform upgrades.
    let own = Path::new("/proc/self/exe");
    let (helper, copied) = match is_same(own, &asked.running) {
        true => (files.old.clone(), Ok(())),
        false => (files.helper.clone(), programs::copy(own, &files.helper).map_err(failed)),
    };
    let record = Record {
        program: asked.program,
        helper,
        from: asked.from,
        to: asked.to,
        within_ms: duration::millis(asked.within),
        step: Step::Replace,
        request: asked.request,
        rotation: asked.rotation,
    };
    if let Err(failure) = copied.and_then(|()| record.save(&asked.data_dir)) {
        // The first error is the one to report.
        files.abandon().ok();
        return Err(failure);
    }
    drop(lock);
    start(&record, &asked.data_dir).inspect_err(|_failure| withdraw(&files, &asked.data_dir))
}

/// Undoes the preparation of an upgrade whose process did not start. Its record would otherwise block later
/// upgrades. Errors are ignored, because the caller reports why the process did not start.
fn withdraw(files: &Programs, data_dir: &Path) {
    // If another process holds the lock or has advanced the record, the upgrade did start.
    let Ok(Some(_lock)) = Lock::take(data_dir) else { return };
    if matches!(Record::load(data_dir), Ok(Some(Record { step: Step::Replace, .. }))) {
        systemd::remove_upgrade(data_dir);
        Record::remove(data_dir);
        files.abandon().ok();
    }
}

pub(super) fn busy() -> Failure {
    Failure::new(Exit::Conflict, "another upgrade of this node is in progress")
}

/// Starts the process that performs the upgrade. That process outlives the caller, and systemd restarts it after a
/// power cut.
fn start(record: &Record, data_dir: &Path) -> Result<(), Failure> {
    if systemd::has_unit(data_dir) {
        return systemd::install_upgrade(&record.helper, data_dir);
    }
    let log = launch::open_log(data_dir)?;
    let started = Command::new(&record.helper)
        .args(["upgrade", "--finish", "--data-dir"])
        .arg(data_dir)
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log)
        .spawn();
    started.map(drop).map_err(|error| {
        Failure::failed(format!("cannot start {}: {error}", record.helper.display()))
    })
}

/// Called when the daemon starts. Resumes an interrupted upgrade, unless another process is already performing the
/// upgrade. Under systemd, this rewrites and starts the upgrade's unit, which may be missing, empty or inactive.
pub(crate) fn resume(data_dir: &Path) {
    let Some(record) = interrupted(data_dir, systemd::is_upgrading) else { return };
    tracing::info!(from = record.from, to = record.to, "continuing an interrupted upgrade");
    if let Err(failure) = start(&record, data_dir) {
        tracing::error!(error = failure.message, "cannot continue the upgrade");
    }
}

/// The recorded upgrade, if it is incomplete and no process performs it.
fn interrupted(data_dir: &Path, unit_is_active: impl Fn(&Path) -> bool) -> Option<Record> {
    let record = Record::load(data_dir).ok().flatten()?;
    // Check the systemd unit before taking the lock, because a unit that has just started fails if it finds the
    // lock taken.
    if record.step.is_last() || unit_is_active(data_dir) {
        return None;
    }
    Lock::take(data_dir).ok().flatten().map(|_lock| record)
}

/// Performs the remaining steps of the recorded upgrade, and returns the final record.
///
/// # Errors
/// When no upgrade is recorded, or another process performs it.
pub(crate) async fn run(data_dir: &Path) -> Result<Record, Failure> {
    let Some(lock) = Lock::take(data_dir)? else { return Err(busy()) };
    let record = Record::load(data_dir)?;
    let mut record = record.ok_or_else(|| {
        Failure::new(Exit::NotFound, format!("{} records no upgrade", data_dir.display()))
    })?;
    let mut daemon = None;
    let mut saved = Ok(());
    while !record.step.is_last() {
        record.step = advance(&record, data_dir, &mut daemon).await;
        tracing::info!(from = record.from, to = record.to, step = ?record.step, "upgrade");
        // The upgrade continues even if the record cannot be saved, for example on a full disk. An outdated record
        // is harmless, because each step can be repeated.
        saved = record.save(data_dir);
        if let Err(failure) = &saved {
            tracing::warn!(error = failure.message, "cannot record the progress of the upgrade");
        }
    }
    let files = Programs::of(&record.program);
    let cleaned = match (&record.step, saved) {
        (Step::Done, _) => files.commit(),
        (_, Ok(())) => files.abandon(),
        // The record could not be saved, so the rollback may be repeated later. A rollback installs `files.old`,
        // so that file has to remain the program that is running now. `abandon` is skipped, because it would put
        // an earlier program there.
        (_, Err(_)) => swarm_file::remove_if_exists(&files.helper),
    };
    if let Err(error) = cleaned {
        tracing::warn!(%error, "cannot remove the files of the upgrade");
    }
    drop(lock);
    systemd::remove_upgrade(data_dir);
    Ok(record)
}

/// Performs one step and returns the next one.
async fn advance(record: &Record, data_dir: &Path, daemon: &mut Option<Daemon>) -> Step {
    let files = Programs::of(&record.program);
    match &record.step {
        Step::Replace => match files.replace() {
            Ok(()) => match daemon::restart(&record.program, data_dir).await {
                Ok(started) => {
                    *daemon = Some(started);
                    Step::Rejoin
                }
                Err(failure) => Step::Restore(failure.message),
            },
            Err(error) => Step::Restore(format!("cannot replace the program: {error}")),
        },
        Step::Rejoin => match rejoin(record, data_dir, daemon).await {
            Ok(()) => {
                while let Some(Err(failure)) = record.rotation.as_ref().map(|it| it.apply(data_dir))
                {
                    tracing::error!(
                        error = failure.message,
                        "cannot replace the key: trying again"
                    );
                    sleep(RETRY_PAUSE).await;
                }
                Step::Done
            }
            Err(reason) => Step::Restore(reason),
        },
        Step::Restore(reason) => {
            while let Err(error) = restore(&files, data_dir).await {
                tracing::error!(error, "cannot restore the old program: trying again");
                sleep(RETRY_PAUSE).await;
            }
            Step::Restored(reason.clone())
        }
        last @ (Step::Done | Step::Restored(_)) => last.clone(),
    }
}

async fn restore(files: &Programs, data_dir: &Path) -> Result<(), String> {
    files.restore().map_err(|error| error.to_string())?;
    let restarted = daemon::restart(&files.program, data_dir).await;
    let mut daemon = restarted.map_err(|failure| failure.message)?;
    // Wait for the daemon, so that the user's next command works. If the daemon takes too long, it is left
    // running.
    if let Err(failure) = launch::wait_until_serving(&mut daemon, data_dir).await {
        tracing::warn!(error = failure.message, "the old program is not serving requests yet");
    }
    Ok(())
}

/// Waits until the node is back in its cluster with the new program.
async fn rejoin(
    record: &Record,
    data_dir: &Path,
    daemon: &mut Option<Daemon>,
) -> Result<(), String> {
    let client = Client::new(Endpoint::of_data_dir(data_dir));
    let back = async {
        while !is_back(&client, record, "false").await {
            sleep(LOOK_PAUSE).await;
        }
    };
    let ended = async {
        loop {
            if let Some(how) = daemon.as_mut().and_then(|daemon| daemon.has_ended(data_dir)) {
                return how;
            }
            sleep(LOOK_PAUSE).await;
        }
    };
    let within = Duration::from_millis(record.within_ms);
    tokio::select! {
        () = back => Ok(()),
        how = ended => {
            let log = data_dir.join(DAEMON_LOG);
            Err(format!("its daemon does not run ({how}): see {}", log.display()))
        }
        () = sleep(within) => {
            // The cluster may have recorded the version just now, or may be too slow to confirm a read.
            if is_back(&client, record, "true").await && record.from != record.to {
                return Ok(());
            }
            Err(format!("the node did not rejoin its cluster within {}", duration::format(within)))
        }
    }
}

/// Whether the daemon runs the new program and the cluster has recorded the new version. Only the needed fields of
/// the responses are read, since the daemon may be a different version. With `stale` as `false`, a majority has to
/// confirm the version.
async fn is_back(client: &Client, record: &Record, stale: &str) -> bool {
    let Ok(info) = client.get::<Value>("/v1/info", &[("stale", "true")]).await else {
        return false;
    };
    if !is_same(Path::new(&format!("/proc/{}/exe", info["DaemonPID"])), &record.program) {
        return false;
    }
    let node = client.get::<Value>("/v1/nodes/self", &[("stale", stale)]).await;
    node.is_ok_and(|node| node["Description"]["Version"] == record.to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_is_resumed_only_if_no_unit_or_process_performs_it() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path();
        let record = Record {
            program: "/usr/bin/swarm".into(),
            helper: "/usr/bin/swarm.old".into(),
            from: "0.2.0".to_owned(),
            to: "0.3.0".to_owned(),
            within_ms: 60_000,
            step: Step::Replace,
            request: None,
            rotation: None,
        };
        record.save(dir).unwrap();
        assert_eq!(interrupted(dir, |_| false).as_ref(), Some(&record));
        assert_eq!(interrupted(dir, |_| true), None);
        let lock = Lock::take(dir).unwrap();
        assert_eq!(interrupted(dir, |_| false), None);
        drop(lock);
        Record { step: Step::Done, ..record }.save(dir).unwrap();
        assert_eq!(interrupted(dir, |_| false), None);
    }
}
