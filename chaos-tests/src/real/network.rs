//! Runs this program in its own network namespace, so that network faults affect nothing else and disappear when
//! the program exits.
//!
//! The module `partition` injects the faults.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context as _, Result, bail};

/// Environment variable that is set within the namespace.
const MARK: &str = "SWARM_CHAOS_OWN_NETWORK";

/// Whether this program runs in its own network namespace.
pub fn is_own() -> bool {
    std::env::var_os(MARK).is_some()
}

/// Restarts this program in its own network namespace if possible, and prepares the namespace. Has to be called
/// first, since the restart loses all state.
///
/// # Errors
/// When the loopback interface cannot be prepared.
pub fn enter() -> Result<()> {
    if is_own() {
        return prepare();
    }
    if rustix::process::geteuid().is_root() && may_unshare() {
        let program = std::env::current_exe().context("find this program")?;
        let error = Command::new("unshare")
            .args(["--net", "--"])
            .arg(program)
            .args(std::env::args_os().skip(1))
            .env(MARK, "1")
            .exec();
        bail!("cannot restart in a separate network namespace: {error}");
    }
    // Without a namespace, faults are injected into the machine's network. Scenarios that need a namespace are
    // skipped.
    Ok(())
}

/// Whether `unshare` is installed and permitted.
fn may_unshare() -> bool {
    let tried = Command::new("unshare").args(["--net", "--", "true"]).output();
    tried.is_ok_and(|done| done.status.success())
}

/// Brings the loopback interface up, and makes it send each UDP segment as a separate packet, as between real
/// machines. By default, the interface sends a batch of segments (UDP GSO) as one large packet. Rules that match
/// packets by size or drop a percentage of packets would then affect whole batches.
fn prepare() -> Result<()> {
    let done = Command::new("ip")
        .args(["link", "set", "dev", "lo", "up", "gso_max_segs", "1"])
        .output()
        .context("ip is needed (apt-get install iproute2)")?;
    if !done.status.success() {
        bail!("ip link set lo: {}", String::from_utf8_lossy(&done.stderr).trim_end());
    }
    Ok(())
}
