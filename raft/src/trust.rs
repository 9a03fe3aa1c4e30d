//! Decides whose word counts in consensus. A node that is only a worker must not change another node's vote, or
//! the log of a node that can lead.
//!
//! A promoted node cannot always prove its promotion, so the rule has one exception: a *stranded* node, which has
//! long had no working leader, believes workers. docs/design/raft.md has the reasons.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use swarm_model::id::NodeId;
use swarm_model::node::{NodeLink, Role};
use swarm_net::late::Late;
use swarm_net::transport::{Peer, Transport};
use swarm_net::views::Views;
use tokio::time::Instant;

use crate::roles::Roles;
use crate::timing::Tuner;

/// A node is stranded after this many leases without a steady leader. A member of the group begins to tail after
/// half of them, so it first learns whether another manager has a leader.
const STRANDED: u32 = 20;
/// A leader is steady once it has been heard for this many leases. A leader without a majority never is, because
/// it sends and pauses in turns of three leases.
const STEADY: u32 = 4;
/// A silence of more than this many leases is a pause of the leader.
const PAUSE: u32 = 2;

/// What this node knows about the roles of others. Clones share their state.
#[derive(Clone)]
pub(crate) struct Trust {
    transport: Arc<dyn Transport>,
    tuner: Tuner,
    replica: Late<Replica>,
    heard: Arc<Mutex<Heard>>,
}

struct Replica {
    server: Roles,
    views: Views,
    /// The role in this node's certificate at its start.
    certified: Role,
}

impl Trust {
    pub(crate) fn new(transport: Arc<dyn Transport>, tuner: Tuner) -> Self {
        let heard = Arc::new(Mutex::new(Heard::at(Instant::now())));
        Self { transport, tuner, replica: Late::new(), heard }
    }

    /// Connects to the replica of this node, whose certificate has the role `certified`.
    pub(crate) fn follow(&self, server: Roles, views: Views, certified: Role) {
        self.replica.set(Replica { server, views, certified });
    }

    /// Whether the caller is more than a worker. A promoted node may lead before this replica knows of the
    /// promotion, so its certificate is sufficient. So is a seat, because a demoted voter keeps it for a while.
    pub(crate) fn is_proven_caller(&self, from: Peer) -> bool {
        from.role != Role::Worker || from.certified != Role::Worker || self.votes(from.node_id)
    }

    /// The same for a node that this node has called.
    pub(crate) fn is_proven(&self, node: NodeId) -> bool {
        let is_more = |role| role != Role::Worker;
        self.listed(node).is_some_and(is_more)
            || self.votes(node)
            || self.transport.certified(node).is_some_and(is_more)
    }

    /// Whether the replica has `node` as a worker without a seat.
    pub(crate) fn is_listed_worker(&self, node: NodeId) -> bool {
        self.listed(node) == Some(Role::Worker) && !self.votes(node)
    }

    /// Whether this node is only a worker. Its log then decides no election.
    pub(crate) fn is_worker(&self) -> bool {
        self.replica.get().is_some_and(|replica| {
            let me = replica.me();
            // A manager that replays its log may pass the time before its promotion.
            replica.certified == Role::Worker
                && self.listed(me).is_none_or(|role| role == Role::Worker)
                && !self.votes(me)
        })
    }

    /// Whether this node has had no working leader for so long that it may have missed a promotion.
    pub(crate) fn is_stranded(&self) -> bool {
        let is_exempt = self.replica.get().is_some_and(|replica| {
            let server = replica.server.borrow_watched();
            let mut voters = server.membership_config.voter_ids();
            // A manager that has lost its replica may have been the only voter.
            voters.all(|id| id == server.id)
                && (replica.certified == Role::Manager
                    || server.membership_config.voter_ids().next().is_some())
        });
        let lease = self.lease();
        !is_exempt && self.heard().is_stranded(Instant::now(), lease)
    }

    /// Records that a leader was active `ago`.
    pub(crate) fn note_leader(&self, ago: Duration) {
        let lease = self.lease();
        if let Some(at) = Instant::now().checked_sub(ago) {
            self.heard().note(at, lease);
        }
    }

    /// The lease, or on a metered link the longer time between two reports.
    fn lease(&self) -> Duration {
        let is_metered = self.replica.get().is_some_and(|replica| {
            let me = replica.me();
            replica.views.peek().nodes.is_metered(me)
        });
        if is_metered { NodeLink::BEAT } else { self.tuner.timing().lease() }
    }

    fn heard(&self) -> MutexGuard<'_, Heard> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn listed(&self, node: NodeId) -> Option<Role> {
        Some(self.replica.get()?.views.peek().nodes.get(&node)?.spec.role)
    }

    /// Whether `node` is a voter, or has lost its seat by a record that is not committed yet.
    fn votes(&self, node: NodeId) -> bool {
        self.replica.get().is_some_and(|replica| {
            let server = replica.server.borrow_watched();
            let former = server.committed_membership_config.voter_ids();
            server.membership_config.voter_ids().chain(former).any(|id| id.0 == node)
        })
    }
}

impl Replica {
    fn me(&self) -> NodeId {
        self.server.borrow_watched().id.0
    }
}

impl std::fmt::Debug for Trust {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trust").field("heard", &self.heard).finish_non_exhaustive()
    }
}

/// When leaders were active. Pure.
#[derive(Debug)]
struct Heard {
    /// The end of the last pause.
    resumed: Instant,
    last: Instant,
    /// The last time at which a leader was steady.
    steady: Instant,
}

impl Heard {
    fn at(start: Instant) -> Self {
        Self { resumed: start, last: start, steady: start }
    }

    fn note(&mut self, at: Instant, lease: Duration) {
        if at > self.last + PAUSE * lease {
            self.resumed = at;
        }
        self.last = self.last.max(at);
        if self.last >= self.resumed + STEADY * lease {
            self.steady = self.last;
        }
    }

    fn is_stranded(&self, now: Instant, lease: Duration) -> bool {
        now > self.last + lease && now > self.steady + STRANDED * lease
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first second at which a node is stranded, if the lease is a second and `sends` tells when a leader does.
    fn stranded_at(sends: fn(u64) -> bool) -> Option<u64> {
        let (start, lease) = (Instant::now(), Duration::from_secs(1));
        let mut heard = Heard::at(start);
        (0..200).find(|second| {
            let now = start + Duration::from_secs(*second);
            if sends(*second) {
                heard.note(now, lease);
            }
            heard.is_stranded(now, lease)
        })
    }

    #[tokio::test]
    async fn only_a_node_without_a_steady_leader_is_stranded() {
        assert_eq!(stranded_at(|_| true), None);
        assert_eq!(stranded_at(|second| second % 30 < 20), None, "failovers");
        assert_eq!(stranded_at(|_| false), Some(21));
        assert_eq!(stranded_at(|second| second <= 50), Some(71));
        assert_eq!(stranded_at(|second| second % 6 < 3), Some(22), "a leader without a majority");
    }
}
