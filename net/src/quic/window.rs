//! The receive window of an accepted connection on the proxy lane, which carries the TCP connections of tasks as
//! QUIC streams.
//!
//! A program that does not read its stream must not block other streams, so each stream needs its own part of the
//! window. The window starts small. It grows only for streams that this node has accepted, and only within the
//! calling member's budget. The budget is a fixed number of shares, and each share enlarges a window by the room
//! for one stream. The window never shrinks, because QUIC cannot revoke flow control credit.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quinn::{Connection, VarInt};

use super::budget::{Budget, Share};
use super::limits;

/// The receive window of one connection. The window holds shares of the budget, and returns them when the
/// connection and its streams have ended.
pub(crate) struct Window {
    connection: Connection,
    budget: Budget,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The number of accepted streams that are open.
    streams: usize,
    /// One share for each stream that the window has room for.
    room: Vec<Share>,
}

/// An accepted stream. The stream counts as open until this value is dropped.
pub(crate) struct Accepted(Arc<Window>);

impl Window {
    pub(crate) fn new(connection: Connection, budget: Budget) -> Arc<Self> {
        Arc::new(Self { connection, budget, state: Mutex::default() })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Grows the window for one more stream. If the budget is used up, the new stream shares the existing window.
    pub(crate) fn accept(self: Arc<Self>) -> Accepted {
        let mut state = self.lock();
        state.streams += 1;
        while state.room.len() < state.streams
            && let Some(share) = self.budget.room()
        {
            state.room.push(share);
            let streams = u32::try_from(state.room.len()).expect("the budget limits it");
            self.connection.set_receive_window(VarInt::from_u32(limits::window_for(streams)));
        }
        drop(state);
        Accepted(self)
    }
}

impl Drop for Accepted {
    fn drop(&mut self) {
        self.0.lock().streams -= 1;
    }
}
