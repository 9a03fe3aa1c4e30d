//! Signals of this process.

/// Ignores the termination signals that a terminal, a logout or a shutdown sends to all processes. The data plane
/// must survive these signals, because tasks need their network until they have stopped.
#[expect(unsafe_code, reason = "rustix has no signal dispositions")]
pub(crate) fn ignore_termination_signals() {
    for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGQUIT, libc::SIGPIPE] {
        // SAFETY: `SIG_IGN` installs no handler, so no code runs when a signal arrives.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
}
