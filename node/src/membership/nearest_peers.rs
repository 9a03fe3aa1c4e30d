//! The peers that this node asks for Raft log records if the leader sends none. All running peers are
//! candidates, the nearest first. The crate `swarm-raft` makes the requests.

use std::sync::Arc;
use std::time::Duration;

use swarm_model::id::NodeId;
use swarm_model::ordering::OrderBy as _;
use swarm_net::gossip::{Gossip, Liveness};
use swarm_net::transport::Transport;
use swarm_raft::Sources;

use crate::config::Peers;

/// The sources of log records for node `me`. While gossip knows no live node, the sources are the nodes in
/// `peers`.
pub(crate) fn sources(
    me: NodeId,
    gossip: Gossip,
    transport: Arc<dyn Transport>,
    peers: &Peers,
) -> Sources {
    let peers: Vec<NodeId> = peers.keys().copied().collect();
    Sources::new(move || {
        let members = gossip.members().borrow().clone();
        let alive = members.iter().filter(|(_, info)| info.liveness == Liveness::Alive);
        let mut nodes: Vec<NodeId> = alive.map(|(id, _)| *id).collect();
        if nodes.is_empty() {
            nodes.clone_from(&peers);
        }
        nodes.order_by_key(|node| rank(me, *node, transport.round_trip(*node)));
        nodes
    })
}

/// The sort key of `node` among the sources. Round trips are rounded down to a power of two, so similar ones count
/// as equal. Each node breaks ties differently, so that the nodes do not all ask the same peer. An unknown round
/// trip counts as the longest.
fn rank(me: NodeId, node: NodeId, round_trip: Option<Duration>) -> (u32, u128) {
    let doublings = round_trip.map_or(u32::MAX, |way| (way.as_millis() + 1).ilog2());
    (doublings, me.raw() ^ node.raw())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_peers_come_first_and_each_node_has_its_own_order() {
        let ways = [(1, Some(9)), (2, Some(0)), (3, None), (4, Some(8)), (5, Some(300))];
        let order = |me: u128| {
            let mut nodes = ways.to_vec();
            nodes.sort_by_key(|(node, way)| {
                let (me, node) = (NodeId::from_raw(me), NodeId::from_raw(*node));
                rank(me, node, way.map(Duration::from_millis))
            });
            nodes.into_iter().map(|(node, _)| node).collect::<Vec<u128>>()
        };
        assert_eq!(order(8), [2, 1, 4, 5, 3]);
        assert_eq!(order(6), [2, 4, 1, 5, 3]);
    }
}
