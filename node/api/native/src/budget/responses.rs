//! Counts the bytes of responses until their connections have written them. Documents and streams of all APIs pass
//! here.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use axum::body::{Body, BodyDataStream};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream};
use hyper::body::{Body as _, Frame, SizeHint};
use swarm_runtime::process::allocator::Allocator;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};

use super::pace::Paced;
use super::request::{Budget, FREE_BYTES, PATIENCE, RECHECK};
use super::shares::Share;

/// When the unsent bytes have fallen by this much, free memory returns to the kernel.
const TRIM_BYTES: usize = 4 << 20;

/// The most unsent bytes since memory last returned. Like the allocator, it belongs to the process.
static PEAK: AtomicUsize = AtomicUsize::new(0);

impl Budget {
    /// Counts the memory of a large document or of a stream's pieces until they are sent, and the time for each
    /// piece. Only a read can be refused this late.
    pub(crate) fn respond(self: Arc<Self>, is_read: bool, response: Response) -> Response {
        let Some(share) = self.limited.clone() else { return response };
        let size = response.body().size_hint().exact();
        if size.is_some_and(|it| it <= FREE_BYTES as u64) {
            return response;
        }
        if is_read && let Err(error) = self.check_unsent() {
            return error.into_response();
        }
        let counted = response.map(|body| match size {
            Some(_) => Body::new(Document { body, share: share.clone() }),
            None => {
                let (rest, turn) = (body.into_data_stream(), Arc::new(Semaphore::new(1)));
                let next = move |pieces: Pieces| self.clone().run(pieces.next().boxed());
                let pieces = Pieces { rest, share: share.clone(), turn, congested_since: None };
                Body::from_stream(stream::unfold(pieces, next))
            }
        });
        counted.map(|body| Paced::body(body, share))
    }
}

/// A body whose bytes count as unsent.
struct Document {
    body: Body,
    share: Arc<Share>,
}

impl hyper::body::Body for Document {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        polled.map_ok(|frame| frame.map_data(|bytes| Unsent::count(bytes, &self.share, None)))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A stream with one unsent piece at a time. While its party is congested, it waits. After [`PATIENCE`], it goes
/// on with small pieces, and breaks at a large one, so that its client asks again and learns the reason.
struct Pieces {
    rest: BodyDataStream,
    share: Arc<Share>,
    /// Held by the unsent piece.
    turn: Arc<Semaphore>,
    congested_since: Option<Instant>,
}

impl Pieces {
    async fn next(mut self) -> Option<(Result<Bytes, axum::Error>, Self)> {
        let turn = self.turn.clone().acquire_owned().await.ok();
        let piece = loop {
            // One change wakes many idle streams, so each poll checks again.
            let polled = poll_fn(|context| match self.must_wait() {
                true => Poll::Ready(None),
                false => self.rest.poll_next_unpin(context).map(Some),
            });
            match polled.await {
                Some(piece) => break piece?,
                None => sleep(RECHECK).await,
            }
        };
        let piece = piece.and_then(|bytes| match self.congested_since {
            Some(_) if bytes.len() > FREE_BYTES => {
                Err(axum::Error::new("the caller has too many unread responses"))
            }
            Some(_) | None => Ok(Unsent::count(bytes, &self.share, turn)),
        });
        Some((piece, self))
    }

    fn must_wait(&mut self) -> bool {
        let since = || self.congested_since.unwrap_or_else(Instant::now);
        self.congested_since = self.share.is_congested().then(since);
        self.congested_since.is_some_and(|it| it.elapsed() < PATIENCE)
    }
}

/// The connection drops this when it has written the bytes.
struct Unsent {
    bytes: Bytes,
    _counted: Counted,
    _turn: Option<OwnedSemaphorePermit>,
}

impl Unsent {
    fn count(bytes: Bytes, share: &Arc<Share>, _turn: Option<OwnedSemaphorePermit>) -> Bytes {
        Bytes::from_owner(Self { _counted: Counted::new(bytes.len(), share), bytes, _turn })
    }
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Bytes that count as unsent until this is dropped.
pub(super) struct Counted {
    size: usize,
    share: Arc<Share>,
}

impl Counted {
    pub(super) fn new(size: usize, share: &Arc<Share>) -> Self {
        let [_own, all] = share.unsent.each_ref().map(|it| it.fetch_add(size, Relaxed));
        PEAK.fetch_max(all + size, Relaxed);
        Self { size, share: share.clone() }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let size = self.size;
        let [_own, all] = self.share.unsent.each_ref().map(|it| it.fetch_sub(size, Relaxed) - size);
        if PEAK.load(Relaxed) > all + TRIM_BYTES
            && let Ok(runtime) = Handle::try_current()
        {
            PEAK.store(all, Relaxed);
            runtime.spawn_blocking(Allocator::trim);
        }
    }
}
