//! Limits the memory used by one member's requests and messages. A request or message that would exceed the limit
//! waits.
//!
//! Flow control limits the unread bytes. This module limits the bytes that were read and are still being
//! processed. Small messages are not counted, so that a heartbeat never waits behind a burst.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::limits;

/// Limits the received bytes that are being processed. A member has one budget for each lane (class of traffic).
/// An unauthenticated caller also has a budget.
#[derive(Debug, Clone)]
pub(crate) struct Budget {
    kib: Arc<Semaphore>,
    /// Limits how many streams may enlarge the receive window of their connection: each such stream needs one
    /// permit. All connections that use this budget share the permits.
    room: Arc<Semaphore>,
}

/// A part of a budget, released when dropped.
pub(crate) type Share = OwnedSemaphorePermit;

impl Budget {
    /// A budget of `bytes`. A member's budget must be at least the maximum frame size.
    pub(crate) fn new(bytes: usize) -> Self {
        let room = Arc::new(Semaphore::new(limits::PROXY_STREAMS as usize));
        Self { kib: Arc::new(Semaphore::new(kib(bytes))), room }
    }

    /// Reserves room for one more stream in the window of a connection; `None` if the budget is used up.
    pub(crate) fn room(&self) -> Option<Share> {
        self.room.clone().try_acquire_owned().ok()
    }

    /// Waits until `length` bytes fit into the budget, and reserves them. Returns `None` for small messages, which
    /// are not counted.
    pub(crate) async fn take(&self, length: usize) -> Option<Share> {
        if length <= limits::FREE_BYTES {
            return None;
        }
        let kib = u32::try_from(kib(length)).unwrap_or(u32::MAX);
        self.kib.clone().acquire_many_owned(kib).await.ok()
    }
}

fn kib(bytes: usize) -> usize {
    bytes.div_ceil(1024)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::MAX_FRAME;
    use futures::FutureExt;

    #[test]
    fn all_connections_of_a_member_share_the_room_for_streams() {
        let budget = Budget::new(limits::MEMBER_BYTES);
        let other = budget.clone();
        let held: Option<Vec<_>> = (0..limits::PROXY_STREAMS).map(|_| budget.room()).collect();
        assert!(held.is_some() && other.room().is_none());
        drop(held);
        assert!(other.room().is_some());
    }

    #[test]
    fn messages_beyond_the_budget_wait_and_small_ones_never_do() {
        let budget = Budget::new(limits::MEMBER_BYTES);
        let held: Vec<_> = (0..limits::MEMBER_BYTES / MAX_FRAME)
            .map(|_| budget.take(MAX_FRAME).now_or_never().expect("fits").expect("is counted"))
            .collect();
        assert!(
            budget.take(limits::FREE_BYTES + 1).now_or_never().is_none(),
            "a message over the budget waits"
        );
        assert!(budget.take(limits::FREE_BYTES).now_or_never().is_some_and(|free| free.is_none()));
        drop(held);
        assert!(budget.take(MAX_FRAME).now_or_never().is_some());
    }
}
