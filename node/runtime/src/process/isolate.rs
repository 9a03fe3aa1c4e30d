//! Private namespaces of a task.
//!
//! A private pid namespace is destroyed when its first process exits, so no process can outlive the task. The
//! first process is a fork of the supervisor, and sleeps until the supervisor is gone. The user's program is
//! unsuitable as the first process: the kernel would discard the signals that the program has no handler for, and
//! the program would have to reap orphans.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_change};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{Pid, Signal, getegid, geteuid, kill_process};
use rustix::thread::{
    self, LinkNameSpaceType, ThreadNameSpaceType, UnshareFlags, move_into_thread_name_spaces,
};
use swarm_model::runtime::Namespace;

use super::descriptors;
use super::fork::{fork, leave};

/// The name of the first process of a pid namespace.
const NAME: &std::ffi::CStr = c"task-init";

/// The first process of a task's pid namespace. Dropping this value kills that process and all other processes in
/// the namespace.
#[derive(Debug)]
pub(super) struct Init {
    pid: Pid,
    /// The supervisor's end of a pipe to the namespace's first process. The pipe closes when the supervisor exits
    /// for any reason.
    _tie: OwnedFd,
}

impl Init {
    /// Creates the namespace. Programs start in the namespace if they are forked before [`Init::let_go`].
    ///
    /// # Errors
    /// When the kernel refuses to create the namespace.
    pub(super) fn start() -> io::Result<Self> {
        unshare(UnshareFlags::NEWPID)?;
        Self::fork(|| ())
    }

    /// Forks the init process, which begins by calling `first`. This also works without a new pid namespace.
    pub(super) fn fork(first: impl FnOnce()) -> io::Result<Self> {
        let (theirs, tie) = pipe_with(PipeFlags::CLOEXEC)?;
        match fork()? {
            Some(pid) => Ok(Self { pid, _tie: tie }),
            None => {
                drop(tie);
                first();
                be_init(theirs)
            }
        }
    }

    /// Its process id.
    pub(super) fn pid(&self) -> Pid {
        self.pid
    }

    /// Makes later forks start outside of the namespace. After creating a pid namespace, a process cannot start
    /// threads until it has called this function.
    pub(super) fn let_go() -> io::Result<()> {
        let own = File::open("/proc/self/ns/pid")?;
        Ok(thread::move_into_link_name_space(own.as_fd(), Some(LinkNameSpaceType::ProcessID))?)
    }
}

impl Drop for Init {
    fn drop(&mut self) {
        // The kernel kills all other processes in the namespace before it reports the exit of the first process.
        kill_process(self.pid, Signal::KILL).ok();
    }
}

/// Sleeps until the supervisor is gone. The kernel reaps orphans.
fn be_init(theirs: OwnedFd) -> ! {
    thread::set_name(NAME).ok();
    reap_by_itself();
    // This closes the descriptors inherited from the supervisor, including its lock and its log.
    descriptors::keep_input(theirs);
    let tie = rustix::stdio::stdin();
    while poll(&mut [PollFd::new(&tie, PollFlags::empty())], None) == Err(Errno::INTR) {}
    leave(127)
}

/// Creates the private namespaces. Runs in the forked child that will execute the task's program, before the child
/// changes its user.
///
/// # Errors
/// When the kernel or a sandbox refuses to create a namespace.
pub(super) fn enter(namespaces: &BTreeSet<Namespace>) -> io::Result<()> {
    let asked = |one| namespaces.contains(&one);
    if namespaces.is_empty() {
        return Ok(());
    }
    if !geteuid().is_root() {
        become_owner()?;
    }
    let (pid, ipc, net) = (asked(Namespace::Pid), asked(Namespace::Ipc), asked(Namespace::Net));
    if pid || ipc || asked(Namespace::Mount) {
        unshare(UnshareFlags::NEWNS)?;
        mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
    }
    let plain = MountFlags::NOSUID | MountFlags::NODEV;
    if pid {
        mount("proc", "/proc", "proc", plain | MountFlags::NOEXEC, None)?;
    }
    if ipc {
        unshare(UnshareFlags::NEWIPC)?;
        if fs::metadata("/dev/shm").is_ok() {
            mount("shm", "/dev/shm", "tmpfs", plain, Some(c"mode=1777"))?;
        }
    }
    if net {
        unshare(UnshareFlags::NEWNET)?;
        set_loopback_up()?;
    }
    Ok(())
}

/// Makes later forks start in the pid namespace of the task's program. Runs in a keeper, which is the process that
/// supervises an additional program such as the command of an `exec`.
///
/// # Errors
/// When the kernel refuses.
pub(super) fn share_pids(namespaces: &BTreeSet<Namespace>, program: &OwnedFd) -> Result<(), Errno> {
    if !namespaces.contains(&Namespace::Pid) {
        return Ok(());
    }
    move_into_thread_name_spaces(program.as_fd(), ThreadNameSpaceType::PROCESS_ID)
}

/// Runs in the child of a keeper: joins the private namespaces of the task's program, except for the pid
/// namespace.
///
/// # Errors
/// When the kernel refuses.
pub(super) fn share(namespaces: &BTreeSet<Namespace>, program: &OwnedFd) -> Result<(), Errno> {
    let asked = |one| namespaces.contains(&one);
    let mut kinds = ThreadNameSpaceType::empty();
    // This selection must match the namespaces that `enter` has created.
    let mounts = asked(Namespace::Mount) || asked(Namespace::Pid) || asked(Namespace::Ipc);
    kinds.set(ThreadNameSpaceType::MOUNT, mounts);
    kinds.set(ThreadNameSpaceType::INTER_PROCESS_COMMUNICATION, asked(Namespace::Ipc));
    kinds.set(ThreadNameSpaceType::NETWORK, asked(Namespace::Net));
    kinds.set(ThreadNameSpaceType::USER, !kinds.is_empty() && !geteuid().is_root());
    if kinds.is_empty() {
        return Ok(());
    }
    move_into_thread_name_spaces(program.as_fd(), kinds)
}

/// Used without root privileges: creates a user namespace in which this user keeps its id. The user then owns the
/// other new namespaces.
fn become_owner() -> io::Result<()> {
    let (uid, gid) = (geteuid().as_raw(), getegid().as_raw());
    unshare(UnshareFlags::NEWUSER)?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("{uid} {uid} 1"))?;
    fs::write("/proc/self/gid_map", format!("{gid} {gid} 1"))
}

#[expect(unsafe_code, reason = "rustix marks unshare unsafe because of CLONE_FILES")]
pub(super) fn unshare(what: UnshareFlags) -> rustix::io::Result<()> {
    debug_assert!(!what.contains(UnshareFlags::FILES), "descriptors must not be unshared");
    // SAFETY: no file descriptors are unshared.
    unsafe { thread::unshare_unsafe(what) }
}

/// Makes the kernel reap exited children, including adopted ones, so that they leave no zombies.
#[expect(unsafe_code, reason = "rustix has no signal dispositions")]
fn reap_by_itself() {
    // SAFETY: no handler is installed, and this process has one thread.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_IGN) };
}

/// Enables the loopback interface, which is down in a new network namespace.
#[expect(unsafe_code, reason = "rustix has no interface flags")]
pub(super) fn set_loopback_up() -> io::Result<()> {
    let socket = std::net::UdpSocket::bind("0.0.0.0:0")?;
    // SAFETY: all fields may be zero.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(b"lo\0") {
        *to = libc::c_char::from_ne_bytes([*from]);
    }
    request.ifr_ifru.ifru_flags = i16::try_from(libc::IFF_UP).unwrap_or_default();
    let socket = std::os::fd::AsRawFd::as_raw_fd(&socket);
    // SAFETY: the request lives through the call and has the expected type.
    match unsafe { libc::ioctl(socket, libc::SIOCSIFFLAGS as _, &raw const request) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
