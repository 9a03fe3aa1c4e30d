//! Asks the mirrors and the registry for the same thing, so that a mirror that hangs does not block a pull.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::sleep;

use super::Job;
use crate::Error;
use crate::registry::Session;

/// The share of the patience after which the next place is asked as well: 2 s by default.
const HEAD_START_DIVISOR: u32 = 15;

impl Job<'_> {
    /// The indexes of all places: the mirrors, then the registry.
    pub(super) fn all_places(&self) -> Vec<usize> {
        (0..self.places.len()).collect()
    }

    pub(super) fn is_registry(&self, place: usize) -> bool {
        place + 1 == self.places.len()
    }

    /// Asks the places in `order`, which must not be empty. The next one is asked when a request fails or takes
    /// long. A slow request continues, because the registry may be unreachable at a site with a mirror.
    ///
    /// Returns the first successful answer and its place. If all places fail, prefers the registry's error.
    ///
    /// # Cancel safety
    /// Dropping the future ends all requests.
    pub(super) async fn ask_places<'a, T: Send + 'a>(
        &'a self,
        order: Vec<usize>,
        ask: impl Fn(&'a Session) -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<(usize, T), Error> {
        let (mut asked, mut rest, mut failure) = (FuturesUnordered::new(), order.into_iter(), None);
        let mut newest = 0;
        loop {
            if let Some(place) = rest.next() {
                asked.push(ask(&self.places[place]).map(move |answer| (place, answer)).boxed());
                newest = place;
            }
            let ended = tokio::select! {
                biased;
                ended = asked.next() => ended,
                () = sleep(self.head_start(newest)), if rest.len() > 0 => {
                    self.note_slow(newest);
                    continue;
                }
            };
            match ended {
                Some((place, Ok(answer))) => return Ok((place, answer)),
                Some((place, Err(error))) if self.is_registry(place) => failure = Some(error),
                Some((place, Err(error))) => {
                    let mirror = &self.places[place].registry;
                    tracing::info!(mirror, %error, "a request to a mirror failed");
                    failure.get_or_insert(error);
                }
                None => return Err(failure.expect("at least one place was asked")),
            }
        }
    }

    /// A mirror delays a pull only once.
    fn head_start(&self, place: usize) -> Duration {
        if place < self.slow_mirrors.load(Ordering::Relaxed) {
            return Duration::ZERO;
        }
        self.images.settings().registries.patience / HEAD_START_DIVISOR
    }

    fn note_slow(&self, place: usize) {
        if !self.is_registry(place)
            && self.slow_mirrors.fetch_max(place + 1, Ordering::Relaxed) <= place
        {
            let mirror = &self.places[place].registry;
            tracing::info!(mirror, "a mirror is slow or does not answer");
        }
    }
}
