//! Push/pull of the member list: two nodes exchange their whole lists, to make up for lost packets.
//!
//! If a peer's list reports a node as dead, the receiver treats that node only as suspected. The receiver probes
//! the node itself, and the node can refute the suspicion.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use swarm_model::id::{Incarnation, NodeId};
use tokio::time::Instant;

use super::{Due, Identity, Swim};
use crate::gossip::members::Liveness;
use crate::gossip::roster::Claim;

/// One node in a push/pull.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    node: NodeId,
    incarnation: Incarnation,
    bump: u32,
    addr: SocketAddr,
    refutations: u16,
    standing: Standing,
}

/// Add new variants only at the end, because a variant's position is its wire encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Standing {
    Alive,
    Suspect,
    Down,
}

impl Record {
    fn new(Claim { id, refutations, liveness }: Claim) -> Self {
        let standing = match liveness {
            Liveness::Alive => Standing::Alive,
            Liveness::Suspect => Standing::Suspect,
            Liveness::Down => Standing::Down,
        };
        let Identity { node, incarnation, bump, addr } = id;
        Self { node, incarnation, bump, addr, refutations, standing }
    }

    fn identity(&self) -> Identity {
        let Self { node, incarnation, bump, addr, .. } = *self;
        Identity { node, incarnation, bump, addr }
    }
}

impl Swim {
    /// All known nodes, this node first.
    pub(crate) fn records(&self) -> Vec<Record> {
        std::iter::once(self.own_claim()).chain(self.roster.claims()).map(Record::new).collect()
    }

    /// Merges the member list of `from`.
    pub(crate) fn merge(&mut self, now: Instant, from: NodeId, records: &[Record]) {
        self.heard.insert(from, now);
        let own = records.iter().find(|record| record.node == self.me.node).map(Record::identity);
        if let Some(earlier) = own.filter(|id| id.wins(&self.me)) {
            self.handle_superseded(now, from, earlier.bump);
        }
        for record in records {
            let Record { node, refutations, standing, .. } = *record;
            let claim = |liveness| Claim { id: record.identity(), refutations, liveness };
            let is_active = self.roster.get(node).is_some_and(|it| it.is_active());
            match standing {
                Standing::Alive => self.hear_of(now, claim(Liveness::Alive)),
                Standing::Suspect => self.hear_of(now, claim(Liveness::Suspect)),
                Standing::Down if is_active || node == self.me.node => {
                    self.doubt(now, claim(Liveness::Down));
                }
                Standing::Down => {}
            }
        }
    }

    /// Takes a peer's verdict as a suspicion, and probes the node unless it objects.
    fn doubt(&mut self, now: Instant, verdict: Claim) {
        self.hear_of(now, Claim { liveness: Liveness::Suspect, ..verdict });
        if !self.is_small() && self.is(verdict.id.node, Liveness::Suspect) {
            self.timers.ensure(now + self.news_pause() * 10, Due::Verify(verdict.id.node));
        }
    }

    /// Drops a node that was removed from the cluster.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.members.forget(node);
        self.announcer.remove(node);
        self.drop_state(node);
    }

    /// Drops what the protocol knows about `node`, and tells no peer.
    pub(super) fn drop_state(&mut self, node: NodeId) {
        self.roster.remove(node);
        self.probes.remove(&node);
        self.suspicions.remove(&node);
        self.heard.remove(&node);
        self.announced.remove(&node);
        self.timers.retain(|due| !matches!(due, Due::Overdue(of) | Due::GiveUp(of) if *of == node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::codec::{self, Header, Message};
    use crate::gossip::config::GossipConfig;
    use crate::gossip::membership::Mail;
    use crate::gossip::status::MAX_NODES;

    fn alive(raw: u128) -> Claim {
        Claim { id: identity(raw), refutations: 0, liveness: Liveness::Alive }
    }

    fn identity(raw: u128) -> Identity {
        let addr = SocketAddr::from(([10, 0, 0, 1], 2377));
        let incarnation = Incarnation::from_raw(raw);
        Identity { incarnation, bump: 1, ..Identity::unknown(NodeId::from_raw(raw), addr) }
    }

    /// Node `from` sends the records of the nodes in `others` to node 1.
    fn tell(swim: &mut Swim, from: u128, others: std::ops::Range<u128>) {
        let (src, dst) = (identity(from), identity(1));
        let header = Header { src, refutations: 0, dst, message: Message::Gossip };
        let packet = codec::encode(&header, &others.map(alive).collect::<Vec<_>>());
        swim.handle_packet(Instant::now(), src.node, &packet);
    }

    #[test]
    fn a_large_cluster_tells_a_node_of_a_verdict_that_no_suspicion_has_preceded() {
        let config = GossipConfig::default();
        let mut swim = Swim::new(config, identity(1), 7, Box::new(|_| None));
        tell(&mut swim, 2, 3..23);
        let mut is_told = |now: Instant, raw: u128, liveness: Liveness| {
            let (src, dst) = (identity(2), identity(1));
            let header = Header { src, refutations: 0, dst, message: Message::Gossip };
            let packet = codec::encode(&header, &[Claim { liveness, ..alive(raw) }]);
            swim.handle_packet(now, src.node, &packet);
            let notice = (NodeId::from_raw(raw), Mail::Suspected { refutations: 0 });
            swim.take_mail().contains(&notice)
        };
        let now = Instant::now();
        assert!(is_told(now, 9, Liveness::Down));
        assert!(!is_told(now, 10, Liveness::Suspect));
        assert!(!is_told(now + config.suspicion, 10, Liveness::Down), "nobody dials a dead node");
    }

    #[test]
    fn invented_nodes_leave_room_for_nodes_that_send_messages() {
        let mut swim = Swim::new(GossipConfig::default(), identity(1), 7, Box::new(|_| None));
        let mut next = 1000;
        let count = |swim: &Swim| swim.roster.claims().len();
        while count(&swim) < MAX_NODES {
            tell(&mut swim, 2, next..next + 20);
            next += 20;
        }
        assert_eq!(count(&swim), MAX_NODES);
        let full = count(&swim);
        tell(&mut swim, 2, next..next + 20);
        let record = Record::new(alive(next));
        swim.merge(Instant::now(), NodeId::from_raw(2), &[record]);
        assert_eq!(count(&swim), full, "a full list ignores nodes that a peer reports");
        tell(&mut swim, 3, next..next + 20);
        assert_eq!(count(&swim), full + 1);
        assert!(swim.roster.get(NodeId::from_raw(3)).is_some(), "a direct sender is always added");
    }
}
