//! Downloads one blob from any source, resuming an earlier attempt if there was one.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures::stream::StreamExt as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::in_flight::{Arrival, Step};
use super::partial_file::{self, End};
use super::serve::PART;
use super::{AT_ONCE, Chunks, Job, Progress, joined};
use crate::manifest::Descriptor;
use crate::{Digest, Error};

/// Maximum number of parts queued between the network and the disk.
const PARTS: usize = 32;
/// Maximum number of consecutive attempts without progress.
const TRIES_MAX: u32 = 4;
/// Delay before the first retry; it doubles with each retry.
const PAUSE: Duration = Duration::from_millis(250);

/// The position of a download.
struct At<'a> {
    digest: Digest,
    size: u64,
    done: u64,
    parts: &'a mpsc::Sender<Bytes>,
}

impl At<'_> {
    /// Whether the blob is complete, or the writer has stopped.
    fn is_over(&self) -> bool {
        self.done >= self.size || self.parts.is_closed()
    }
}

/// Whether the same request may succeed a moment later.
fn is_passing(error: &Error) -> bool {
    matches!(
        error,
        Error::Unreachable { .. } | Error::Busy { .. } | Error::Cut { .. } | Error::Registry { .. }
    )
}

impl Job<'_> {
    fn tell(&self, digest: Digest, done: u64, size: u64) {
        if let Some(progress) = &self.how.progress {
            progress(Progress { digest, done, size });
        }
    }

    /// Downloads a blob, or waits for another pull that is downloading it.
    pub(super) async fn blob(&self, what: &'static str, wanted: &Descriptor) -> Result<(), Error> {
        let (digest, size) = (wanted.digest, wanted.size);
        let arrival = self.images.arrivals().of(digest);
        let mut step = arrival.step.subscribe();
        let _turn = loop {
            tokio::select! {
                biased;
                turn = arrival.turn.lock() => break turn,
                _changed = step.changed() => {
                    if let Step::Growing(done) = *step.borrow_and_update() {
                        self.tell(digest, done, size);
                    }
                }
            }
        };
        if self.images.blobs().size(digest).is_some() || Box::pin(self.patch(wanted)).await? {
            arrival.step.send_replace(Step::Whole);
            self.tell(digest, size, size);
            return Ok(());
        }
        // The first attempt may use data from other nodes, or a partial file from before a power cut. If that data
        // is damaged, the second attempt downloads the whole blob from the registry.
        for may_ask_others in [true, false] {
            match self.download(&arrival, (digest, size), may_ask_others).await? {
                None => return Ok(()),
                Some(found) if may_ask_others => {
                    tracing::warn!(%digest, %found, "a layer does not match its digest: downloading it again");
                }
                Some(found) if self.how.upstream.is_some() => {
                    return Err(Error::Mismatch { what, expected: digest, found });
                }
                Some(found) => {
                    let registry = self.name.registry().to_owned();
                    return Err(Error::WrongContent { registry, what, expected: digest, found });
                }
            }
        }
        Ok(())
    }

    /// Makes one download attempt. If the content does not match the expected digest, returns the content's actual
    /// digest.
    pub(super) async fn download(
        &self,
        arrival: &Arc<Arrival>,
        (digest, size): (Digest, u64),
        may_ask_others: bool,
    ) -> Result<Option<Digest>, Error> {
        let (begin, begun) = oneshot::channel();
        let (parts, to_write) = mpsc::channel(PARTS);
        let writer = {
            let (images, arrival) = (self.images.clone(), arrival.clone());
            let work = move || {
                partial_file::write(images.blobs(), (digest, size), begin, to_write, &arrival.step)
            };
            tokio::task::spawn_blocking(work)
        };
        let fetched = match begun.await {
            Ok(done) => {
                let mut at = At { digest, size, done, parts: &parts };
                self.fetch(&mut at, may_ask_others).await
            }
            // The writer could not open the file. Its error is returned below.
            Err(_writer_ended) => Ok(()),
        };
        drop(parts);
        match joined(writer).await? {
            End::Whole => Ok(None),
            End::Other(found) => Ok(Some(found)),
            End::Partial(done) => {
                let registry = self.name.registry().to_owned();
                let why = "the download ended early".to_owned();
                fetched.and(Err(Error::Cut { registry, digest, done, size, why }))
            }
        }
    }

    async fn fetch(&self, at: &mut At<'_>, may_ask_others: bool) -> Result<(), Error> {
        let patience = self.images.settings().registries.patience;
        if may_ask_others && !self.how.sources.is_empty() {
            for source in self.others(at.digest).await {
                let read = source.read(at.digest, at.done).await.map_err(|error| error.to_string());
                // The downloads of a pull share the link.
                let link = source.link_time(AT_ONCE * PART);
                let fed = match read {
                    Ok(chunks) => self.feed(chunks, at.done, at, patience / 4 + link).await,
                    Err(why) => Err(why),
                };
                if let Err(why) = fed {
                    tracing::debug!(digest = %at.digest, source = source.name(), why, "another node did not \
                        send the whole layer");
                }
                if at.is_over() {
                    return Ok(());
                }
            }
        }
        let mut order = self.all_places();
        if let Some(upstream) = &self.how.upstream {
            order.retain(|place| may_ask_others && !self.is_registry(*place));
            let _logged = Box::pin(self.fetch_from_places(at, order)).await;
            if at.is_over() {
                return Ok(());
            }
            let chunks = upstream.read(at.digest, at.done).await;
            let chunks = chunks.map_err(|why| Error::Upstream { why: why.to_string() })?;
            let fed = self.feed(chunks, at.done, at, patience).await;
            return fed.map_err(|why| Error::Upstream { why });
        }
        if !may_ask_others {
            // The wrong content may have come from a mirror.
            order.reverse();
        }
        let mut tries = 0;
        loop {
            let before = at.done;
            let last = self.fetch_from_places(at, order.clone()).await.err();
            if at.is_over() {
                return Ok(());
            }
            tries = if at.done > before { 0 } else { tries + 1 };
            match last {
                Some(error) if tries >= TRIES_MAX || !is_passing(&error) => return Err(error),
                Some(error) => self.how.on_retry.iter().for_each(|tell| tell(&error)),
                None => {}
            }
            sleep(PAUSE * 2u32.pow(tries)).await;
        }
    }

    /// Reads from the places in `order` until the blob is complete, from each at most once. If it stays
    /// incomplete, returns the registry's error.
    async fn fetch_from_places(&self, at: &mut At<'_>, mut order: Vec<usize>) -> Result<(), Error> {
        let patience = self.images.settings().registries.patience;
        let (digest, mut of_registry) = (at.digest, None);
        while !order.is_empty() && !at.is_over() {
            let done = at.done;
            let asked = self.ask_places(order.clone(), |place| Box::pin(place.blob(digest, done)));
            let (place, (start, body)) = match asked.await {
                Ok(answer) => answer,
                Err(error) => return of_registry.unwrap_or(Err(error)),
            };
            let fed = self.feed(body.into_chunks(), start, at, patience).await;
            order.retain(|other| *other != place);
            if self.is_registry(place) {
                let registry = self.places[place].registry.clone();
                let (done, size) = (at.done, at.size);
                of_registry =
                    Some(fed.map_err(|why| Error::Cut { registry, digest, done, size, why }));
            }
        }
        of_registry.unwrap_or(Ok(()))
    }

    /// Passes data that begins at byte `start` to the disk, skipping the part that is already stored.
    async fn feed(
        &self,
        mut chunks: Chunks,
        start: u64,
        at: &mut At<'_>,
        patience: Duration,
    ) -> Result<(), String> {
        let mut known = at.done - start;
        while !at.is_over() {
            let next = timeout(patience, chunks.next()).await;
            let next =
                next.map_err(|_late| format!("no data received for {} s", patience.as_secs_f32()))?;
            let part = next.ok_or_else(|| "the connection ended early".to_owned())?;
            let mut part = part.map_err(|error| error.to_string())?;
            let there = usize::try_from(known).unwrap_or(usize::MAX).min(part.len());
            part.advance(there);
            known -= there as u64;
            part.truncate(usize::try_from(at.size - at.done).unwrap_or(usize::MAX));
            if part.is_empty() {
                continue;
            }
            let count = part.len() as u64;
            if at.parts.send(part).await.is_err() {
                return Ok(());
            }
            at.done += count;
            self.tell(at.digest, at.done, at.size);
        }
        Ok(())
    }
}
