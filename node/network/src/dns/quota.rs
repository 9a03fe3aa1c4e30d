//! Limits the concurrent work of a server, and shares the capacity fairly among the clients.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};

/// A fixed number of permits, and how many of them each client holds.
///
/// A client gets another permit only if it holds fewer permits than are still free. The first greedy client
/// therefore gets half of all permits, and the second gets a quarter. 256 permits are enough for nine greedy
/// clients.
#[derive(Debug)]
pub(super) struct Quota {
    number: usize,
    taken: Mutex<BTreeMap<Ipv4Addr, usize>>,
}

/// One permit. It returns to the quota when it is dropped.
#[derive(Debug)]
pub(super) struct Permit {
    of: Arc<Quota>,
    client: Ipv4Addr,
}

impl Quota {
    pub(super) fn new(number: usize) -> Arc<Self> {
        Arc::new(Self { number, taken: Mutex::default() })
    }

    /// Takes a permit for `client`; `None` if the client holds too many.
    pub(super) fn take(self: &Arc<Self>, client: Ipv4Addr) -> Option<Permit> {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let free = self.number.saturating_sub(taken.values().sum());
        let own = taken.entry(client).or_default();
        if *own >= free {
            if *own == 0 {
                taken.remove(&client);
            }
            return None;
        }
        *own += 1;
        Some(Permit { of: self.clone(), client })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut taken = self.of.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let own = taken.remove(&self.client).unwrap_or_default();
        if own > 1 {
            taken.insert(self.client, own - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_client_takes_the_permits_of_others() {
        let quota = Quota::new(256);
        let take_all = |last| {
            let mut taken = Vec::new();
            taken.extend(std::iter::from_fn(|| quota.take([10, 0, 0, last].into())));
            taken
        };
        let one = take_all(1);
        let two = take_all(2);
        assert_eq!((one.len(), two.len()), (128, 64));
        // Each further client still gets at least one permit.
        let others: Vec<_> = (3..9).map(take_all).collect();
        assert!(others.iter().all(|taken| !taken.is_empty()), "{}", others.len());
        drop((one, two, others));
        assert!(quota.taken.lock().unwrap().is_empty());
        assert_eq!(take_all(1).len(), 128);
    }
}
