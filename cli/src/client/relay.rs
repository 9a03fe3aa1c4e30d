//! Forwards requests to the node when this program acts as a server, as in `swarm registry serve`. The bodies are
//! streamed.

use bytes::Bytes;
use http::{Method, Response, StatusCode, header};
use http_body_util::{Either, Empty};
use hyper::body::Incoming;

use super::{Client, Query, connection, refusal, target};
use crate::exit::{Exit, Failure};

impl Client {
    /// Sends a request once and without a time limit. Returns the response if it is a success.
    ///
    /// # Errors
    /// When the node refuses or does not answer.
    pub(crate) async fn relay(
        &self,
        method: Method,
        path: &str,
        query: Query<'_>,
        body: Option<Incoming>,
    ) -> Result<Response<Incoming>, Failure> {
        let request = http::Request::builder().method(method).uri(target(path, query));
        let body = body.map_or(Either::Left(Empty::<Bytes>::new()), Either::Right);
        let request = request.header(header::HOST, "swarm").body(body);
        let request = request
            .map_err(|error| Failure::failed(format!("cannot write the request: {error}")))?;
        let answer = connection::send(&self.destination, request, &self.tasks).await;
        self.accepted(answer).await
    }

    /// Returns the response if it is a success. Otherwise, fails with the reason that the response body gives.
    pub(super) async fn accepted(
        &self,
        answer: Result<Response<Incoming>, connection::SendError>,
    ) -> Result<Response<Incoming>, Failure> {
        let answer = answer.map_err(|error| error.into_failure(&self.destination))?;
        if answer.status().is_success() {
            return Ok(answer);
        }
        let reply = connection::collect(answer).await;
        Err(match reply.map_err(|error| error.into_failure(&self.destination))? {
            // The response to HEAD has no body.
            reply if reply.status == StatusCode::NOT_FOUND && reply.body.is_empty() => {
                Failure::new(Exit::NotFound, "it does not exist")
            }
            reply => refusal::failure(reply.status, &reply.body),
        })
    }
}
