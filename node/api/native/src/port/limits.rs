//! Shares a port's connections, so that no address and no account can lock out the others.
//!
//! A connection is a stranger until its first request with a valid credential. A refusal ends the connection, so
//! the pace of an address's connections also limits its handshakes and its failed logins.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Maximum number of strangers. A further one replaces the oldest of the address that has the most.
const STRANGERS_MAX: usize = 256;
/// Maximum number of connections that are logged in.
const USERS_MAX: usize = 1024;
/// Maximum number of connections of one account.
const ACCOUNT_MAX: usize = 256;
/// What a connection adds to the debt of its address. A login takes it back.
const COST: Duration = Duration::from_millis(20);
/// With more debt than this, a connection waits for its handshake.
const BURST: Duration = Duration::from_secs(2);
/// A connection that would have to wait longer is closed at once.
const WAIT_MAX: Duration = Duration::from_secs(4);
/// Maximum number of addresses whose debt is remembered.
const DEBTS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Limits(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    next: u64,
    strangers: BTreeMap<u64, (IpAddr, CancellationToken)>,
    /// The account of each connection that is logged in.
    users: BTreeMap<u64, String>,
    /// When the debt of an address ends.
    debts: BTreeMap<IpAddr, Instant>,
}

/// The place of one connection, until it is dropped.
#[derive(Debug)]
pub(super) struct Seat {
    limits: Arc<Limits>,
    number: u64,
    /// How long the connection waits before its handshake.
    pub(super) wait: Duration,
    pub(super) evicted: CancellationToken,
}

/// One machine can have a whole /64 of IPv6.
fn source(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(it) => Ipv6Addr::from_bits(it.to_bits() >> 64 << 64).into(),
        v4 => v4,
    }
}

impl Limits {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Seats a stranger, unless its address has too much debt.
    pub(super) fn admit(self: &Arc<Self>, address: IpAddr, now: Instant) -> Option<Seat> {
        let (mut state, source) = (self.lock(), source(address));
        let end = state.debts.get(&source).map_or(now, |end| now.max(*end)) + COST;
        let wait = Some((end - now).saturating_sub(BURST)).filter(|wait| *wait <= WAIT_MAX)?;
        if state.debts.len() >= DEBTS_MAX {
            let least = state.debts.values().min().map_or(now, |end| now.max(*end));
            state.debts.retain(|_, end| *end > least);
        }
        state.debts.insert(source, end);
        if state.strangers.len() >= STRANGERS_MAX {
            state.evict();
        }
        state.next += 1;
        let (number, evicted) = (state.next, CancellationToken::new());
        state.strangers.insert(number, (source, evicted.clone()));
        Some(Seat { limits: self.clone(), number, wait, evicted })
    }
}

impl State {
    fn evict(&mut self) {
        let mut counts = BTreeMap::<IpAddr, usize>::new();
        self.strangers.values().for_each(|(source, _)| *counts.entry(*source).or_default() += 1);
        let oldest = self.strangers.iter().rev().max_by_key(|(_, (source, _))| counts.get(source));
        if let Some((_, evicted)) =
            oldest.map(|(number, _)| *number).and_then(|it| self.strangers.remove(&it))
        {
            evicted.cancel();
        }
    }
}

impl Seat {
    /// Counts the connection for `account` from now on. Returns `false` if there are too many.
    pub(super) fn log_in(&self, account: &str) -> bool {
        let mut state = self.limits.lock();
        if state.users.contains_key(&self.number) {
            return true;
        }
        let own = state.users.values().filter(|it| *it == account).count();
        // The last quarter is kept for accounts that have only a few connections.
        let most = if state.users.len() < USERS_MAX * 3 / 4 { ACCOUNT_MAX } else { 8 };
        if own >= most || state.users.len() >= USERS_MAX {
            return false;
        }
        if let Some((source, _)) = state.strangers.remove(&self.number) {
            state
                .debts
                .entry(source)
                .and_modify(|end| *end = end.checked_sub(COST).unwrap_or(*end));
        }
        state.users.insert(self.number, account.to_owned());
        true
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut state = self.limits.lock();
        state.strangers.remove(&self.number);
        state.users.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_delays_and_evicts_only_its_own_address() {
        let (limits, now) = (Arc::<Limits>::default(), Instant::now());
        let admit = |host| limits.admit([192, 0, 2, host].into(), now);
        let early = admit(1).unwrap();
        let flood: Vec<_> = (0..1000).filter_map(|_| admit(2)).collect();
        assert_eq!((flood.len(), flood[299].wait), (300, WAIT_MAX));
        assert!(flood[0].evicted.is_cancelled() && !early.evicted.is_cancelled());
        assert_eq!(admit(3).unwrap().wait, Duration::ZERO);
        assert!(limits.lock().strangers.len() <= STRANGERS_MAX);
    }

    #[test]
    fn logins_cost_nothing_and_each_account_has_a_share() {
        let (limits, now) = (Arc::<Limits>::default(), Instant::now());
        let log_in = |name| limits.admit([192, 0, 2, 1].into(), now).filter(|it| it.log_in(name));
        let mut seats: Vec<_> = (0..ACCOUNT_MAX).map(|_| log_in("a").unwrap()).collect();
        assert!(seats.iter().all(|it| it.wait.is_zero()));
        assert!(log_in("a").is_none() && log_in("b").is_some());
        seats.pop();
        assert!(log_in("a").is_some());
    }
}
