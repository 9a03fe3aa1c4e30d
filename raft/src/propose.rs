//! Writing and reading through consensus: proposals, linearizable reads, waiting for a revision.

use std::time::Duration;

use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};
use swarm_model::command::Command;
use swarm_model::encoding::Format;
use swarm_model::id::NodeId;
use swarm_model::meta::Revision;
use swarm_model::outcome::Outcome;
use swarm_state::codec::{self, COMMAND_BYTES_MAX, CodecError};
use swarm_state::mistake::{Mistake, planted};
use swarm_state::readers;
use tokio::time::{Instant, sleep, timeout_at};

use crate::consensus::Consensus;
use crate::error::{Error, stopped};
use crate::read_rounds::Round;
use crate::types::{Encoded, Types};

/// Time limit of a proposal on a LAN, chosen so that a client learns of a lost majority within ten seconds.
pub const PROPOSE_DEADLINE: Duration = Duration::from_secs(8);
/// The initial retry delay of a new leader that has not heard from a majority yet. The delay doubles with each
/// retry.
const FIRST_RETRY: Duration = Duration::from_millis(2);
/// The maximum retry delay.
const MAX_RETRY: Duration = Duration::from_millis(64);

/// The result of a proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The position of the command in the cluster's history.
    pub revision: Revision,
    /// The answer of the state machine.
    pub outcome: Outcome,
}

impl Consensus {
    /// Proposes `command` and waits until it is committed and applied on this node. [`Consensus::view`] then shows
    /// the command's effect.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::NoQuorum`], [`Error::TooLarge`] and [`Error::Unreadable`]: nothing changed.
    /// [`Error::Unknown`] and [`Error::Stopped`]: the command may have been applied, or may still be applied.
    ///
    /// # Cancel safety
    /// Dropping the future abandons the answer; the command may still be applied.
    pub async fn propose(&self, command: &Command) -> Result<Applied, Error> {
        self.propose_within(command, self.timing().stretch(PROPOSE_DEADLINE)).await
    }

    /// The same as [`Consensus::propose`], with the caller's time limit.
    ///
    /// # Errors
    /// The same as for [`Consensus::propose`].
    pub async fn propose_within(
        &self,
        command: &Command,
        waited: Duration,
    ) -> Result<Applied, Error> {
        if self.inner.is_witness {
            return Err(Error::NotLeader { leader: None });
        }
        let bytes = codec::encode_command(command).map_err(|error| too_large(&error))?;
        check_decodes(command, &bytes).map_err(|error| Error::Unreadable {
            reason: format!("the change has a value that cannot be stored: {error}"),
        })?;
        let format = codec::format_of_command(&bytes).unwrap_or(Format::NEWEST);
        let own = self.node_id();
        let refusal = readers::unreadable(
            &readers::audience(&self.view(), &command.op),
            own,
            format,
            command,
        );
        if let Some(reason) = refusal {
            return Err(Error::Unreadable { reason });
        }
        let encoded = Encoded::new(&bytes);
        let begun = Instant::now();
        let deadline = begun + waited;
        let mut retry = FIRST_RETRY;
        loop {
            if self.inner.lease.has_lapsed() {
                wait_for_majority(deadline, waited, &mut retry).await?;
                continue;
            }
            let write = self.inner.writes.write(encoded.clone());
            let result = match timeout_at(deadline, write).await {
                Ok(result) => result.map_err(|fatal| stopped(&fatal))?,
                Err(_elapsed) => return Err(no_answer(waited)),
            };
            let error = match result {
                Ok(done) => {
                    swarm_state::latency::COMMITS.observe(begun.elapsed());
                    let (revision, outcome) = done.response;
                    return Ok(Applied { revision, outcome });
                }
                Err(error) => error,
            };
            match error {
                ClientWriteError::ForwardToLeader(forward) => match forward.reason {
                    ForwardReason::NotLeader | ForwardReason::LeadershipTransfer => {
                        return Err(not_leader(&forward));
                    }
                    ForwardReason::LeaseExpired => {
                        wait_for_majority(deadline, waited, &mut retry).await?;
                    }
                },
                ClientWriteError::LogEntryDiscarded(_) => {
                    let reason = "the leader changed before a majority had the command".into();
                    return Err(Error::Unknown { reason });
                }
                ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_) => {
                    return Err(Error::Unknown { reason: error.to_string() });
                }
            }
        }
    }

    /// The revision that a read must see to be linearizable. When this function returns, that revision has been
    /// applied locally.
    ///
    /// Call this only on the leader. The call costs one round trip to a majority, which concurrent reads
    /// share. It does not rely on clocks.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::NoQuorum`], [`Error::Deadline`], [`Error::Stopped`].
    pub async fn read_index(&self, waited: Duration) -> Result<Revision, Error> {
        if planted(Mistake::ReadWithoutQuorum) {
            return Ok(self.view().revision);
        }
        let (deadline, mut retry) = (Instant::now() + waited, FIRST_RETRY);
        let revision = loop {
            match timeout_at(deadline, self.inner.reads.next()).await.unwrap_or(Round::Unconfirmed)
            {
                Round::Confirmed(revision) => break revision,
                Round::Unconfirmed => wait_for_majority(deadline, waited, &mut retry).await?,
                Round::NotLeader(leader) => return Err(Error::NotLeader { leader }),
                Round::Stopped(reason) => return Err(Error::Stopped { reason }),
            }
        };
        self.wait_applied(revision, deadline.saturating_duration_since(Instant::now())).await?;
        Ok(revision)
    }

    /// Asks the leader for its [`Consensus::read_index`]; `None` if it gives none. Concurrent reads share a call.
    pub async fn index_of_leader(&self) -> Option<Revision> {
        let Round::Confirmed(revision) = self.inner.forwarded_reads.next().await else {
            return None;
        };
        Some(revision)
    }

    /// Time since the last contact with a leader; on the leader itself, since the last contact with a majority.
    pub fn silence(&self) -> Option<Duration> {
        self.inner.lease.silence_or(|| self.leader_silent())
    }

    /// Notes that `node` has forwarded a request, so that its replica gets records and commits without delay.
    pub fn hurry(&self, node: NodeId) {
        self.inner.writes.burst.hurry(node);
    }

    /// Waits until the view contains all records of this node's log. On a new leader, the log includes records
    /// inherited from earlier leaders. Later, it may include proposals with an unknown outcome. Decisions based on
    /// an older view would miss such records.
    ///
    /// The call keeps waiting while there is no majority. It may never return if another node has become the
    /// leader, because that leader can discard the records.
    ///
    /// # Errors
    /// [`Error::Stopped`] when nothing will be applied any more.
    ///
    /// # Cancel safety
    /// Safe: it only waits.
    pub async fn settled(&self) -> Result<(), Error> {
        let last = self.status_now().last_log;
        self.views()
            .wait_for(|view| view.revision >= last)
            .await
            .map(drop)
            .map_err(|_closed| not_applied())
    }

    /// Waits until the view contains everything up to `at_least`.
    ///
    /// # Errors
    /// [`Error::Deadline`], or [`Error::Stopped`] when nothing will be applied any more.
    pub async fn wait_applied(&self, at_least: Revision, waited: Duration) -> Result<(), Error> {
        if self.view().revision >= at_least {
            return Ok(());
        }
        let mut views = self.views();
        let applied = views.wait_for(|view| view.revision >= at_least);
        match tokio::time::timeout(waited, applied).await {
            Ok(Ok(_view)) => Ok(()),
            Ok(Err(_closed)) => Err(not_applied()),
            Err(_elapsed) => Err(Error::Deadline { what: "applying the revision", waited }),
        }
    }
}

/// Waits briefly before the next attempt of a leader that is not sure that a majority still follows it.
async fn wait_for_majority(
    deadline: Instant,
    waited: Duration,
    retry: &mut Duration,
) -> Result<(), Error> {
    if Instant::now() + *retry >= deadline {
        return Err(Error::NoQuorum { waited });
    }
    sleep(*retry).await;
    *retry = (2 * *retry).min(MAX_RETRY);
    Ok(())
}

pub(crate) fn not_leader(forward: &ForwardToLeader<Types>) -> Error {
    Error::NotLeader { leader: forward.leader_id.map(|id| id.0) }
}

fn not_applied() -> Error {
    Error::Stopped { reason: "log records are no longer being applied".into() }
}

fn no_answer(waited: Duration) -> Error {
    Error::Unknown { reason: format!("no majority answered within {} ms", waited.as_millis()) }
}

fn too_large(error: &CodecError) -> Error {
    let size = match error {
        CodecError::TooLarge { bytes, .. } => *bytes,
        // The codec stops at the size limit.
        CodecError::Unwritable(_)
        | CodecError::UnknownFormat { .. }
        | CodecError::Empty
        | CodecError::Trailing(_)
        | CodecError::Malformed(_) => COMMAND_BYTES_MAX + 1,
    };
    Error::TooLarge { size, limit: COMMAND_BYTES_MAX }
}

/// Checks that the log can be read with `bytes` in it, and a snapshot with their values. Otherwise every replica
/// would stop, and again after each restart.
fn check_decodes(command: &Command, bytes: &[u8]) -> Result<(), String> {
    let applied = codec::decode_command(bytes).map_err(|error| error.to_string())?;
    let again = || codec::encode_command(&applied).and_then(|bytes| codec::decode_command(&bytes));
    let is_stable = applied == *command || again().is_ok_and(|again| again == applied);
    if is_stable { Ok(()) } else { Err("it reads back differently".to_owned()) }
}
