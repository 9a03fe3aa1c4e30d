//! Feeds committed records to the state machine of swarm-state and publishes the results to the node.
//!
//! The state itself is in memory; the disk holds the log and the snapshots.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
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
use crate::snapshot::Snapshots;
use crate::snapshot_policy::SnapshotSchedule;
use crate::types::{Answer, Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, Types};

/// openraft with the types of this crate.
pub(crate) type Raft = openraft::Raft<Types, StateMachine>;

/// The replicated state on this node.
#[derive(Debug)]
pub(crate) struct StateMachine {
    machine: Machine,
    last: Option<LogId>,
    members: StoredMembership,
    publisher: Publisher,
    snapshots: Snapshots,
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

impl StateMachine {
    /// An empty state; openraft restores it from the newest snapshot and the log.
    pub(crate) fn new(
        publisher: Publisher,
        snapshots: Snapshots,
        schedule: SnapshotSchedule,
    ) -> Self {
        Self {
            schedule,
            machine: Machine::new(),
            concerns_tasks: false,
            last: None,
            members: StoredMembership::default(),
            publisher,
            snapshots,
        }
    }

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
        if self.publisher.keeps_history {
            self.publisher.journal.applied(self.machine.view(), bytes);
        }
        Ok(answer)
    }

    /// The current state and its position in the log.
    pub(crate) fn export(&self) -> (Machine, Option<LogId>) {
        (self.machine.clone(), self.last)
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last, last_membership: self.members.clone() }
    }
}

/// Answers to proposals. The answers are sent when the view that contains the changes is published.
type Answers = Vec<(ApplyResponder<Types>, Answer)>;

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last, self.members.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut events = Vec::new();
        let mut answers = Answers::new();
        let mut result = Ok(());
        while let Some(next) = entries.next().await {
            let applied = next.and_then(|(entry, responder)| {
                let answer = self.apply_one(entry, &mut events)?;
                answers.extend(responder.map(|responder| (responder, answer)));
                Ok(())
            });
            if applied.is_err() {
                result = applied;
                break;
            }
        }
        if let Some(last) = self.last {
            let upto = Revision(last.index);
            let view = Arc::new(self.machine.view().clone());
            let concerns_tasks = std::mem::take(&mut self.concerns_tasks);
            self.publisher.publish(view, News::Applied { upto, events }, concerns_tasks);
        }
        for (responder, answer) in answers {
            responder.send(answer);
        }
        result
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let (machine, meta) = (self.machine.clone(), self.meta());
        self.schedule.begun();
        Builder {
            machine,
            meta,
            snapshots: self.snapshots.clone(),
            schedule: self.schedule.clone(),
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
        self.machine = machine;
        self.last = meta.last_log_id;
        self.members = meta.last_membership.clone();
        let at = Revision(self.last.map_or(0, |last| last.index));
        self.machine.advance(at);
        let view = Arc::new(self.machine.view().clone());
        self.publisher.publish(view, News::Replaced { at }, true);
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
