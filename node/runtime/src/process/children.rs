//! The events that a supervisor waits for: the exit of a child, and SIGTERM.
//!
//! The program dies with its supervisor, so the supervisor blocks all signals and can be killed only by SIGKILL.
//! The supervisor adopts the task's orphans, so it waits for all its children. This module has unsafe code,
//! because neither std nor rustix can wait for a signal with a time limit.

use std::mem::zeroed;
use std::ptr::{null, null_mut};
use std::time::{Duration, Instant};

use rustix::process::{Pid, WaitOptions, WaitStatus, wait};

use super::processes::now;

/// During a shutdown, SIGCONT follows SIGTERM within this time. The sender adds SIGCONT because a stopped process
/// would not handle SIGTERM otherwise.
const CONTINUED_WITHIN: Duration = Duration::from_millis(100);
/// Number of signals in Linux.
const SIGNAL_MAX: libc::c_int = 64;

/// Why a supervisor wakes up.
#[derive(Debug, Clone, Copy)]
pub(super) enum Wake {
    /// A child has exited.
    Ended(Pid, WaitStatus),
    /// The supervisor received SIGTERM.
    Terminated(Reach),
    /// The time limit has passed.
    Late,
    /// There are no children.
    Childless,
}

/// The processes that got the same SIGTERM as the supervisor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// Only the supervisor.
    Supervisor,
    /// The task's program received SIGTERM too, because the machine, the container or the login session is
    /// shutting down.
    Everyone,
}

/// The children of this process. The process must have only one thread when this value is created.
#[derive(Debug)]
pub(super) struct Children(());

impl Children {
    /// Blocks all signals. From now on, they stay pending until this process waits for them.
    pub(super) fn watch() -> Self {
        // If the daemon was started with SIGCHLD ignored, the kernel would reap the children itself. Reset the
        // signal to prevent that.
        set_default(libc::SIGCHLD);
        set_mask(&all_signals());
        Self(())
    }

    /// Sleeps until an event, or until the time `until`.
    pub(super) fn next(&self, until: Option<Instant>) -> Wake {
        self.wait(until, &[libc::SIGCHLD, libc::SIGTERM, libc::SIGCONT])
    }

    /// Waits for this child to exit, but not beyond `until`. Other children are reaped in the meantime.
    pub(super) fn end_of(&self, child: Pid, until: Option<Instant>) -> Option<WaitStatus> {
        loop {
            match self.wait(until, &[libc::SIGCHLD]) {
                Wake::Ended(ended, status) if ended == child => return Some(status),
                Wake::Ended(..) | Wake::Terminated(_) => {}
                Wake::Late | Wake::Childless => return None,
            }
        }
    }

    /// Whether SIGTERM is pending. A pending SIGTERM is consumed.
    pub(super) fn is_terminated(&self) -> bool {
        receive(&[libc::SIGTERM], Some(Duration::ZERO)).is_some()
    }

    fn wait(&self, until: Option<Instant>, signals: &[libc::c_int]) -> Wake {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((ended, status))) => return Wake::Ended(ended, status),
                Ok(None) | Err(rustix::io::Errno::INTR) => {}
                Err(_no_child) => return Wake::Childless,
            }
            let left = until.map(|until| until.saturating_duration_since(now()));
            if left.is_some_and(|left| left.is_zero()) {
                return Wake::Late;
            }
            if let Some(Received { signal: libc::SIGTERM, sender }) = receive(signals, left) {
                return Wake::Terminated(reach(sender));
            }
        }
    }
}

/// Determines which processes got a SIGTERM from `sender`. When a machine or a login session shuts down, all its
/// processes get SIGCONT after SIGTERM, so that stopped processes exit too. A SIGCONT therefore indicates a
/// shutdown. The init of busybox sends no SIGCONT, so a SIGTERM from process 1 also counts as a shutdown.
fn reach(sender: libc::pid_t) -> Reach {
    // Sender 0 is a process outside of this pid namespace, for example when a container's host shuts down.
    let is_init = matches!(sender, 0 | 1);
    if is_init || receive(&[libc::SIGCONT], Some(CONTINUED_WITHIN)).is_some() {
        Reach::Everyone
    } else {
        Reach::Supervisor
    }
}

/// Makes the kernel keep exited children as zombies until they are reaped, even if the parent of this process
/// ignored SIGCHLD. Without this, the children's process ids could be reused too early.
pub(super) fn keep_ended() {
    set_default(libc::SIGCHLD);
}

/// Resets signals in a child before it executes a program. The program must inherit neither the supervisor's
/// blocked signals nor the signals that the daemon's parent has set to be ignored.
pub(super) fn reset_signals() {
    // Leave SIGPIPE alone. A fork that copies files needs SIGPIPE to stay ignored, and std resets SIGPIPE anyway
    // before executing a program.
    (1..=SIGNAL_MAX).filter(|signal| *signal != libc::SIGPIPE).for_each(set_default);
    set_mask(&set_of(&[]));
}

/// A received signal.
struct Received {
    signal: libc::c_int,
    sender: libc::pid_t,
}

#[expect(unsafe_code, reason = "rustix has no signal sets")]
fn set_of(signals: &[libc::c_int]) -> libc::sigset_t {
    // SAFETY: a signal set is plain data, and is initialized as empty before signals are added.
    unsafe {
        let mut set = zeroed();
        libc::sigemptyset(&raw mut set);
        for signal in signals {
            libc::sigaddset(&raw mut set, *signal);
        }
        set
    }
}

#[expect(unsafe_code, reason = "rustix has no signal sets")]
fn all_signals() -> libc::sigset_t {
    // SAFETY: a signal set is plain data, and is filled before it is used.
    unsafe {
        let mut set = zeroed();
        libc::sigfillset(&raw mut set);
        set
    }
}

#[expect(unsafe_code, reason = "rustix has no signal masks")]
fn set_mask(set: &libc::sigset_t) {
    // SAFETY: the set lives through the call; the calling process has one thread.
    unsafe { libc::sigprocmask(libc::SIG_SETMASK, std::ptr::from_ref(set), null_mut()) };
}

/// Restores a signal's default action. The kernel refuses this for SIGKILL and SIGSTOP.
///
/// This function calls the kernel directly, because the C library refuses to change its internal signals. glibc's
/// `posix_spawn` leaves those signals ignored, and programs would inherit that.
#[expect(unsafe_code, reason = "rustix has no signal dispositions")]
fn set_default(signal: libc::c_int) {
    // The kernel's `struct sigaction` has at most 32 bytes. All zeros mean `SIG_DFL`, no flags and an empty mask.
    let action = [0_u64; 4];
    let (old, mask_size) = (null_mut::<u64>(), size_of::<u64>());
    // SAFETY: `action` lives through the call. No handler is installed, and this process has one thread.
    unsafe { libc::syscall(libc::SYS_rt_sigaction, signal, action.as_ptr(), old, mask_size) };
}

/// Waits up to `most` for one of these blocked signals. A signal that is already pending is returned at once.
#[expect(unsafe_code, reason = "rustix cannot wait for signals")]
fn receive(signals: &[libc::c_int], most: Option<Duration>) -> Option<Received> {
    let set = set_of(signals);
    let most = most.map(|most| libc::timespec {
        tv_sec: most.as_secs().try_into().unwrap_or(i32::MAX.into()),
        tv_nsec: most.subsec_nanos().cast_signed().into(),
    });
    let most = most.as_ref().map_or(null(), std::ptr::from_ref);
    // SAFETY: the set, the info structure and the timeout live through the call. Without a timeout, the call acts
    // as `sigwaitinfo`. The kernel provides the sender for a signal from a process; otherwise the field is 0 or a
    // child's id.
    unsafe {
        let mut about: libc::siginfo_t = zeroed();
        let signal = libc::sigtimedwait(&raw const set, &raw mut about, most);
        (signal > 0).then(|| Received { signal, sender: about.si_pid() })
    }
}
