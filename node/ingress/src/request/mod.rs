//! The way of one request: its checks, its route, its filters, its task, and its line in the access log.

mod intake;
mod peer;
mod record;
mod tunnel;

use std::rc::Rc;
use std::time::Duration;

use http::header::{CONNECTION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Request, StatusCode, Version};
use hyper::body::Body as _;

use self::intake::Intake;
pub(crate) use self::peer::{Peer, STREAMS_MAX};
use self::record::{Followed, Record};
use crate::body::{Body, Failure, Received, Response, answer};
use crate::filters::{self, Chain, Verdict, Visit};
use crate::headers;
use crate::matcher::Question;
use crate::memory::{REQUEST_BYTES, WINDOW_BYTES};
use crate::router::Route;
use crate::site::Compiled;
use crate::tasks::{self, Preference, Upload};

/// The path below which a certificate authority asks for its challenge.
const CHALLENGES: &str = "/.well-known/acme-challenge/";

const BUSY: Failure = Failure::new(StatusCode::SERVICE_UNAVAILABLE, "the proxy is overloaded");

/// Answers a request.
pub(crate) async fn respond(
    peer: Rc<Peer>,
    request: Request<Received>,
) -> http::Response<Followed> {
    let mut record = Record::new(peer.clone(), &request);
    let is_http2 = request.version() == Version::HTTP_2;
    let mut must_close = false;

    let mut response = handle(&peer, request, &mut record).await.unwrap_or_else(|failure| {
        must_close |= failure.status == StatusCode::BAD_REQUEST;
        record.refuse(&failure)
    });
    record.decorate(&mut response);
    must_close |= peer.site.draining.is_cancelled();
    if must_close && !is_http2 && response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    record.follow(response)
}

async fn handle(
    peer: &Rc<Peer>,
    request: Request<Received>,
    record: &mut Record,
) -> Result<Response, Failure> {
    let (mut head, body) = request.into_parts();
    let table = peer.site.table();
    let intake = Intake::new(peer, &table.settings, &mut head, body.is_end_stream())?;
    record.entry.client = intake.client;
    if let Some(token) = head.uri.path().strip_prefix(CHALLENGES)
        && let Some(found) = table.challenges.get(&(intake.host.clone(), token.to_owned()))
    {
        return Ok(answer(StatusCode::OK, found.clone()));
    }
    let route = find_route(peer, &table, &intake, &head)?;
    record.route = Some(route.clone());
    let chain = route.chain.clone().map_err(|error| {
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, "the route has a fault").because(&error)
    })?;

    let surcharge = route.backends.surcharge().max(route.authoriser.surcharge());
    record.charge(&route.shares, REQUEST_BYTES + upload_bytes(&body) + surcharge).ok_or(BUSY)?;

    let (timeouts, progress) = (table.settings.timeouts, record.progress.clone());
    let visit = Visit {
        client: intake.client,
        scheme: intake.scheme,
        host: &intake.host,
        https_port: table.settings.https_port,
        has_trusted_certificate: table.certificates.is_trusted(&intake.host),
        matcher: &route.matcher,
        authoriser: &route.authoriser,
        progress: &progress,
        timeouts: &timeouts,
    };
    // An open request must not keep old tables in memory.
    drop(table);
    peer.await_turn().await;
    progress.allow(Duration::from_millis(chain.source.silence_ms.unwrap_or(timeouts.silence_ms)));
    head.headers.insert(headers::REQUEST_ID, record.id());
    record.marks = Some((chain.clone(), chain.marks(&head)));
    let upload = Upload::new(body, chain.source.body_bytes, &progress);
    match chain.admit(&visit, &mut head, upload.as_ref().err()).await? {
        Verdict::Answer(response) => return Ok(response),
        Verdict::Pass(place) => record.place = place,
    }
    relay(peer, (&route, &chain), &visit, (head, upload?), record).await
}

/// The memory for the part of a body that is kept, or waits to be passed on.
fn upload_bytes(body: &Received) -> usize {
    let window = if matches!(body, Received::Http2(_)) { WINDOW_BYTES as usize } else { 0 };
    let length = body.size_hint().exact().and_then(|length| usize::try_from(length).ok());
    length.unwrap_or(usize::MAX).min(tasks::KEPT_BYTES + window)
}

fn find_route(
    peer: &Peer,
    table: &Compiled,
    Intake { host, .. }: &Intake,
    head: &http::request::Parts,
) -> Result<Rc<Route>, Failure> {
    if peer
        .certificate
        .as_ref()
        .is_some_and(|served| table.certificates.is_misdirected(served, host))
    {
        let text = "the certificate of this connection is not for this host";
        return Err(Failure::new(StatusCode::MISDIRECTED_REQUEST, text));
    }
    let (path, query) = (head.uri.path(), head.uri.query());
    let question = Question { host, path, query, method: &head.method, headers: &head.headers };
    table.router.find(question).cloned()
}

/// Sends a request that has passed its filters to a task.
async fn relay(
    peer: &Rc<Peer>,
    (route, chain): (&Route, &Chain),
    visit: &Visit<'_>,
    (mut head, upload): (http::request::Parts, Upload),
    record: &mut Record,
) -> Result<Response, Failure> {
    let silence = Duration::from_millis(visit.timeouts.stream_silence_ms);
    let stream_silence = chain.source.silence_ms.map_or(silence, Duration::from_millis);
    // A stream of gRPC has no head before its first message.
    if has_type(&head.headers, "application/grpc") && route.backends.has_http2() {
        visit.progress.allow(stream_silence);
    }
    let preference = Preference { client: visit.client, mark: chain.sticky_mark(&head.headers) };
    let limits = (visit.progress, visit.timeouts);
    let forwarding =
        tasks::forward(&route.backends, (&head, upload), preference, limits, &mut record.task);
    let mut response = forwarding.await?;

    let is_stream = has_type(response.headers(), "text/event-stream");
    let is_tunnel = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if is_stream || is_tunnel {
        visit.progress.allow(stream_silence);
    }
    let target = response.body().target().clone();
    let mut response = if is_tunnel {
        tunnel::accept(peer, &mut head, response, visit.progress, record)?
    } else {
        headers::clean_response(&mut response, &head.method)?;
        response.map(|body| -> Body { Box::pin(body) })
    };
    chain.set_sticky(response.headers_mut(), preference, &target, visit.scheme);
    if chain.source.gzip && !is_stream {
        let charge = record.charge.as_mut();
        let take = |bytes| {
            peer.site.memory.has_spare(bytes) && charge.and_then(|it| it.grow(bytes)).is_some()
        };
        response = filters::compress(&head, response, take);
    }
    Ok(response)
}

fn has_type(headers: &HeaderMap, beginning: &str) -> bool {
    let found = headers.get(CONTENT_TYPE).and_then(|value| value.as_bytes().get(..beginning.len()));
    found.is_some_and(|found| found.eq_ignore_ascii_case(beginning.as_bytes()))
}
