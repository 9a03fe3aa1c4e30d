//! Finds the container that is named in a request's path, and follows the container's changes.

use std::sync::Arc;

use swarm_gate::backend::LocalContainers;
use swarm_model::event::{Event, Subject};
use swarm_model::id::{NodeId, TaskId};
use swarm_model::view::View;

use super::find::{self, Container};
use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::state::Api;
use crate::types::ContainerState;

/// A container, as it was in `view`.
#[derive(Debug)]
pub(crate) struct Target {
    pub(super) api: Api,
    pub(super) node: NodeId,
    pub(super) view: Arc<View>,
    pub(super) found: Container,
    /// Whether the container was removed since the request began. If so, `found` holds its last known state.
    pub(super) is_gone: bool,
}

impl Target {
    pub(super) async fn find(api: &Call, reference: &str) -> Result<Self, ApiError> {
        let read = api.read_unmarked().await?;
        let node = api.backend.node_id();
        let found = read.found(find::one(&read.view, node, reference))?;
        Ok(Self { api: Api::clone(api), node, view: read.view, found, is_gone: false })
    }

    pub(super) fn state(&self) -> ContainerState {
        if self.is_gone { ContainerState::Exited } else { self.found.state(&self.view) }
    }

    /// The containers of this node.
    pub(super) fn local(&self) -> Result<LocalContainers, ApiError> {
        self.api
            .backend
            .containers()
            .ok_or_else(|| ApiError::unavailable("this node runs no tasks"))
    }

    /// The task whose program is running.
    pub(super) fn running(&self) -> Result<TaskId, ApiError> {
        let stopped =
            || ApiError::conflict(format!("container {} is not running", self.found.name()));
        self.found.running().map(|task| task.id).ok_or_else(stopped)
    }

    /// Waits for a newer view. Returns the events of the container's tasks since the previous view. Callers need
    /// the events because a container may have exited and been removed between two views.
    pub(super) async fn advance(&mut self) -> Result<Vec<Arc<Event>>, ApiError> {
        let (mut views, before) = (self.api.backend.views(), self.view.revision);
        let newer = views.wait_for(|view| view.revision > before).await;
        self.view = newer.map_err(|_closed| ApiError::unavailable("the daemon is stopping"))?;
        match self.found.again(&self.view, self.node) {
            Some(found) => self.found = found,
            None => self.is_gone = true,
        }
        // If the node's event history no longer has the events, callers rely on the view alone.
        let mut events = self.api.backend.events(Some(before)).unwrap_or_default();
        events.retain(|event| {
            let own = self.found.service.id;
            let is_own = matches!(event.subject, Subject::Task { service, .. } if service == own);
            is_own && event.revision <= self.view.revision
        });
        Ok(events)
    }
}
