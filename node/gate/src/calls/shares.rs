//! Limits the open requests and the writes of one client: a user, or all service accounts of a namespace.
//! Administrators and the users of the socket have no limits.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};

use crate::Pass;

/// Open requests, streams and sessions of one client.
const OPEN_MAX: usize = 128;
/// Open watches of one client, in addition. A controller keeps one for each kind that it reads.
const WATCHES_MAX: usize = 384;
/// A client makes 50 writes a second, after a burst of 250.
const WRITE_COST: Duration = Duration::from_millis(20);
const BURST: Duration = Duration::from_secs(5);

#[derive(Default)]
struct Shares(Mutex<BTreeMap<String, Share>>);

struct Share {
    open: Arc<Semaphore>,
    watches: Arc<Semaphore>,
    /// When the writes so far would have been made at the steady rate.
    due: Instant,
}

/// Counts a request as open until it is dropped.
#[derive(Debug)]
pub struct Seat(#[expect(dead_code, reason = "dropping is its use")] OwnedSemaphorePermit);

impl Pass {
    /// The clients that share the caller's part of the node's memory and threads; `None` if it has no limits.
    pub fn party(&self) -> Option<String> {
        let client = self.client()?;
        Some(match self.rights().home_tenant() {
            Some(tenant) => format!("the tenant {tenant}"),
            None if self.rights().is_empty() => "the group of accounts without grants".to_owned(),
            None => client,
        })
    }

    fn client(&self) -> Option<String> {
        if !self.caller().is_named() || self.rights().is_admin() {
            return None;
        }
        let mut name = self.caller().to_string();
        name.truncate(name.find('/').unwrap_or(name.len()));
        Some(name)
    }

    fn share<T>(&self, act: impl FnOnce(&mut Share, Instant) -> T) -> Option<T> {
        let (client, shares, now) = (self.client()?, self.shared::<Shares>(), Instant::now());
        let mut all = shares.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !all.contains_key(&client) {
            all.retain(|_, it| {
                it.due > now
                    || it.open.available_permits() < OPEN_MAX
                    || it.watches.available_permits() < WATCHES_MAX
            });
        }
        let new = || Share {
            open: Arc::new(Semaphore::new(OPEN_MAX)),
            watches: Arc::new(Semaphore::new(WATCHES_MAX)),
            due: now,
        };
        Some(act(all.entry(client).or_insert_with(new), now))
    }

    /// A seat for a request, unless the caller has no limit.
    ///
    /// # Errors
    /// The reason, if the caller has too many open requests.
    pub fn seat(&self) -> Result<Option<Seat>, String> {
        let seat =
            self.share(|share, _| share.open.clone().try_acquire_owned().map(Seat)).transpose();
        seat.map_err(|_full| {
            format!("{} has {OPEN_MAX} open requests and streams: close some", self.caller())
        })
    }

    /// Like [`Self::seat`], for a watch.
    ///
    /// # Errors
    /// The reason, if the caller has too many watches.
    pub fn watch_seat(&self) -> Result<Option<Seat>, String> {
        let seat = self.share(|share, _| share.watches.clone().try_acquire_owned().map(Seat));
        seat.transpose().map_err(|_full| {
            format!("{} has {WATCHES_MAX} open watches: close some", self.caller())
        })
    }

    /// Waits until the caller may write. The limit of open requests bounds the queue.
    pub(crate) async fn pace(&self) {
        let longest = BURST + WRITE_COST * u32::try_from(OPEN_MAX).unwrap_or(u32::MAX);
        let wait = self.share(|share, now| {
            share.due = share.due.clamp(now, now + longest) + WRITE_COST;
            (share.due - now).saturating_sub(BURST)
        });
        if let Some(wait) = wait.filter(|it| !it.is_zero()) {
            sleep(wait).await;
        }
    }
}
