//! Decides which registry logins a user's requests may use.
//!
//! The logins of the cluster and of this machine are available only to users who may change services. The logins
//! give those users no additional access, because they could already read any image of a registry by running it as
//! a service.

use swarm_distribution::NodeImages;
use swarm_images::{Error, Login, Pull, Reference};
use swarm_model::namespace::Namespace;

use super::image_names::{failed, images_in};
use crate::errors::ApiError;
use crate::state::Api;

/// The logins that a user's requests may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// The logins of the cluster and of this machine.
    Logins,
    /// No logins: only public images are available.
    Public,
}

impl Access {
    /// The access of the caller.
    pub(crate) fn of(api: &Api) -> Self {
        Self::within(api, &api.backend.selection().namespace().unwrap_or_default())
    }

    fn within(api: &Api, namespace: &Namespace) -> Self {
        if api.backend.rights().may_use_logins(namespace) { Self::Logins } else { Self::Public }
    }

    /// The store and the logins for looking up the images of a spec in `namespace`.
    pub(crate) fn for_lookup(
        api: &Api,
        namespace: &Namespace,
    ) -> Result<(NodeImages, Self), ApiError> {
        api.backend.check_lookup(namespace)?;
        Ok((images_in(api, namespace)?, Self::within(api, namespace)))
    }

    /// The settings for requests about `image`.
    pub(crate) async fn pull(self, images: &NodeImages, image: &Reference) -> Pull {
        match self {
            Self::Logins => images.pull(image).await,
            Self::Public => images.pull_as(image, Login::Nobody),
        }
    }

    /// The response if a request about `image` has failed.
    pub(crate) fn failed(self, image: &Reference, error: Error) -> ApiError {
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
