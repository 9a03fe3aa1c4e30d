//! Errors of consensus. Each variant tells the caller what it can do.

use std::time::Duration;

use swarm_model::id::NodeId;

use crate::types::Fatal;

/// Why a call to consensus failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Another node is the leader, or there is no leader. Nothing changed: ask the leader, or wait for an
    /// election.
    #[error("this node does not lead the cluster{}", led_by(.leader))]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The outcome is not known: the command may have been applied, or may be applied later.
    /// A retry must carry the same request id.
    #[error("the outcome is unknown: {reason}")]
    Unknown {
        /// The event that interrupted the call.
        reason: String,
    },
    /// A majority of the voters does not answer. Nothing changed: retry later, or recover the cluster.
    #[error("no majority of the voters answered within {} ms", waited.as_millis())]
    NoQuorum {
        /// How long the call waited for a majority.
        waited: Duration,
    },
    /// A step took too long. Nothing changed.
    #[error("{what} took longer than {} ms", waited.as_millis())]
    Deadline {
        /// The step, such as "applying the revision".
        what: &'static str,
        /// The time limit.
        waited: Duration,
    },
    /// The command exceeds the size limit of one log record. Nothing changed: split the command.
    #[error("a command of {size} bytes is over the limit of {limit} bytes")]
    TooLarge {
        /// The command's size in bytes.
        size: usize,
        /// The maximum size in bytes.
        limit: usize,
    },
    /// A member could not read the command. Nothing changed: upgrade that node, or correct the value.
    #[error("{reason}")]
    Unreadable {
        /// The node, and the part of the command that the node cannot read.
        reason: String,
    },
    /// Another change of the members is under way. Nothing changed: retry shortly.
    #[error("another membership change is in progress")]
    ChangeInProgress,
    /// The node must be a learner before it can vote. Nothing changed.
    #[error("node {node} is not a member of the consensus group: add it as a learner first")]
    NotMember {
        /// The node.
        node: NodeId,
    },
    /// No suitable voter answers. This node continues to lead: retry later.
    #[error("no reachable voter can take over the leadership")]
    NoSuccessor,
    /// The leader cannot replicate to more learners. Nothing changed.
    #[error("the leader already sends records to the maximum of {limit} learners")]
    TooManyLearners {
        /// The maximum number of learners.
        limit: usize,
    },
    /// The node already holds the state of a cluster. Nothing changed.
    #[error("this node already belongs to a cluster")]
    AlreadyBootstrapped,
    /// The store cannot be opened or is inconsistent. The source error says what to do.
    #[error("cannot start consensus from the data directory")]
    Start(#[source] std::io::Error),
    /// Consensus has stopped on this node, by request or because its disk failed. Pending commands have an unknown
    /// outcome.
    #[error("consensus has stopped on this node: {reason}")]
    Stopped {
        /// Why consensus stopped.
        reason: String,
    },
}

fn led_by(leader: &Option<NodeId>) -> String {
    leader.map_or_else(|| "; no leader is known".into(), |leader| format!("; node {leader} does"))
}

/// The error after openraft has stopped.
pub(crate) fn stopped(fatal: &Fatal) -> Error {
    Error::Stopped { reason: fatal.to_string() }
}
