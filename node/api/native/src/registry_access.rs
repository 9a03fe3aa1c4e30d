//! Decides which registry logins a user's requests may use.
//!
//! The logins of the cluster and of this machine are available only to users who may change services. The logins
//! give those users no additional access, because they could already read any image of a registry by running it as
//! a service.

use swarm_images::{Error, Login, Pull, Reference};
use swarm_model::actor::Actor;
use swarm_model::cluster::WorkerChanges;
use swarm_model::node::Role;

use super::errors::ApiError;
use super::image_names::failed;
use super::recovery::privileged;
use super::state::Api;
use swarm_node::images::NodeImages;

/// The logins that a user's requests may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// The logins of the cluster and of this machine.
    Logins,
    /// No logins: only public images are available.
    Public,
}

impl Access {
    /// The access of `caller`.
    pub(super) fn of(api: &Api, caller: &Actor) -> Self {
        match check(api, caller, "use the logins of this node") {
            Ok(()) => Self::Logins,
            Err(_refused) => Self::Public,
        }
    }

    /// The settings for requests about `image`.
    pub(super) async fn pull(self, images: &NodeImages, image: &Reference) -> Pull {
        match self {
            Self::Logins => images.pull(image).await,
            Self::Public => images.pull_as(image, Login::Nobody),
        }
    }

    /// The response if a request about `image` has failed.
    pub(super) fn failed(self, image: &Reference, error: Error) -> ApiError {
        match (self, error) {
            (Self::Public, Error::Login { .. }) => ApiError::forbidden(format!(
                "{} requires a login for {}: on this worker only root may use the cluster's \
                 logins, so run the command on a manager",
                image.registry(),
                image.familiar()
            )),
            (Self::Logins | Self::Public, error) => failed(error),
        }
    }
}

/// Checks whether a user may use the logins of the cluster and of this machine.
///
/// # Errors
/// When the user may not change services, and is neither root nor the daemon's user. `what` names the refused
/// action.
pub(super) fn check(api: &Api, caller: &Actor, what: &str) -> Result<(), ApiError> {
    let view = api.backend.view();
    let own = view.nodes.get(&api.backend.node_id());
    let workers = view.cluster.as_ref().map(|cluster| cluster.spec.worker_changes);
    if may_change_services(own.map(|node| node.spec.role), workers) {
        return Ok(());
    }
    privileged(caller, what)
}

/// Whether the users of a node with this role may change services.
fn may_change_services(role: Option<Role>, workers: Option<WorkerChanges>) -> bool {
    role == Some(Role::Manager) || workers == Some(WorkerChanges::Allow)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_of_a_worker_have_its_logins_only_if_they_may_change_services() {
        let (allow, refuse) = (Some(WorkerChanges::Allow), Some(WorkerChanges::Refuse));
        assert!(may_change_services(Some(Role::Manager), refuse));
        assert!(may_change_services(Some(Role::Worker), allow));
        assert!(!may_change_services(Some(Role::Worker), refuse));
        assert!(!may_change_services(None, None));
    }
}
