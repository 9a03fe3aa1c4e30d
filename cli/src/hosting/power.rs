//! Detects that the machine is shutting down, and asks systemd for enough time to stop the tasks.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

/// Time for systemd to report its state.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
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
    let asked = Command::new("systemctl").arg("is-system-running").stdin(Stdio::null()).output();
    match timeout(ANSWER_WITHIN, asked).await {
        Ok(Ok(output)) => output.stdout.trim_ascii() == b"stopping",
        Ok(Err(_)) | Err(_) => false,
    }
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
