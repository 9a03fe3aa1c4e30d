//! One connection to a task. It carries one request at a time, also with HTTP/2, so that a slow client holds up no
//! other client's stream.

use std::io;
use std::net::SocketAddr;

use http::Request;
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::upload::Reader;
use crate::memory::{BUFFER_BYTES, WINDOW_BYTES};
use crate::scope::Scope;
use crate::tls::Verifier;

/// Dropping the connection closes it, whatever it is doing.
pub(super) struct Connection {
    sender: Sender,
    _scope: Scope,
}

enum Sender {
    Http1(http1::SendRequest<Reader>),
    Http2(http2::SendRequest<Reader>),
}

impl Connection {
    pub(super) async fn open(
        address: SocketAddr,
        tls: Option<&Verifier>,
        is_http2: bool,
    ) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let connection = match tls {
            Some(Verifier { connector, name }) => {
                Self::begin(connector.connect(name.clone(), stream).await?, is_http2).await
            }
            None => Self::begin(stream, is_http2).await,
        };
        connection.map_err(io::Error::other)
    }

    async fn begin(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        is_http2: bool,
    ) -> hyper::Result<Self> {
        let (stream, scope) = (TokioIo::new(stream), Scope::default());
        let sender = if is_http2 {
            let (sender, connection) = http2::Builder::new(scope.spawner())
                .initial_stream_window_size(WINDOW_BYTES)
                .initial_connection_window_size(WINDOW_BYTES)
                .max_send_buf_size(BUFFER_BYTES)
                .max_header_list_size(u32::try_from(BUFFER_BYTES).expect("is small"))
                .handshake(stream)
                .await?;
            scope.spawner().spawn(async move { drop(connection.await) });
            Sender::Http2(sender)
        } else {
            let (sender, connection) = http1::Builder::new()
                .max_buf_size(BUFFER_BYTES)
                // Some small servers know only the usual spelling.
                .title_case_headers(true)
                .handshake(stream)
                .await?;
            scope.spawner().spawn(async move { drop(connection.with_upgrades().await) });
            Sender::Http1(sender)
        };
        Ok(Self { sender, _scope: scope })
    }

    /// Whether the task has not closed the connection, and its last request has ended.
    pub(super) fn is_ready(&self) -> bool {
        match &self.sender {
            Sender::Http1(sender) => sender.is_ready(),
            Sender::Http2(sender) => sender.is_ready(),
        }
    }

    /// Sends a request, and waits for the head of the response. An error returns the request if none of it was sent.
    pub(super) async fn send(
        &mut self,
        request: Request<Reader>,
    ) -> Result<http::Response<Incoming>, TrySendError<Request<Reader>>> {
        match &mut self.sender {
            Sender::Http1(sender) => sender.try_send_request(request).await,
            Sender::Http2(sender) => sender.try_send_request(request).await,
        }
    }
}
