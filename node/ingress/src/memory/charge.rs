//! The memory of open requests. A route or an owner may have only a multiple of what is still available, so some
//! always remains for the others (Choudhury and Hahne, "Dynamic queue length thresholds").

use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::Rc;

use super::account::Account;
use super::crowd::Crowd;
use super::ledger::{Holder, Ledger};

/// The multiples for a route and for its owner. Alone, they get three quarters and seven eighths.
const MULTIPLES: [usize; 2] = [3, 7];

/// The open requests of a route, or of all routes of an owner.
#[derive(Debug, Default)]
pub(crate) struct Share {
    used: Cell<usize>,
    requests: RefCell<Crowd<Rc<Holder>>>,
}

/// Those of a route and of its owner.
pub(crate) type Shares = [Rc<Share>; 2];

/// The memory of a request.
#[derive(Debug)]
pub(crate) struct Charge {
    account: Rc<Account>,
    shares: Shares,
    key: (IpAddr, u64),
    bytes: usize,
    /// The memory of the connection, if this request has ended its idleness. It counts for the shares, too.
    kept_bytes: usize,
}

impl Share {
    /// Whether a customer may have more. A full share closes a connection of a customer with clearly more
    /// requests, so that the slow requests of a few cannot keep the others out.
    fn admits(
        &self,
        ledger: &mut Ledger,
        multiple: usize,
        (asker, bytes): (IpAddr, usize),
    ) -> bool {
        let allowed = ledger.available().saturating_sub(bytes).saturating_mul(multiple);
        if self.used.get() <= allowed {
            return true;
        }
        let mut requests = self.requests.borrow_mut();
        let victim = requests.greedier_than(asker).map(|(key, _)| key);
        victim.and_then(|key| requests.remove(key)).map(|holder| ledger.close(&holder)).is_some()
    }
}

impl Charge {
    /// `client` is the request's, which may be behind a trusted proxy. `None` if there is no room.
    pub(crate) fn new(
        account: &Rc<Account>,
        shares: &Shares,
        client: IpAddr,
        bytes: usize,
    ) -> Option<Self> {
        let (holder, mut ledger) = (&account.holder, account.memory.ledger.borrow_mut());
        let kept_bytes = if ledger.wake(holder) { holder.bytes.get() } else { 0 };
        let key = (super::customer(client), ledger.next_number());
        drop(ledger);
        account.charges.update(|count| count + 1);
        for share in shares {
            share.used.update(|used| used + kept_bytes);
            share.requests.borrow_mut().add(key, holder.clone());
        }
        let mut charge =
            Self { account: account.clone(), shares: shares.clone(), key, bytes: 0, kept_bytes };
        charge.grow(bytes).map(|()| charge)
    }

    /// Takes more memory; `None` if there is no room.
    pub(crate) fn grow(&mut self, bytes: usize) -> Option<()> {
        let (holder, mut ledger) = (&self.account.holder, self.account.memory.ledger.borrow_mut());
        let mut shares = self.shares.iter().zip(MULTIPLES);
        let is_admitted = shares
            .all(|(share, multiple)| share.admits(&mut ledger, multiple, (self.key.0, bytes)));
        if !is_admitted || holder.is_closed() {
            return None;
        }
        ledger.take(holder, bytes)?;
        self.bytes += bytes;
        self.shares.iter().for_each(|share| share.used.update(|used| used + bytes));
        Some(())
    }

    /// Gives back all but `bytes`.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let (holder, freed) = (&self.account.holder, self.bytes.saturating_sub(bytes));
        self.bytes -= freed;
        self.shares.iter().for_each(|share| share.used.update(|used| used - freed));
        if !holder.is_closed() {
            holder.bytes.update(|sum| sum - freed);
            self.account.memory.ledger.borrow_mut().used -= freed;
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.shrink_to(0);
        for share in &self.shares {
            share.used.update(|used| used - self.kept_bytes);
            share.requests.borrow_mut().remove(self.key);
        }
        let account = &self.account;
        account.charges.update(|count| count - 1);
        if account.charges.get() == 0 && !account.holder.is_closed() {
            account.memory.ledger.borrow_mut().rest(&account.holder);
            account.await_request();
        }
    }
}
