//! The body of a request on its way to a task. Its beginning is kept, so that another task can get it again.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http::StatusCode;
use hyper::body::{Body, Frame, SizeHint};

use crate::body::{Failure, Progress, Received};

/// Maximum size of a body that can be sent again.
pub(crate) const KEPT_BYTES: usize = 64 << 10;

const TOO_LARGE: Failure =
    Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "the body is larger than this route allows");

/// A client's body; `Upload::default()` if there is none.
#[derive(Default)]
pub(crate) struct Upload(Option<Rc<RefCell<Source>>>);

struct Source {
    /// `None` after the end.
    rest: Option<Received>,
    length: Option<u64>,
    read: u64,
    limit: u64,
    /// All that was read; `None` if that is too much.
    kept: Option<BytesMut>,
    /// Only the reader with this number may read.
    reader: u8,
    /// Whether that reader waits for the client.
    is_awaited: bool,
    failure: Option<Failure>,
    progress: Rc<Progress>,
}

/// The body for one task. The trailers of a request are dropped, because no filter has seen them.
#[derive(Default)]
pub(crate) struct Reader {
    source: Option<Rc<RefCell<Source>>>,
    number: u8,
    sent: u64,
}

impl Upload {
    pub(crate) fn new(
        body: Received,
        limit: Option<u64>,
        progress: &Rc<Progress>,
    ) -> Result<Self, Failure> {
        if body.is_end_stream() {
            return Ok(Self(None));
        }
        let (length, limit) = (body.size_hint().exact(), limit.unwrap_or(u64::MAX));
        if length.is_some_and(|length| length > limit) {
            return Err(TOO_LARGE);
        }
        Ok(Self(Some(Rc::new(RefCell::new(Source {
            rest: Some(body),
            length,
            read: 0,
            limit,
            kept: Some(BytesMut::new()),
            reader: 0,
            is_awaited: false,
            failure: None,
            progress: progress.clone(),
        })))))
    }

    /// The length, if the client has announced it.
    pub(crate) fn length(&self) -> Option<u64> {
        self.0.as_ref().map_or(Some(0), |source| source.borrow().length)
    }

    /// Reads from the beginning, and ends the earlier reader.
    pub(super) fn reader(&self) -> Reader {
        let Some(shared) = &self.0 else { return Reader::default() };
        let mut source = shared.borrow_mut();
        source.reader += 1;
        Reader { source: Some(shared.clone()), number: source.reader, sent: 0 }
    }

    pub(super) fn can_restart(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.borrow().kept.is_some())
    }

    /// Frees what was kept.
    pub(super) fn commit(&self) {
        if let Some(source) = &self.0 {
            source.borrow_mut().kept = None;
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.borrow().rest.is_none())
    }

    pub(super) fn waits_for_client(&self) -> bool {
        self.0.as_ref().is_some_and(|source| source.borrow().is_awaited)
    }

    /// What the client has done wrong.
    pub(super) fn failure(&self) -> Option<Failure> {
        self.0.as_ref()?.borrow().failure.clone()
    }
}

impl Source {
    fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Failure>> {
        let Some(rest) = &mut self.rest else { return Poll::Ready(Ok(None)) };
        self.is_awaited = true;
        let frame = ready!(Pin::new(&mut *rest).poll_frame(context)).transpose();
        self.is_awaited = false;

        let broken = Failure::bad_request("the body of the request is broken");
        let frame = frame.map_err(|error| broken.clone().because(&*error))?;
        let data = frame.and_then(|frame| frame.into_data().ok());
        let is_last = data.is_none() || rest.is_end_stream();
        self.read += data.as_ref().map_or(0, |data| data.len() as u64);
        if self.read > self.limit {
            return Poll::Ready(Err(TOO_LARGE));
        }
        // HTTP/2 can end a stream early without an error.
        if is_last && self.length.is_some_and(|length| length != self.read) {
            return Poll::Ready(Err(broken));
        }
        if is_last {
            self.rest = None;
        }

        if let Some(data) = data.as_ref().filter(|data| !data.is_empty()) {
            self.progress.advance();
            self.kept.take_if(|kept| kept.len() + data.len() > KEPT_BYTES);
            self.kept.iter_mut().for_each(|kept| kept.extend_from_slice(data));
        }
        Poll::Ready(Ok(data))
    }
}

impl Body for Reader {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let Self { source: Some(source), number, sent } = &mut *self else {
            return Poll::Ready(None);
        };
        let mut source = source.borrow_mut();
        let gone = Failure::new(StatusCode::BAD_GATEWAY, "the body of the request is gone");
        let data = if source.reader != *number {
            Err(gone)
        } else if *sent < source.read {
            source.kept.as_deref().map(|kept| Some(Bytes::copy_from_slice(kept))).ok_or(gone)
        } else {
            let data = ready!(source.poll_data(context));
            data.inspect_err(|failure| source.failure = Some(failure.clone()))
        };
        *sent = source.read;
        Poll::Ready(data.map(|data| data.map(Frame::data)).transpose())
    }

    fn is_end_stream(&self) -> bool {
        self.source
            .as_ref()
            .map(|source| source.borrow())
            .is_none_or(|source| source.rest.is_none() && source.read == self.sent)
    }

    fn size_hint(&self) -> SizeHint {
        let length = self.source.as_ref().map_or(Some(0), |source| source.borrow().length);
        length
            .map(|length| SizeHint::with_exact(length.saturating_sub(self.sent)))
            .unwrap_or_default()
    }
}
