//! Autolock behind the gate. The unlock key opens the disks of managers, so only administrators read or change it.

use std::sync::Arc;

use futures::future::BoxFuture;
use swarm_model::command::Op;
use swarm_model::node::Role;

use super::pass::Pass;
use crate::autolock::{
    AutolockRequest, AutolockStatus, ChangeError, UnlockKey, control, grants, status, unread,
};
use crate::backend::ProposeError;
use crate::core::Core;

fn unavailable(reason: String) -> ProposeError {
    ProposeError::Unavailable { reason }
}

impl Pass {
    /// The setting of autolock, and the state of each node.
    pub fn autolock(&self) -> AutolockStatus {
        status::of(&self.gate.backend.view(), &self.gate.backend.consensus().voters)
    }

    fn key_holder(&self) -> Result<Arc<Core>, ProposeError> {
        let own = self.gate.backend.view().nodes.get(&self.node_id()).map(|it| it.spec.role);
        if !self.current_rights()?.is_admin() || own != Some(Role::Manager) {
            let reason =
                "autolock and its key are managed by administrators, on a manager".to_owned();
            return Err(ProposeError::Forbidden { reason });
        }
        let core = self.gate.backend.running().and_then(|it| it.downcast().ok());
        core.ok_or_else(|| unavailable("this node has no data directory".to_owned()))
    }

    /// The operation for `request`.
    pub fn plan_autolock<'a>(
        &'a self,
        request: &'a AutolockRequest,
    ) -> BoxFuture<'a, Result<Op, ChangeError>> {
        Box::pin(async move {
            let core = self.key_holder()?;
            Ok(Op::Autolock(Box::new(control::plan(&core, request).await?)))
        })
    }

    /// The current unlock key, or the one whose id begins with `prefix`.
    pub fn unlock_key(
        &self,
        prefix: Option<&str>,
    ) -> BoxFuture<'_, Result<Option<UnlockKey>, ProposeError>> {
        let state = self.gate.backend.view().autolock.clone().unwrap_or_default();
        let named = |prefix: &str| {
            state.keys.iter().map(|it| it.0).rfind(|it| it.to_string().starts_with(prefix))
        };
        let id = prefix.map_or_else(|| state.key(), named);
        Box::pin(async move {
            let Some(id) = id else { return Ok(None) };
            let core = self.key_holder()?;
            self.check_contact().await.map_err(unavailable)?;
            let key = grants::open(&core, id).await.map_err(unavailable)?;
            unread::release(&core, id);
            Ok(Some(key))
        })
    }
}
