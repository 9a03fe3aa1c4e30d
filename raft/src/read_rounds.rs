//! Raft's ReadIndex (dissertation, section 6.4). Concurrent reads share a round that begins after all of them.
//!
//! openraft's own rounds are not used. They wake every member, and they can count the answer to an append that
//! was sent before the read.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use openraft::ServerState;
use swarm_model::id::NodeId;
use swarm_model::meta::Revision;
use swarm_net::frame;
use swarm_net::rpc::Method;
use swarm_net::transport::Transport;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use crate::batches::Batches;
use crate::lease::Lease;
use crate::machine::Raft;
use crate::status::Status;
use crate::timing::Tuner;
use crate::types::{StoredMembership, is_majority};
use crate::wire::{Append, AppendAnswer, Ballot};

/// The voters that confirmed the last round get this time before the other voters are asked too.
const HEAD_START: Duration = Duration::from_millis(5);
/// Time limit for a call on a LAN.
const DEADLINE: Duration = Duration::from_millis(1500);
/// Maximum number of rounds under way. They must leave streams for heartbeats and votes.
const UNDER_WAY: usize = 16;

/// The result of a round.
#[derive(Debug, Clone)]
pub(crate) enum Round {
    /// Nothing newer was committed when the round began.
    Confirmed(Revision),
    /// Another round may succeed.
    Unconfirmed,
    /// The leader, if known.
    NotLeader(Option<NodeId>),
    /// Why consensus has stopped.
    Stopped(String),
}

type Reader = oneshot::Sender<Round>;

/// Rounds of one kind.
pub(crate) struct ReadRounds(Batches<Reader>);

impl ReadRounds {
    fn start(round: Box<dyn Fn() -> BoxFuture<'static, Round> + Send>) -> Self {
        Self(Batches::start(UNDER_WAY, Duration::ZERO, move |readers: Vec<Reader>| {
            let answer = move |result: Round| {
                for reader in readers {
                    reader.send(result.clone()).ok();
                }
            };
            round().map(answer).boxed()
        }))
    }

    /// Rounds in which this node, as the leader, asks a majority.
    pub(crate) fn of_leader(
        node_id: NodeId,
        raft: Raft,
        lease: Lease,
        tuner: Tuner,
        transport: Arc<dyn Transport>,
    ) -> Self {
        let leader =
            Arc::new(Leader { node_id, raft, lease, tuner, transport, quickest: Mutex::default() });
        Self::start(Box::new(move || leader.clone().round().boxed()))
    }

    /// Rounds in which this node asks the leader.
    pub(crate) fn of_follower(
        status: watch::Receiver<Status>,
        tuner: Tuner,
        transport: Arc<dyn Transport>,
    ) -> Self {
        Self::start(Box::new(move || {
            let asked =
                ask_leader(status.clone(), transport.clone(), tuner.timing().stretch(DEADLINE));
            asked.map(|index| index.map_or(Round::Unconfirmed, Round::Confirmed)).boxed()
        }))
    }

    /// The result of a round that begins after this call.
    pub(crate) async fn next(&self) -> Round {
        let (tell, told) = oneshot::channel();
        self.0.add(tell).await;
        told.await.unwrap_or(Round::Unconfirmed)
    }
}

async fn ask_leader(
    mut status: watch::Receiver<Status>,
    transport: Arc<dyn Transport>,
    deadline: Duration,
) -> Option<Revision> {
    let leader = status.borrow().leader?;
    tokio::select! {
        biased;
        answer = transport.call(leader, Method::ReadIndex, Bytes::new(), deadline) => {
            frame::decode(&answer.ok()?).ok()
        }
        _ = status.wait_for(|status| status.leader != Some(leader)) => None,
    }
}

struct Leader {
    node_id: NodeId,
    raft: Raft,
    lease: Lease,
    tuner: Tuner,
    transport: Arc<dyn Transport>,
    /// The voters that confirmed the last round.
    quickest: Mutex<Vec<NodeId>>,
}

impl Leader {
    async fn round(self: Arc<Self>) -> Round {
        // The metrics would not do: a follower may learn of a commit before they show it.
        let state = self.raft.with_raft_state(|state| {
            let (vote, members) =
                (Ballot::from(state.vote_ref()), state.membership_state.effective().clone());
            (
                state.server_state == ServerState::Leader,
                vote,
                state.local_committed().copied(),
                members,
            )
        });
        let (leads, vote, committed, members) = match state.await {
            Ok(state) => state,
            Err(fatal) => return Round::Stopped(fatal.to_string()),
        };
        if !leads || !vote.committed || vote.node != self.node_id {
            return Round::NotLeader(
                (vote.committed && vote.node != self.node_id).then_some(vote.node),
            );
        }
        // A new leader knows what is committed only once it has committed a record itself.
        let Some(committed) = committed.filter(|it| it.leader_id.term == vote.term) else {
            return Round::Unconfirmed;
        };
        // The question renews the lease of a voter before 0.12, so a leader without a majority must not ask it.
        if self.lease.allows_heartbeats() && self.is_confirmed(vote, &members).await {
            Round::Confirmed(Revision(committed.index))
        } else {
            Round::Unconfirmed
        }
    }

    /// Whether a majority knows no newer vote.
    async fn is_confirmed(&self, vote: Ballot, members: &StoredMembership) -> bool {
        let (mut due, mut others) = self.voters(members);
        let (mut calls, mut agreed) = (FuturesUnordered::new(), Vec::<NodeId>::new());
        while !is_majority(members, |id| id == self.node_id || agreed.contains(&id)) {
            while let Some(voter) = due.pop() {
                calls.push(self.ask(voter, vote).boxed());
            }
            let answer = if others.is_empty() {
                calls.next().await
            } else {
                timeout(HEAD_START, calls.next()).await.ok().flatten()
            };
            match answer {
                Some(Some(voter)) => agreed.push(voter),
                None if others.is_empty() => return false,
                Some(None) | None => due = std::mem::take(&mut others),
            }
        }
        *self.quickest.lock().unwrap_or_else(PoisonError::into_inner) = agreed;
        true
    }

    /// The voters to ask first, and the others.
    fn voters(&self, members: &StoredMembership) -> (Vec<NodeId>, Vec<NodeId>) {
        let quickest = self.quickest.lock().unwrap_or_else(PoisonError::into_inner);
        let others = members.voter_ids().map(|id| id.0).filter(|id| *id != self.node_id);
        others.partition(|id| quickest.contains(id))
    }

    /// Returns `voter` if it follows `vote`.
    async fn ask(&self, voter: NodeId, vote: Ballot) -> Option<NodeId> {
        let (body, deadline) =
            (frame::encode(&Append::vote_only(vote)), self.tuner.timing().answer_time());
        let answer =
            self.transport.call(voter, Method::RaftHeartbeat, body, deadline).await.ok()?;
        matches!(frame::decode::<AppendAnswer>(&answer), Ok(AppendAnswer::Matched(_)))
            .then_some(voter)
    }
}
