//! The processor time of another process, in nanoseconds.

use std::time::Duration;

use anyhow::{Result, ensure};

/// The scheduler's run time of a process. Unlike the `schedstat` files, this includes threads that have exited,
/// and the data plane starts threads for requests.
#[expect(unsafe_code, reason = "rustix cannot read the clock of another process")]
pub(super) fn processor_time(pid: i32) -> Result<Duration> {
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: each call only writes to the variable that it is given.
    let is_read = unsafe {
        libc::clock_getcpuclockid(pid, &raw mut clock) == 0
            && libc::clock_gettime(clock, &raw mut time) == 0
    };
    ensure!(is_read, "cannot read the processor time of process {pid}");
    Ok(Duration::new(time.tv_sec.try_into()?, time.tv_nsec.try_into()?))
}
