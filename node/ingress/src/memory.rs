//! Shares the proxy's memory among connections, and decides when each one has been silent for too long.
//!
//! Buffers have fixed limits, so a connection or request is charged their sum, and nothing is measured.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

/// Maximum size of a head, and of a buffer of HTTP/1.
pub(crate) const BUFFER_BYTES: usize = 32 << 10;
/// Maximum size of a body's part that an HTTP/2 peer may send before it is passed on.
pub(crate) const WINDOW_BYTES: u32 = 256 << 10;
/// The charge for a client's connection: a head that is not complete, and its task.
pub(crate) const CONNECTION_BYTES: usize = BUFFER_BYTES + (8 << 10);
/// The charge for TLS on a connection: a record in each direction.
pub(crate) const TLS_BYTES: usize = 32 << 10;
/// The charge for an open request: the connection to its task, and a part of the response.
pub(crate) const REQUEST_BYTES: usize = 2 * BUFFER_BYTES;

/// The address that limits are counted for. One IPv6 customer has a whole /64.
pub(crate) fn customer(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

/// The memory of all connections.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    pub(crate) limit: Cell<usize>,
    ledger: RefCell<Ledger>,
    /// Notified when the last connection has ended.
    emptied: Notify,
}

#[derive(Debug, Default)]
struct Ledger {
    used: usize,
    /// The source of ids and of places in `idle`.
    counter: u64,
    /// The connections without an open request, the longest idle first.
    idle: BTreeMap<u64, Rc<State>>,
    /// The connections of each customer, the oldest first.
    connections: BTreeMap<(IpAddr, u64), Rc<State>>,
    /// The number of connections and requests of each customer, and the same ordered by that number.
    counts: BTreeMap<IpAddr, usize>,
    ranks: BTreeSet<(usize, IpAddr)>,
}

#[derive(Debug)]
struct State {
    id: u64,
    customer: Cell<IpAddr>,
    bytes: Cell<usize>,
    /// The number of charges, including that for the connection itself.
    charges: Cell<usize>,
    /// The place in [`Ledger::idle`].
    place: Cell<u64>,
    is_closed: Cell<bool>,
    deadline: Cell<Instant>,
    /// The time at which [`Account::expired`] looks at `deadline` again.
    alarm: Cell<Instant>,
    changed: Notify,
}

/// The memory and the deadline of one connection.
#[derive(Debug)]
pub(crate) struct Account {
    memory: Rc<Memory>,
    state: Rc<State>,
    idle: Duration,
}

/// Memory of a request. A connection with a charge is not idle.
#[derive(Debug)]
pub(crate) struct Charge {
    account: Rc<Account>,
    bytes: usize,
}

/// Why a connection has to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expiry {
    Silent,
    /// Another connection has got its memory.
    Displaced,
}

impl Ledger {
    fn count(&mut self, customer: IpAddr, change: impl FnOnce(usize) -> usize) {
        let before = self.counts.remove(&customer).unwrap_or(0);
        self.ranks.remove(&(before, customer));
        let after = change(before);
        if after > 0 {
            self.counts.insert(customer, after);
            self.ranks.insert((after, customer));
        }
    }

    fn enter(&mut self, state: &Rc<State>) {
        self.used += state.bytes.get();
        self.connections.insert((state.customer.get(), state.id), state.clone());
        self.count(state.customer.get(), |count| count + state.charges.get());
        self.rest(state);
    }

    fn leave(&mut self, state: &State) {
        self.used -= state.bytes.get();
        self.connections.remove(&(state.customer.get(), state.id));
        self.count(state.customer.get(), |count| count - state.charges.get());
        self.idle.remove(&state.place.get());
    }

    fn rest(&mut self, state: &Rc<State>) {
        self.counter += 1;
        state.place.set(self.counter);
        self.idle.insert(self.counter, state.clone());
    }

    fn close(&mut self, state: &State) {
        if !state.is_closed.replace(true) {
            self.leave(state);
            state.changed.notify_one();
        }
    }

    /// Closes connections until `used` is at most `room`: idle ones first, then those of the customer with the
    /// most, if it has clearly more than `asker`. Slow requests of one customer thus cannot keep others out.
    fn make_room(&mut self, room: Option<usize>, asker: IpAddr) -> bool {
        let Some(room) = room else { return false };
        while self.used > room {
            let own = self.counts.get(&asker).copied().unwrap_or(0);
            let of_greediest = || {
                let (_, greediest) = *self.ranks.last().filter(|(most, _)| *most > own + 2)?;
                self.connections.range((greediest, 0)..).next().map(|(_, state)| state)
            };
            let victim = self.idle.values().next().or_else(of_greediest).cloned();
            let Some(victim) = victim else { return false };
            self.close(&victim);
        }
        true
    }
}

impl Memory {
    /// Admits a connection, which must have a request by `deadline`; `None` if there is no room.
    pub(crate) fn admit(
        self: &Rc<Self>,
        peer: IpAddr,
        bytes: usize,
        deadline: Instant,
        idle: Duration,
    ) -> Option<Rc<Account>> {
        let mut ledger = self.ledger.borrow_mut();
        if !ledger.make_room(self.limit.get().checked_sub(bytes), customer(peer)) {
            return None;
        }
        ledger.counter += 1;
        let state = Rc::new(State {
            id: ledger.counter,
            customer: customer(peer).into(),
            bytes: bytes.into(),
            charges: 1.into(),
            place: 0.into(),
            is_closed: false.into(),
            deadline: deadline.into(),
            alarm: deadline.into(),
            changed: Notify::new(),
        });
        ledger.enter(&state);
        Some(Rc::new(Account { memory: self.clone(), state, idle }))
    }

    /// Waits until there is no connection.
    pub(crate) async fn emptied(&self) {
        while !self.ledger.borrow().connections.is_empty() {
            self.emptied.notified().await;
        }
    }
}

impl Account {
    /// Counts an idle connection for the client that a proxy has named.
    pub(crate) fn transfer(&self, client: IpAddr) {
        if !self.state.is_closed.get() {
            let mut ledger = self.memory.ledger.borrow_mut();
            ledger.leave(&self.state);
            self.state.customer.set(customer(client));
            ledger.enter(&self.state);
        }
    }

    /// Takes memory for a request; `None` if there is no room.
    pub(crate) fn charge(self: &Rc<Self>, bytes: usize) -> Option<Charge> {
        let (mut ledger, state) = (self.memory.ledger.borrow_mut(), &self.state);
        if state.is_closed.get() {
            return None;
        }
        let was_idle = ledger.idle.remove(&state.place.get()).is_some();
        if !ledger.make_room(self.memory.limit.get().checked_sub(bytes), state.customer.get()) {
            if was_idle {
                ledger.rest(state);
            }
            return None;
        }
        ledger.used += bytes;
        ledger.count(state.customer.get(), |count| count + 1);
        state.bytes.update(|sum| sum + bytes);
        state.charges.update(|count| count + 1);
        Some(Charge { account: self.clone(), bytes })
    }

    /// Keeps the connection at least until `deadline`.
    pub(crate) fn extend(&self, deadline: Instant) {
        self.state.deadline.update(|current| current.max(deadline));
    }

    /// Waits until the connection has to end. Only one task may wait. Cancel safe.
    pub(crate) async fn expired(&self) -> Expiry {
        let state = &self.state;
        let mut alarm = pin!(sleep_until(state.deadline.get()));
        while !state.is_closed.get() {
            if state.deadline.get() <= Instant::now() {
                return Expiry::Silent;
            }
            state.alarm.set(state.deadline.get());
            alarm.as_mut().reset(state.deadline.get());
            tokio::select! {
                () = &mut alarm => {}
                () = state.changed.notified() => {}
            }
        }
        Expiry::Displaced
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut ledger = self.memory.ledger.borrow_mut();
        ledger.close(&self.state);
        if ledger.connections.is_empty() {
            self.memory.emptied.notify_waiters();
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let Account { memory, state, idle } = &*self.account;
        if state.is_closed.get() {
            return;
        }
        let mut ledger = memory.ledger.borrow_mut();
        ledger.used -= self.bytes;
        ledger.count(state.customer.get(), |count| count - 1);
        state.bytes.update(|sum| sum - self.bytes);
        state.charges.update(|count| count - 1);
        if state.charges.get() == 1 {
            ledger.rest(state);
            state.deadline.set(Instant::now() + *idle);
            if state.deadline.get() < state.alarm.get() {
                state.changed.notify_one();
            }
        }
    }
}
