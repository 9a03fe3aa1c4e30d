//! The differences between the other members' wall clocks and this node's clock, for `swarm doctor`.
//!
//! No decision of the cluster depends on these differences.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use swarm_gate::remote::finding::PeerClock;
use swarm_model::id::NodeId;
use swarm_model::node::Node;
use swarm_model::units::{self, Timestamp};
use swarm_net::frame;
use swarm_net::rpc::Method;
use tokio::time::Instant;

use crate::core::Core;

/// Time limit for a member's answer.
const DEADLINE: Duration = Duration::from_secs(2);

/// Answers [`Method::Clock`].
pub(crate) fn serve(core: &Core) -> Bytes {
    frame::encode(&core.clock.now())
}

/// Asks all members concurrently. A member that does not respond is left out, unless this node recently refused it
/// because its certificate has expired by the local clock. In that case, the expiry time stands in for the
/// member's time. The reason is that a member with an expired certificate either has been off for a long time, or
/// has a clock that has not reached the expiry yet.
pub(crate) async fn ask(core: &Core) -> Vec<PeerClock> {
    ask_those(core, |_| true).await
}

/// Like [`ask`], for the members that `is_asked` accepts.
pub(crate) async fn ask_those(core: &Core, is_asked: impl Fn(&Node) -> bool) -> Vec<PeerClock> {
    let view = core.consensus.view();
    let others = Vec::from_iter(view.nodes.values().filter(|it| it.id != core.id && is_asked(it)));
    let asked = others.into_iter().map(|node| async {
        let (sent, began) = (core.clock.now(), Instant::now());
        let answer = core.transport.call(node.id, Method::Clock, Bytes::new(), DEADLINE).await;
        let (took, theirs): (_, Timestamp) = match answer {
            Ok(answer) => (began.elapsed(), frame::decode(&answer).ok()?),
            Err(_silent) => (Duration::ZERO, core.members.expired_at(node.id)?),
        };
        let (node_id, hostname) = (node.id, node.description.hostname.clone());
        Some(compare(node_id, hostname, sent, took, theirs))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Compares the clocks. Assumes that the peer read its clock in the middle of the round trip.
fn compare(
    node_id: NodeId,
    hostname: String,
    sent: Timestamp,
    took: Duration,
    theirs: Timestamp,
) -> PeerClock {
    let millis = |at: Timestamp| i64::try_from(at.as_millis()).unwrap_or(i64::MAX);
    let round_trip_ms = units::millis(took);
    let half = i64::try_from(round_trip_ms / 2).unwrap_or(i64::MAX);
    let ahead_ms = millis(theirs).saturating_sub(millis(sent).saturating_add(half));
    PeerClock { node_id, hostname, ahead_ms, round_trip_ms }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_round_trip_is_subtracted() {
        let ahead = |theirs| {
            let (sent, theirs) = (Timestamp::from_millis(1000), Timestamp::from_millis(theirs));
            let took = Duration::from_millis(40);
            compare(NodeId::from_raw(1), String::new(), sent, took, theirs).ahead_ms
        };
        assert_eq!((ahead(1020), ahead(1000), ahead(2020)), (0, -20, 1000));
        assert_eq!(ahead(u64::MAX), i64::MAX - 1020);
    }
}
