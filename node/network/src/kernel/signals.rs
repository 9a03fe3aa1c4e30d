//! Signals of this process.

/// Ignores the termination signals that a terminal, a logout or a shutdown sends to all processes. Tasks need
/// their network until they have stopped.
#[expect(unsafe_code, reason = "rustix has no signal dispositions")]
pub(crate) fn ignore_termination_signals() {
    for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGQUIT, libc::SIGPIPE] {
        // SAFETY: no handler is installed.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
}
