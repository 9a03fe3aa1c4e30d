//! Tailing: if the leader sends no records to a replica, that replica fetches the records from another replica.
//!
//! The tailing replica passes the records to openraft as if they came from the leader. Only committed records are
//! sent, together with the vote of a leader whose log contains those records. The tailing replica sends no
//! acknowledgements, so it never counts towards a majority. docs/design/raft.md explains why this is safe.

mod archive;
mod serve;
mod sources;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendError;
use swarm_file::blocking::Blocking;
use swarm_model::backoff::doubled;
use swarm_model::id::NodeId;
use swarm_model::node::NodeLink;
use swarm_net::frame;
use swarm_net::rpc::Method;
use swarm_net::transport::{CallError, MessageStream, Transport};
use swarm_net::views::Views;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::contact::Contact;
use crate::gate::Gate;
use crate::machine::Raft;
use crate::network::{IN_TRANSIT, OPEN_DEADLINE, within};
use crate::pacemaker::Random;
use crate::roles::Roles;
use crate::service::{Guard, install};
use crate::status::Status;
use crate::timing::{HEARTBEAT, Tuner, metered_pause};
use crate::trust::Trust;
use crate::types::{AppendRequest, LogId};
use crate::wire::{Append, Ballot, SnapshotAnswer, SnapshotHello, TailAsk, TailNews, log_at};

pub(crate) use archive::Archive;
pub(crate) use serve::TailServer;
pub use sources::Sources;

/// If the leader is silent for this many leases, a node assumes that the leader is not replicating to it.
const UNFED: u32 = 2;
/// Replaces [`UNFED`] for a node that is a member of the group according to its own log. This limit is higher
/// because the leader may be slow, or an election may be under way.
const UNFED_MEMBER: u32 = 10;
/// A source is a replica that this node tails. A source is dropped if it has no more records to send and has had
/// no leader for this many leases.
const STALE: u32 = 10;
/// A stream is closed after this many leases of silence. A working source reports once a second.
const SILENCE: u32 = 6;
/// The initial and the maximum wait before another node is asked. The wait doubles each time.
const PAUSE: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));

/// Keeps one node's replica up to date while the leader sends it no records.
pub(crate) struct Tail {
    pub(crate) node_id: NodeId,
    pub(crate) raft: Raft,
    pub(crate) roles: Roles,
    pub(crate) views: Views,
    pub(crate) tuner: Tuner,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) contact: Contact,
    pub(crate) gate: Gate,
    pub(crate) guard: Guard,
    pub(crate) trust: Trust,
    pub(crate) sources: Sources,
    pub(crate) work: Blocking,
    pub(crate) random: Random,
    pub(crate) cancel: CancellationToken,
}

/// How tailing one replica ended.
#[derive(Debug, PartialEq, Eq)]
enum Ended {
    /// The leader sends the records itself, or this node's [`Gate`] no longer lets records in.
    Fed,
    /// A snapshot was installed. More records follow the snapshot.
    Installed,
    /// The other replica has a worse rank than when it was chosen.
    Outranked,
    /// The other replica has nothing newer, and has not heard from a leader for a long time.
    Stale,
    /// The other replica is a worker's, and this node reads only from managers.
    Unproven,
}

/// Why a replica cannot be tailed.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("its data is invalid: {0}")]
    Strange(String),
    #[error("it follows an older leader than this node knows")]
    Older,
    #[error("consensus has stopped")]
    Stopped,
}

impl Tail {
    /// Runs until cancelled, or until openraft has stopped.
    pub(crate) async fn run(mut self) {
        let cancel = self.cancel.clone();
        tokio::select! {
            () = cancel.cancelled() => {}
            () = self.follow() => {}
        }
    }

    async fn follow(&mut self) {
        // Nodes whose stream went stale or failed. Cleared when a source has brought news of an active leader, and
        // when all nodes have been asked.
        let mut tried = BTreeSet::new();
        let (mut failures, mut took_workers) = (0, false);
        loop {
            if self.unfed().await.is_err() {
                return;
            }
            let group = Status::read(&self.raft.metrics().borrow_watched());
            let mut sources = self.sources.in_order(self.node_id, &group);
            sources.retain(|node| self.transport.address(*node).is_some());
            sources.retain(|node| !self.views.peek().nodes.is_metered(*node));
            let takes_workers = self.takes_workers();
            sources.retain(|node| takes_workers || !self.trust.is_listed_worker(*node));
            if std::mem::replace(&mut took_workers, takes_workers) != takes_workers {
                failures = 0;
            }
            let count = u32::try_from(sources.len()).unwrap_or(u32::MAX).max(1);
            if sources.iter().all(|node| tried.contains(node)) {
                tried.clear();
            }
            if let Some(source) = sources.into_iter().find(|node| !tried.contains(node)) {
                let heard = self.contact.last();
                match self.tail(source, sources::rank(source, &group)).await {
                    Ok(Ended::Fed | Ended::Installed | Ended::Outranked) => {
                        failures = 0;
                        sleep(PAUSE.0).await;
                        continue;
                    }
                    Ok(Ended::Unproven) => {
                        tried.insert(source);
                        sleep(PAUSE.0).await;
                        continue;
                    }
                    Ok(Ended::Stale) => tracing::debug!(peer = %source, "tailed a stale replica"),
                    Err(Error::Stopped) => return,
                    Err(error) => tracing::debug!(peer = %source, %error, "tailing ended"),
                }
                // Check whether the leader is still active. Latency alone causes small shifts in the reported time
                // of the last contact with the leader, so that time must advance by more than a lease.
                if self.contact.last() > heard + self.tuner.timing().lease() {
                    failures = 0;
                    tried.clear();
                }
                tried.insert(source);
            }
            let (first, longest) = PAUSE;
            let pause = doubled((first, longest), failures);
            failures = failures.saturating_add(1).min(u32::BITS / 2);
            let pause = pause + self.random.up_to(pause);
            // All sources share the pause of a metered node, so that dead sources do not delay its return.
            sleep(pause.max(self.thrift(self.contact.isolation()) / count)).await;
        }
    }

    /// Whether a worker may be the source. With forged records, a manager could win an election.
    fn takes_workers(&self) -> bool {
        self.trust.is_worker() || self.trust.is_stranded()
    }

    fn is_metered(&self) -> bool {
        self.views.peek().nodes.is_metered(self.node_id)
    }

    /// The least time between two attempts during an outage.
    fn thrift(&self, outage: Duration) -> Duration {
        if self.is_metered() { metered_pause(outage) } else { Duration::ZERO }
    }

    /// The next message of `source`. The record that makes the link metered may be applied during the wait.
    async fn next(
        &self,
        source: NodeId,
        stream: &mut MessageStream,
    ) -> Result<bytes::Bytes, CallError> {
        let mut next = std::pin::pin!(stream.recv());
        let message = match tokio::time::timeout(self.patience(source), &mut next).await {
            Ok(message) => message,
            Err(_late) if self.is_metered() => within(NodeLink::BEAT, next).await,
            Err(_late) => within(Duration::ZERO, next).await,
        };
        message?.ok_or(CallError::Closed)
    }

    /// Waits until a report of `source` is overdue and gossip misses that node too.
    async fn failure(&self, source: NodeId) {
        sleep(serve::BEAT + HEARTBEAT).await;
        while self.sources.lists(source) {
            sleep(HEARTBEAT).await;
        }
    }

    /// Waits until the leader has been silent for so long that it evidently does not replicate to this node.
    async fn unfed(&self) -> Result<(), Error> {
        if !self.gate.lets_records_in() {
            self.gate.records_let_in().await;
            sleep(UNFED * self.tuner.timing().lease()).await;
        }
        let mut news = self.roles.clone();
        loop {
            let leases = {
                let server = news.borrow_watched();
                let mut members = server.membership_config.membership().nodes();
                match server.state {
                    ServerState::Leader | ServerState::Shutdown => None,
                    _ if self.is_metered() => Some(UNFED),
                    _ if members.any(|(id, ())| id.0 == self.node_id) => Some(UNFED_MEMBER),
                    ServerState::Learner | ServerState::Follower | ServerState::Candidate => {
                        Some(UNFED)
                    }
                }
            };
            let Some(leases) = leases else {
                news.changed().await.map_err(|_closed| Error::Stopped)?;
                continue;
            };
            let due = self.contact.direct() + leases * self.tuner.timing().lease();
            if due <= Instant::now() {
                return Ok(());
            }
            let mut views = self.views.clone();
            let metered =
                async { views.wait_for(|view| view.nodes.is_metered(self.node_id)).await.is_ok() };
            tokio::select! {
                biased;
                () = sleep_until(due) => {}
                true = metered, if leases != UNFED => {}
            }
        }
    }

    fn is_outranked(&self, source: NodeId, rank: u8) -> bool {
        let group = Status::read(&self.raft.metrics().borrow_watched());
        // A replica that does not list its own node yet has an old group.
        let may_move =
            self.views.peek().nodes.get(&self.node_id).is_some_and(|it| !it.is_metered());
        may_move && sources::rank(source, &group) > rank
    }

    /// Whether the leader contacted this node recently.
    fn is_fed(&self) -> bool {
        self.contact.direct().elapsed() < self.tuner.timing().lease()
    }

    /// How long to wait for the next message from `source`. A far source may need long for a batch of records;
    /// the transport notices earlier if that source is gone.
    fn patience(&self, source: NodeId) -> Duration {
        let link = self.tuner.allowance(source);
        let batch = if link > HEARTBEAT { 2 * IN_TRANSIT } else { Duration::ZERO };
        SILENCE * self.tuner.timing().lease() + link + batch
    }

    async fn tail(&self, source: NodeId, rank: u8) -> Result<Ended, Error> {
        let agreed = self.raft.with_raft_state(|state| state.local_committed().copied()).await;
        let mut at = agreed.map_err(|_fatal| Error::Stopped)?;
        let ask = frame::encode(&TailAsk { after: log_at(at.as_ref()) });
        let mut stream = self.transport.open(source, Method::RaftTail, ask, OPEN_DEADLINE).await?;
        tracing::debug!(peer = %source, "tailing a replica: the leader sends no records to this node");
        let (mut is_new, opened) = (true, Instant::now());
        let is_watched = self.sources.lists(source);
        loop {
            let message = tokio::select! {
                biased;
                message = self.next(source, &mut stream) => message?,
                () = self.failure(source), if is_watched && !self.is_metered() => {
                    return Err(CallError::Closed.into());
                }
            };
            if self.is_fed() || !self.gate.lets_records_in() {
                return Ok(Ended::Fed);
            }
            // A source may be promoted or demoted meanwhile, and so may this node.
            let is_trusted = self.trust.is_worker() || self.trust.is_proven(source);
            if !is_trusted && !self.trust.is_stranded() {
                return Ok(Ended::Unproven);
            }
            match frame::decode(&message).map_err(CallError::from)? {
                TailNews::Heard(ago) => {
                    let ago = ago.map(Duration::from_millis);
                    ago.into_iter().for_each(|ago| self.contact.relayed(ago));
                    self.contact.report(ago);
                    if let Some(ago) = ago.filter(|_| is_trusted) {
                        self.trust.note_leader(ago);
                    }
                    let stale = ago.is_none_or(|ago| ago > STALE * self.tuner.timing().lease());
                    if stale
                        && !is_new
                        && opened.elapsed() >= self.thrift(self.contact.last().elapsed())
                    {
                        return Ok(Ended::Stale);
                    }
                    is_new = false;
                    if self.is_outranked(source, rank) {
                        return Ok(Ended::Outranked);
                    }
                }
                TailNews::Records(append) => {
                    at = self.take(source, append, at).await?;
                    is_new = true;
                }
                TailNews::Snapshot(hello) => {
                    return self.install(source, hello, &mut stream).await;
                }
            }
        }
    }

    /// Appends the records that follow `at`. Returns the id of the last appended record, or `at` if there are
    /// none.
    async fn take(
        &self,
        source: NodeId,
        append: Append,
        at: Option<LogId>,
    ) -> Result<Option<LogId>, Error> {
        self.check(append.vote)?;
        let vote = append.vote;
        let request = AppendRequest::try_from(append).map_err(Error::Strange)?;
        let known = self.raft.with_raft_state(|state| Ballot::from(state.vote_ref())).await;
        if request.entries.is_empty() && known.map_err(|_fatal| Error::Stopped)? == vote {
            // A heartbeat from another replica does not count as contact with the leader. Passing the heartbeat to
            // openraft would renew the lease of a leader that may be gone.
            return Ok(at);
        }
        if !request.entries.is_empty() && request.prev_log_id != at {
            let reason = format!("records after {:?} instead of {at:?}", request.prev_log_id);
            return Err(Error::Strange(reason));
        }
        if !self.guard.allows(source, &request) {
            return Err(Error::Strange("a record differs from the committed one".to_owned()));
        }
        let last = request.entries.last().map(|entry| entry.log_id).or(at);
        match self.raft.append_entries(request).await.map_err(|_fatal| Error::Stopped)? {
            Ok(_matched) => Ok(last),
            Err(AppendError::HigherVote(_)) => Err(Error::Older),
            Err(AppendError::Conflict { .. }) => {
                Err(Error::Strange("a record differs from the committed one".to_owned()))
            }
        }
    }

    /// Checks that the vote names an elected leader other than this node. A vote that names this node is invalid,
    /// because a node never learns of its own leadership from another replica.
    fn check(&self, vote: Ballot) -> Result<(), Error> {
        if vote.committed && vote.node != self.node_id {
            return Ok(());
        }
        Err(Error::Strange(format!(
            "it claims that node {} leads in term {}",
            vote.node, vote.term
        )))
    }

    async fn install(
        &self,
        source: NodeId,
        hello: SnapshotHello,
        stream: &mut MessageStream,
    ) -> Result<Ended, Error> {
        let vote = hello.vote;
        self.check(vote)?;
        match install(&self.raft, &self.guard, self.work, source, hello, stream).await? {
            SnapshotAnswer::Installed(mine) if mine == vote => Ok(Ended::Installed),
            SnapshotAnswer::Installed(_) => Err(Error::Older),
            SnapshotAnswer::Damaged => Err(Error::Strange("a damaged snapshot".to_owned())),
            SnapshotAnswer::Failed(reason) => Err(Error::Strange(reason)),
        }
    }
}
