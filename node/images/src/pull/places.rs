//! Asks the mirrors and the registry for the same thing, so that a mirror that hangs does not block a pull.

use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::sleep;

use super::Job;
use crate::Error;
use crate::registry::Session;

/// The share of the patience after which the next place is asked as well: 2 s by default.
const HEAD_START_DIVISOR: u32 = 15;

impl Job<'_> {
    /// Asks the places in order, beginning at the index `first`. The next one is asked when a request fails or
    /// takes long. A slow request continues, because the registry may be unreachable at a site with a mirror.
    ///
    /// Returns the first answer and the index of its place. If all places fail, returns the registry's error.
    pub(super) async fn ask_places<'a, T: Send + 'a>(
        &'a self,
        first: usize,
        ask: impl Fn(&'a Session) -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<(usize, T), Error> {
        let head_start = self.images.settings().registries.patience / HEAD_START_DIVISOR;
        let (mut asked, mut next, mut of_registry) = (FuturesUnordered::new(), first, None);
        loop {
            if let Some(place) = self.places.get(next) {
                let index = next;
                asked.push(ask(place).map(move |answer| (index, answer)).boxed());
                next += 1;
            }
            let ended = tokio::select! {
                biased;
                ended = asked.next() => ended,
                () = sleep(head_start), if next < self.places.len() => {
                    let mirror = &self.places[next - 1].registry;
                    tracing::info!(mirror, "the mirror is slow or does not answer");
                    continue;
                }
            };
            match ended {
                Some((index, Ok(answer))) => return Ok((index, answer)),
                Some((index, Err(error))) if index + 1 == self.places.len() => {
                    of_registry = Some(error)
                }
                Some((_mirror, Err(error))) => {
                    tracing::info!(%error, "a request to a mirror failed")
                }
                None => return Err(of_registry.expect("the registry is the last of the places")),
            }
        }
    }
}
