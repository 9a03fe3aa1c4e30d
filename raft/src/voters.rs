//! The voters of the group. During a change (joint consensus), the old and the new set are kept separate.
//!
//! The sets are not merged because a quorum needs a majority of each set, and a majority of their union does not
//! guarantee that.

use std::collections::BTreeSet;

use openraft::async_runtime::watch::WatchReceiver;
use swarm_model::id::NodeId;

use crate::consensus::Consensus;
use crate::types;

/// The sets of voters in the newest membership record of a log. There is normally one set. There are two sets
/// during a change, and no set if the log is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Voters {
    /// The old set comes first.
    pub sets: Vec<BTreeSet<NodeId>>,
}

impl Voters {
    /// The voters of all sets.
    pub fn all(&self) -> BTreeSet<NodeId> {
        self.sets.iter().flatten().copied().collect()
    }

    /// Whether the predicate `counts` is true for a majority of each set. False if there are no voters.
    pub fn most_of_each(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        !self.sets.is_empty() && self.sets.iter().all(|set| most_of(set, &counts))
    }

    /// Whether the predicate `counts` is true for a majority of at least one set.
    pub fn most_of_one(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        self.sets.iter().any(|set| most_of(set, &counts))
    }
}

fn most_of(set: &BTreeSet<NodeId>, counts: impl Fn(NodeId) -> bool) -> bool {
    set.iter().filter(|id| counts(**id)).count() > set.len() / 2
}

impl Consensus {
    /// The current voters according to this node's log.
    pub fn voters_now(&self) -> Voters {
        let config = self.inner.raft.metrics().borrow_watched().membership_config.clone();
        let sets = config.membership().get_joint_config().iter();
        Voters { sets: sets.map(|set| types::node_ids(set.iter().copied())).collect() }
    }
}
