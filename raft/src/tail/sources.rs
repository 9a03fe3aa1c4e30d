//! The order in which a replica asks other replicas for records that the leader does not send.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use swarm_model::id::NodeId;
use swarm_model::ordering::OrderBy as _;

use crate::status::Status;

/// Lists the nodes that may have the records, nearest first. Clones share the list.
#[derive(Clone)]
pub struct Sources(Arc<dyn Fn() -> Vec<NodeId> + Send + Sync>);

impl Sources {
    /// Creates a list that calls `nearest_first` each time the nodes are needed. `nearest_first` must not block.
    pub fn new(nearest_first: impl Fn() -> Vec<NodeId> + Send + Sync + 'static) -> Self {
        Self(Arc::new(nearest_first))
    }

    /// Whether `node` is known to be running.
    pub(super) fn lists(&self, node: NodeId) -> bool {
        (self.0)().contains(&node)
    }

    /// All nodes except `me`, in the order in which they are asked. The voters and learners of the Raft group come
    /// first, because they get records from the leader. Next come the nodes outside the group, which fetch their
    /// records from other replicas too. The leader itself comes last.
    pub(super) fn in_order(&self, me: NodeId, group: &Status) -> Vec<NodeId> {
        let members = group.voters.iter().chain(&group.learners).copied();
        let mut seen = BTreeSet::from([me]);
        let mut all: Vec<NodeId> = (self.0)().into_iter().chain(members).collect();
        all.retain(|node| seen.insert(*node));
        all.order_by_key(|node| rank(*node, group));
        all
    }
}

/// The lower, the better a source. Voters precede learners, so that the traffic of a worker does not grow with
/// the cluster. All nodes have the best rank while the group is unknown.
pub(super) fn rank(node: NodeId, group: &Status) -> u8 {
    match node {
        _ if group.leader == Some(node) => 3,
        _ if group.voters.is_empty() || group.voters.contains(&node) => 0,
        _ if group.learners.contains(&node) => 1,
        _ => 2,
    }
}

impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sources").finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use swarm_model::meta::{Revision, Term};

    use crate::status::Part;

    fn ids(raw: &[u128]) -> Vec<NodeId> {
        raw.iter().copied().map(NodeId::from_raw).collect()
    }

    fn group(leader: Option<u128>, voters: &[u128], learners: &[u128]) -> Status {
        Status {
            part: Part::Learner,
            term: Term(1),
            leader: leader.map(NodeId::from_raw),
            last_log: Revision(1),
            applied: Revision(1),
            snapshot: None,
            voters: ids(voters).into_iter().collect(),
            learners: ids(learners).into_iter().collect(),
            joint: false,
            lag: BTreeMap::new(),
            quorum_acked: None,
            fault: None,
        }
    }

    #[test]
    fn members_are_asked_before_others_and_the_leader_last() {
        let check = |near: &[u128], group: &Status, expect: &[u128]| {
            let near = ids(near);
            let sources = Sources::new(move || near.clone()).in_order(NodeId::from_raw(9), group);
            assert_eq!(sources, ids(expect));
        };
        let all = group(Some(1), &[1, 2, 3], &[4]);
        check(&[8, 4, 9, 1, 3], &all, &[3, 2, 4, 8, 1]);
        check(&[], &group(Some(1), &[1], &[]), &[1]);
        // A new node knows no group yet, only the nodes that it was given.
        check(&[7, 5, 7], &group(None, &[], &[]), &[7, 5]);
    }
}
