//! Starts a node's daemon in the background and waits until the daemon serves requests.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use swarm_node::config::CONFIG_FILE;
use swarm_node::setup::directory_lock::DAEMON_LOG;
use tokio::time::{Instant, sleep};

use super::{daemon_log, systemd};
use crate::client::{Client, Endpoint};
use crate::exit::{Exit, Failure};
use crate::output;

/// How long a command waits for a daemon to start serving. The daemon keeps starting afterwards.
const SERVE_WITHIN: Duration = Duration::from_secs(300);
/// After this time, the user is told that the daemon is slow.
const SERVE_USUALLY: Duration = Duration::from_secs(15);
/// Time for a daemon to stop before it is killed.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// Pause between two checks.
const LOOK_PAUSE: Duration = Duration::from_millis(5);
/// The longest pause while a daemon starts. The checks must leave the CPU of a slow machine to the daemon.
const LOOK_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A daemon started by this process.
#[derive(Debug)]
pub(crate) enum Daemon {
    /// A process in its own session.
    Process(Child),
    /// A systemd unit.
    Unit,
}

/// Starts the daemon of a prepared data directory. The daemon becomes a systemd unit if `use_systemd` is set and
/// systemd is running. Otherwise, the daemon runs in its own session and logs to `daemon.log`.
///
/// # Errors
/// When the daemon cannot be started.
pub(crate) fn start(data_dir: &Path, use_systemd: bool) -> Result<Daemon, Failure> {
    let program = std::env::current_exe()
        .map_err(|error| Failure::failed(format!("cannot find this program's file: {error}")))?;
    if use_systemd && systemd::is_in_charge() {
        return systemd::install(&program, data_dir).map(|()| Daemon::Unit);
    }
    start_process(&program, data_dir).map(Daemon::Process)
}

/// Starts `program` as the daemon of a data directory, in a session of its own.
///
/// # Errors
/// When the program cannot be started.
pub(crate) fn start_process(program: &Path, data_dir: &Path) -> Result<Child, Failure> {
    Command::new(program)
        .args(arguments(data_dir))
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(open_log(data_dir)?)
        .stderr(open_log(data_dir)?)
        .spawn()
        .map_err(|error| Failure::failed(format!("cannot start {}: {error}", program.display())))
}

/// The arguments of a daemon in the background. An upgrade finds the daemon by these arguments.
pub(crate) fn arguments(data_dir: &Path) -> [&OsStr; 4] {
    ["daemon".as_ref(), "--new-session".as_ref(), "--data-dir".as_ref(), data_dir.as_os_str()]
}

/// Opens the log of a data directory's daemon for writing.
///
/// # Errors
/// When the log cannot be opened.
pub(crate) fn open_log(data_dir: &Path) -> Result<File, Failure> {
    let log = data_dir.join(DAEMON_LOG);
    // Only the owner may read the log, since it contains errors of tasks.
    let opened = File::options().create(true).append(true).mode(0o600).open(&log);
    opened.map_err(|error| Failure::failed(format!("cannot open {}: {error}", log.display())))
}

/// Waits until the daemon of `data_dir` answers.
///
/// # Errors
/// The last error in the log if the daemon has exited, or a timeout if it does not answer.
pub(crate) async fn wait_until_serving(
    daemon: &mut Daemon,
    data_dir: &Path,
) -> Result<Client, Failure> {
    let client = Client::new(Endpoint::of_data_dir(data_dir));
    let (began, mut has_told) = (Instant::now(), false);
    loop {
        if client.get::<Value>("/v1/ping", &[]).await.is_ok() {
            return Ok(client);
        }
        if let Some(how) = daemon.has_ended(data_dir) {
            let said = daemon_log::last_error(data_dir);
            let said = match said.is_empty() {
                false => said,
                true if data_dir.join(CONFIG_FILE).exists() => how,
                true => "the node was removed from its cluster; run `swarm join` to add it again"
                    .to_owned(),
            };
            return Err(Failure::failed(format!("the node's daemon does not start: {said}")));
        }
        let waited = began.elapsed();
        if waited >= SERVE_WITHIN {
            let said = daemon_log::last_error(data_dir);
            let message = format!(
                "the node's daemon is running, but does not answer yet: check it later with `swarm status`; the \
                 end of its log: {said}"
            );
            return Err(Failure::new(Exit::TimedOut, message));
        }
        if waited >= SERVE_USUALLY && !std::mem::replace(&mut has_told, true) {
            output::note("the node's daemon is still starting");
        }
        sleep((waited / 20).clamp(LOOK_PAUSE, LOOK_PAUSE_MAX)).await;
    }
}

impl Daemon {
    /// How the daemon exited, if it did.
    pub(crate) fn has_ended(&mut self, data_dir: &Path) -> Option<String> {
        match self {
            Self::Process(child) => match child.try_wait() {
                Ok(None) => None,
                Ok(Some(status)) => Some(format!("it ended with {status}")),
                Err(error) => Some(error.to_string()),
            },
            Self::Unit if systemd::is_active(data_dir) => None,
            Self::Unit => Some("its systemd unit is not active".to_owned()),
        }
    }

    /// Stops the daemon, and kills it after a timeout.
    pub(crate) async fn stop(&mut self, data_dir: &Path) {
        let Self::Process(child) = self else {
            systemd::remove(data_dir);
            return;
        };
        let pid = i32::try_from(child.id()).ok().and_then(rustix::process::Pid::from_raw);
        if let (Ok(None), Some(pid)) = (child.try_wait(), pid) {
            // The process has not been reaped yet, so its id cannot have been reused.
            let _gone = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
        }
        let end = Instant::now() + STOP_WITHIN;
        while matches!(child.try_wait(), Ok(None)) {
            if Instant::now() >= end {
                let _gone = child.kill();
                let _status = child.wait();
                return;
            }
            sleep(LOOK_PAUSE).await;
        }
    }
}
