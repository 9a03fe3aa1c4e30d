//! A bounded queue of QUIC packets that is fair among senders, and among the connections of each sender.
//!
//! A heartbeat therefore passes an image, and a sender that floods the queue loses only its own packets.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::task::AtomicWaker;

/// The most packets of one sender. A stream's whole window fits.
const PER_SENDER: usize = 256;
/// With many senders, each gets an equal share of this number of packets.
const SHARED: usize = 4096;
/// The most connections of one sender that are told apart.
const FLOWS: usize = 32;

/// The queue. It has one reader.
#[derive(Debug, Default)]
pub(crate) struct FairQueue {
    state: Mutex<State>,
    /// Spares the reader of an empty queue the lock.
    is_filled: AtomicBool,
    reader: AtomicWaker,
}

#[derive(Debug, Default)]
struct State {
    turns: VecDeque<u128>,
    /// No list and no flow is empty.
    senders: BTreeMap<u128, VecDeque<Flow>>,
}

#[derive(Debug)]
struct Flow {
    id: Option<[u8; 8]>,
    packets: VecDeque<Bytes>,
}

impl FairQueue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds `item`, in which a QUIC packet begins at `offset`. A sender above its share loses the oldest packet of
    /// its busiest connection. Returns whether the sender is within its share.
    pub(crate) fn push(&self, sender: u128, item: Bytes, offset: usize) -> bool {
        // The connection id follows the first byte of a packet.
        let id = item.get(offset + 1..).and_then(<[u8]>::first_chunk::<8>).copied();
        let mut state = self.lock();
        let State { turns, senders } = &mut *state;
        let share = (SHARED / (senders.len() + 1)).clamp(4, PER_SENDER);
        let flows = senders.entry(sender).or_insert_with(|| {
            turns.push_back(sender);
            VecDeque::new()
        });
        let found = flows.iter().position(|it| it.id == id);
        match flows.get_mut(found.unwrap_or(FLOWS - 1)) {
            Some(flow) => flow.packets.push_back(item),
            None => flows.push_back(Flow { id, packets: [item].into() }),
        }
        let fits = flows.iter().map(|it| it.packets.len()).sum::<usize>() <= share;
        if !fits {
            if let Some(busiest) = flows.iter_mut().max_by_key(|it| it.packets.len()) {
                busiest.packets.pop_front();
            }
            flows.retain(|it| !it.packets.is_empty());
        }
        self.is_filled.store(true, Ordering::Release);
        drop(state);
        self.reader.wake();
        fits
    }

    /// The next item and its sender.
    pub(crate) fn try_pop(&self) -> Option<(u128, Bytes)> {
        if !self.is_filled.load(Ordering::Acquire) {
            return None;
        }
        let mut state = self.lock();
        let sender = state.turns.pop_front()?;
        let flows = state.senders.get_mut(&sender)?;
        let mut flow = flows.pop_front()?;
        let item = flow.packets.pop_front()?;
        if !flow.packets.is_empty() {
            flows.push_back(flow);
        }
        if flows.is_empty() {
            state.senders.remove(&sender);
        } else {
            state.turns.push_back(sender);
        }
        self.is_filled.store(!state.turns.is_empty(), Ordering::Release);
        Some((sender, item))
    }

    pub(crate) fn poll_pop(&self, context: &Context<'_>) -> Poll<(u128, Bytes)> {
        self.reader.register(context.waker());
        self.try_pop().map_or(Poll::Pending, Poll::Ready)
    }

    /// Waits for the next item. Cancel safe.
    pub(crate) async fn pop(&self) -> Bytes {
        tokio::task::coop::consume_budget().await;
        poll_fn(|context| self.poll_pop(context)).await.1
    }

    pub(crate) fn clear(&self) {
        while self.try_pop().is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_neither_delays_nor_displaces_other_senders_and_connections() {
        let queue = FairQueue::default();
        let push = |sender, flow: u8| {
            queue.push(sender, vec![flow; 20].into(), 0);
        };
        (0..1000).for_each(|_| push(1, 1));
        (0..1000).for_each(|number: u32| push(3, number.to_le_bytes()[0]));
        push(1, 2);
        push(2, 1);
        (0..1000).for_each(|_| push(1, 1));
        let order: Vec<_> =
            std::iter::from_fn(|| queue.try_pop()).map(|(sender, it)| (sender, it[0])).collect();
        assert_eq!(order[2..4], [(2, 1), (1, 2)]);
        assert_eq!(order.len(), 2 * PER_SENDER + 1);
    }
}
