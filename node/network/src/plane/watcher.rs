//! The connection that the daemon keeps open to the data plane. The connection closes when the data plane's
//! process exits, so the daemon notices the exit at once.

use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::sync::{Mutex, PoisonError};

/// Notifies the daemon over the connection that the daemon keeps open.
#[derive(Debug, Default)]
pub(super) struct Watcher(Mutex<Option<UnixStream>>);

impl Watcher {
    /// Replaces the connection. Only one daemon runs at a time, so the daemon that opened the previous connection
    /// has exited.
    pub(super) fn set(&self, stream: UnixStream) {
        stream.set_nonblocking(true).ok();
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(stream);
        self.notify();
    }

    /// Tells the daemon that the status has changed.
    pub(super) fn notify(&self) {
        let stream = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // If the buffer is full, the daemon already has a pending notification.
        stream.iter().for_each(|mut stream| drop(stream.write(&[0])));
    }
}
