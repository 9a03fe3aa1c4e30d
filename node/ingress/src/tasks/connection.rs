//! One connection to a task. It carries one request at a time, also with HTTP/2, so that a slow client holds up no
//! other client's stream.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use h2::Reason;
use http::{Request, Response, StatusCode};
use hyper::body::Body as _;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::upload::Reader;
use crate::body::{Failure, Part, Progress, Received};
use crate::http2::{self, FRAME_BUDGET, HEAD_BYTES, Paced};
use crate::memory::{BUFFER_BYTES, WINDOW_BYTES};
use crate::scope::Scope;
use crate::tls::Verifier;

pub(super) const NO_ANSWER: Failure =
    Failure::new(StatusCode::BAD_GATEWAY, "the service did not answer");

/// Dropping the connection closes it, whatever it is doing.
pub(super) struct Connection {
    sender: Sender,
    scope: Scope,
}

enum Sender {
    Http1(http1::SendRequest<Reader>),
    Http2(h2::client::SendRequest<Part>),
}

/// A failed attempt, by what may follow it.
pub(super) enum Failed {
    /// The task has not begun with the request.
    Unsent(Failure),
    /// The task may have acted.
    Sent(Failure),
    Final(Failure),
}

impl Connection {
    pub(super) async fn open(
        address: SocketAddr,
        tls: Option<&Verifier>,
        is_http2: bool,
    ) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let Some(Verifier { connector, name }) = tls else {
            return Self::begin(stream, is_http2).await;
        };
        let protocol = if is_http2 { "h2" } else { "http/1.1" };
        let stream =
            connector.with_alpn(vec![protocol.into()]).connect(name.clone(), stream).await?;
        Self::begin(stream, is_http2).await
    }

    async fn begin(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        is_http2: bool,
    ) -> io::Result<Self> {
        let scope = Scope::default();
        let sender = if is_http2 {
            let handshake = h2::client::Builder::new()
                .enable_push(false)
                .initial_window_size(WINDOW_BYTES)
                .initial_connection_window_size(WINDOW_BYTES)
                .max_send_buffer_size(BUFFER_BYTES)
                .max_header_list_size(HEAD_BYTES)
                .data_frame_budget(FRAME_BUDGET)
                .handshake(Paced::of_task(stream));
            let (sender, connection) = handshake.await.map_err(io::Error::other)?;
            scope.spawn(async move { drop(connection.await) });
            Sender::Http2(sender)
        } else {
            let handshake = http1::Builder::new()
                .max_buf_size(BUFFER_BYTES)
                // Some small servers know only the usual spelling.
                .title_case_headers(true)
                .handshake(TokioIo::new(stream));
            let (sender, connection) = handshake.await.map_err(io::Error::other)?;
            scope.spawn(async move { drop(connection.with_upgrades().await) });
            Sender::Http1(sender)
        };
        Ok(Self { sender, scope })
    }

    /// Whether the task has not closed the connection, and its last request has ended.
    pub(super) fn is_ready(&mut self) -> bool {
        match &mut self.sender {
            Sender::Http1(sender) => sender.is_ready(),
            Sender::Http2(sender) => {
                matches!(
                    sender.poll_ready(&mut Context::from_waker(Waker::noop())),
                    Poll::Ready(Ok(()))
                )
            }
        }
    }

    /// Sends a request, and waits for the head of the response.
    pub(super) async fn send(
        &mut self,
        request: Request<Reader>,
        progress: &Rc<Progress>,
    ) -> Result<Response<Received>, Failed> {
        let sender = match &mut self.sender {
            Sender::Http2(sender) => sender,
            Sender::Http1(sender) => {
                let sent = sender.try_send_request(request).await;
                return sent.map(|response| response.map(Received::Http1)).map_err(|error| {
                    let failure = NO_ANSWER.because(error.error());
                    match error.message() {
                        Some(_) => Failed::Unsent(failure),
                        None if error.error().is_parse() => Failed::Final(failure),
                        None => Failed::Sent(failure),
                    }
                });
            }
        };

        let (head, body) = request.into_parts();
        let sent = sender.send_request(Request::from_parts(head, ()), body.is_end_stream());
        let (response, stream) = sent.map_err(|error| Failed::Unsent(NO_ANSWER.because(&error)))?;
        if !body.is_end_stream() {
            let progress = progress.clone();
            self.scope.spawn(async move { http2::send(stream, body, &progress).await });
        }
        let (head, stream) = response.await.map_err(|error| failed(&error))?.into_parts();
        let (inbox, filling) = http2::receive(stream, &head.headers);
        self.scope.spawn(filling);
        Ok(Response::from_parts(head, Received::Http2(inbox)))
    }
}

/// An HTTP/2 server can promise that it did nothing with a request (RFC 9113, 8.7). A GOAWAY with an error is no
/// such promise, because it also ends the streams that the server has begun with.
fn failed(error: &h2::Error) -> Failed {
    let harmless = if error.is_go_away() { Reason::NO_ERROR } else { Reason::REFUSED_STREAM };
    let is_unsent = error.is_remote() && error.reason() == Some(harmless);
    (if is_unsent { Failed::Unsent } else { Failed::Sent })(NO_ANSWER.because(error))
}
