//! The receive window of an accepted connection on the proxy lane.
//!
//! A program that does not read must not block other streams, so each stream needs room of its own. The window
//! starts small, and grows only for streams that the handler has accepted, within the budget of the member. It
//! never shrinks, because QUIC cannot take credit back.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quinn::{Connection, VarInt};

use super::budget::{Budget, Share};
use super::limits;

/// The window of one connection. Its shares are returned to the budget when the connection and its streams have
/// ended.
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

/// An accepted stream. It counts until this value is dropped.
pub(crate) struct Accepted(Arc<Window>);

impl Window {
    pub(crate) fn new(connection: Connection, budget: Budget) -> Arc<Self> {
        Arc::new(Self { connection, budget, state: Mutex::default() })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes room for one more stream. If the budget is used up, the stream shares the existing room.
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
