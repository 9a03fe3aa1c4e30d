//! What the other parts of a node need to know if the node's link is metered.

use std::time::Duration;

use swarm_model::node::NodeLink;
use tokio::time::{Instant, sleep};

use crate::consensus::Consensus;
use crate::timing::metered_pause;

impl Consensus {
    /// Whether this node's link is metered.
    pub fn is_metered(&self) -> bool {
        self.view().nodes.is_metered(self.node_id())
    }

    /// Whether no other replica, with or without a leader, has sent anything for two metered heartbeats.
    pub fn is_cut_off(&self) -> bool {
        self.inner.contact.isolation() > 2 * NodeLink::BEAT
    }

    /// Sleeps for `pause` before a call is repeated. On a metered link, the sleep grows with the time without a
    /// leader, and ends when there is one again.
    pub async fn pause(&self, pause: Duration) {
        let begun = Instant::now();
        swarm_net::tick::sleep(pause).await;
        while self.is_metered()
            && begun.elapsed() < metered_pause(self.inner.contact.silence(NodeLink::BEAT))
        {
            sleep(Duration::from_secs(1)).await;
        }
    }
}
