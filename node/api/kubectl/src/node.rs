//! Calls to the native API.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarm_native::{Native, Operations, Reading, json};

use crate::reply::Error;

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

    /// Prepares the call of an operation.
    pub(crate) fn ask(&self) -> Operations<Error> {
        self.0.operations(|refusal| match refusal.status {
            // kubectl would take a 404 to mean that the requested object is missing, but the 404 may be about
            // another object, such as an image.
            StatusCode::NOT_FOUND => Error::bad(refusal.body.message),
            _ => refusal.into(),
        })
    }
}

/// Parses the JSON of a webhook.
///
/// # Errors
/// When the body does not deserialize to `T`.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    json::from_slice(body).map_err(Error::internal)
}
