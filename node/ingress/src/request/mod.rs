//! The way of one request: its checks, its route, its filters, its task, and its line in the access log.

mod intake;
mod peer;
mod record;
mod tunnel;

use std::rc::Rc;
use std::time::Duration;

use http::header::{CONNECTION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Request, StatusCode, Version};
use hyper::body::{Body as _, Incoming};

use self::intake::Intake;
pub(crate) use self::peer::{Peer, STREAMS_MAX};
use self::record::Record;
use crate::body::{Body, Failure, Progress, Response, answer};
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
pub(crate) async fn respond(peer: Rc<Peer>, request: Request<Incoming>) -> Response {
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
    request: Request<Incoming>,
    record: &mut Record,
) -> Result<Response, Failure> {
    let (mut head, body) = request.into_parts();
    let is_http2 = head.version == Version::HTTP_2;
    let upload_bytes = match (body.is_end_stream(), body.size_hint().exact()) {
        (true, _) => 0,
        (false, length) => {
            let most = tasks::KEPT_BYTES + if is_http2 { WINDOW_BYTES as usize } else { 0 };
            length.and_then(|it| usize::try_from(it).ok()).map_or(most, |it| it.min(most))
        }
    };
    record.charge(REQUEST_BYTES + upload_bytes).ok_or(BUSY)?;
    peer.await_turn().await;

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

    let timeouts = table.settings.timeouts;
    let silence = chain.source.silence_ms.unwrap_or(timeouts.silence_ms);
    let progress =
        Progress::new(peer.account.clone(), record.began, Duration::from_millis(silence));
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
    head.headers.insert(headers::REQUEST_ID, record.id());
    record.marks = Some((chain.clone(), chain.marks(&head)));
    let upload = Upload::new(body, chain.source.body_bytes, &progress);
    match chain.admit(&visit, &mut head, upload.as_ref().err()).await? {
        Verdict::Answer(response) => return Ok(response),
        Verdict::Pass(place) => record.place = place,
    }
    relay(peer, (&route, &chain), &visit, (head, upload?), record).await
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
    if route.backends.has_http2() {
        record.charge(WINDOW_BYTES as usize).ok_or(BUSY)?;
        // A stream of gRPC has no head before its first message.
        if has_type(&head.headers, "application/grpc") {
            visit.progress.allow(stream_silence);
        }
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
        response = filters::compress(&head, response, |bytes| record.charge(bytes).is_some());
    }
    Ok(response)
}

fn has_type(headers: &HeaderMap, beginning: &str) -> bool {
    let found = headers.get(CONTENT_TYPE).and_then(|value| value.as_bytes().get(..beginning.len()));
    found.is_some_and(|found| found.eq_ignore_ascii_case(beginning.as_bytes()))
}
