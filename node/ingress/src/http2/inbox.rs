//! The body of a received stream. Its frames are copied together as they come, and the sender's window opens only
//! when the bytes are passed on.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use h2::{FlowControl, RecvStream};
use http::HeaderMap;
use http::header::CONTENT_LENGTH;
use hyper::body::{Frame, SizeHint};

/// Small frames are joined up to the usual size of a large one.
const PART_BYTES: usize = 16 << 10;

pub(crate) struct Inbox {
    state: Rc<RefCell<State>>,
    flow: FlowControl,
    /// The bytes that are still to be passed on, if the sender has announced them. h2 holds the sender to it.
    remaining: Option<u64>,
}

#[derive(Default)]
struct State {
    parts: VecDeque<Vec<u8>>,
    /// What follows the parts: trailers, or an error.
    last: Option<Result<HeaderMap, h2::Error>>,
    has_ended: bool,
    reader: Option<Waker>,
}

/// The body, and the work that fills it. That work must run whether or not the body is read.
pub(crate) fn receive(
    mut stream: RecvStream,
    headers: &HeaderMap,
) -> (Inbox, impl Future<Output = ()> + use<>) {
    let has_ended = stream.is_end_stream();
    let announced = || headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok();
    let remaining = if has_ended { Some(0) } else { announced() };
    let state = Rc::new(RefCell::new(State { has_ended, ..State::default() }));
    let (weak, flow) = (Rc::downgrade(&state), stream.flow_control().clone());
    (Inbox { state, flow, remaining }, poll_fn(move |context| fill(&mut stream, &weak, context)))
}

fn fill(
    stream: &mut RecvStream,
    state: &Weak<RefCell<State>>,
    context: &mut Context<'_>,
) -> Poll<()> {
    let Some(state) = state.upgrade() else { return Poll::Ready(()) };
    let mut state = state.borrow_mut();
    while !state.has_ended {
        match ready!(stream.poll_data(context)) {
            Some(Ok(data)) => {
                match state.parts.back_mut().filter(|part| part.len() + data.len() <= PART_BYTES) {
                    Some(part) => part.extend_from_slice(&data),
                    None => state.parts.extend((!data.is_empty()).then(|| data.to_vec())),
                }
                state.has_ended = stream.is_end_stream();
            }
            Some(Err(error)) => (state.last, state.has_ended) = (Some(Err(error)), true),
            None => {
                (state.last, state.has_ended) =
                    (ready!(stream.poll_trailers(context)).transpose(), true)
            }
        }
        state.reader.take().into_iter().for_each(Waker::wake);
    }
    Poll::Ready(())
}

impl Inbox {
    pub(crate) fn poll_frame(
        &mut self,
        context: &Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let mut state = self.state.borrow_mut();
        if let Some(part) = state.parts.pop_front() {
            // It fails only if the stream has ended.
            drop(self.flow.release_capacity(part.len()));
            self.remaining = self.remaining.map(|bytes| bytes.saturating_sub(part.len() as u64));
            return Poll::Ready(Some(Ok(Frame::data(part.into()))));
        }
        if state.has_ended {
            return Poll::Ready(state.last.take().map(|last| last.map(Frame::trailers)));
        }
        state.reader = Some(context.waker().clone());
        Poll::Pending
    }

    pub(crate) fn is_end_stream(&self) -> bool {
        let state = self.state.borrow();
        state.has_ended && state.parts.is_empty() && state.last.is_none()
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        self.remaining.map(SizeHint::with_exact).unwrap_or_default()
    }
}
