//! The bytes of a site that its hub holds unread.
//!
//! The streams that a site merely opens share one window. Each stream that the hub opens or relays brings its own,
//! so a stalled one blocks no other.

use std::sync::{Arc, Mutex, PoisonError};

use quinn::{Connection, Side};

/// Unread bytes of one stream on the hub.
pub(crate) const STREAM_BYTES: u32 = 256 << 10;
/// Enough for all of a site's streams for control, releases and transfers.
const SHARED_BYTES: u32 = 8 << 20;

/// The receive window of a link.
#[derive(Debug)]
pub(crate) struct Window {
    connection: Connection,
    /// The streams that have a window of their own: now, and at most so far. QUIC cannot take a window back.
    counts: Mutex<(u32, u32)>,
}

/// A stream's own window, until this is dropped.
#[derive(Debug)]
pub(crate) struct Widening(Arc<Window>);

impl Window {
    pub(crate) fn new(connection: Connection) -> Arc<Self> {
        Arc::new(Self { connection, counts: Mutex::default() })
    }

    /// Lifts the limit for strangers.
    pub(crate) fn open(&self) {
        self.change(0);
    }

    pub(crate) fn widen(self: &Arc<Self>) -> Widening {
        self.change(1);
        Widening(self.clone())
    }

    fn change(&self, by: i32) {
        let (now, most) = &mut *self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        *now = now.saturating_add_signed(by);
        *most = (*now).max(*most);
        if self.connection.side() == Side::Server && *now == *most {
            let bytes = most.saturating_mul(STREAM_BYTES).saturating_add(SHARED_BYTES);
            self.connection.set_receive_window(bytes.into());
        }
    }
}

impl Drop for Widening {
    fn drop(&mut self) {
        self.0.change(-1);
    }
}
