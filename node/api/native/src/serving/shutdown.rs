//! Shuts down the API's server: new requests are refused, and clients with pending requests are told to retry.
//!
//! A stopping node cannot wait for the cluster's response. A retry is safe: the cluster executes a request only
//! once for each `Idempotency-Key`.

use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use http::{HeaderValue, header};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::errors::ApiError;

/// How long a request may continue after the server began to close. The leadership is handed over during this
/// period, so most changes still get a response.
const GRACE: Duration = Duration::from_millis(250);
/// How long a connection may stay open after the server began to close. This is longer than `GRACE`, because a
/// client may read the last response slowly.
pub(crate) const LAST_ANSWER: Duration = Duration::from_millis(400);

const REFUSED: &str = "this node's daemon is stopping, and nothing was changed: retry when it runs again, \
                       or use another node";
const UNKNOWN: &str = "this node's daemon is stopping, and the change may still be made: repeat the \
                       request with its Idempotency-Key when the daemon runs again, or on another node";

/// Closes a running server. Clones close the same server.
#[derive(Debug, Clone, Default)]
pub struct Shutdown {
    begun: CancellationToken,
    done: CancellationToken,
}

impl Shutdown {
    /// Refuses new requests and waits until all pending requests are answered, which takes at most half a second.
    pub async fn close(&self) {
        self.begun.cancel();
        let _late = timeout(LAST_ANSWER, self.done.cancelled()).await;
    }

    /// Cancelled when the server begins to close.
    pub(crate) fn begun(&self) -> &CancellationToken {
        &self.begun
    }

    /// Records that all connections have ended.
    pub(crate) fn finish(&self) {
        self.done.cancel();
    }

    /// Returns the response to a request, or tells the client to retry if the request does not complete in time.
    /// `reads` means that the request changes nothing.
    pub(crate) async fn answer<E>(
        &self,
        reads: bool,
        answer: impl Future<Output = Result<Response, E>>,
    ) -> Result<Response, E> {
        if self.begun.is_cancelled() {
            return Ok(ask_again(ApiError::unavailable(REFUSED)));
        }
        let given_up = async {
            self.begun.cancelled().await;
            sleep(GRACE).await;
        };
        tokio::select! {
            biased;
            answer = answer => answer,
            () = given_up => Ok(ask_again(match reads {
                true => ApiError::unavailable(REFUSED),
                false => ApiError::unknown_outcome(UNKNOWN),
            })),
        }
    }
}

fn ask_again(error: ApiError) -> Response {
    let mut response = error.into_response();
    let headers = response.headers_mut();
    headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}
