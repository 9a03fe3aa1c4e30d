//! What a request has done with the rights of the daemon. These rights stay in this folder, so a handler gets the
//! effect, but not the state.

mod chores;

use std::sync::Arc;

use futures::FutureExt as _;
use swarm_access::Selection;
use swarm_gate::Pass;
use swarm_native::Native;

use crate::node::Node;
use crate::pod_link::{self, Link};
use crate::reply::Error;

/// The daemon of the node that serves a request.
#[derive(Debug)]
pub(crate) struct Daemon(Native);

impl Daemon {
    pub(crate) fn new(native: &Native) -> Self {
        Self(native.clone())
    }

    /// Only the daemon's own work has no reviewer.
    pub(crate) fn of(node: &Node) -> Self {
        Self::new(node.0.reviewer::<Self>().map_or(&node.0, |daemon| &daemon.0))
    }

    /// The API for the review of a request that has `pass`.
    pub(crate) fn reviewing(self: &Arc<Self>, pass: Arc<Pass>) -> Node {
        Node::new(self.0.reviewing(self.clone(), pass))
    }

    /// The `wanted` series of a node. The right to its proxy covers the figures of all its pods.
    pub(crate) async fn node_metrics(
        &self,
        node: &str,
        wanted: fn(&str) -> bool,
    ) -> Result<String, Error> {
        Ok(renewed(&self.0).0.node_metrics(node, wanted).await?)
    }

    /// Connects to the Service of a webhook, whose pods the caller need not see.
    pub(crate) async fn connect(
        &self,
        namespace: &str,
        name: &str,
        port: u16,
    ) -> Result<Link, Error> {
        pod_link::to_service(&renewed(&self.0), namespace, name, &port.to_string()).boxed().await
    }
}

/// `daemon` with the rights that it has now: the node's role may have changed since its start.
pub(crate) fn renewed(daemon: &Native) -> Node {
    let native = daemon.selecting(Some(Selection::All));
    Node::new(native.admit_translation().unwrap_or(native))
}
