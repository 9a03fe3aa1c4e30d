//! Connects the images of this node with the images of the other nodes.

use std::any::Any;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use swarm_distribution::connection::Cluster;
use swarm_images::{Credentials, Reference};
use swarm_model::id::{NodeId, TaskId};
use swarm_model::tenant::Tenant;
use swarm_model::view::View;
use swarm_net::transport::Transport;
use swarm_raft::pacing;
use swarm_runtime::Interface;

use super::{copies, garbage_collection, login, scrub, trust};
use crate::core::Core;
use crate::network::guests::Guest;
use crate::network::part::Overlay;

/// Connects this node's images with the images of the other nodes. Also starts the background work that removes
/// unneeded images, verifies the remaining images, and copies those that too few nodes have.
/// Only the first call has an effect.
pub(crate) fn join(overlay: &Arc<Overlay>) {
    let Some(images) = &overlay.images else { return };
    let cluster: Weak<Overlay> = Arc::downgrade(overlay);
    if images.connect(cluster) && !images.here().is_read_only() {
        overlay.tasks.spawn("images", garbage_collection::run(Arc::clone(overlay), images.clone()));
        overlay.tasks.spawn("image copies", copies::run(Arc::clone(overlay), images.clone()));
        overlay.tasks.spawn("image signatures", trust::run(overlay.below.clone(), images.clone()));
        overlay.tasks.spawn("image scrub", scrub::run(Arc::clone(overlay), images.clone()));
    }
}

impl Cluster for Overlay {
    fn id(&self) -> NodeId {
        self.id
    }

    fn view(&self) -> Arc<View> {
        self.consensus.view()
    }

    fn heard(&self) -> BTreeSet<NodeId> {
        let (view, mut heard) = (self.consensus.view(), Core::heard(self));
        heard.retain(|id| !view.nodes.is_metered(*id) && !view.nodes.is_witness(*id));
        heard
    }

    fn pause(&self) -> Duration {
        pacing::pause(&self.consensus.view())
    }

    fn transport(&self) -> &Arc<dyn Transport> {
        &self.transport
    }

    fn tenants_may_reach(&self, address: IpAddr) -> bool {
        self.sandbox.may_reach(&self.consensus.view(), address)
    }

    fn admit_guest(&self, task: TaskId) -> Result<(Interface, Box<dyn Any + Send>), String> {
        let guest = Guest::admit(&self.sandbox, task)?;
        Ok((guest.interface(), Box::new(guest)))
    }

    fn login<'a>(
        &'a self,
        tenant: Option<Tenant>,
        image: &'a Reference,
    ) -> BoxFuture<'a, Option<Credentials>> {
        login::find(self, tenant, image).boxed()
    }
}
