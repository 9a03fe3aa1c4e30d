//! The sum of all charges, and the idle connections, which give way when memory is short.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;

use tokio::sync::Notify;

use super::crowd::Crowd;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) limit: usize,
    pub(super) used: usize,
    /// The part of `used` that idle connections have.
    idle_bytes: usize,
    /// The idle connections by their places, the longest idle first.
    idle: BTreeMap<u64, Rc<Holder>>,
    idle_crowd: Crowd<Rc<Holder>>,
    counter: u64,
}

/// A connection as the ledger knows it.
#[derive(Debug)]
pub(super) struct Holder {
    pub(super) customer: Cell<IpAddr>,
    /// With those of its requests. 0 once it has been closed.
    pub(super) bytes: Cell<usize>,
    /// Its place among the idle connections; `None` with an open request.
    pub(super) place: Cell<Option<u64>>,
    pub(super) changed: Notify,
}

impl Holder {
    pub(super) fn is_closed(&self) -> bool {
        self.bytes.get() == 0
    }
}

impl Ledger {
    pub(super) fn next_number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    /// The memory that requests could still get.
    pub(super) fn available(&self) -> usize {
        self.limit.saturating_sub(self.used - self.idle_bytes)
    }

    pub(super) fn rest(&mut self, holder: &Rc<Holder>) {
        let place = self.next_number();
        holder.place.set(Some(place));
        self.idle_bytes += holder.bytes.get();
        self.idle.insert(place, holder.clone());
        self.idle_crowd.add((holder.customer.get(), place), holder.clone());
    }

    /// Tells whether the connection was idle.
    pub(super) fn wake(&mut self, holder: &Holder) -> bool {
        let Some(place) = holder.place.take() else { return false };
        self.idle_bytes -= holder.bytes.get();
        self.idle.remove(&place);
        self.idle_crowd.remove((holder.customer.get(), place));
        true
    }

    pub(super) fn close(&mut self, holder: &Holder) {
        self.wake(holder);
        self.used -= holder.bytes.take();
        holder.changed.notify_one();
    }

    /// Takes memory for a connection that is not idle. It closes the longest idle ones for that, but first those
    /// of a customer with clearly more. Otherwise a flood would displace new clients before their first request.
    pub(super) fn take(&mut self, holder: &Holder, bytes: usize) -> Option<()> {
        if self.available() < bytes {
            return None;
        }
        while self.used + bytes > self.limit {
            let oldest = self.idle.values().next()?;
            let greedy = self.idle_crowd.greedier_than(oldest.customer.get());
            self.close(&greedy.map_or(oldest, |(_, holder)| holder).clone());
        }
        self.used += bytes;
        holder.bytes.update(|sum| sum + bytes);
        Some(())
    }
}
