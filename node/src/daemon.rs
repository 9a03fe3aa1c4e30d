//! `swarm daemon`: runs the node of a data directory until the daemon is stopped. Restarts the node when
//! necessary.
//!
//! [`crate::lifecycle`] implements a single run of the node.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use rustix::process::{DumpableBehavior, Pid, geteuid, set_dumpable_behavior, test_kill_process};
use swarm_gate::api_socket;
use swarm_gate::frontend::Frontend;
use swarm_model::node_settings::Offers;
use swarm_runtime::logs;
use swarm_state::store::{self, Store, unwritable};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::assembly::AssemblyError;
use crate::config::ConfigError;
use crate::error_text::with_sources;
use crate::keys::KeyError;
use crate::lifecycle::{clean_up, live};
use crate::recovery::quarantine::OpenError;
use crate::recovery::request::RecoveryRequest;
use crate::recovery::start_count;
use crate::remote::upgrader::Upgrader;
use crate::setup::directory_lock::DAEMON_LOG;
use crate::setup::kept::Disposal;

pub use crate::pid_file::PID_FILE;

/// Pause before a node that had to stop is started again.
const RESTART_PAUSE: Duration = Duration::from_secs(2);
/// How long to wait for the port, which the previous daemon releases when it exits.
const PORT_PATIENCE: Duration = Duration::from_secs(10);
/// How long to wait for a data directory whose previous daemon is stopping.
const STOP_PATIENCE: Duration = Duration::from_secs(10);
/// How long to wait until the data directory's file system is mounted.
const MOUNT_PATIENCE: Duration = Duration::from_secs(30);
/// Interval between repeated log messages while the daemon keeps waiting for the same reason.
const REMINDER: Duration = Duration::from_secs(60);

/// Why a daemon did not start, or why it stopped.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The node's settings are invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The node's keys are invalid.
    #[error(transparent)]
    Keys(#[from] KeyError),
    /// The identity or the address cannot be used.
    #[error(transparent)]
    Net(#[from] swarm_net::Error),
    /// The tables of the node's store are damaged, in use, or belong to another node.
    #[error(transparent)]
    Store(#[from] store::Error),
    /// The node's store cannot or must not be opened, for example because another process has taken over the
    /// node's identity.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The identity in the data directory belongs to another node.
    #[error(
        "the identity in {} belongs to another node and does not match the settings: \
         restore both from one backup, or save the volumes and join as a new node", dir.display()
    )]
    MixedUp {
        /// The data directory.
        dir: PathBuf,
    },
    /// Task output cannot be stored.
    #[error(transparent)]
    Logs(#[from] logs::Error),
    /// The node could not be assembled.
    #[error(transparent)]
    Assembly(#[from] AssemblyError),
    /// The API cannot be served on the node's socket.
    #[error(transparent)]
    Api(#[from] api_socket::BindError),
    /// A system call failed.
    #[error("cannot {what}")]
    Io {
        /// The attempted operation and its object.
        what: String,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// The node must restart at once, for example because it has lost its replica or its disk is writable again.
    #[error("the node restarts at once")]
    Restart,
    /// A user has ordered the node to restart and continue without a majority.
    #[error("the node restarts to continue without a majority")]
    Recovering(RecoveryRequest),
    /// Consensus stopped because the disk failed.
    #[error("the node had to stop: {reason}")]
    Fault {
        /// The reason.
        reason: String,
    },
}

/// How a daemon ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// The daemon was stopped. The node's tasks keep running.
    Stopped,
    /// The node left the cluster or was removed. Its tasks have ended, and the data directory holds no node.
    Left(Disposal),
}

/// Runs the node in `dir` until `stop` is cancelled. A start that fails for a temporary reason is retried. Once
/// the node has run in this process, every failed start is retried, because the machine may be unattended. The
/// only exception is that another process has taken over the node's identity.
///
/// `offers` has the node's counted resources, devices, labels and name, which are stored in the node's settings.
/// `upgrader` replaces the program when a manager sends a new program. `frontend` serves the APIs.
///
/// # Errors
/// See [`DaemonError`]. Tasks keep running in any case.
pub fn run<'a>(
    dir: &'a Path,
    offers: &'a Offers,
    upgrader: Arc<dyn Upgrader>,
    frontend: Arc<dyn Frontend>,
    stop: CancellationToken,
) -> BoxFuture<'a, Result<Ended, DaemonError>> {
    // The future is boxed, so that the binary's crate does not compile the node's code a second time.
    Box::pin(live_on(dir, offers, upgrader, frontend, stop))
}

/// Removes a stopped node, its tasks and its data from `dir`. The cluster is not informed.
///
/// # Errors
/// [`DaemonError::Store`] if a daemon uses the directory. After other errors, the call can be repeated.
pub async fn remove(dir: &Path) -> Result<(), DaemonError> {
    // A replica that cannot be opened is removed as well.
    let held = match Store::open(dir) {
        Err(error @ store::Error::InUse { .. }) => return Err(error.into()),
        opened => opened.ok(),
    };
    clean_up(dir, Disposal::Delete).await?;
    drop(held);
    Ok(())
}

async fn live_on(
    dir: &Path,
    offers: &Offers,
    upgrader: Arc<dyn Upgrader>,
    frontend: Arc<dyn Frontend>,
    stop: CancellationToken,
) -> Result<Ended, DaemonError> {
    keep_core_files_away();
    let began = Instant::now();
    let mut has_run = false;
    let mut reminder = Reminder::default();
    let mut read_only = None;
    loop {
        let error = match live(dir, offers, &upgrader, &frontend, &stop, read_only.take()).await {
            Err(error) => error,
            ended => return ended,
        };
        match &error {
            // The node must restart at once.
            DaemonError::Restart => {
                has_run = true;
                continue;
            }
            DaemonError::Fault { .. } => has_run = true,
            // Only a user can resolve this.
            DaemonError::Open(OpenError::Superseded { .. }) => return Err(error),
            _ if !has_run && began.elapsed() >= patience(&error) => return Err(error),
            _ => {}
        }
        if is_unwritable(&error) && start_count::last(dir).is_ok_and(|starts| starts > 0) {
            let reason = format!(
                "the disk of this node is not writable ({}): free space there, or mount it for writing, and the \
                 node continues automatically",
                with_sources(&error)
            );
            tracing::error!(
                reason,
                "the node answers reads and keeps its tasks running, but refuses changes"
            );
            read_only = Some(reason);
            continue;
        }
        reminder.tell(&error);
        if stop.run_until_cancelled(tokio::time::sleep(RESTART_PAUSE)).await.is_none() {
            return Ok(Ended::Stopped);
        }
    }
}

/// Prevents core files of this process, since its memory contains keys and secrets.
fn keep_core_files_away() {
    // Only root can do this safely: a non-dumpable process of any other user loses access to its own files in
    // /proc.
    if geteuid().is_root()
        && let Err(error) = set_dumpable_behavior(DumpableBehavior::NotDumpable)
    {
        tracing::warn!(%error, "cannot disable core files, which would contain the daemon's keys");
    }
}

/// Logs why the node is not running: immediately, and then again at intervals.
#[derive(Debug, Default)]
struct Reminder(Option<(String, Instant)>);

impl Reminder {
    fn tell(&mut self, error: &DaemonError) {
        let text = with_sources(error);
        if self.0.as_ref().is_none_or(|(last, at)| *last != text || at.elapsed() >= REMINDER) {
            tracing::error!(error = text, "the node does not run yet: trying again every 2 s");
            self.0 = Some((text, Instant::now()));
        }
    }
}

/// How long the first start is retried after this error. Zero if only a user can fix the error.
fn patience(error: &DaemonError) -> Duration {
    match error {
        // DHCP may assign the address later.
        DaemonError::Net(swarm_net::Error::AddressUnavailable { .. }) => Duration::MAX,
        DaemonError::Net(swarm_net::Error::PortInUse { .. }) => PORT_PATIENCE,
        DaemonError::Store(store::Error::InUse { dir, pid })
        | DaemonError::Open(OpenError::Store(store::Error::InUse { dir, pid }))
            if pid.is_some_and(has_exited) || !is_served(dir) =>
        {
            STOP_PATIENCE
        }
        DaemonError::Config(ConfigError::NoNode { dir }) if may_be_mounted(dir) => MOUNT_PATIENCE,
        error if is_unwritable(error) => Duration::MAX,
        _ => Duration::ZERO,
    }
}

/// Whether the daemon with this process id is gone. Its lock and its socket can outlive it briefly: a child that
/// it was starting keeps copies of both until the child executes its program.
fn has_exited(pid: u32) -> bool {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    pid.is_some_and(|pid| test_kill_process(pid) == Err(rustix::io::Errno::SRCH))
}

/// Whether the daemon that uses `dir` answers. A stopping daemon closes its socket first.
fn is_served(dir: &Path) -> bool {
    UnixStream::connect(dir.join(api_socket::SOCKET_NAME)).is_ok()
}

/// Whether a start failed only because the disk is not writable.
fn is_unwritable(error: &DaemonError) -> bool {
    match error {
        DaemonError::Store(error) | DaemonError::Open(OpenError::Store(error)) => {
            unwritable::is_unwritable(error)
        }
        error => unwritable::is_unwritable(error),
    }
}

/// Whether `dir` may be on a file system that is not mounted yet. That is the case if the longest existing prefix
/// of its path is an empty directory, as a mount point would be. A directory that contains only a daemon's log
/// counts as empty.
fn may_be_mounted(dir: &Path) -> bool {
    let Some(nearest) = dir.ancestors().find(|dir| dir.exists()) else { return false };
    let entries = std::fs::read_dir(nearest).into_iter().flatten().filter_map(Result::ok);
    nearest.is_dir() && entries.into_iter().all(|entry| entry.file_name() == DAEMON_LOG)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn only_temporary_errors_are_waited_for() {
        let addr = "10.0.0.1:2377".parse().expect("valid");
        let home = tempfile::tempdir().expect("a directory");
        let no_node = |dir: &Path| patience(&ConfigError::NoNode { dir: dir.to_owned() }.into());
        let net = |error: swarm_net::Error| patience(&error.into());
        assert_eq!(net(swarm_net::Error::AddressUnavailable { addr }), Duration::MAX);
        assert_eq!(net(swarm_net::Error::PortInUse { addr }), PORT_PATIENCE);
        let full = store::Error::DiskFull { path: PathBuf::new() };
        assert_eq!(patience(&full.into()), Duration::MAX);
        let other = tempfile::tempdir().expect("a directory");
        let used = |pid| patience(&store::Error::InUse { dir: other.path().into(), pid }.into());
        assert_eq!(used(None), STOP_PATIENCE);
        let _daemon =
            UnixListener::bind(other.path().join(api_socket::SOCKET_NAME)).expect("bound");
        for pid in [None, Some(std::process::id())] {
            assert_eq!(used(pid), Duration::ZERO, "a running daemon is not waited for");
        }
        // No process has this id, because Linux allows at most 2²² ids.
        assert_eq!(used(Some(1 << 30)), STOP_PATIENCE, "a killed daemon's child is waited for");
        assert_eq!(patience(&DaemonError::MixedUp { dir: PathBuf::new() }), Duration::ZERO);

        assert_eq!(no_node(&home.path().join("swarm")), MOUNT_PATIENCE);
        fs::write(home.path().join(DAEMON_LOG), "").expect("written");
        assert_eq!(no_node(home.path()), MOUNT_PATIENCE);
        fs::write(home.path().join("other"), "").expect("written");
        assert_eq!(no_node(home.path()), Duration::ZERO, "the directory is not empty");
        assert_eq!(no_node(&home.path().join("typo")), Duration::ZERO);
    }
}
