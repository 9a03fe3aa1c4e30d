//! Client for Docker's Engine API on a Unix socket, whether Docker or a node serves it. Requests are sent once.

use std::path::Path;
use std::time::Duration;

use http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::AsyncWrite;

use super::connection::{self, Request, SendError};
use super::{Client, Endpoint};
use crate::exit::{Exit, Failure};

/// Time limit of a request. A stop lasts for the container's grace period.
const DEADLINE: Duration = Duration::from_mins(30);

/// A client of one engine.
#[derive(Debug)]
pub(crate) struct Engine {
    /// What messages call the engine.
    name: &'static str,
    client: Client,
}

impl Engine {
    /// A client of the engine at `socket`. It does not connect until the first request.
    pub(crate) fn new(name: &'static str, socket: &Path) -> Self {
        Self { name, client: Client::new(Endpoint::of_socket(socket)) }
    }

    /// Reads an object. Fields that are null count as missing.
    ///
    /// # Errors
    /// When the engine refuses, with its own message, or does not answer.
    pub(crate) async fn get<T: DeserializeOwned>(&self, target: &str) -> Result<T, Failure> {
        let mut answer = self.send(Method::GET, target, None).await?;
        drop_nulls(&mut answer);
        serde_json::from_value(answer).map_err(|error| {
            Failure::failed(format!("{} has an unknown answer to {target}: {error}", self.name))
        })
    }

    /// Reads an object that need not exist.
    ///
    /// # Errors
    /// The same as for [`Self::get`].
    pub(crate) async fn find<T: DeserializeOwned>(
        &self,
        target: &str,
    ) -> Result<Option<T>, Failure> {
        match self.get(target).await {
            Err(failure) if failure.is_not_found() => Ok(None),
            found => found.map(Some),
        }
    }

    /// Sends a change; a `body` of null is none. A change that is already made succeeds.
    ///
    /// # Errors
    /// The same as for [`Self::get`].
    pub(crate) async fn post(&self, target: &str, body: &Value) -> Result<Value, Failure> {
        let body = (!body.is_null()).then(|| body.to_string().into_bytes());
        self.send(Method::POST, target, body).await
    }

    /// Removes an object, if it exists.
    ///
    /// # Errors
    /// The same as for [`Self::get`].
    pub(crate) async fn delete(&self, target: &str) -> Result<(), Failure> {
        match self.send(Method::DELETE, target, None).await {
            Err(failure) if !failure.is_not_found() => Err(failure),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Writes the archive of an image to `to`.
    ///
    /// # Errors
    /// The same as for [`Client::download`].
    pub(crate) async fn save(
        &self,
        image: &str,
        mut to: impl AsyncWrite + Unpin,
    ) -> Result<(), Failure> {
        self.client.download(&format!("/images/{image}/get"), &[], &mut to).await
    }

    async fn send(
        &self,
        method: Method,
        target: &str,
        body: Option<Vec<u8>>,
    ) -> Result<Value, Failure> {
        let Client { destination, tasks, .. } = &self.client;
        let unreachable = |why: String| {
            let message = format!("{} does not answer at {destination}: {why}", self.name);
            Failure::new(Exit::Unreachable, message)
        };
        let request = Request::new(method, target.to_owned(), None, body);
        let exchange = connection::exchange(destination, &request, tasks);
        let reply = match tokio::time::timeout(DEADLINE, exchange).await {
            Ok(Ok(reply)) => reply,
            Ok(Err(SendError::Connect(error))) => return Err(unreachable(error.to_string())),
            Ok(Err(SendError::Lost(why) | SendError::Gone(why) | SendError::Broken(why))) => {
                return Err(unreachable(why));
            }
            Err(elapsed) => return Err(unreachable(elapsed.to_string())),
        };

        let answer: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        let exit = match reply.status {
            status if status.is_success() || status == StatusCode::NOT_MODIFIED => {
                return Ok(answer);
            }
            StatusCode::NOT_FOUND => Exit::NotFound,
            StatusCode::CONFLICT => Exit::Conflict,
            _ => Exit::Failed,
        };
        let message = answer["message"].as_str().unwrap_or(reply.status.as_str());
        Err(Failure::new(exit, format!("{} refuses: {message}", self.name)))
    }
}

fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
