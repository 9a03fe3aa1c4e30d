//! Checks a worker's answers to the leader. openraft believes every answer: it steps down for a higher vote, and
//! panics at a position that it has not sent.

use swarm_model::id::NodeId;
use swarm_net::rpc::{Refusal, RefusalCode};
use swarm_net::transport::CallError;

use crate::trust::Trust;
use crate::types::AppendRequest;
use crate::wire::{AppendAnswer, LogAt, log_at};

/// The positions of a request that its answer may name.
#[derive(Debug, Clone, Copy)]
pub(super) struct Asked {
    prev: Option<LogAt>,
    last: Option<LogAt>,
}

impl Asked {
    pub(super) fn of(request: &AppendRequest) -> Self {
        let prev = log_at(request.prev_log_id.as_ref());
        Self { prev, last: request.entries.last().map(|entry| LogAt::from(&entry.log_id)).or(prev) }
    }

    /// Fails if `from` is only a worker, and its answer says more than whether it has accepted the request.
    pub(super) fn check(
        self,
        answer: &AppendAnswer,
        trust: &Trust,
        from: NodeId,
    ) -> Result<(), CallError> {
        let fits = match answer {
            AppendAnswer::Matched(at) => *at == self.last,
            AppendAnswer::Conflict(at) => Some(*at) == self.prev,
            AppendAnswer::HigherVote(_) => false,
        };
        if fits || trust.is_proven(from) { Ok(()) } else { Err(disbelieved()) }
    }
}

/// The failure that replaces a worker's answer.
pub(super) fn disbelieved() -> CallError {
    let message = "a worker has answered with another vote, or for records that were not sent";
    Refusal::new(RefusalCode::NotAllowed, message).into()
}
