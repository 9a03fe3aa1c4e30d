//! Handles the calls of other members: decodes them, checks the caller's identity, and passes them to openraft.
//! A node may only send messages on its own behalf. Each message has a vote that names a node, and that node must
//! be the one at the other end of the connection.
//!
//! The [`Gate`] controls whether this replica takes part in consensus. It is shut while the replica cannot be
//! trusted.

mod guard;
mod snapshot;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use openraft::raft::VoteRequest;
use serde::de::DeserializeOwned;
use swarm_file::blocking::Blocking;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::{MessageReceiver, MessageSender, MessageStream, Peer};
use swarm_state::mistake::{Mistake, plant};
use tokio::sync::RwLock;

use crate::contact::Contact;
use crate::gate::Gate;
use crate::lease::Lease;
use crate::log_summary::Records;
use crate::machine::Raft;
use crate::tail::TailServer;
use crate::trust::Trust;
use crate::types::AppendRequest;
use crate::wire::{
    Append, AppendAnswer, Ballot, TransferAnswer, TransferAsk, VoteAnswer, VoteAsk, log_at,
};

pub(crate) use guard::Guard;
pub(crate) use snapshot::install;

/// Answers the members of the consensus group.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) raft: Raft,
    pub(crate) contact: Contact,
    pub(crate) lease: Lease,
    pub(crate) gate: Gate,
    pub(crate) work: Blocking,
    pub(crate) tail_server: TailServer,
    pub(crate) records: Records,
    pub(crate) guard: Guard,
    pub(crate) trust: Trust,
    /// Each call holds a read guard of this lock while openraft works on the call.
    pub(crate) calls: Arc<RwLock<()>>,
}

impl Service {
    /// Waits until openraft has answered all calls. No new calls reach openraft once the gate is shut.
    pub(crate) async fn idle(&self) {
        drop(self.calls.write().await);
    }

    /// Releases the storage tables from which this node serves log records to other replicas.
    pub(crate) fn close(&self) {
        self.tail_server.close();
    }

    /// Answers one unary call.
    pub(crate) async fn call(
        self,
        from: Peer,
        method: Method,
        body: Bytes,
    ) -> Result<Bytes, Refusal> {
        let _under_way = self.calls.read().await;
        let passes = match method {
            // This call is allowed even while the gate is shut, because nodes must compare their logs to decide
            // whether to open the gate.
            Method::RaftOutline => true,
            Method::RaftHeartbeat => self.gate.lets_records_in(),
            _ => self.gate.is_open(),
        };
        if !passes {
            let message =
                "this node's replica is not participating in the consensus group at present";
            return Err(Refusal::new(RefusalCode::Unavailable, message));
        }
        if !self.admits(from, method) {
            let message = "a worker neither leads nor campaigns: this node follows only managers";
            return Err(Refusal::new(RefusalCode::NotAllowed, message));
        }
        match method {
            Method::RaftHeartbeat => self.heartbeat(from, &body).await,
            Method::RaftVote => self.vote(from, &body).await,
            Method::RaftPreVote => self.pre_vote(from, &body).await,
            Method::RaftTransferLeader => self.transfer(from, &body).await,
            Method::RaftOutline => self.records.serve(from.node_id, &body).await,
            other => {
                let message = format!("{other:?} does not belong to the consensus group");
                Err(Refusal::new(RefusalCode::UnknownMethod, message))
            }
        }
    }

    /// Serves one stream to its end.
    pub(crate) async fn stream(
        self,
        from: Peer,
        method: Method,
        hello: Bytes,
        stream: MessageStream,
    ) {
        if !self.gate.lets_records_in() {
            return;
        }
        if !self.admits(from, method) {
            tracing::warn!(peer = %from.node_id, "a worker claims to be the leader: its records are refused");
            return;
        }
        match method {
            Method::RaftAppend => self.appends(from, stream).await,
            Method::RaftSnapshot => {
                snapshot::receive(&self.raft, &self.guard, self.work, from, &hello, stream).await;
            }
            Method::RaftTail => self.tail_server.serve(from, hello, stream).await,
            other => {
                tracing::warn!(peer = %from.node_id, ?other, "not a stream of the consensus group")
            }
        }
    }

    /// Whether `from` may call `method`, as far as its role is concerned.
    fn admits(&self, from: Peer, method: Method) -> bool {
        match method {
            Method::RaftOutline | Method::RaftTail => true,
            Method::RaftVote | Method::RaftPreVote => {
                self.trust.is_proven_caller(from) || self.trust.is_stranded()
            }
            _ => self.trust.is_proven_caller(from),
        }
    }

    async fn heartbeat(&self, from: Peer, body: &[u8]) -> Result<Bytes, Refusal> {
        let append: Append = decode(body)?;
        speaks_for_itself(from, append.vote)?;
        let request = AppendRequest::try_from(append).map_err(malformed)?;
        if !request.entries.is_empty() {
            return Err(malformed("a heartbeat must not carry records".to_owned()));
        }
        if !self.guard.allows(from.node_id, &request) {
            let message = "this leader lacks records that are committed here";
            return Err(Refusal::new(RefusalCode::Conflict, message));
        }
        let prev = log_at(request.prev_log_id.as_ref());
        // A read asks only for the vote. openraft would answer after the next sync of the log.
        let is_vote_only = prev.is_none() && request.leader_commit.is_none();
        if is_vote_only && self.records.archive.vote() == Some(request.vote) {
            // A leader's heartbeats look like this until its first commit. Reads renew no lease, because they
            // go on after a hand-over to a dead node.
            if self.guard.applied_term() != Some(request.vote.leader_id.term) {
                self.lease.renew(&request.vote);
            }
            return Ok(frame::encode(&AppendAnswer::Matched(None)));
        }
        self.lease.renew(&request.vote);
        let response = self.raft.append_entries(request).await.map_err(stopped)?;
        let answer = AppendAnswer::from(&response);
        self.note_leader(&answer);
        if !matches!(answer, AppendAnswer::HigherVote(_)) {
            self.contact.note_heartbeat();
        }
        Ok(frame::encode(&answer))
    }

    async fn vote(&self, from: Peer, body: &[u8]) -> Result<Bytes, Refusal> {
        let ask: VoteAsk = decode(body)?;
        speaks_for_itself(from, ask.vote)?;
        let is_transfer = ask.transfer;
        let response =
            self.lease.vote(VoteRequest::from(ask), is_transfer).await.map_err(stopped)?;
        Ok(frame::encode(&VoteAnswer::from(&response)))
    }

    async fn pre_vote(&self, from: Peer, body: &[u8]) -> Result<Bytes, Refusal> {
        let ask: VoteAsk = decode(body)?;
        speaks_for_itself(from, ask.vote)?;
        let response = self.lease.pre_vote(VoteRequest::from(ask)).await.map_err(stopped)?;
        Ok(frame::encode(&VoteAnswer::from(&response)))
    }

    async fn transfer(&self, from: Peer, body: &[u8]) -> Result<Bytes, Refusal> {
        let ask: TransferAsk = decode(body)?;
        speaks_for_itself(from, ask.from)?;
        let response = self.raft.handle_transfer_leader(ask.into()).await.map_err(stopped)?;
        Ok(frame::encode(&TransferAnswer::from(&response)))
    }

    /// Serves a stream of appends. Records and answers flow at the same time; openraft answers in order.
    async fn appends(&self, from: Peer, stream: MessageStream) {
        let (mut sender, receiver) = stream.split();
        let (gate, guard) = (self.gate.clone(), self.guard.clone());
        let requests = stream::unfold(receiver, move |receiver| {
            let (gate, guard) = (gate.clone(), guard.clone());
            async move {
                let next = next_append(from, receiver).await;
                next.filter(|(request, _)| {
                    gate.lets_records_in() && guard.allows(from.node_id, request)
                })
            }
        });
        let lease = self.lease.clone();
        let requests = requests.inspect(move |request: &AppendRequest| lease.renew(&request.vote));
        let mut results = std::pin::pin!(self.raft.stream_append(requests));
        while let Some(result) = results.next().await {
            match result {
                Ok(result) => {
                    let answer = AppendAnswer::from(&result);
                    self.note_leader(&answer);
                    if !send(&mut sender, &answer).await {
                        return;
                    }
                }
                Err(fatal) => {
                    tracing::debug!(peer = %from.node_id, error = %fatal, "appends ended");
                    return;
                }
            }
        }
    }

    fn note_leader(&self, answer: &AppendAnswer) {
        match answer {
            AppendAnswer::Matched(_) | AppendAnswer::Conflict(_) => {
                self.contact.hear_leader();
                self.trust.note_leader(Duration::ZERO);
            }
            AppendAnswer::HigherVote(_) => {}
        }
    }
}

async fn next_append(
    from: Peer,
    mut receiver: MessageReceiver,
) -> Option<(AppendRequest, MessageReceiver)> {
    let message = match receiver.recv().await {
        Ok(message) => message?,
        Err(error) => {
            tracing::debug!(peer = %from.node_id, %error, "append stream interrupted");
            return None;
        }
    };
    let request = decode::<Append>(&message)
        .and_then(|append| speaks_for_itself(from, append.vote).map(|()| append))
        .and_then(|append| AppendRequest::try_from(append).map_err(malformed));
    match request {
        Ok(request) => Some((request, receiver)),
        Err(refusal) => {
            tracing::warn!(peer = %from.node_id, error = %refusal, "append refused");
            None
        }
    }
}

async fn send(sender: &mut MessageSender, answer: &AppendAnswer) -> bool {
    sender.send(frame::encode(answer)).await.is_ok()
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    frame::decode(body).map_err(|error| malformed(error.to_string()))
}

fn malformed(reason: String) -> Refusal {
    Refusal::new(RefusalCode::Malformed, reason)
}

fn stopped(error: impl std::fmt::Display) -> Refusal {
    Refusal::new(RefusalCode::Unavailable, format!("consensus has stopped here: {error}"))
}

/// Refuses a message in which a node claims to be another node.
fn speaks_for_itself(from: Peer, vote: Ballot) -> Result<(), Refusal> {
    let mut caller = from.node_id;
    plant(Mistake::TrustBody, &mut caller, vote.node);
    if vote.node == caller {
        return Ok(());
    }
    let message = format!("node {} may not speak as node {}", from.node_id, vote.node);
    Err(Refusal::new(RefusalCode::NotAllowed, message))
}
