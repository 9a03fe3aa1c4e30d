//! Signals of this process.

use std::ptr::null_mut;

/// Ignores the signals that a terminal or a logout sends to all processes. The data plane must survive these
/// signals, because tasks need their network until they have stopped.
#[expect(unsafe_code, reason = "rustix has no signal dispositions")]
pub(crate) fn ignore_termination_signals() {
    for signal in [libc::SIGINT, libc::SIGHUP, libc::SIGQUIT, libc::SIGPIPE] {
        // SAFETY: `SIG_IGN` installs no handler, so no code runs when a signal arrives.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
}

/// Keeps SIGTERM pending until [`await_sigterm`] takes it. Call this function before any thread is started.
#[expect(unsafe_code, reason = "rustix has no signal masks")]
pub(crate) fn block_sigterm() {
    let set = sigterm();
    // SAFETY: the set lives through the call.
    unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, null_mut()) };
}

/// Sleeps until the process gets SIGTERM.
#[expect(unsafe_code, reason = "rustix cannot wait for signals")]
pub(crate) fn await_sigterm() {
    let set = sigterm();
    // SAFETY: the set lives through the call, and the call accepts a null pointer for its details.
    while unsafe { libc::sigwaitinfo(&raw const set, null_mut()) } != libc::SIGTERM {}
}

#[expect(unsafe_code, reason = "rustix has no signal sets")]
fn sigterm() -> libc::sigset_t {
    // SAFETY: a signal set is plain data, and is initialized as empty before the signal is added.
    unsafe {
        let mut set = std::mem::zeroed();
        libc::sigemptyset(&raw mut set);
        libc::sigaddset(&raw mut set, libc::SIGTERM);
        set
    }
}
