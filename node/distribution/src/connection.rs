//! What the image stores need of the running node.

use std::any::Any;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_images::{Credentials, Reference};
use swarm_model::id::{NodeId, TaskId};
use swarm_model::tenant::Tenant;
use swarm_model::view::View;
use swarm_net::late::Late;
use swarm_net::transport::Transport;
use swarm_runtime::Interface;

/// Access to the other nodes.
pub trait Cluster: Send + Sync {
    /// This node.
    fn id(&self) -> NodeId;

    /// The newest state that this node has applied.
    fn view(&self) -> Arc<View>;

    /// The other nodes that can be reached now.
    fn heard(&self) -> BTreeSet<NodeId>;

    /// The pause between two updates of this node's replica.
    fn pause(&self) -> Duration;

    /// Calls and streams to other nodes.
    fn transport(&self) -> &Arc<dyn Transport>;

    /// Whether the requests of sandboxed tenants may go to `address`.
    fn tenants_may_reach(&self, address: IpAddr) -> bool;

    /// Gives a build step a network that only leads out of the cluster, until the box is dropped.
    fn admit_guest(&self, task: TaskId) -> Result<(Interface, Box<dyn Any + Send>), String>;

    /// The login that `tenant`, or else the cluster, has for the registry of `image`.
    fn login<'a>(
        &'a self,
        tenant: Option<Tenant>,
        image: &'a Reference,
    ) -> BoxFuture<'a, Option<Credentials>>;
}

/// Access to the other nodes, once this node has started. The reference is weak to avoid a cycle, because the
/// node's shared state owns the images.
pub(crate) type Connection = Late<Weak<dyn Cluster>>;
