//! Detects that the machine is shutting down, and asks systemd for enough time to stop the tasks.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

/// Time for systemd to report its state. A slow machine that stops all its units at once can take many seconds.
const ANSWER_WITHIN: Duration = Duration::from_secs(120);
/// Pause before systemd is asked again.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// How often systemd is asked if `systemctl` ends without an answer, as it does when the shutdown kills it.
const ATTEMPTS: u32 = 3;
/// How often more time is requested from systemd, and how much is requested each time.
const EXTEND_EVERY: Duration = Duration::from_secs(20);
const EXTENSION: Duration = Duration::from_secs(60);

/// Whether the whole machine or container is shutting down, rather than only this daemon.
pub(crate) async fn is_shutting_down() -> bool {
    // When process 1 exits, the whole container ends.
    if std::process::id() == 1 {
        return true;
    }
    if !Path::new("/run/systemd/system").is_dir() {
        return false;
    }
    let ask = async || {
        let mut command = Command::new("systemctl");
        command.arg("is-system-running").stdin(Stdio::null()).kill_on_drop(true);
        command.output().await.map(|output| output.stdout).unwrap_or_default()
    };
    extend_stop(is_stopping(ask)).await
}

/// Whether `ask`, which returns the output of `systemctl is-system-running`, reports a shutdown.
async fn is_stopping(ask: impl AsyncFn() -> Vec<u8>) -> bool {
    for _ in 0..ATTEMPTS {
        let Ok(state) = timeout(ANSWER_WITHIN, ask()).await else { break };
        match state.trim_ascii() {
            b"" | b"unknown" => tokio::time::sleep(ASK_AGAIN).await,
            state => return state == b"stopping",
        }
    }
    tracing::error!(
        "systemd does not say whether the machine is shutting down: the tasks keep running"
    );
    false
}

/// Runs `work`, and meanwhile keeps systemd from killing this daemon.
pub(crate) async fn extend_stop<T>(work: impl Future<Output = T>) -> T {
    let extending = async {
        loop {
            notify(&format!("EXTEND_TIMEOUT_USEC={}", EXTENSION.as_micros()));
            tokio::time::sleep(EXTEND_EVERY).await;
        }
    };
    tokio::select! {
        done = work => done,
        () = extending => unreachable!("the loop never ends"),
    }
}

/// Sends a message to systemd if it started this daemon. See sd_notify(3).
fn notify(text: &str) {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let address = match name.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(&name),
    };
    let sent = address
        .and_then(|address| UnixDatagram::unbound()?.send_to_addr(text.as_bytes(), &address));
    if let Err(error) = sent {
        tracing::warn!(%error, "cannot ask systemd for more time to stop tasks");
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Each answer of systemd has its delay in seconds, and its text.
    async fn check(answers: &[(u64, &str)], expect: bool) {
        let asked = Cell::new(0);
        let ask = async || {
            let (delay, text) = answers[asked.replace(asked.get() + 1)];
            tokio::time::sleep(Duration::from_secs(delay)).await;
            text.as_bytes().to_vec()
        };
        assert_eq!(is_stopping(ask).await, expect, "{answers:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_answer_of_systemd_counts() {
        check(&[(0, "running\n")], false).await;
        check(&[(60, "stopping\n")], true).await;
        check(&[(25, ""), (1, "stopping\n")], true).await;
        check(&[(0, ""), (0, ""), (0, "")], false).await;
        check(&[(9999, "stopping\n")], false).await;
    }
}
