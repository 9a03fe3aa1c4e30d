//! Feeds committed records to the state machine of swarm-state and publishes the results to the node.
//!
//! The state itself is in memory; the disk holds the log and the snapshots.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use swarm_model::command::Op;
use swarm_model::event::Event;
use swarm_model::feature::Feature;
use swarm_model::meta::{Revision, Term};
use swarm_model::outcome::Done;
use swarm_model::view::View;
use swarm_state::codec;
use swarm_state::machine::Machine;

use crate::change_feed::{News, Publisher};
use crate::journal::Journal;
use crate::snapshot::Snapshots;
use crate::snapshot_policy::SnapshotSchedule;
use crate::types::{Answer, Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, Types};

/// openraft with the types of this crate.
pub(crate) type Raft = openraft::Raft<Types, StateMachine>;

/// The most records for one view.
const BATCH: usize = 256;
/// Readers wait for a batch with at most this many bytes in one command, and in all. Others may take long.
const SMALL: (usize, usize) = (2 << 10, 128 << 10);

/// The replicated state on this node.
#[derive(Debug)]
pub(crate) struct StateMachine {
    state: State,
    publisher: Publisher,
    snapshots: Snapshots,
}

#[derive(Debug)]
struct State {
    machine: Machine,
    last: Option<LogId>,
    members: StoredMembership,
    /// `None` on a witness.
    journal: Option<Journal>,
    schedule: SnapshotSchedule,
    /// Whether a record since the last published view may matter to a task.
    concerns_tasks: bool,
}

/// Whether `op` only writes a config that no service or task uses.
fn is_of_unused_config(view: &View, op: &Op) -> bool {
    let (Op::CreateConfig { id, .. } | Op::UpdateConfig { id, .. } | Op::RemoveConfig { id }) = op
    else {
        return false;
    };
    let uses = Feature::Uses(*id);
    view.services_with(uses).next().is_none() && view.tasks_with(uses).next().is_none()
}

impl State {
    /// Applies one record.
    fn apply_one(&mut self, entry: Entry, events: &mut Vec<Arc<Event>>) -> io::Result<Answer> {
        let at = entry.log_id;
        let revision = Revision(at.index);
        let (mut bytes, mut concerns_tasks) = (0, true);
        let answer = match entry.payload {
            EntryPayload::Blank => {
                self.machine.advance(revision);
                (revision, Ok(Done::Nothing))
            }
            EntryPayload::Normal(encoded) => {
                let command = codec::decode_command(encoded.command()).map_err(io::Error::other)?;
                concerns_tasks = !is_of_unused_config(self.machine.view(), &command.op);
                let term = Term(at.leader_id.term);
                let (outcome, new) = self.machine.apply(revision, term, &command);
                if let Some(cluster) = &self.machine.view().cluster {
                    self.schedule.set_interval(cluster.spec.snapshot_interval);
                }
                bytes = encoded.command().len();
                self.schedule.applied(1, bytes as u64);
                events.extend(new.into_iter().map(Arc::new));
                (self.machine.applied_at(&command).unwrap_or(revision), outcome)
            }
            EntryPayload::Membership(membership) => {
                self.members = StoredMembership::new(Some(at), membership);
                self.machine.advance(revision);
                (revision, Ok(Done::Nothing))
            }
        };
        self.last = Some(at);
        self.concerns_tasks |= concerns_tasks;
        if let Some(journal) = &self.journal {
            journal.applied(self.machine.view(), bytes);
        }
        Ok(answer)
    }
}

impl StateMachine {
    /// An empty state; openraft restores it from the newest snapshot and the log.
    pub(crate) fn new(
        publisher: Publisher,
        snapshots: Snapshots,
        schedule: SnapshotSchedule,
    ) -> Self {
        let journal = publisher.keeps_history.then(|| publisher.journal.clone());
        let (machine, last, members, concerns_tasks) = Default::default();
        Self {
            state: State { machine, last, members, journal, schedule, concerns_tasks },
            publisher,
            snapshots,
        }
    }

    /// Applies records up to the first error, publishes one view, and then answers their proposals.
    fn apply_batch(&mut self, batch: Vec<io::Result<EntryResponder<Types>>>) -> io::Result<()> {
        let size = |it: &Entry| {
            if let EntryPayload::Normal(it) = &it.payload { it.command().len() } else { 0 }
        };
        let sizes = || batch.iter().flatten().map(|it| size(&it.0));
        let takes_long = sizes().any(|it| it > SMALL.0) || sizes().sum::<usize>() > SMALL.1;
        let (state, mut answers, mut result) = (&mut self.state, Vec::new(), Ok(()));
        let apply = || {
            let mut events = Vec::new();
            result = batch.into_iter().try_for_each(|next| {
                let (entry, responder) = next?;
                answers.extend(responder.zip(Some(state.apply_one(entry, &mut events)?)));
                Ok(())
            });
            let news =
                News::Applied { upto: Revision(state.last.map_or(0, |it| it.index)), events };
            (state.machine.view().clone(), news, std::mem::take(&mut state.concerns_tasks))
        };
        if takes_long {
            self.publisher.replace(apply());
        } else {
            self.publisher.publish(apply);
        }
        answers.into_iter().for_each(|(responder, answer)| responder.send(answer));
        result
    }

    /// The current state and its position in the log.
    pub(crate) fn export(&self) -> (Machine, Option<LogId>) {
        (self.state.machine.clone(), self.state.last)
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.state.last, last_membership: self.state.members.clone() }
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.state.last, self.state.members.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut batches = entries.ready_chunks(BATCH);
        while let Some(batch) = batches.next().await {
            self.apply_batch(batch)?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let (machine, meta) = (self.state.machine.clone(), self.meta());
        self.state.schedule.begun();
        Builder {
            machine,
            meta,
            snapshots: self.snapshots.clone(),
            schedule: self.state.schedule.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, bytes: Bytes) -> io::Result<()> {
        let kept = bytes.clone();
        let work = self.snapshots.work();
        let machine =
            work.try_run(move || Machine::restore(&kept).map_err(io::Error::other)).await?;
        // The snapshot is stored only after the state has been restored from it, so that invalid bytes never
        // replace the old snapshot.
        self.snapshots.save(meta.clone(), bytes).await?;
        self.state.machine = machine;
        self.state.last = meta.last_log_id;
        self.state.members = meta.last_membership.clone();
        let at = Revision(self.state.last.map_or(0, |last| last.index));
        self.state.machine.advance(at);
        self.publisher.replace((self.state.machine.view().clone(), News::Replaced { at }, true));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.snapshots.newest().await
    }
}

/// Makes a snapshot of the state as it was when the builder was created. The state machine continues meanwhile.
#[derive(Debug)]
pub(crate) struct Builder {
    machine: Machine,
    meta: SnapshotMeta,
    snapshots: Snapshots,
    schedule: SnapshotSchedule,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let machine = self.machine.clone();
        let work = self.snapshots.work();
        let bytes = work.try_run(move || machine.snapshot().map_err(io::Error::other)).await?;
        let bytes = Bytes::from(bytes);
        self.snapshots.save(self.meta.clone(), bytes.clone()).await?;
        self.schedule.took(bytes.len() as u64);
        Ok(Snapshot { meta: self.meta.clone(), snapshot: bytes })
    }
}
