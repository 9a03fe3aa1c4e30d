//! openraft's connections to the other members over the mesh. Heartbeats, votes and leadership transfers are
//! separate calls. Log records go through one pipelined stream. Snapshots are sent in chunks.
//!
//! This module does not retry. openraft retries, after the back-off that is defined here.

mod answer;
mod call;
mod pipeline;
mod snapshot;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, Stream, StreamExt};
use openraft::errors::{ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, stream_append_sequential};
use openraft::raft::{
    SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::rpc::Method;
use swarm_net::transport::{CallError, Transport};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::answer::Asked;
use self::call::unreachable;
use crate::burst::Burst;
use crate::timing::Tuner;
use crate::trust::Trust;
use crate::types::{AppendRequest, AppendResult, Id, RpcError, Snapshot, Types, Vote};
use crate::wire::{Append, AppendAnswer, TransferAnswer, TransferAsk, VoteAnswer, VoteAsk};

pub(crate) use call::{OPEN_DEADLINE, within};
pub(crate) use snapshot::{IN_TRANSIT, INSTALL_DEADLINE, pour};

/// The delays before retrying a peer that did not answer. The delays are short, so that a returning peer catches
/// up at once.
const BACKOFF: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(200)];
/// Time limit for a vote in every step. A candidate does not know how slow the voter's disk is, and a late vote
/// still elects it.
const VOTE_DEADLINE: Duration = Duration::from_secs(8);

/// Makes clients for members.
#[derive(Debug, Clone)]
pub(crate) struct Peers {
    transport: Arc<dyn Transport>,
    pub(crate) tuner: Tuner,
    pub(crate) trust: Trust,
    pub(crate) burst: Burst,
    /// Ends the streams of records. openraft would wait for their answers, and keep the log open meanwhile.
    pub(crate) halted: CancellationToken,
}

impl Peers {
    pub(crate) fn new(transport: Arc<dyn Transport>, tuner: Tuner) -> Self {
        let trust = Trust::new(transport.clone(), tuner.clone());
        Self { burst: Burst::default(), halted: CancellationToken::new(), transport, tuner, trust }
    }

    fn client(&self, to: Id, heartbeats: bool) -> Client {
        Client {
            transport: self.transport.clone(),
            tuner: self.tuner.clone(),
            trust: self.trust.clone(),
            burst: self.burst.clone(),
            halted: self.halted.clone(),
            to: to.0,
            heartbeats,
            answered: None,
        }
    }
}

impl RaftNetworkFactory<Types> for Peers {
    type Network = Client;

    async fn new_client(&mut self, target: Id, _node: &()) -> Client {
        self.client(target, false)
    }

    async fn new_heartbeat_client(&mut self, target: Id, _node: &()) -> Client {
        self.client(target, true)
    }
}

/// The connection to one member.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    transport: Arc<dyn Transport>,
    tuner: Tuner,
    trust: Trust,
    burst: Burst,
    halted: CancellationToken,
    to: NodeId,
    /// Whether this client is for heartbeats. They are separate calls, so they never wait behind records, syncs or
    /// snapshots.
    heartbeats: bool,
    /// When the newest heartbeat was sent that got an answer.
    answered: Option<Instant>,
}

impl Client {
    /// Time limit for a pre-vote or a transfer of the leadership, which may wait for a sync of the disk.
    fn vote_time(&self) -> Duration {
        self.tuner.timing().lease() / 2
    }

    async fn ask<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: Method,
        question: &Q,
        deadline: Duration,
    ) -> Result<A, RpcError> {
        let body = frame::encode(question);
        let answer = self.transport.call(self.to, method, body, deadline).await;
        let answer = answer.map_err(|error| unreachable(&error))?;
        frame::decode(&answer).map_err(|error| unreachable(&error.into()))
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendRequest,
        _option: RPCOption,
    ) -> Result<AppendResult, RpcError> {
        if self.answered.is_some_and(|at| !self.tuner.needs_heartbeat(self.to, at.elapsed())) {
            // openraft sends heartbeats to all members or to none, and ignores one that fails.
            return Err(Unreachable::new(&std::io::Error::other("no heartbeat is due")).into());
        }
        let (append, sent) = (Append::from(&request), Instant::now());
        let answer: AppendAnswer =
            self.ask(Method::RaftHeartbeat, &append, self.tuner.timing().answer_time()).await?;
        let checked = Asked::of(&request).check(&answer, &self.trust, self.to);
        checked.map_err(|error| unreachable(&error))?;
        self.answered = Some(sent);
        // A heartbeat has no records, so no answer may acknowledge any.
        Ok(AppendResult::from(answer).map(|_matched| request.prev_log_id))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        if self.heartbeats {
            return stream_append_sequential(self, requests, option);
        }
        Box::pin(async move {
            // openraft applies the back-off by delaying the request stream. Read a request before dialing, so that
            // the back-off also delays the dial.
            let Some(first) = requests.next().await else {
                return Ok(futures::stream::empty().boxed());
            };
            let stream =
                self.transport.open(self.to, Method::RaftAppend, Bytes::new(), OPEN_DEADLINE);
            let stream = self.halted.run_until_cancelled(stream).await;
            let stream =
                stream.unwrap_or(Err(CallError::Closed)).map_err(|error| unreachable(&error))?;
            Ok(pipeline::run(stream, first, requests.boxed(), self.clone()))
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        let ask = VoteAsk::from(&request);
        let answer: VoteAnswer = self.ask(Method::RaftVote, &ask, VOTE_DEADLINE).await?;
        Ok(answer.into())
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        let ask = VoteAsk::from(&request);
        let answer: VoteAnswer = self.ask(Method::RaftPreVote, &ask, self.vote_time()).await?;
        Ok(answer.into())
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = snapshot::send(&*self.transport, self.to, vote, snapshot) => {
                let answer = sent.map_err(|error| Unreachable::new(&error))?;
                if answer.vote != vote && !self.trust.is_proven(self.to) {
                    return Err(Unreachable::new(&answer::disbelieved()).into());
                }
                Ok(answer)
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RpcError> {
        let ask = TransferAsk::from(&request);
        let answer: TransferAnswer =
            self.ask(Method::RaftTransferLeader, &ask, self.vote_time()).await?;
        Ok(answer.into())
    }

    fn backoff(&self) -> Option<Backoff> {
        let [first, rest] = BACKOFF;
        Some(Backoff::new(std::iter::once(first).chain(std::iter::repeat(rest))))
    }
}
