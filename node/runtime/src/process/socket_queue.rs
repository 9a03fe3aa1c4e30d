//! Tells whether the peer of a Unix socket has read all that was sent to it.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _};

/// Whether `socket` has sent data that its peer has not read yet.
///
/// # Errors
/// When the descriptor is not a socket.
#[expect(unsafe_code, reason = "rustix does not have this request")]
pub fn has_unread_output(socket: impl AsFd) -> io::Result<bool> {
    let mut queued: libc::c_int = 0;
    // SAFETY: the descriptor is open, and the request writes one `c_int`. `SIOCOUTQ` has the same request number
    // as `TIOCOUTQ`.
    match unsafe { libc::ioctl(socket.as_fd().as_raw_fd(), libc::TIOCOUTQ as _, &raw mut queued) } {
        0 => Ok(queued > 0),
        _ => Err(io::Error::last_os_error()),
    }
}
