//! The changes that a request triggers, and the daemon makes.

use futures::FutureExt as _;
use swarm_model::id::ServiceId;

use super::{Daemon, renewed};
use crate::reply::Error;
use crate::resource::Target;
use crate::{orphans, provided};

impl Daemon {
    /// See [`provided::prepare`].
    pub(crate) async fn prepare(&self, target: &Target) {
        provided::prepare(&renewed(&self.0), target).boxed().await;
    }

    /// See [`provided::open_account`].
    pub(crate) async fn open_account(&self, namespace: &str, name: &str) -> Result<(), Error> {
        provided::open_account(&renewed(&self.0), namespace, name).boxed().await
    }

    /// See [`orphans::tidy`].
    pub(crate) async fn tidy(&self, id: ServiceId) {
        orphans::tidy(&renewed(&self.0), id).boxed().await;
    }
}
