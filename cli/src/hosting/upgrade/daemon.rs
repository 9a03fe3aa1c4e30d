//! Stops a node's daemon and starts it with another program.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use swarm_node::daemon::PID_FILE;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use super::programs::is_same;
use crate::exit::Failure;
use crate::hosting::launch::{self, Daemon};
use crate::hosting::systemd;

/// Time for a daemon to stop before it is killed.
const STOP_WITHIN: Duration = Duration::from_secs(15);
/// Time for a program to write its systemd unit.
const RENEW_WITHIN: Duration = Duration::from_secs(60);
/// Pause between two checks.
const LOOK_PAUSE: Duration = Duration::from_millis(20);

/// Whether an upgrade can restart this daemon. A restart is possible only if systemd started the daemon, or a
/// command like `swarm init` started it in the background.
pub(super) fn is_ours(data_dir: &Path, pid: u32) -> bool {
    systemd::has_unit(data_dir) || in_background(data_dir).iter().any(|it| is(*it, pid))
}

/// The data directory as spelled on its daemon's command line. The name of the systemd unit depends on this
/// spelling.
pub(crate) fn spelling(data_dir: &Path, pid: u32) -> PathBuf {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let spelled = pid.and_then(|pid| spelling_in(&words(pid), data_dir));
    spelled.unwrap_or_else(|| data_dir.to_owned())
}

/// The last word of a command line, if it is an absolute path to the data directory.
fn spelling_in(words: &[Vec<u8>], data_dir: &Path) -> Option<PathBuf> {
    let last = Path::new(OsStr::from_bytes(words.last()?));
    (last.is_absolute() && is_same(last, data_dir)).then(|| last.to_owned())
}

/// Stops the daemon of a data directory, and starts `program` as the new daemon.
///
/// # Errors
/// When the new daemon cannot be started.
pub(crate) async fn restart(program: &Path, data_dir: &Path) -> Result<Daemon, Failure> {
    if systemd::has_unit(data_dir) {
        renew_unit(program, data_dir).await;
        return systemd::restart(data_dir).map(|()| Daemon::Unit);
    }
    stop(data_dir).await?;
    launch::start_process(program, data_dir).map(Daemon::Process)
}

/// Lets `program` write the systemd unit for its own version. Errors are only logged: a program that fails here
/// will also fail to start as a daemon, which triggers the rollback.
async fn renew_unit(program: &Path, data_dir: &Path) {
    let mut command = Command::new(program);
    command.args(["daemon", "--renew-unit", "--data-dir"]).arg(data_dir).stdin(Stdio::null());
    let renewed = timeout(RENEW_WITHIN, command.kill_on_drop(true).output()).await;
    let is_renewed = matches!(&renewed, Ok(Ok(output)) if output.status.success());
    if !is_renewed {
        tracing::warn!(?renewed, "the systemd unit was not updated");
    }
}

/// Stops the daemon of a data directory. Its tasks keep running.
///
/// # Errors
/// The message of systemctl.
pub(crate) async fn stop(data_dir: &Path) -> Result<(), Failure> {
    if systemd::has_unit(data_dir) {
        return systemd::stop(data_dir);
    }
    let end = Instant::now() + STOP_WITHIN;
    let mut signal = Signal::TERM;
    loop {
        let running = running(data_dir);
        if running.is_empty() {
            return Ok(());
        }
        // Send SIGTERM once. After the deadline, send SIGKILL until the processes are gone.
        if signal == Signal::TERM || Instant::now() >= end {
            for pid in running {
                // Fails if the process has exited meanwhile, which is fine.
                kill_process(pid, signal).ok();
            }
            signal = Signal::KILL;
        }
        sleep(LOOK_PAUSE).await;
    }
}

/// The daemons of a data directory. At most one of them serves requests.
fn running(data_dir: &Path) -> Vec<Pid> {
    let mut all = in_background(data_dir);
    let noted = fs::read_to_string(data_dir.join(PID_FILE)).ok();
    let noted = noted.and_then(|text| Pid::from_raw(text.trim().parse().ok()?));
    // After a reboot, another process may have this id.
    let is_daemon = |pid: &Pid| words(*pid).iter().any(|word| word == b"daemon");
    all.extend(noted.filter(is_daemon).filter(|pid| !all.contains(pid)));
    all
}

/// The daemons that were started in the background, by a command like `init` or by an upgrade. Includes daemons
/// that do not serve requests.
fn in_background(data_dir: &Path) -> Vec<Pid> {
    let processes = fs::read_dir("/proc").into_iter().flatten().filter_map(Result::ok);
    let pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter_map(Pid::from_raw).filter(|pid| is_launched(&words(*pid), data_dir)).collect()
}

/// Whether `words` is the command line of a background daemon for `data_dir`. Any spelling of the directory's path
/// matches.
fn is_launched(words: &[Vec<u8>], data_dir: &Path) -> bool {
    let [options @ .., _dir] = launch::arguments(data_dir).map(|word| word.as_bytes().to_vec());
    let has_options = words.split_last().is_some_and(|(_dir, before)| before.ends_with(&options));
    has_options && spelling_in(words, data_dir).is_some()
}

/// The command line of a process; empty if the process has exited.
fn words(pid: Pid) -> Vec<Vec<u8>> {
    let line = fs::read(format!("/proc/{}/cmdline", pid.as_raw_nonzero())).unwrap_or_default();
    let line = line.strip_suffix(&[0]).unwrap_or(&line);
    line.split(|byte| *byte == 0).map(<[u8]>::to_vec).collect()
}

fn is(pid: Pid, raw: u32) -> bool {
    u32::try_from(pid.as_raw_nonzero().get()) == Ok(raw)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_daemon_is_found_by_any_path_to_its_directory() {
        let home = tempfile::tempdir().unwrap();
        let [dir, slash, link] = ["node", "node/", "link"].map(|name| home.path().join(name));
        fs::create_dir(&dir).unwrap();
        std::os::unix::fs::symlink(&dir, &link).unwrap();
        for started in [&dir, &slash, &link] {
            let words = launch::arguments(started).map(|word| word.as_bytes().to_vec());
            for given in [&dir, &slash, &link] {
                assert!(is_launched(&words, given), "{started:?} {given:?}");
                assert_eq!(spelling_in(&words, given).unwrap().as_os_str(), started.as_os_str());
            }
            assert!(!is_launched(&words, home.path()) && !is_launched(&words[1..], &dir));
        }
    }
}
