//! Creates the child processes of a task's supervisor, in the task's cgroup.
//!
//! This module has unsafe code, because it creates the child directly in the cgroup. If a process joins a cgroup
//! after its creation, the kernel waits for an RCU grace period (measured: 8 ms). That wait would be most of a
//! task's start-up time.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, setrlimit};

use super::launch_record::LaunchRecord;
use crate::archive::Transfer;

/// Linux 5.7, from `include/uapi/linux/sched.h`.
const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;

/// The soft limit of open files that programs expect: `select` cannot handle more.
const OPEN_FILES: u64 = 1024;

/// The standard streams of a new process, and how it is started.
#[derive(Debug)]
pub(super) struct SpawnOptions {
    /// Its standard input; empty when `None`.
    pub(super) stdin: Option<OwnedFd>,
    /// Its standard output.
    pub(super) stdout: OwnedFd,
    /// Its standard error.
    pub(super) stderr: OwnedFd,
    /// Whether the process's input is a terminal. If so, that terminal becomes the controlling terminal.
    pub(super) terminal: bool,
    /// If set, the process copies files instead of executing a program.
    pub(super) copy: Option<Transfer>,
    /// Refers to a running program. The new process joins the namespaces of that program. With `None`, the
    /// requested namespaces are created instead.
    pub(super) beside: Option<OwnedFd>,
    /// For a container: whether the process is the first one in a new pid namespace, even if it joins other
    /// namespaces.
    pub(super) first: bool,
}

/// Sets the usual soft limit of open files, regardless of the daemon's own limit. A high limit would slow down
/// programs that close all possible descriptors one by one. A program that needs more can raise the limit itself,
/// up to the hard limit.
pub(super) fn limit_open_files() {
    let limits = getrlimit(Resource::Nofile);
    let current = limits.current.map_or(OPEN_FILES, |current| current.min(OPEN_FILES));
    // Lowering a limit is always allowed.
    setrlimit(Resource::Nofile, Rlimit { current: Some(current), ..limits }).ok();
}

/// Moves this process into the cgroup whose `cgroup.procs` file is `procs`.
pub(super) fn join(procs: &Path) -> io::Result<()> {
    OpenOptions::new().write(true).open(procs)?.write_all(b"0")
}

/// `struct clone_args` from `include/uapi/linux/sched.h`, second version.
#[repr(C)]
#[derive(Debug, Default)]
struct CloneArgs {
    flags: u64,
    pidfd: u64,
    child_tid: u64,
    parent_tid: u64,
    exit_signal: u64,
    stack: u64,
    stack_size: u64,
    tls: u64,
    set_tid: u64,
    set_tid_size: u64,
    cgroup: u64,
}

/// The result of a fork, in the parent or in the child.
pub(super) struct Forked {
    /// `None` in the child.
    pub(super) child: Option<Pid>,
    /// Whether the child was created in the task's cgroup (v2). If not, the child still has to join it.
    pub(super) in_group: bool,
}

/// Forks a child, directly into the task's cgroup if possible. `namespaces` has the clone flags for the child's
/// new namespaces: `CLONE_NEWPID`, or 0 for none.
pub(super) fn fork_into_group(launch: &LaunchRecord, namespaces: u64) -> io::Result<Forked> {
    if let Some(group) = &launch.group.unified {
        let directory = File::open(group)?;
        // Old kernels and some sandboxes refuse the call. The child then joins the group later.
        if let Ok(child) = clone_into(Some(&directory), namespaces) {
            return Ok(Forked { child, in_group: true });
        }
    }
    let child = if namespaces == 0 { fork()? } else { clone_into(None, namespaces)? };
    Ok(Forked { child, in_group: false })
}

#[expect(unsafe_code, reason = "neither std nor rustix can clone into a cgroup")]
fn clone_into(group: Option<&File>, namespaces: u64) -> io::Result<Option<Pid>> {
    let into = if group.is_some() { CLONE_INTO_CGROUP } else { 0 };
    let arguments = CloneArgs {
        flags: into | namespaces,
        exit_signal: libc::SIGCHLD.unsigned_abs().into(),
        cgroup: group.map_or(0, |group| group.as_raw_fd().unsigned_abs().into()),
        ..CloneArgs::default()
    };
    // SAFETY: without CLONE_VM and without a stack this is fork(2): the child continues here on a copy of the
    // memory. The supervisor has one thread, so no other thread holds a lock that the child would wait for. The
    // arguments live through the call and have the given size.
    let pid =
        unsafe { libc::syscall(libc::SYS_clone3, &raw const arguments, size_of::<CloneArgs>()) };
    outcome(pid)
}

#[expect(unsafe_code, reason = "the fallback of clone_into")]
pub(super) fn fork() -> io::Result<Option<Pid>> {
    // SAFETY: the supervisor has one thread, so the child may call any library function.
    outcome(libc::c_long::from(unsafe { libc::fork() }))
}

fn outcome(pid: libc::c_long) -> io::Result<Option<Pid>> {
    match i32::try_from(pid) {
        Ok(0) => Ok(None),
        Ok(pid) if pid > 0 => Ok(Pid::from_raw(pid)),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Exits the child without running the parent's exit handlers.
#[expect(unsafe_code, reason = "std's exit would run the parent's handlers in the child")]
pub(super) fn leave(code: i32) -> ! {
    // SAFETY: the call exits the process at once; nothing is used afterwards.
    unsafe { libc::_exit(code) }
}
