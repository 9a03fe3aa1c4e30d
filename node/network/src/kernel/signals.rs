//! Signals of this process.

/// Ignores the requests to end that a terminal, a session or the shutdown of a machine sends to all processes:
/// tasks need their network until they have stopped.
#[expect(unsafe_code, reason = "rustix has no signal dispositions")]
pub(crate) fn ignore_requests_to_end() {
    for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGQUIT, libc::SIGPIPE] {
        // SAFETY: no handler is installed.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
}
