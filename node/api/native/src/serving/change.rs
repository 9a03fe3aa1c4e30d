//! A request to change the object that the URL path names. The handlers for updates and for removals share this
//! code. Nodes are handled separately, because a change to a node is computed from its current state.

use std::fmt::Display;

use axum::extract::{FromRequestParts, Path};
use http::request::Parts;
use swarm_model::command::Op;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::outcome::Kind;
use swarm_model::view::View;

use super::call::Call;
use super::request::Write;
use super::{resolve, write_response};
use crate::errors::ApiError;
use crate::state::Api;
use crate::types::Written;

/// A request to change the object that the path parameter `{ref}` names.
#[derive(Debug)]
pub(crate) struct Change {
    api: Api,
    reference: String,
    write: Write,
}

impl FromRequestParts<Api> for Change {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, ApiError> {
        let path = Path::from_request_parts(parts, api).await;
        let Path(reference) = path.map_err(|error| ApiError::invalid(error.to_string()))?;
        let write = Write::from_request_parts(parts, api).await?;
        Ok(Self { api: api.clone(), reference, write })
    }
}

impl Change {
    pub(crate) fn new(call: &Call, reference: &str) -> Result<Self, ApiError> {
        Ok(Self { api: Api::clone(call), reference: reference.to_owned(), write: call.write()? })
    }

    /// See [`Write::after_registry`].
    pub(crate) fn after_registry(self) -> Self {
        Self { write: self.write.after_registry(&self.api), ..self }
    }

    /// The object's name or id, as given in the path.
    pub(crate) fn reference(&self) -> &str {
        &self.reference
    }

    /// The request's caller, id and deadline, and its `if-revision` parameter.
    pub(crate) fn write(&self) -> &Write {
        &self.write
    }

    /// Finds the service and proposes `op` for that service.
    pub(crate) async fn service(
        &self,
        op: impl FnOnce(ServiceId) -> Op,
    ) -> Result<Written, ApiError> {
        let find = |view: &View| -> Result<ServiceId, ApiError> {
            let service = resolve::service(view, &self.reference)?;
            resolve::certain(Kind::Service, &self.reference, service.spec.name.as_str())?;
            Ok(service.id)
        };
        self.apply(find, op).await
    }

    /// Finds the object of the given kind.
    pub(crate) async fn find(&self, kind: Kind) -> Result<ObjectId, ApiError> {
        self.api.settle(&self.reference, |view| self.object_in(view, kind)).await
    }

    /// The object of the given kind in `view`.
    pub(crate) fn object_in(&self, view: &View, kind: Kind) -> Result<ObjectId, ApiError> {
        let object = resolve::object(view, kind, &self.reference)?;
        resolve::certain(kind, &self.reference, object.spec.name().as_str())?;
        Ok(object.id)
    }

    /// Proposes `op` for the id that `find` returns.
    pub(crate) async fn apply<T: Copy + Display>(
        &self,
        find: impl Fn(&View) -> Result<T, ApiError>,
        op: impl FnOnce(T) -> Op,
    ) -> Result<Written, ApiError> {
        let id = self.api.settle(&self.reference, find).await?;
        let applied = self.api.propose(&self.write, op(id)).await?;
        Ok(write_response::of(&applied, id))
    }
}
