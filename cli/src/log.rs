//! Logging to stderr: the log of a daemon, and the traces of a command if SWARM_LOG is set.

use std::io::IsTerminal as _;

use swarm_shipping::journal::DaemonLog;
use tracing::Level;
use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

/// The log filter, like `info` or `swarm_raft=debug,info`.
const VARIABLE: &str = "SWARM_LOG";
/// The log filter of a daemon. The filter hides openraft's warning about each election, and QUIC's warnings about
/// some reconnecting clients. Elections and reconnects are normal events.
const OF_DAEMONS: &str = "info,openraft=error,quinn_proto=error";

/// Starts logging. Commands log nothing unless SWARM_LOG is set.
pub(crate) fn start(is_daemon: bool) {
    let filter = std::env::var(VARIABLE).ok().filter(|filter| !filter.is_empty());
    let filter = match filter {
        Some(filter) => filter,
        None if is_daemon => OF_DAEMONS.to_owned(),
        None => return,
    };
    let (targets, error) = match filter.parse::<Targets>() {
        Ok(targets) => (targets, None),
        Err(error) => (Targets::new().with_default(Level::INFO), Some(error)),
    };
    let no_colour = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    let ansi = std::io::stderr().is_terminal() && !no_colour;
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).with_ansi(ansi);
    let shipped =
        tracing_subscriber::fmt::layer().with_writer(|| DaemonLog).with_ansi(false).without_time();
    let lines = lines.and_then(shipped);
    // Fails only if logging was started before.
    let _started = tracing_subscriber::registry().with(lines.with_filter(targets)).try_init();
    if let Some(error) = error {
        tracing::warn!(%error, filter, "SWARM_LOG is invalid: logging at level info");
    }
}
