//! Decides which addresses a node keeps for its next start.
//!
//! The stored list may be newer than the replica, for two reasons. After a power cut, a replica does not know that
//! its last records are committed. Also, a new replica replays old member lists while it catches up. In both cases
//! the replica may lack a peer. That peer must not be forgotten, because it may be the only peer whose address has
//! not changed.

use swarm_model::id::{Incarnation, NodeId};
use swarm_model::view::View;

use crate::config::Peers;

/// The addresses that replace `stored` on node `me`. `life` is the node's current incarnation. `listed` has the
/// addresses of the other members in `view`. Pure.
pub(super) fn updated(
    stored: &Peers,
    mut listed: Peers,
    view: &View,
    me: NodeId,
    life: Incarnation,
) -> Peers {
    // A view that records this incarnation is newer than any view that an earlier incarnation saw.
    let is_current = view.nodes.get(&me).is_some_and(|node| node.status.incarnation == life);
    if !is_current {
        listed.extend(stored.iter().filter(|(node, _)| !view.removed_nodes.contains(*node)));
    }
    listed
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::Arc;

    use swarm_model::fuzz::sample;
    use swarm_model::node::Role;

    use super::*;

    fn peers(list: &[(u128, u8)]) -> Peers {
        let addr = |host| SocketAddr::from(([10, 0, 0, host], 2377));
        list.iter().map(|(node, host)| (NodeId::from_raw(*node), addr(*host))).collect()
    }

    #[test]
    fn issue_14_an_outdated_replica_neither_drops_nor_changes_a_stored_address() {
        let (me, life) = (NodeId::from_raw(1), Incarnation::of_boot(3, 7));
        let check = |recorded_boot: Option<u64>, expect: &[(u128, u8)]| {
            let mut view = View::default();
            view.removed_nodes.insert(NodeId::from_raw(4));
            if let Some(boot) = recorded_boot {
                let mut node = sample::node(me, Role::Manager);
                node.status.incarnation = Incarnation::of_boot(boot, 7);
                view.nodes.insert(me, Arc::new(node));
            }
            let (stored, listed) = (peers(&[(2, 22), (3, 3), (4, 4)]), peers(&[(2, 2), (5, 5)]));
            assert_eq!(updated(&stored, listed, &view, me, life), peers(expect));
        };
        check(None, &[(2, 22), (3, 3), (5, 5)]);
        check(Some(2), &[(2, 22), (3, 3), (5, 5)]);
        check(Some(3), &[(2, 2), (5, 5)]);
    }
}
