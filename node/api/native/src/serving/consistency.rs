//! The consistency of a response. Reads are linearizable by default. A read is served from the local replica
//! instead if the client asks for a stale read, or if there is no quorum.
//!
//! The header `Swarm-Revision` has the response's revision. `Swarm-Stale: true` means that newer changes may be
//! missing; `Swarm-Leader-Silent-Ms` then has the time since the last contact with the leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::response::Response;
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use serde::Serialize;
use swarm_gate::backend::Consensus;
use swarm_model::id::NodeId;
use swarm_model::node::{Node, Reachability};
use swarm_model::units;
use swarm_model::view::View;

use super::answer;
use super::headers::{LEADER_SILENT, REVISION, STALE};
use super::request::Params;
use crate::errors::ApiError;
use crate::state::Api;

/// The state for a read. With `?stale=true`, the local replica is used at once. Without the parameter, the local
/// replica is used only if there is no quorum. With `?stale=false`, the read fails if there is no quorum.
#[derive(Debug, Clone)]
pub(crate) struct Read {
    /// The state.
    pub(crate) view: Arc<View>,
    /// Whether newer changes may be missing.
    pub(crate) stale: bool,
    /// Whether the quorum is lost, as far as this node knows.
    lost: bool,
    /// Time since the leader was last heard.
    silent: Option<Duration>,
}

impl FromRequestParts<Api> for Read {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, ApiError> {
        let wanted = Params::from_request_parts(parts, api).await?.switch("stale")?;
        Self::new(api, wanted).await
    }
}

impl Read {
    /// A view of the local replica.
    pub(crate) fn of(view: Arc<View>) -> Self {
        Self { view, stale: true, lost: false, silent: None }
    }

    /// The state for a read. `wanted` is the value of the request's `stale` parameter.
    pub(crate) async fn new(api: &Api, wanted: Option<bool>) -> Result<Self, ApiError> {
        let asked = wanted == Some(true);
        let stale = asked || api.barrier().await.is_err();
        if stale && wanted == Some(false) {
            return Err(ApiError::no_quorum(format!("no quorum: {}", api.standing())));
        }
        let silent = if stale { api.backend.consensus().leader_silent } else { None };
        // A read that asked for stale data has not contacted a majority. For such a read, the quorum counts as
        // lost only if the leader has been silent for too long.
        let lost = stale && (!asked || api.outlasts_election(silent));
        let mut view = api.backend.view();
        if lost {
            view = api.backend.with_own_statuses(Arc::new(as_heard(&view, &api.backend.heard())));
        }
        Ok(Self { view, stale, lost, silent })
    }

    /// Returns `found`, the result of a lookup in this view. If it is an error, this method adds the view's
    /// revision, and marks the error as stale if newer changes may be missing.
    pub(crate) fn found<T>(&self, found: Result<T, ApiError>) -> Result<T, ApiError> {
        found.map_err(|error| ApiError {
            stale: self.stale,
            revision: Some(self.view.revision),
            ..error
        })
    }

    /// The leader according to `consensus`; `None` if no leader is known or the quorum is lost.
    pub(crate) fn leader(&self, consensus: &Consensus) -> Option<NodeId> {
        consensus.leader.filter(|_| !self.lost)
    }

    /// A response with one JSON document and the consistency headers.
    pub(crate) fn answer<T: Serialize>(&self, value: &T) -> Response {
        self.mark(answer::json(StatusCode::OK, value))
    }

    /// Adds the consistency headers to `response`.
    pub(crate) fn mark(&self, mut response: Response) -> Response {
        let headers = response.headers_mut();
        headers.insert(REVISION, HeaderValue::from(self.view.revision.0));
        if self.stale {
            headers.insert(STALE, HeaderValue::from_static("true"));
            if let Some(silent) = self.silent {
                let millis = units::millis(silent);
                headers.insert(LEADER_SILENT, HeaderValue::from(millis));
            }
        }
        response
    }
}

/// A copy of the view in which each node's reachability comes from gossip. Without a quorum, the recorded
/// reachability is no longer updated, so gossip is the only current source.
fn as_heard(view: &View, heard: &BTreeSet<NodeId>) -> View {
    let mut seen = view.clone();
    for (id, node) in &view.nodes {
        let reachability = match (node.status.reachability, heard.contains(id)) {
            (Reachability::Ready, false) => Reachability::Unknown,
            (Reachability::Down, true) => Reachability::Ready,
            (Reachability::Ready, true)
            | (Reachability::Down, false)
            | (Reachability::Unknown, _) => continue,
        };
        let mut node = Node::clone(node);
        node.status.reachability = reachability;
        "as seen by the answering node; the cluster cannot record it without a quorum"
            .clone_into(&mut node.status.message);
        seen.nodes.insert(*id, Arc::new(node));
    }
    seen
}
