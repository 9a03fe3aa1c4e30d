//! The leader's lease, whose length follows this node's [`Timing`].
//!
//! openraft fixes its own lease when it starts. That lease is therefore set to the longest step, and this module
//! ends it earlier. A lease only keeps a working leader from being disturbed: no write and no read relies on it.
//!
//! [`Timing`]: swarm_model::timing::Timing

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{Fatal, RaftError};
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::{Instant as _, ServerState};
use tokio::time::Instant;

use crate::contact::Contact;
use crate::machine::Raft;
use crate::timing::Tuner;
use crate::types::{Id, Types, Vote};

/// A leader without a majority is silent for this many leases, and then sends heartbeats for equally long.
const QUIET_LEASES: u32 = 3;

/// Judges the lease on this node. Clones share their state.
#[derive(Clone)]
pub(crate) struct Lease {
    raft: Raft,
    contact: Contact,
    tuner: Tuner,
    /// The last term in which this node was the leader, and when that was first noticed.
    elected: Arc<Mutex<Option<(u64, Instant)>>>,
}

/// A leader's contact with a majority of the voters.
enum Majority {
    /// The time since the sending of the newest message that a majority has answered.
    Answered(Duration),
    /// No majority has answered in this term yet.
    Awaited { term: u64 },
}

impl Lease {
    pub(crate) fn new(raft: Raft, contact: Contact, tuner: Tuner) -> Self {
        Self { raft, contact, tuner, elected: Arc::default() }
    }

    /// `None` if this node does not lead.
    fn majority(&self) -> Option<Majority> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.membership().get_joint_config();
        let is_alone = voters.iter().flatten().all(|id| *id == metrics.id);
        (metrics.state == ServerState::Leader).then(|| match &metrics.last_quorum_acked {
            _ if is_alone => Majority::Answered(Duration::ZERO),
            Some(at) => Majority::Answered(at.elapsed()),
            None => Majority::Awaited { term: metrics.current_term },
        })
    }

    /// On the leader, the time since a majority has answered; on other nodes, the result of `otherwise`.
    pub(crate) fn silence_or(
        &self,
        otherwise: impl FnOnce() -> Option<Duration>,
    ) -> Option<Duration> {
        match self.majority() {
            Some(Majority::Answered(ago)) => Some(ago),
            Some(Majority::Awaited { .. }) => None,
            None => otherwise(),
        }
    }

    /// Whether this node leads, but no majority has answered within the lease. The leader then appends nothing, so
    /// that clients learn for certain that their change was not made.
    pub(crate) fn has_lapsed(&self) -> bool {
        match self.majority() {
            Some(Majority::Answered(ago)) => ago >= self.tuner.timing().lease(),
            // openraft refuses writes until the first answer.
            Some(Majority::Awaited { .. }) | None => false,
        }
    }

    /// Whether a leader may send heartbeats now. A leader that gets no answers, for example on a one-way link,
    /// pauses, so that another node can be elected. It tries again in turns, in case no other node can be elected.
    pub(crate) fn allows_heartbeats(&self) -> bool {
        let unanswered = match self.majority() {
            None => return true,
            Some(Majority::Answered(ago)) => ago,
            Some(Majority::Awaited { term }) => {
                let mut elected = self.elected.lock().unwrap_or_else(PoisonError::into_inner);
                elected.take_if(|(known, _)| *known != term);
                elected.get_or_insert_with(|| (term, Instant::now())).1.elapsed()
            }
        };
        let lease = self.tuner.timing().lease();
        let turn = (QUIET_LEASES * lease).as_nanos();
        unanswered.checked_sub(lease).is_none_or(|late| late.as_nanos() / turn % 2 == 1)
    }

    /// Whether this node leads or follows under a lease that has not expired. `vote` is this node's vote.
    fn holds(&self, vote: &Vote) -> bool {
        let silent = match self.majority() {
            Some(Majority::Answered(ago)) => Some(ago),
            Some(Majority::Awaited { .. }) => None,
            None => self.contact.led().filter(|_| vote.committed).map(|at| at.elapsed()),
        };
        silent.is_some_and(|silent| silent <= self.tuner.timing().lease())
    }

    /// Renews the lease when a message with the vote `from` arrives, unless that leader is outdated. The answer
    /// comes too late for this, because it may wait for a slow disk.
    pub(crate) fn renew(&self, from: &Vote) {
        if *from >= self.raft.server_metrics().borrow_watched().vote {
            self.contact.hear_leader();
        }
    }

    /// Tells a candidate whether it would get this node's vote. Changes nothing in the replica.
    pub(crate) async fn pre_vote(
        &self,
        request: VoteRequest<Types>,
    ) -> Result<VoteResponse<Types>, RaftError<Types>> {
        let own = self.raft.pre_vote(request.clone()).await?;
        let is_fit = request.last_log_id >= own.last_log_id && request.vote >= own.vote;
        let vote_granted = is_fit && !self.holds(&own.vote);
        if vote_granted {
            // Over a slow link, a campaign of this node would cross the candidate's request for the vote.
            self.contact.defer(self.tuner.campaign_time());
        } else {
            // The candidate may have found that the leader is gone. This node checks that for itself.
            self.contact.doubt();
        }
        Ok(VoteResponse { vote_granted, ..own })
    }

    /// Answers a request for this node's vote. Once the lease has expired, openraft alone decides.
    pub(crate) async fn vote(
        &self,
        request: VoteRequest<Types>,
        is_transfer: bool,
    ) -> Result<VoteResponse<Types>, RaftError<Types>> {
        let own = self.raft.pre_vote(request.clone()).await?;
        if !is_transfer && self.holds(&own.vote) {
            return Ok(VoteResponse { vote_granted: false, ..own });
        }
        // openraft ignores its own lease for a transfer from the leader that it follows.
        let request = VoteRequest { leadership_transfer_from: Some(own.vote), ..request };
        let response = self.raft.vote(request).await?;
        if response.vote_granted {
            self.contact.expect_leader(self.tuner.election_time());
        }
        Ok(response)
    }

    /// Ends openraft's lease, which would keep this node from campaigning. The only way to end it is a transfer of
    /// the leadership, here to a node that does not exist.
    pub(crate) async fn release(&self) -> Result<(), Fatal<Types>> {
        let vote = self.raft.server_metrics().borrow_watched().vote;
        let to_nobody = TransferLeaderRequest::new(vote, Id::default(), None);
        self.raft.handle_transfer_leader(to_nobody).await.map(drop)
    }
}
