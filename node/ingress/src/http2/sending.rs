//! Sends a body on a stream, never more than the receiver's window takes.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use bytes::Buf as _;
use h2::{Reason, SendStream};
use hyper::body::Body;

use crate::body::{Part, Progress};

/// Ends with the body or with the stream. A body that fails resets the stream.
pub(crate) async fn send<B>(mut stream: SendStream<Part>, body: B, progress: &Progress)
where
    B: Body<Data: Into<Part>> + Unpin,
{
    if send_all(&mut stream, body, progress).await.is_none() {
        stream.send_reset(Reason::INTERNAL_ERROR);
    }
}

async fn send_all<B>(stream: &mut SendStream<Part>, mut body: B, progress: &Progress) -> Option<()>
where
    B: Body<Data: Into<Part>> + Unpin,
{
    loop {
        let next = poll_fn(|context| match stream.poll_reset(context) {
            Poll::Ready(_) => Poll::Ready(None),
            Poll::Pending => Pin::new(&mut body).poll_frame(context).map(Some),
        });
        let Some(frame) = next.await?.transpose().ok()? else {
            return stream.send_data(Part::default(), true).ok();
        };
        let mut part: Part = match frame.into_data() {
            Ok(data) => data.into(),
            Err(other) => return stream.send_trailers(other.into_trailers().ok()?).ok(),
        };
        while part.has_remaining() {
            stream.reserve_capacity(part.remaining());
            while stream.capacity() == 0 {
                poll_fn(|context| stream.poll_capacity(context)).await?.ok()?;
                progress.advance();
            }
            let piece = part.split_to(stream.capacity().min(part.remaining()));
            let is_last = !part.has_remaining() && body.is_end_stream();
            stream.send_data(piece, is_last).ok()?;
            if is_last {
                return Some(());
            }
        }
    }
}
