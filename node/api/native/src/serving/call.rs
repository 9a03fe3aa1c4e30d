//! One call of an operation, from a route or from another API.

use std::sync::OnceLock;

use axum::response::Response;
use futures::Stream;
use http::HeaderMap;
use swarm_access::Need;
use swarm_model::id::RequestId;
use swarm_model::meta::Revision;

use super::answer::Lines;
use super::consistency::Read;
use super::request::{GUARD, Params, Parsed, Write, request_id};
use crate::errors::ApiError;
use crate::state::Api;

/// The caller's pass, and the conditions of its read or write. An invalid condition fails when it is used.
#[derive(Debug)]
pub(crate) struct Call {
    api: Api,
    pub(crate) stale: Parsed<bool>,
    pub(crate) if_revision: Parsed<Revision>,
    request: Parsed<RequestId>,
    /// The read that the headers of the response describe.
    marked: OnceLock<Read>,
}

impl std::ops::Deref for Call {
    type Target = Api;

    fn deref(&self) -> &Api {
        &self.api
    }
}

impl Call {
    pub(crate) fn new(api: Api) -> Self {
        Self {
            api,
            stale: Ok(None),
            if_revision: Ok(None),
            request: Ok(None),
            marked: OnceLock::new(),
        }
    }

    pub(super) fn of_request(api: Api, headers: &HeaderMap, query: &Params) -> Self {
        let (stale, if_revision) = (query.switch("stale"), query.revision_of(GUARD));
        Self { stale, if_revision, request: request_id(&api, headers), ..Self::new(api) }
    }

    pub(crate) fn admit(self, need: Need) -> Result<Self, ApiError> {
        Ok(Self { api: self.api.admit(need)?, ..self })
    }

    /// The state that the result shows.
    pub(crate) async fn read(&self) -> Result<Read, ApiError> {
        let read = self.read_unmarked().await?;
        self.marked.get_or_init(|| read.clone());
        Ok(read)
    }

    /// The state, for an operation that only finds its subject there.
    pub(crate) async fn read_unmarked(&self) -> Result<Read, ApiError> {
        Read::new(self, self.stale.clone()?).await
    }

    /// Begins a change.
    pub(crate) fn write(&self) -> Result<Write, ApiError> {
        Ok(Write::new(self, self.request.clone()?, self.if_revision.clone()?))
    }

    /// `values`, until the daemon stops.
    pub(crate) fn lines<T>(
        &self,
        values: impl Stream<Item = Result<T, ApiError>> + Send + 'static,
    ) -> Lines<T> {
        Lines::new(values, &self.ending)
    }

    /// Adds the consistency headers of [`Self::read`].
    pub(super) fn mark(&self, response: Response) -> Response {
        match self.marked.get() {
            Some(read) => read.mark(response),
            None => response,
        }
    }
}
