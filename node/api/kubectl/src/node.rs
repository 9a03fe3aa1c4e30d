//! Requests to the native API.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Bytes, BytesMut};
use futures::Stream;
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarm_native::types::ErrorBody;
use swarm_native::{Body, Native, Reading, json};

use crate::reply::{Error, Reply};

/// A client for the native API of the node that serves the request. Each request has its own client, whose
/// clones share the flag of [`Self::is_stale`].
#[derive(Debug, Clone)]
pub(crate) struct Node(pub(crate) Native, Arc<AtomicBool>);

impl Node {
    /// `object` without the values that the caller may not see.
    pub(crate) fn shown(&self, kind: &str, mut object: Value) -> Value {
        swarm_access::values::hide_in(self.0.backend().rights(), kind, &mut object);
        object
    }

    /// Whether [`Self::shown`] may change an object.
    pub(crate) fn may_hide(&self) -> bool {
        self.0.backend().rights().may_hide()
    }

    /// Like [`Self::read`], but fails on a node that has no state yet.
    pub(crate) async fn read_cluster(&self) -> Result<Reading, Error> {
        let reading = self.read().await;
        if reading.view().cluster.is_none() {
            let message = "this node does not have the state of the cluster yet: try again";
            return Err(Error::new(StatusCode::SERVICE_UNAVAILABLE, message));
        }
        Ok(reading)
    }

    /// The same node with the rights of the daemon, and with the whole state.
    pub(crate) fn as_daemon(&self) -> Self {
        let pass = swarm_gate::Pass::of_daemon(self.0.gate().clone());
        Self::new(self.0.with_pass(pass.translating()))
    }

    pub(crate) fn new(native: Native) -> Self {
        Self(native, Arc::default())
    }

    /// The state with everything that was committed before the call; the local state if there is no quorum.
    pub(crate) async fn read(&self) -> Reading {
        let reading = self.0.replica().read().await;
        self.1.store(reading.is_stale(), Ordering::Relaxed);
        reading
    }

    /// Whether the latest [`Self::read`] had no quorum.
    pub(crate) fn is_stale(&self) -> bool {
        self.1.load(Ordering::Relaxed)
    }

    /// Sends a request; returns the response if it is successful.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn send(
        &self,
        method: Method,
        target: &str,
        body: Bytes,
    ) -> Result<Reply, Error> {
        let body = Full::new(body).map_err(|never| match never {}).boxed_unsync();
        let request = Request::builder().method(method).uri(target).body(body);
        let answer = self.0.call(request.map_err(Error::internal)?).await;
        let code = match answer.status() {
            code if code.is_success() => return Ok(answer),
            // kubectl would take a 404 to mean that the requested object is missing, but the 404 may be about
            // another object, such as an image.
            StatusCode::NOT_FOUND => StatusCode::BAD_REQUEST,
            code => code,
        };
        Err(Error::new(code, parse::<ErrorBody>(&bytes(answer).await?)?.message))
    }

    /// Sends a GET request, and returns the response without reading its body.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn open(&self, target: &str) -> Result<Reply, Error> {
        self.send(Method::GET, target, Bytes::new()).await
    }

    /// Sends a GET request, and returns the whole body of the response.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn get(&self, target: &str) -> Result<Bytes, Error> {
        bytes(self.open(target).await?).await
    }
}

/// The body of a response.
///
/// # Errors
/// When the body ends early.
pub(crate) async fn bytes(answer: Reply) -> Result<Bytes, Error> {
    Ok(answer.into_body().collect().await.map_err(Error::internal)?.to_bytes())
}

/// Parses a response of the native API.
///
/// # Errors
/// When the body does not deserialize to `T`.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    json::from_slice(body).map_err(Error::internal)
}

/// The lines of a body as they arrive.
pub(crate) fn lines(body: Body) -> impl Stream<Item = BytesMut> + Send {
    futures::stream::unfold((body, BytesMut::new()), async |(mut body, mut buffer)| {
        loop {
            if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
                return Some((buffer.split_to(end + 1), (body, buffer)));
            }
            buffer.extend(body.frame().await?.ok()?.into_data());
        }
    })
}
