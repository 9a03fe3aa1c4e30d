//! Connects the election of floating addresses to the frames, paths and rules of the data plane.

use std::net::IpAddr;
use std::sync::Arc;

use swarm_model::id::NodeId;

use super::forward::Forwarder;
use super::paths::Paths;
use super::peers::Peers;
use super::reconciler::Reconciler;
use crate::floating::Neighbours;

#[derive(Debug)]
pub(super) struct Parts {
    pub(super) forwarder: Arc<Forwarder>,
    pub(super) peers: Arc<Peers>,
    pub(super) paths: Arc<Paths>,
    pub(super) reconciler: Arc<Reconciler>,
}

impl Neighbours for Parts {
    fn send(&self, is_near: &dyn Fn(IpAddr) -> bool, content: &[u8]) {
        let routes = self.peers.routes();
        for peer in routes.all().filter(|it| !it.is_metered() && is_near(it.place().ip())) {
            self.forwarder.advertise(peer, content);
        }
    }

    fn suspect(&self, node: NodeId) {
        self.peers.routes().all().filter(|it| it.node == node).for_each(|it| it.request_probe());
        self.paths.check();
    }

    fn lacks_rules(&self) -> Option<bool> {
        self.reconciler.lacks_rules_now()
    }
}
