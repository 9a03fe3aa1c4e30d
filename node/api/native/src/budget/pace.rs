//! Spreads the responses of a party over time. The threads of the cluster encrypt and copy them, so a few hundred
//! large ones at once would keep those threads for seconds.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};

use super::shares::Share;

/// A connection writes this much in a fraction of a millisecond.
const SLICE_BYTES: usize = 64 << 10;
/// 100 MB a second.
const BYTE_COST: Duration = Duration::from_nanos(10);
/// A slice may leave this early, because timers are coarser than slices.
const SLACK: Duration = Duration::from_millis(2);

/// A body that is sent in slices, each in its turn among those of the party.
pub(super) struct Paced {
    body: Body,
    share: Arc<Share>,
    /// What remains of the current frame.
    rest: Bytes,
    /// The wait for the next slice, once it has a turn.
    turn: Option<Pin<Box<Sleep>>>,
}

impl Paced {
    pub(super) fn body(body: Body, share: Arc<Share>) -> Body {
        Body::new(Self { body, share, rest: Bytes::new(), turn: None })
    }

    fn slice_time(&self) -> Duration {
        BYTE_COST * u32::try_from(self.rest.len().min(SLICE_BYTES)).expect("a slice is small")
    }
}

impl Drop for Paced {
    /// Clients that leave at once would book turns faster than they pass.
    fn drop(&mut self) {
        if self.turn.is_some() {
            self.share.cancel_send_turn(self.slice_time());
        }
    }
}

impl hyper::body::Body for Paced {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)?).map(Frame::into_data) {
                Some(Ok(bytes)) => self.rest = bytes,
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None => return Poll::Ready(None),
            }
        }

        if self.turn.is_none() {
            let start = self.share.send_turn(self.slice_time());
            let is_early = start > Instant::now() + SLACK;
            self.turn = is_early.then(|| Box::pin(sleep_until(start - SLACK)));
        }
        if let Some(turn) = &mut self.turn {
            ready!(turn.as_mut().poll(context));
            self.turn = None;
        }

        // An empty remainder would keep the frame in memory, and counted as unsent.
        let slice = match self.rest.len() {
            ..=SLICE_BYTES => std::mem::take(&mut self.rest),
            _ => self.rest.split_to(SLICE_BYTES),
        };
        Poll::Ready(Some(Ok(Frame::data(slice))))
    }

    fn size_hint(&self) -> SizeHint {
        let size = self.body.size_hint().exact();
        size.map_or_else(SizeHint::new, |it| SizeHint::with_exact(it + self.rest.len() as u64))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use http_body_util::BodyExt as _;

    use super::super::shares::Shares;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_large_frame_leaves_in_slices() {
        let share = Shares::default().of(Some("a".to_owned()));
        let mut body = Paced::body(Body::from(vec![0; 2 * SLICE_BYTES + 1]), share);
        let mut sizes = Vec::new();
        while let Some(frame) = body.frame().await {
            sizes.push(frame.unwrap().into_data().unwrap().len());
        }
        assert_eq!(sizes, [SLICE_BYTES, SLICE_BYTES, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn responses_that_are_abandoned_in_the_queue_delay_no_later_one() {
        let share = Shares::default().of(Some("a".to_owned()));
        let response = || Paced::body(Body::from(vec![0; SLICE_BYTES]), share.clone());
        let sent = (0..1000).filter_map(|_| response().frame().now_or_never()).count();
        assert_eq!(sent, 4);
        let began = Instant::now();
        assert_eq!(response().collect().await.unwrap().to_bytes().len(), SLICE_BYTES);
        assert!(began.elapsed() <= SLACK, "{:?}", began.elapsed());
    }
}
