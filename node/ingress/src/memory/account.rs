//! The memory and the deadline of one connection.

use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::crowd::customer;
use super::ledger::{Holder, Ledger};

/// How long a silent connection gets to say goodbye.
pub(crate) const FAREWELL: Duration = Duration::from_secs(1);

/// The memory of all connections.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    pub(super) ledger: RefCell<Ledger>,
    /// Notified when the last connection has ended.
    emptied: Notify,
}

#[derive(Debug)]
pub(crate) struct Account {
    pub(super) memory: Rc<Memory>,
    pub(super) holder: Rc<Holder>,
    /// The number of its charges. Without one, the connection is idle.
    pub(super) charges: Cell<usize>,
    idle: Duration,
    deadline: Cell<Instant>,
    /// The time at which [`Self::expired`] looks at `deadline` again.
    alarm: Cell<Instant>,
}

/// Why a connection has to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expiry {
    Silent,
    /// Another connection has got its memory.
    Displaced,
}

impl Memory {
    pub(crate) fn set_limit(&self, bytes: usize) {
        self.ledger.borrow_mut().limit = bytes;
    }

    /// Whether so much can be charged without closing a connection.
    pub(crate) fn has_spare(&self, bytes: usize) -> bool {
        let ledger = self.ledger.borrow();
        ledger.used + bytes <= ledger.limit
    }

    /// Admits a connection, which must have a request by `deadline`; `None` if there is no room.
    pub(crate) fn admit(
        self: &Rc<Self>,
        peer: IpAddr,
        bytes: usize,
        deadline: Instant,
        idle: Duration,
    ) -> Option<Rc<Account>> {
        let (customer, changed) = (customer(peer).into(), Notify::new());
        let holder = Rc::new(Holder { customer, bytes: 0.into(), place: None.into(), changed });
        let mut ledger = self.ledger.borrow_mut();
        ledger.take(&holder, bytes)?;
        ledger.rest(&holder);
        let (deadline, alarm) = (deadline.into(), deadline.into());
        Some(Rc::new(Account {
            memory: self.clone(),
            holder,
            charges: 0.into(),
            idle,
            deadline,
            alarm,
        }))
    }

    /// Waits until there is no connection.
    pub(crate) async fn emptied(&self) {
        while self.ledger.borrow().used > 0 {
            self.emptied.notified().await;
        }
    }
}

impl Account {
    /// Changes the connection's entry while it is not among the idle ones; `None` if it has been closed.
    fn edit(&self, change: impl FnOnce(&mut Ledger) -> Option<()>) -> Option<()> {
        if self.holder.is_closed() {
            return None;
        }
        let mut ledger = self.memory.ledger.borrow_mut();
        let (was_idle, changed) = (ledger.wake(&self.holder), change(&mut ledger));
        if was_idle {
            ledger.rest(&self.holder);
        }
        changed
    }

    /// Counts the connection for the client that a proxy has named.
    pub(crate) fn transfer(&self, client: IpAddr) -> Option<()> {
        self.edit(|_| {
            self.holder.customer.set(customer(client));
            Some(())
        })
    }

    /// Takes more memory for the rest of the connection's life; `None` if there is no room.
    pub(crate) fn grow(&self, bytes: usize) -> Option<()> {
        self.edit(|ledger| ledger.take(&self.holder, bytes))
    }

    /// Keeps the connection at least until `deadline`.
    pub(crate) fn extend(&self, deadline: Instant) {
        self.deadline.update(|current| current.max(deadline));
    }

    /// Begins the time for the next request.
    pub(super) fn await_request(&self) {
        self.deadline.set(Instant::now() + self.idle);
        if self.deadline.get() < self.alarm.get() {
            self.holder.changed.notify_one();
        }
    }

    /// Waits until the connection has to end. Only one task may wait. Cancel safe.
    pub(crate) async fn expired(&self) -> Expiry {
        let mut alarm = pin!(sleep_until(self.deadline.get()));
        while !self.holder.is_closed() {
            if self.deadline.get() <= Instant::now() {
                return Expiry::Silent;
            }
            self.alarm.set(self.deadline.get());
            alarm.as_mut().reset(self.deadline.get());
            tokio::select! {
                biased;
                () = &mut alarm => {}
                () = self.holder.changed.notified() => {}
            }
        }
        Expiry::Displaced
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut ledger = self.memory.ledger.borrow_mut();
        ledger.close(&self.holder);
        if ledger.used == 0 {
            self.memory.emptied.notify_waiters();
        }
    }
}
