//! Push/pull of the member list: two nodes exchange their whole lists, to make up for lost packets.
//!
//! If a peer's list reports a node as dead, the receiver treats that node only as suspected. The receiver probes
//! the node itself, and the node can refute the suspicion.

use std::net::SocketAddr;

use foca::{Member, State};
use serde::{Deserialize, Serialize};
use swarm_model::id::{Incarnation, NodeId};
use tokio::time::Instant;

use super::{Due, Identity, Swim};
use crate::gossip::status::MAX_NODES;

/// Maximum number of known nodes, including nodes that died in the last hour. The limit is needed because the
/// nodes in a peer's list might not exist. Beyond the limit, a node is added only if it contacts this node
/// directly. The same limit applies to the number of nodes whose published status is stored.
const MAX_MEMBERS: usize = MAX_NODES;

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
    fn new(id: &Identity, refutations: u16, state: State) -> Self {
        let standing = match state {
            State::Alive => Standing::Alive,
            State::Suspect => Standing::Suspect,
            State::Down => Standing::Down,
        };
        let Identity { node, incarnation, bump, addr } = *id;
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
        let me = Record::new(self.me(), self.refutations, State::Alive);
        let others = self.foca.iter_membership_state();
        let others =
            others.filter(|m| m.id().node != me.node && !self.members.is_outside(m.id().node));
        let others = others.map(|m| Record::new(m.id(), m.incarnation(), m.state()));
        std::iter::once(me).chain(others).collect()
    }

    /// How many more nodes this node may add to its list based on the reports of peers.
    pub(super) fn room(&self) -> usize {
        MAX_MEMBERS.saturating_sub(self.foca.iter_membership_state().count())
    }

    /// Merges the member list of `from`.
    pub(crate) fn merge(&mut self, now: Instant, from: NodeId, records: &[Record]) {
        self.heard.insert(from, now);
        let me = *self.me();
        let own = records.iter().find(|record| record.node == me.node).map(Record::identity);
        if let Some(earlier) = own.filter(|id| id.wins(&me)) {
            return self.handle_superseded(now, from, earlier.bump);
        }
        let mut room = self.room();
        let member = |record: &Record| {
            let known = self.known(record.node).is_some() || record.node == me.node;
            if !known {
                room = room.checked_sub(1)?;
            }
            let state = match record.standing {
                Standing::Alive => State::Alive,
                Standing::Suspect => State::Suspect,
                // A dead node that is unknown here is ignored.
                Standing::Down if known => State::Suspect,
                Standing::Down => return None,
            };
            let wanted = !self.members.is_outside(record.node)
                && (record.node != me.node || record.identity() == me);
            wanted.then(|| Member::new(record.identity(), record.refutations, state))
        };
        let updates: Vec<_> = records.iter().filter_map(member).collect();
        let merged = self.foca.apply_many(updates.into_iter(), true, &mut self.runtime);
        self.settle(now, merged);
    }

    /// Drops a node that was removed from the cluster.
    pub(crate) fn forget(&mut self, now: Instant, node: NodeId) {
        self.members.forget(node);
        self.announcer.remove(node);
        self.drop_state(now, node);
    }

    /// Drops what the protocol knows about `node`, and tells no peer.
    pub(super) fn drop_state(&mut self, now: Instant, node: NodeId) {
        self.suspicions.remove(&node);
        self.heard.remove(&node);
        self.announced.remove(&node);
        self.timers
            .retain(|due| {
            !matches!(due, Due::Overdue(of) | Due::GiveUp(of) | Due::TellSuspect(of) if *of == node)
        });
        if let Some(id) = self.known(node).map(|member| *member.id()) {
            let gone = std::iter::once(Member::down(id));
            let applied = self.foca.apply_many(gone, false, &mut self.runtime);
            self.settle(now, applied);
            let removed = self.foca.handle_timer(foca::Timer::RemoveDown(id), &mut self.runtime);
            self.settle(now, removed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::codec::WireCodec;
    use crate::gossip::config::GossipConfig;
    use bytes::BufMut;
    use foca::{Codec, Header, Message};

    fn identity(raw: u128) -> Identity {
        let addr = SocketAddr::from(([10, 0, 0, 1], 2377));
        let incarnation = Incarnation::from_raw(raw);
        Identity { incarnation, bump: 1, ..Identity::unknown(NodeId::from_raw(raw), addr) }
    }

    /// Node `from` sends the records of the nodes in `others` to node 1.
    fn tell(swim: &mut Swim, from: u128, others: std::ops::Range<u128>) {
        let (src, dst) = (identity(from), identity(1));
        let header = Header { src, src_incarnation: 0, dst, message: Message::Gossip };
        let mut packet = Vec::new();
        WireCodec.encode_header(&header, &mut packet).expect("has room");
        packet.put_u16(u16::try_from(others.end - others.start).expect("are few"));
        for other in others {
            let member = Member::alive(identity(other));
            WireCodec.encode_member(&member, &mut packet).expect("has room");
        }
        swim.handle_packet(Instant::now(), src.node, &packet);
    }

    #[test]
    fn invented_nodes_leave_room_for_nodes_that_send_messages() {
        let mut swim = Swim::new(GossipConfig::default(), identity(1), 7, Box::new(|_| None));
        let mut next = 1000;
        while swim.room() > 0 {
            tell(&mut swim, 2, next..next + 20);
            next += 20;
        }
        let count = |swim: &Swim| swim.foca.iter_membership_state().count();
        assert!(count(&swim) < MAX_MEMBERS + 20);
        let full = count(&swim);
        tell(&mut swim, 2, next..next + 20);
        let record = Record::new(&identity(next), 0, State::Alive);
        swim.merge(Instant::now(), NodeId::from_raw(2), &[record]);
        assert_eq!(count(&swim), full, "a full list ignores nodes that a peer reports");
        tell(&mut swim, 3, next..next + 20);
        assert_eq!(count(&swim), full + 1);
        assert!(swim.known(NodeId::from_raw(3)).is_some(), "a direct sender is always added");
    }
}
