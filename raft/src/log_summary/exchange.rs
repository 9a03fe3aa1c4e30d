//! Builds the outline of this replica's log, and asks other nodes for their outlines. An outline is a summary of a
//! log: digests of the log up to some positions. Replicas compare outlines to detect diverged logs.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::Instant;
use openraft::async_runtime::watch::WatchReceiver;
use serde::{Deserialize, Serialize};
use swarm_model::id::NodeId;
use swarm_model::meta::Revision;
use swarm_model::units::Timestamp;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::{CallError, Transport};
use swarm_net::views::Views;
use swarm_net::{allowance, frame};
use swarm_state::codec;

use super::{Marks, Outline, spread};
use crate::change_feed::Published;
use crate::error::{Error, stopped};
use crate::machine::Raft;
use crate::status::Status;
use crate::tail::Archive;
use crate::types::{Id, Payload};

/// Deadline of one call.
const DEADLINE: Duration = Duration::from_secs(1);
/// A leader counts a follower as connected if the follower answered within this time.
const PROVEN: Duration = Duration::from_secs(2);

/// A request for an outline: the log positions to report. If there are none, the answering node chooses them.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Ask {
    pub(crate) ends: Vec<u64>,
}

/// Another node's answer about its replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutlineAnswer {
    /// The outline of the node's log.
    pub outline: Outline,
    /// Whether the answering node is the leader, and has a majority even without the asking node.
    pub leads: bool,
}

/// This replica's records, for comparison with other replicas. Clones share the records.
#[derive(Clone)]
pub(crate) struct Records {
    raft: Raft,
    pub(crate) archive: Archive,
    views: Views,
    transport: Arc<dyn Transport>,
}

impl Records {
    pub(crate) fn new(
        raft: &Raft,
        archive: &Archive,
        published: &Published,
        transport: &Arc<dyn Transport>,
    ) -> Self {
        Self {
            raft: raft.clone(),
            archive: archive.clone(),
            views: published.views(),
            transport: transport.clone(),
        }
    }

    /// See [`crate::Consensus::outline`].
    pub(crate) async fn outline(&self, ends: &[u64]) -> Result<Outline, Error> {
        // Read the status before the log, so that the log contains everything that the status reports as
        // committed.
        let status = Status::read(&self.raft.metrics().borrow_watched());
        // Ignore the range that a snapshot has replaced (the purged range), because its records may still be in
        // the log although they were never committed.
        let purged = self.raft.with_raft_state(|state| state.log_ids.purged().copied());
        let purged = purged.await.map_err(|fatal| stopped(&fatal))?;
        let kept = purged.map_or(0, |last| last.index.saturating_add(1));
        let last = status.last_log.0.saturating_add(1);
        let asked = if ends.is_empty() { spread(kept.min(last), last) } else { ends.to_vec() };
        let agreed = status.applied.0.saturating_add(1).min(last);
        let digests = self.archive.digests(&[&asked[..], &[kept, agreed]].concat());
        let digests = digests.map_err(|error| unreadable(&error))?;
        let outline =
            Outline::new(agreed, digests.into_iter().filter(|it| it.end >= kept).collect());
        let marks = Marks::of(&self.views.peek());
        Ok(Outline { term: status.term.0, elected: status.is_leader(), marks, ..outline })
    }

    /// See [`crate::Consensus::outline_of`].
    pub(crate) async fn of(
        &self,
        peer: NodeId,
        ends: &[u64],
    ) -> Result<Option<OutlineAnswer>, CallError> {
        let body = frame::encode(&Ask { ends: ends.to_vec() });
        match self.transport.call(peer, Method::RaftOutline, body, DEADLINE).await {
            Ok(answer) => Ok(Some(frame::decode(&answer)?)),
            Err(CallError::Refused(refusal)) if refusal.code == RefusalCode::UnknownMethod => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Answers [`Method::RaftOutline`].
    pub(crate) async fn serve(&self, from: NodeId, body: &[u8]) -> Result<Bytes, Refusal> {
        let ask: Ask = frame::decode(body)
            .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
        let outline = self.outline(&ask.ends).await;
        let outline =
            outline.map_err(|error| Refusal::new(RefusalCode::Unavailable, error.to_string()))?;
        Ok(frame::encode(&OutlineAnswer { outline, leads: self.leads_without(from) }))
    }

    /// Whether this node leads, and a majority of the voters has answered recently, not counting `node`.
    fn leads_without(&self, node: NodeId) -> bool {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let status = Status::read(&metrics);
        let heard = metrics.heartbeat.unwrap_or_default();
        let answers = |voter: &&NodeId| {
            let last = heard.get(&Id(**voter)).and_then(Option::as_ref);
            let lately = PROVEN + allowance::for_exchange(self.transport.round_trip(**voter));
            **voter == metrics.id.0 || last.is_some_and(|at| at.elapsed() < lately)
        };
        let others = status.voters.iter().filter(|voter| **voter != node);
        status.is_leader() && others.filter(answers).count() > status.voters.len() / 2
    }

    /// The term that this replica is in.
    pub(crate) fn term(&self) -> u64 {
        self.raft.metrics().borrow_watched().current_term
    }

    /// The term of the record at `index`, if that record is in this log or is the most recently purged record.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        let end = index.checked_add(1)?;
        let digests = self.archive.digests(&[end]).ok()?;
        digests.into_iter().find(|digest| digest.end == end).map(|digest| digest.term)
    }

    /// See [`crate::Consensus::save_position`].
    pub(crate) fn save_position(&self) -> Result<(), Error> {
        self.archive.save_position().map_err(|error| unreadable(&error))
    }

    /// See [`crate::Consensus::made`].
    pub(crate) fn made(&self, first: Revision) -> Result<Option<(Timestamp, Timestamp)>, Error> {
        self.read_times(first).map_err(|error| unreadable(&error))
    }

    fn read_times(&self, first: Revision) -> io::Result<Option<(Timestamp, Timestamp)>> {
        let (mut next, mut made) = (first.0, None);
        loop {
            let entries = self.archive.read(next)?;
            let Some(last) = entries.last() else { return Ok(made) };
            next = last.log_id.index.saturating_add(1);
            for entry in entries {
                let Payload::Normal(encoded) = entry.payload else { continue };
                let Ok(command) = codec::decode_command(encoded.command()) else { continue };
                let (begun, _) = made.unwrap_or((command.at, command.at));
                made = Some((begun, command.at));
            }
        }
    }
}

fn unreadable(error: &io::Error) -> Error {
    Error::Stopped { reason: error.to_string() }
}
