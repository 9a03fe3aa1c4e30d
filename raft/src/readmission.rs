//! Readmits a member that lost its replica: the leader's part and the member's part.
//!
//! docs/design/recovery.md proves that no vote counts twice and no committed record is lost. The `node` crate
//! decides when to readmit a member.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::ChangeMembers;
use serde::{Deserialize, Serialize};
use swarm_model::id::NodeId;
use swarm_model::meta::{Revision, Term};
use tokio::time::timeout;

use crate::consensus::Consensus;
use crate::error::Error;
use crate::types::{AppendRequest, LogId, Vote, log_id};
use crate::wire::Ballot;

/// The time limit for the other voters to prove that they form a majority without the lost member.
const MAJORITY: Duration = Duration::from_secs(2);
/// The longest time between two checks of whether a returning member has caught up. A change of its Raft status
/// triggers a check earlier.
const LOOK: Duration = Duration::from_millis(200);

/// The condition for a removed member's return: the member must have received a certain record. That record was
/// committed by a majority that did not include the member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readmission {
    /// The term of the leader that removed the member. This is also the term of the record.
    pub term: Term,
    /// The record. The member does not vote until it has this record.
    pub record: Revision,
}

impl Consensus {
    /// Removes `node` from the group. Returns the index and term of a log record. The record is durable on a
    /// majority of the voters, not counting `node`.
    ///
    /// A member that lost its replica may return once it has recorded a vote in that term
    /// ([`Consensus::adopt_vote`]) and has received that record. At that point, the member has every record that
    /// the lost replica acknowledged. Until then, `node` must take no part in the group (see [`crate::Gate`]).
    /// Call this only on the leader. Repeating the call is not an error.
    ///
    /// # Errors
    /// [`Error::NoQuorum`] when the other voters do not form a majority: nothing changed. [`Error::NotLeader`],
    /// [`Error::ChangeInProgress`], [`Error::Unknown`]: ask again.
    pub async fn expel(&self, node: NodeId) -> Result<Readmission, Error> {
        // Check for a majority first, because a membership change that can never be committed would block all
        // later changes.
        self.read_index(self.timing().stretch(MAJORITY)).await?;
        let term = self.leading()?;
        self.remove(node).await?;
        // The removal itself may have been committed earlier, with the help of acknowledgements from the lost
        // replica. Commit one more record, which leaves the members unchanged and is certain not to depend on that
        // replica.
        let record = self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await?;
        let status = self.status_now();
        let still_in = status.voters.contains(&node) || status.learners.contains(&node);
        if self.leading()? != term || record.leader_id.term != term.0 || still_in {
            return Err(Error::Unknown { reason: "the group changed meanwhile".into() });
        }
        Ok(Readmission { term, record: Revision(record.index) })
    }

    fn leading(&self) -> Result<Term, Error> {
        let status = self.status_now();
        if status.is_leader() {
            return Ok(status.term);
        }
        Err(Error::NotLeader { leader: status.leader })
    }

    /// Durably records a vote for `leader` in `term`. Afterwards, this node votes for no other node in that term,
    /// and does not vote in earlier terms. Call this on the empty replica of an expelled member, before the member
    /// takes part again.
    ///
    /// # Errors
    /// [`Error::Unknown`] when this node has already cast a higher vote; [`Error::Stopped`].
    pub async fn adopt_vote(&self, leader: NodeId, term: Term) -> Result<(), Error> {
        let vote = Ballot { term: term.0, node: leader, committed: true }.into();
        if self.would_accept(vote, None).await? {
            return Ok(());
        }
        Err(Error::Unknown { reason: "this node has already promised its vote".into() })
    }

    /// Lets this node receive records, and waits until the record named in `grounds` is durable on this node. Only
    /// then may the node take part fully. Until then, the node may lack records that its lost replica had
    /// acknowledged, so its vote could elect a leader that also lacks those records.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub async fn catch_up(&self, grounds: Readmission) -> Result<(), Error> {
        self.gate().feed();
        let record = log_id(grounds.term.0, grounds.record.0);
        let mut status = self.status();
        loop {
            let last = status.borrow_and_update().last_log;
            let vote = self.inner.raft.with_raft_state(|state| *state.vote_ref()).await;
            let vote = vote.map_err(|error| Error::Stopped { reason: error.to_string() })?;
            if last >= grounds.record
                && vote.committed
                && self.would_accept(vote, Some(record)).await?
            {
                return Ok(());
            }
            if let Ok(Err(_closed)) = timeout(LOOK, status.changed()).await {
                return Err(Error::Stopped { reason: "it was shut down".into() });
            }
        }
    }

    /// Whether this node would accept a heartbeat from the leader in `vote`, with `last` as the newest record. The
    /// node accepts such a heartbeat if it follows that leader and has that record. In that case, the vote and the
    /// record are durable here.
    async fn would_accept(&self, vote: Vote, last: Option<LogId>) -> Result<bool, Error> {
        let heartbeat =
            AppendRequest { vote, prev_log_id: last, entries: Vec::new(), leader_commit: None };
        let answer = self.inner.raft.append_entries(heartbeat).await;
        Ok(answer.map_err(|error| Error::Stopped { reason: error.to_string() })?.is_ok())
    }
}
