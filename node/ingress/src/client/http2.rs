//! A client's connection with HTTP/2.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::rc::Rc;

use h2::server::{Builder, SendResponse};
use h2::{Reason, RecvStream};
use http::header::{CONTENT_LENGTH, EXPECT};
use http::{Method, Request, Response, StatusCode};
use hyper::body::Body as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use crate::body::{Part, Received};
use crate::http2::{FRAME_BUDGET, HEAD_BYTES, Paced, receive, send};
use crate::memory::{BUFFER_BYTES, Expiry, FAREWELL, WINDOW_BYTES};
use crate::request::{self, Peer, STREAMS_MAX};
use crate::scope::Scope;

/// The numbers of streams that a client may reset before they are accepted, and that it may make the server reset
/// (CVE-2023-44487, CVE-2025-8671). A browser cancels all its streams at once when its user leaves a page.
const RESETS_PENDING_MAX: usize = STREAMS_MAX as usize;
const RESETS_CAUSED_MAX: usize = 2 * STREAMS_MAX as usize;
/// Maximum number of headers. It is higher than HTTP/1's 100, because browsers send each cookie as a header.
const HEADERS_MAX: usize = 256;

pub(super) async fn serve(peer: &Rc<Peer>, stream: impl AsyncRead + AsyncWrite + Unpin) {
    let handshake = Builder::new()
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(RESETS_PENDING_MAX)
        .max_local_error_reset_streams(Some(RESETS_CAUSED_MAX))
        .max_header_list_size(HEAD_BYTES)
        .max_send_buffer_size(BUFFER_BYTES)
        .data_frame_budget(FRAME_BUDGET)
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(4 * WINDOW_BYTES)
        .handshake(Paced::of_client(stream, peer.account.clone()));
    let mut expired = pin!(peer.account.expired());
    let begun = tokio::select! { begun = handshake => begun, _ = &mut expired => return };
    let Ok(mut connection) = begun else { return };

    let (streams, mut is_leaving) = (Scope::default(), false);
    let mut draining = pin!(peer.site.draining.cancelled());
    let expiry = loop {
        let accepted = tokio::select! {
            biased;
            expiry = &mut expired => break expiry,
            () = &mut draining, if !is_leaving => {
                is_leaving = true;
                connection.graceful_shutdown();
                continue;
            }
            accepted = connection.accept() => accepted,
        };
        let Some(Ok((request, mut responder))) = accepted else { return };
        if request.headers().len() > HEADERS_MAX {
            drop(responder.send_response(bare(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE), true));
        } else {
            streams.spawn(exchange(peer.clone(), request, responder));
        }
    };
    if expiry == Expiry::Silent {
        connection.abrupt_shutdown(Reason::NO_ERROR);
        drop(timeout(FAREWELL, poll_fn(|context| connection.poll_closed(context))).await);
    }
}

fn bare(status: StatusCode) -> Response<()> {
    let mut response = Response::new(());
    *response.status_mut() = status;
    response
}

async fn exchange(peer: Rc<Peer>, request: Request<RecvStream>, responder: SendResponse<Part>) {
    let (head, stream) = request.into_parts();
    let (inbox, filling) = receive(stream, &head.headers);
    tokio::select! {
        biased;
        () = async { filling.await; pending().await } => {}
        _ = answer(peer, Request::from_parts(head, Received::Http2(inbox)), responder) => {}
    }
}

async fn answer(
    peer: Rc<Peer>,
    request: Request<Received>,
    mut responder: SendResponse<Part>,
) -> Option<()> {
    if request.headers().contains_key(EXPECT) && !request.body().is_end_stream() {
        responder.send_informational(bare(StatusCode::CONTINUE)).ok()?;
    }
    let is_head = request.method() == Method::HEAD;
    let response = tokio::select! {
        biased;
        _ = poll_fn(|context| responder.poll_reset(context)) => return None,
        response = Box::pin(request::respond(peer, request)) => response,
    };

    let (mut head, body) = response.into_parts();
    let is_empty = is_head || body.is_end_stream();
    if let Some(length) = body.size_hint().exact().filter(|_| !is_empty) {
        head.headers.insert(CONTENT_LENGTH, length.into());
    }
    let stream = responder.send_response(Response::from_parts(head, ()), is_empty).ok()?;
    let progress = (!is_empty).then(|| body.progress())?;
    // Nothing reads the body while the client's window is closed, so the body cannot notice that silence.
    tokio::select! {
        biased;
        () = send(stream, body, &progress) => Some(()),
        () = progress.stalled() => None,
    }
}
