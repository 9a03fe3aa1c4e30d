//! Limits for each client of a route: its rate, and its open requests.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::time::Duration;

use http::StatusCode;
use tokio::time::Instant;

use crate::body::Failure;
use crate::error::Error;
use crate::memory::customer;
use crate::rule::Rate;

/// Maximum number of clients with a bucket of their own. Further ones share one, so that no bucket is forgotten.
const CLIENTS_MAX: usize = 7_000;
const OTHERS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
/// How often full buckets are dropped.
const SWEEP: Duration = Duration::from_secs(1);

/// Token buckets in the form of the generic cell rate algorithm.
pub(super) struct Rates {
    interval: Duration,
    burst: u32,
    /// When the bucket of each client is full again.
    full_at: RefCell<HashMap<IpAddr, Instant>>,
    swept: Cell<Instant>,
}

pub(super) struct Places {
    most: u32,
    taken: RefCell<HashMap<IpAddr, u32>>,
}

/// Counts an open request for its client.
pub(crate) struct Place {
    places: Rc<Places>,
    customer: IpAddr,
}

impl Rates {
    pub(super) fn new(Rate { per_minute, burst }: Rate) -> Result<Self, Error> {
        let interval = Duration::from_mins(1).checked_div(per_minute);
        let interval =
            interval.ok_or_else(|| Error::invalid("the rate", "0", "it must be positive"))?;
        Ok(Self {
            interval,
            burst: burst.max(1),
            full_at: RefCell::default(),
            swept: Instant::now().into(),
        })
    }

    pub(super) fn take(&self, client: IpAddr) -> Result<(), Failure> {
        let (now, mut full_at) = (Instant::now(), self.full_at.borrow_mut());
        if now - self.swept.get() >= SWEEP {
            self.swept.set(now);
            full_at.retain(|_, time| *time > now);
            full_at.shrink_to_fit();
        }
        let has_room = full_at.len() < CLIENTS_MAX || full_at.contains_key(&customer(client));
        let time = full_at.entry(if has_room { customer(client) } else { OTHERS }).or_insert(now);
        let next = now.max(*time) + self.interval;
        if next - now > self.interval * self.burst {
            return Err(Failure::new(
                StatusCode::TOO_MANY_REQUESTS,
                "this client sends too many requests",
            ));
        }
        *time = next;
        Ok(())
    }
}

impl Places {
    pub(super) fn new(most: u32) -> Rc<Self> {
        Rc::new(Self { most, taken: RefCell::default() })
    }

    pub(super) fn take(self: &Rc<Self>, client: IpAddr) -> Result<Place, Failure> {
        let (customer, mut taken) = (customer(client), self.taken.borrow_mut());
        if taken.get(&customer).copied().unwrap_or(0) >= self.most {
            return Err(Failure::new(
                StatusCode::TOO_MANY_REQUESTS,
                "this client has too many open requests",
            ));
        }
        *taken.entry(customer).or_default() += 1;
        Ok(Place { places: self.clone(), customer })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.places.taken.borrow_mut().entry(self.customer) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}
