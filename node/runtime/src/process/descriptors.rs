//! Closes inherited descriptors, or marks them as close-on-exec. A process may inherit descriptors from a shell or
//! a script. A fork that executes no program also keeps all descriptors of its parent.

use std::fs;
use std::os::fd::{AsRawFd as _, IntoRawFd as _, OwnedFd, RawFd};

use rustix::pipe::{PipeFlags, pipe_with};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout};

/// If the kernel cannot close a range of descriptors, they are closed one by one, up to and including this number.
/// The supervisors of tasks and of `exec` programs use fewer descriptors than this.
const MANY: libc::c_uint = 1024;

/// The first descriptor after standard input, output and error.
const FIRST: RawFd = 3;

/// Closes all inherited descriptors except standard input, output and error. Otherwise a daemon would keep files,
/// pipes and locks of its parent open. Call this function first in `main`, before anything is opened.
pub fn close_inherited() {
    close_from(FIRST.unsigned_abs());
}

/// Marks all inherited descriptors as close-on-exec, so that programs started by this process do not get them.
/// Call this function first in `main`.
pub(super) fn keep_from_children() {
    #[expect(unsafe_code, reason = "neither std nor rustix has close_range")]
    // SAFETY: the call changes neither memory nor the meaning of a descriptor in this process.
    let marked = unsafe {
        libc::syscall(libc::SYS_close_range, FIRST, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC)
    };
    if marked != 0 {
        // For kernels before Linux 5.11.
        inherited().into_iter().for_each(keep_one);
    }
}

/// Marks `fd` as close-on-exec, if it is open. The list from [`inherited`] has one closed descriptor: the one that
/// was used to read the list.
#[expect(unsafe_code, reason = "rustix only accepts descriptors that are known to be open")]
fn keep_one(fd: RawFd) {
    // SAFETY: the call changes no memory and closes nothing. For a closed descriptor, it fails without effect.
    unsafe { libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) };
}

/// The open descriptors except standard input, output and error.
fn inherited() -> Vec<RawFd> {
    let entries = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let open = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    open.filter(|fd| *fd >= FIRST).collect()
}

/// Closes everything except `kept`, which becomes standard input.
pub(super) fn keep_input(kept: OwnedFd) {
    dup2_stdin(&kept).ok();
    let _closed_below = kept.into_raw_fd();
    close_from(1);
}

/// Closes all descriptors except the three given ones, which become standard input, output and error. If no input
/// is given, standard input is empty.
///
/// # Errors
/// When the kernel has no free descriptors; nothing is closed in that case.
pub(super) fn keep_stdio(
    stdin: Option<OwnedFd>,
    stdout: OwnedFd,
    stderr: OwnedFd,
) -> rustix::io::Result<()> {
    let stdin = match stdin {
        Some(stdin) => stdin,
        None => pipe_with(PipeFlags::CLOEXEC)?.0,
    };
    dup2_stdin(&stdin)?;
    dup2_stdout(&stdout)?;
    dup2_stderr(&stderr)?;
    let _closed_below = [stdin, stdout, stderr].map(OwnedFd::into_raw_fd);
    close_from(3);
    Ok(())
}

/// Makes `stdin`, `stdout` and `stderr` the standard streams, and closes all other descriptors except the
/// descriptor `line`.
///
/// # Errors
/// When the kernel has no free descriptors; nothing is closed in that case.
pub(super) fn keep_stdio_and(
    line: &OwnedFd,
    stdin: OwnedFd,
    stdout: OwnedFd,
    stderr: OwnedFd,
) -> rustix::io::Result<()> {
    dup2_stdin(&stdin)?;
    dup2_stdout(&stdout)?;
    dup2_stderr(&stderr)?;
    let _closed_below = [stdin, stdout, stderr].map(OwnedFd::into_raw_fd);
    let line = line.as_raw_fd().unsigned_abs();
    if line > FIRST.unsigned_abs() {
        close_range(FIRST.unsigned_abs(), line - 1);
    }
    close_from(line + 1);
    Ok(())
}

fn close_from(first: libc::c_uint) {
    close_range(first, libc::c_uint::MAX);
}

#[expect(unsafe_code, reason = "descriptors without an owner are closed by number")]
fn close_range(first: libc::c_uint, last: libc::c_uint) {
    // SAFETY: none of these descriptors has an owner. The process has either just started, or is a fork that never
    // returns to the code that owns the descriptors.
    let closed = unsafe { libc::syscall(libc::SYS_close_range, first, last, 0) };
    if closed != 0 {
        // For kernels before Linux 5.9, and sandboxes that do not allow the call.
        for fd in first..=last.min(MANY) {
            // SAFETY: as above.
            unsafe { libc::close(fd.cast_signed()) };
        }
    }
}
