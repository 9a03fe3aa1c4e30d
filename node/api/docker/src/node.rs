//! Sends requests to the native API, with the rights of the Docker client that is being served.

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_model::percent::encode;
use swarm_native::json;
use swarm_native::types::ErrorBody;
use swarm_native::{Body, Native, Reading};

use super::error::Error;

/// A client for the native API of this node.
#[derive(Debug, Clone)]
pub(crate) struct Node(pub(crate) Native);

/// Names and values of a query.
pub(crate) type Pairs<'a> = &'a [(&'a str, &'a str)];

/// The path of an object: `/v1/KIND/REFERENCE`.
pub(crate) fn path(kind: &str, reference: &str) -> String {
    format!("/v1/{kind}/{}", encode(reference))
}

impl Node {
    /// Whether the request is for the namespace of a tenant.
    pub(crate) fn is_in_tenant(&self) -> bool {
        let pass = self.0.backend();
        pass.selection()
            .namespace()
            .is_some_and(|it| !it.is_default() && pass.view().is_tenant(&it))
    }

    /// The node's id.
    pub(crate) fn id(&self) -> swarm_model::id::NodeId {
        self.0.replica().node_id()
    }

    /// Reads the cluster's state directly, with the same freshness as a GET request but without the cost of JSON.
    /// Meant for the routes that clients poll.
    pub(crate) async fn reading(&self) -> Reading {
        self.0.replica().read().await
    }

    /// Sends a GET request, and parses the JSON response.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        query: Pairs<'_>,
    ) -> Result<T, Error> {
        let answer = self.send(Method::GET, path, query, Bytes::new()).await?;
        read(answer).await
    }

    /// Posts `body` as JSON, and parses the response.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        query: Pairs<'_>,
        body: &impl Serialize,
    ) -> Result<T, Error> {
        let body = serde_json::to_vec(body).map_err(|error| Error::internal(error.to_string()))?;
        read(self.send(Method::POST, path, query, body.into()).await?).await
    }

    /// Removes an object.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn delete(&self, path: &str, query: Pairs<'_>) -> Result<(), Error> {
        self.send(Method::DELETE, path, query, Bytes::new()).await.map(drop)
    }

    /// Sends a request, and returns the response if it is successful.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        query: Pairs<'_>,
        body: Bytes,
    ) -> Result<Response<Body>, Error> {
        let body = Full::new(body).map_err(|never| match never {}).boxed_unsync();
        self.stream(method, path, query, body).await
    }

    /// Like [`Node::send`], with a streaming body.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn stream(
        &self,
        method: Method,
        path: &str,
        query: Pairs<'_>,
        body: Body,
    ) -> Result<Response<Body>, Error> {
        let pairs = query.iter().map(|(name, value)| format!("{name}={}", encode(value)));
        let target = match pairs.collect::<Vec<_>>().join("&") {
            query if query.is_empty() => path.to_owned(),
            query => format!("{path}?{query}"),
        };
        let request = Request::builder().method(method).uri(target).body(body);
        let request = request.map_err(|error| Error::internal(error.to_string()))?;
        let answer = self.0.call(request).await;
        if answer.status().is_success() {
            return Ok(answer);
        }
        let status = answer.status();
        Err(Error::native(status, read::<ErrorBody>(answer).await?))
    }
}

/// Parses the JSON body of a response.
///
/// # Errors
/// When the body does not deserialize to `T`.
pub(crate) async fn read<T: DeserializeOwned>(answer: Response<Body>) -> Result<T, Error> {
    let body = answer.into_body().collect().await;
    let body = body.map_err(|error| Error::internal(error.to_string()))?.to_bytes();
    json::from_slice(&body).map_err(|error| {
        Error::internal(format!("an answer of the native API cannot be read: {error}"))
    })
}
