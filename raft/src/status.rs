//! The state of the consensus group according to a node: its own Raft role, the leader, the members, the lag.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::{Instant, RaftMetrics, ServerState};
use swarm_model::id::NodeId;
use swarm_model::meta::{Revision, Term};

use crate::types::{self, LogId, Types};

/// A node's Raft role in the consensus group, as opposed to the role that a user gives the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Leads the group.
    Leader,
    /// Follows the leader and has a vote.
    Follower,
    /// Holds the state without a vote.
    Learner,
    /// Asks for votes.
    Candidate,
    /// Takes no part any more: it was shut down, or its disk failed.
    Stopped,
}

/// The state of the consensus group according to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// This node's Raft role.
    pub part: Part,
    /// This node's current term.
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The newest record of this node's log.
    pub last_log: Revision,
    /// The newest record in this node's view.
    pub applied: Revision,
    /// The position of this node's newest snapshot.
    pub snapshot: Option<Revision>,
    /// The voters. While the voters change, this includes both the old and the new ones.
    pub voters: BTreeSet<NodeId>,
    /// The members without a vote.
    pub learners: BTreeSet<NodeId>,
    /// Whether a change of the voters is under way.
    pub joint: bool,
    /// On the leader: how many records each of the other members is behind. Includes only members that have
    /// responded in this term.
    pub lag: BTreeMap<NodeId, u64>,
    /// On the leader: the time since a majority last acknowledged its leadership.
    pub quorum_acked: Option<Duration>,
    /// The fault that led to [`Part::Stopped`], if any.
    pub fault: Option<String>,
}

impl Status {
    /// Whether this node leads.
    pub fn is_leader(&self) -> bool {
        self.part == Part::Leader
    }

    /// Reads openraft's metrics.
    pub(crate) fn read(metrics: &RaftMetrics<Types>) -> Self {
        let membership = metrics.membership_config.membership();
        let fault = match &metrics.running_state {
            Ok(()) => None,
            Err(fatal) => Some(fatal.to_string()),
        };
        let last = metrics.last_log_index.unwrap_or_default();
        let replicas = metrics.replication.iter().flatten();
        let lag = replicas
            .filter(|(id, _)| **id != metrics.id)
            .filter_map(|(id, matched)| {
                Some((id.0, last - index(Some(matched.as_ref()?)).min(last)))
            })
            .collect();
        Self {
            part: if fault.is_some() { Part::Stopped } else { part(metrics.state) },
            term: Term(metrics.current_term),
            leader: metrics.current_leader.map(|id| id.0),
            last_log: Revision(last),
            applied: Revision(index(metrics.last_applied.as_ref())),
            snapshot: metrics.snapshot.map(|at| Revision(at.index)),
            voters: types::node_ids(membership.voter_ids()),
            learners: types::node_ids(membership.non_write_voter_ids()),
            joint: membership.get_joint_config().len() > 1,
            lag,
            quorum_acked: metrics.last_quorum_acked.as_ref().map(|at| at.elapsed()),
            fault,
        }
    }
}

fn part(state: ServerState) -> Part {
    match state {
        ServerState::Leader => Part::Leader,
        ServerState::Follower => Part::Follower,
        ServerState::Learner => Part::Learner,
        ServerState::Candidate => Part::Candidate,
        ServerState::Shutdown => Part::Stopped,
    }
}

fn index(at: Option<&LogId>) -> u64 {
    at.map_or(0, |at| at.index)
}
