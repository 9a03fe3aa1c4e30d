//! Stays with the background processes that a program of `exec` has left in a container. This code runs in the
//! keeper, after its session has ended.
//!
//! The processes may still write to the session's pipes, and closing the pipes would kill them with SIGPIPE. The
//! keeper therefore discards their output. It also removes their cgroup once the last process has exited.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, read};
use rustix::process::{WaitOptions, wait};

use super::processes::{end_part, now};
use crate::cgroup::Part;

/// Interval between two attempts to remove the cgroup, in seconds.
const INTERVAL: u8 = 1;

/// Returns when `part` has no processes left. Kills them when the container's program, `task`, exits. The `pipes`
/// must be non-blocking.
pub(super) fn outlast(task: &OwnedFd, part: &Part, mut pipes: Vec<OwnedFd>) {
    // Close the connection to the daemon.
    if let Ok(null) = File::options().read(true).write(true).open("/dev/null") {
        rustix::stdio::dup2_stdin(&null).and(rustix::stdio::dup2_stdout(&null)).ok();
    }
    let timeout = Timespec { tv_sec: INTERVAL.into(), tv_nsec: 0 };
    let (mut discarded, mut next_attempt) = (vec![0_u8; 64 << 10], now());
    loop {
        while let Ok(Some(_reaped)) = wait(WaitOptions::NOHANG) {}
        if now() >= next_attempt {
            if part.remove().is_ok() {
                return;
            }
            next_attempt = now() + Duration::from_secs(INTERVAL.into());
        }
        let all = std::iter::once(task).chain(&pipes);
        let mut polled: Vec<_> = all.map(|fd| PollFd::new(fd, PollFlags::IN)).collect();
        let is_broken = !matches!(poll(&mut polled, Some(&timeout)), Ok(_) | Err(Errno::INTR));
        if is_broken || !polled[0].revents().is_empty() {
            return end_part(part);
        }
        pipes.retain(|pipe| {
            matches!(read(pipe, &mut discarded[..]), Ok(1..) | Err(Errno::AGAIN | Errno::INTR))
        });
    }
}
