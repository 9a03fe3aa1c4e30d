//! An open request: it holds the request's memory, and writes its line in the access log however it ends.

use std::fmt::Write as _;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HOST, RETRY_AFTER};
use http::{HeaderValue, Request, StatusCode};
use hyper::body::{Frame, SizeHint};
use tokio::time::Instant;

use super::peer::Peer;
use crate::body::{Body, Failure, Response, answer};
use crate::filters::{Chain, Marks, Place};
use crate::headers::REQUEST_ID;
use crate::memory::Charge;
use crate::report::{CLIENT_LEFT, Entry};
use crate::router::Route;
use crate::tasks::Attempts;

/// Maximum length of the method, the host and the path in the log.
const TEXT_MAX: usize = 120;

pub(super) struct Record {
    peer: Rc<Peer>,
    pub(super) began: Instant,
    pub(super) entry: Entry,
    pub(super) route: Option<Rc<Route>>,
    pub(super) task: Attempts,
    /// What the route's filters add to any response.
    pub(super) marks: Option<(Rc<Chain>, Marks)>,
    pub(super) place: Option<Place>,
    charges: Vec<Charge>,
}

struct Followed {
    body: Body,
    record: Record,
}

impl Record {
    pub(super) fn new<B>(peer: Rc<Peer>, request: &Request<B>) -> Self {
        let header = || request.headers().get(HOST).and_then(|host| host.to_str().ok());
        let host = request.uri().host().or_else(header).unwrap_or_default();
        let mut text = String::new();
        for part in [request.method().as_str(), " ", host, request.uri().path()] {
            let part = &part[..part.floor_char_boundary(TEXT_MAX)];
            if part.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
                text.push_str(part);
            } else {
                write!(text, "{}", part.escape_default()).expect("a string takes all text");
            }
        }
        let entry = Entry {
            id: rand::random(),
            client: peer.address,
            request: text,
            route: None,
            task: None,
            status: CLIENT_LEFT,
            reason: None,
            duration_us: 0,
            sent_bytes: 0,
        };
        let (route, task, marks, place, charges) = Default::default();
        Self { peer, began: Instant::now(), entry, route, task, marks, place, charges }
    }

    pub(super) fn id(&self) -> HeaderValue {
        HeaderValue::try_from(format!("{:016x}", self.entry.id)).expect("is ASCII")
    }

    /// Takes memory until the request ends; `None` if there is none.
    pub(super) fn charge(&mut self, bytes: usize) -> Option<()> {
        self.peer.account.charge(bytes).map(|charge| self.charges.push(charge))
    }

    /// Hands the request over to a tunnel, which needs less memory.
    pub(super) fn detach(&mut self, bytes: usize) -> Option<(Charge, Option<Place>)> {
        self.peer.account.charge(bytes).map(|charge| (charge, self.place.take()))
    }

    /// The proxy's own answer.
    pub(super) fn refuse(&mut self, failure: &Failure) -> Response {
        self.entry.reason = Some(failure.reason().into_owned());
        let (status, id) = (failure.status, self.entry.id);
        let text = format!("{status}: {failure} (request {id:016x})\n");
        let mut response = answer(status, text);
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.insert(REQUEST_ID, self.id());
        if [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE].contains(&status) {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }

    pub(super) fn decorate(&mut self, response: &mut Response) {
        if let Some((chain, marks)) = self.marks.take() {
            chain.decorate(marks, response.headers_mut());
        }
    }

    /// Ends the request with the body of its response.
    pub(super) fn follow(mut self, response: Response) -> Response {
        self.entry.status = response.status().as_u16();
        response.map(|body| -> Body { Box::pin(Followed { body, record: self }) })
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let (now, entry) = (Instant::now(), &mut self.entry);
        entry.duration_us = (now - self.began).as_micros().try_into().unwrap_or(u64::MAX);
        entry.route = self.route.as_ref().map(|route| route.name.clone());
        entry.task = self.task.as_ref().map(|(_, target)| target.task.address);
        match (&self.task, &self.route) {
            (Some((group, _)), _) => group.counters.borrow_mut().add(entry),
            (None, Some(route)) => route.backends.unsent.borrow_mut().add(entry),
            (None, None) => {}
        }
        if entry.status == CLIENT_LEFT && self.route.is_some() {
            self.peer.abandon();
        }
        let (request, route, reason) =
            (std::mem::take(&mut entry.request), entry.route.take(), entry.reason.take());
        self.peer.site.log.borrow_mut().push(now, Entry { request, route, reason, ..*entry });
    }
}

impl hyper::body::Body for Followed {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let frame = ready!(self.body.as_mut().poll_frame(context));
        let entry = &mut self.record.entry;
        match &frame {
            Some(Ok(frame)) => {
                entry.sent_bytes += frame.data_ref().map_or(0, |data| data.len() as u64)
            }
            Some(Err(failure)) => entry.reason = Some(failure.reason().into_owned()),
            None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
