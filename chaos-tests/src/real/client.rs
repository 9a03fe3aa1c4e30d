//! A small HTTP client for the Unix socket of a node, with a single persistent connection.
//!
//! The client does not retry, because the caller has to decide what a missing response means.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_native::types::ErrorBody;
use swarm_net::task::TaskGroup;
use tokio::net::UnixStream;
use tokio::time::timeout;

/// Default timeout for a response.
const PATIENCE: Duration = Duration::from_secs(20);

/// Why a request was not successful.
#[derive(Debug)]
pub enum ClientError {
    /// Nothing listens on the socket, so nothing was done.
    Connect(io::Error),
    /// The connection was lost or the response timed out. The request may have been carried out.
    Unknown(String),
    /// The node refused the request.
    Refused(StatusCode, ErrorBody),
    /// The response cannot be parsed.
    Malformed(String),
}

impl std::fmt::Display for ClientError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Connect(error) => write!(f, "cannot connect: {error}"),
            Self::Unknown(why) => write!(f, "no answer: {why}"),
            Self::Refused(status, body) => write!(f, "{status} {}: {}", body.code, body.message),
            Self::Malformed(why) => write!(f, "the answer cannot be parsed: {why}"),
        }
    }
}

impl std::error::Error for ClientError {}

impl ClientError {
    /// The API's error code of a refusal; otherwise empty.
    pub fn code(&self) -> &str {
        match self {
            Self::Refused(_, body) => &body.code,
            Self::Connect(_) | Self::Unknown(_) | Self::Malformed(_) => "",
        }
    }
}

/// A complete answer.
#[derive(Debug, Clone)]
pub struct Reply {
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

impl Reply {
    /// Parses the body of a successful response. A refusal becomes [`ClientError::Refused`].
    ///
    /// # Errors
    /// When the request was refused, or the body cannot be parsed.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        if self.status.is_success() {
            return serde_json::from_slice(&self.body)
                .map_err(|error| ClientError::Malformed(error.to_string()));
        }
        match serde_json::from_slice::<ErrorBody>(&self.body) {
            Ok(body) => Err(ClientError::Refused(self.status, body)),
            Err(error) => Err(ClientError::Malformed(format!("{}: {error}", self.status))),
        }
    }

    /// Whether the node could not reach the leader and answered from its own replica.
    pub fn is_stale(&self) -> bool {
        self.headers.get("swarm-stale").is_some_and(|value| value == "true")
    }
}

/// A client of one node.
#[derive(Debug)]
pub struct Client {
    socket: PathBuf,
    patience: Duration,
    key: Option<String>,
    tasks: TaskGroup,
    connection: Option<SendRequest<Full<Bytes>>>,
}

impl Client {
    /// A client for the node with this socket. It does not connect until the first request.
    pub fn new(socket: &Path, tasks: TaskGroup) -> Self {
        Self { socket: socket.to_owned(), patience: PATIENCE, key: None, tasks, connection: None }
    }

    /// Sets the timeout for a response.
    #[must_use]
    pub fn with_patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Sends this `Idempotency-Key` with every request.
    #[must_use]
    pub fn with_key(mut self, key: &str) -> Self {
        self.key = Some(key.to_owned());
        self
    }

    /// Sends a request and waits for the complete response.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn send(
        &mut self,
        method: Method,
        target: &str,
        body: Vec<u8>,
    ) -> Result<Reply, ClientError> {
        let sent = timeout(self.patience, self.exchange(method, target, body)).await;
        let reply = sent.unwrap_or_else(|_elapsed| {
            Err(ClientError::Unknown(format!("no answer within {:?}", self.patience)))
        });
        if reply.is_err() {
            self.connection = None;
        }
        reply
    }

    async fn exchange(
        &mut self,
        method: Method,
        target: &str,
        body: Vec<u8>,
    ) -> Result<Reply, ClientError> {
        let unknown = |error: hyper::Error| ClientError::Unknown(error.to_string());
        let alive = self.connection.take().filter(|connection| !connection.is_closed());
        let mut connection = match alive {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        connection.ready().await.map_err(unknown)?;
        let request = http::Request::builder().method(method).uri(target).header("host", "swarm");
        let request = if body.is_empty() {
            request
        } else {
            request.header("content-type", "application/json")
        };
        let request = match &self.key {
            Some(key) => request.header("idempotency-key", key),
            None => request,
        };
        let request = request
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| ClientError::Malformed(error.to_string()))?;
        let (head, body) = connection.send_request(request).await.map_err(unknown)?.into_parts();
        let body = body.collect().await.map_err(unknown)?.to_bytes();
        self.connection = Some(connection);
        Ok(Reply { status: head.status, headers: head.headers, body })
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>, ClientError> {
        let stream = UnixStream::connect(&self.socket).await.map_err(ClientError::Connect)?;
        let (sender, driver) = handshake(TokioIo::new(stream))
            .await
            .map_err(|error| ClientError::Unknown(error.to_string()))?;
        self.tasks.spawn("test client", async move {
            if let Err(error) = driver.await {
                tracing::debug!(%error, "connection ended");
            }
        });
        Ok(sender)
    }

    /// Reads an object.
    ///
    /// # Errors
    /// When there is no response, or the node refuses the request.
    pub async fn get<T: DeserializeOwned>(&mut self, target: &str) -> Result<T, ClientError> {
        self.send(Method::GET, target, Vec::new()).await?.json()
    }

    /// Sends an object.
    ///
    /// # Errors
    /// When there is no response, or the node refuses the request.
    pub async fn post<T: DeserializeOwned>(
        &mut self,
        target: &str,
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        let body =
            serde_json::to_vec(body).map_err(|error| ClientError::Malformed(error.to_string()))?;
        self.send(Method::POST, target, body).await?.json()
    }

    /// Deletes an object.
    ///
    /// # Errors
    /// When there is no response, or the node refuses the request.
    pub async fn delete(&mut self, target: &str) -> Result<(), ClientError> {
        let reply = self.send(Method::DELETE, target, Vec::new()).await?;
        if reply.status.is_success() { Ok(()) } else { reply.json::<()>() }
    }
}
