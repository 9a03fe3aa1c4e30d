//! Limits the work that the clients of a server cause at the same time.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};

/// The places, and how many of them each client has.
///
/// A client can have at most as many places as stay free for others. So the first greedy client gets half of them,
/// and the second a quarter: 256 places last for nine such clients.
#[derive(Debug)]
pub(super) struct Places {
    number: usize,
    taken: Mutex<BTreeMap<Ipv4Addr, usize>>,
}

/// A place, until it is dropped.
#[derive(Debug)]
pub(super) struct Place {
    of: Arc<Places>,
    client: Ipv4Addr,
}

impl Places {
    pub(super) fn new(number: usize) -> Arc<Self> {
        Arc::new(Self { number, taken: Mutex::default() })
    }

    /// Takes a place for `client`; `None` if it has too many.
    pub(super) fn take(self: &Arc<Self>, client: Ipv4Addr) -> Option<Place> {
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
        Some(Place { of: self.clone(), client })
    }
}

impl Drop for Place {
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
    fn no_client_takes_the_places_of_others() {
        let places = Places::new(256);
        let take_all = |last| {
            let mut taken = Vec::new();
            taken.extend(std::iter::from_fn(|| places.take([10, 0, 0, last].into())));
            taken
        };
        let one = take_all(1);
        let two = take_all(2);
        assert_eq!((one.len(), two.len()), (128, 64));
        // Each of the next clients gets something.
        let others: Vec<_> = (3..9).map(take_all).collect();
        assert!(others.iter().all(|taken| !taken.is_empty()), "{}", others.len());
        drop((one, two, others));
        assert!(places.taken.lock().unwrap().is_empty());
        assert_eq!(take_all(1).len(), 128);
    }
}
