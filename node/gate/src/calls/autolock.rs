//! Autolock behind the gate. The unlock key opens the disks of managers, so only administrators read or change it.

use futures::future::BoxFuture;
use swarm_model::command::Op;
use swarm_model::node::Role;

use crate::autolock::request::{AutolockRequest, ChangeError};
use crate::autolock::status::{self, AutolockStatus};
use crate::backend::ProposeError;
use crate::pass::Pass;

fn unavailable(reason: String) -> ProposeError {
    ProposeError::Unavailable { reason }
}

impl Pass {
    /// The setting of autolock, and the state of each node.
    pub fn autolock(&self) -> AutolockStatus {
        status::of(&self.gate.backend.view(), &self.gate.backend.consensus().voters)
    }

    fn check_key_holder(&self) -> Result<(), ProposeError> {
        let own = self.gate.backend.view().nodes.get(&self.node_id()).map(|it| it.spec.role);
        if !self.current_rights()?.is_admin() || own != Some(Role::Manager) {
            let reason =
                "autolock and its key are managed by administrators, on a manager".to_owned();
            return Err(ProposeError::Forbidden { reason });
        }
        Ok(())
    }

    /// The operation for `request`.
    pub fn plan_autolock<'a>(
        &'a self,
        request: &'a AutolockRequest,
    ) -> BoxFuture<'a, Result<Op, ChangeError>> {
        Box::pin(async move {
            self.check_key_holder()?;
            self.gate.backend.plan_autolock(request).await
        })
    }

    /// The current unlock key, or the one whose id begins with `prefix`.
    pub fn unlock_key(
        &self,
        prefix: Option<&str>,
    ) -> BoxFuture<'_, Result<Option<String>, ProposeError>> {
        let state = self.gate.backend.view().autolock.clone().unwrap_or_default();
        let named = |prefix: &str| {
            state.keys.iter().map(|it| it.0).rfind(|it| it.to_string().starts_with(prefix))
        };
        let id = prefix.map_or_else(|| state.key(), named);
        Box::pin(async move {
            let Some(id) = id else { return Ok(None) };
            self.check_key_holder()?;
            self.check_contact().await.map_err(unavailable)?;
            self.gate.backend.read_unlock_key(id).await.map(Some).map_err(unavailable)
        })
    }
}
