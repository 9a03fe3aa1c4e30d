//! The real state machine, and the modelled machines, links, clocks and targets around it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use swarm_data::copies::{Ancestor, Position, SnapshotKind};
use swarm_data::holders::holds;
use swarm_data::point::RestorePoint;
use swarm_model::backup::{BackupReport, BackupTarget};
use swarm_model::command::{Command, Op};
use swarm_model::id::{NodeId, ObjectId, TaskId};
use swarm_model::meta::{Revision, Term};
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_state::machine::Machine;

use super::chance::Chance;
use super::feature::Feature;
use super::ledger::{Ledger, Rows};

pub(super) const TICK_MS: u64 = 5000;
pub(super) const TERM: Term = Term(1);
/// This host stands for the quorum. It never fails, and runs no task.
pub(super) const LEADER: usize = 0;
pub(super) const WORKERS: [usize; 3] = [1, 2, 3];

pub(super) type Files = BTreeMap<ObjectId, Rows>;

/// Ways in which the model disobeys the product, to show that the rules notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mistake {
    NoFence,
    NewestByClock,
    VolumesChosenSingly,
    NoLastPass,
    NoInstall,
    AncestorPruned,
    DivergedExpires,
    EndlessPatience,
}

#[derive(Clone)]
pub(super) struct Backup {
    pub(super) volume: ObjectId,
    pub(super) target: BackupTarget,
    pub(super) place: BackupTarget,
    pub(super) point: RestorePoint,
    pub(super) rows: Rows,
}

/// A run that has captured its instant.
pub(super) struct Run {
    pub(super) volumes: Vec<ObjectId>,
    pub(super) unsent: Vec<Backup>,
    pub(super) stored: Vec<Backup>,
    pub(super) prunes: bool,
}

/// A machine. Its times are ticks.
#[derive(Default)]
pub(super) struct Host {
    pub(super) id: NodeId,
    pub(super) off_until: u64,
    pub(super) cut_until: u64,
    pub(super) is_destroyed: bool,
    pub(super) skew_ms: i64,
    pub(super) run_ms: u64,
    pub(super) heard_at: u64,
    pub(super) down_since: Option<u64>,
    // The disk.
    pub(super) replica: Rc<View>,
    pub(super) live: Files,
    pub(super) staged: Files,
    /// The old data of the first volume.
    pub(super) snapshots: Vec<(String, SnapshotKind, Rows)>,
    pub(super) position: Position,
    pub(super) reports: BTreeMap<ObjectId, BackupReport>,
    // The memory.
    pub(super) tasks: Vec<TaskId>,
    pub(super) run: Option<Run>,
    pub(super) ancestors: Vec<(ObjectId, Ancestor)>,
    pub(super) has_news: bool,
}

impl Host {
    pub(super) fn turn_off(&mut self, until: u64) {
        self.off_until = self.off_until.max(until);
        (self.tasks, self.ancestors, self.run) = (Vec::new(), Vec::new(), None);
    }

    pub(super) fn next_position(&mut self) -> Position {
        self.position = self.position.next(&self.replica, self.run_ms);
        self.position
    }

    pub(super) fn rows(&self) -> Rows {
        let old = self.snapshots.iter().map(|(_, _, rows)| rows);
        self.live.values().chain(self.staged.values()).chain(old).fold(0, |all, rows| all | rows)
    }
}

#[derive(Default)]
pub(super) struct World {
    machine: Machine,
    transcript: Vec<String>,
    pub(super) view: Rc<View>,
    pub(super) chance: Chance,
    pub(super) mistake: Option<Mistake>,
    pub(super) tick: u64,
    pub(super) hosts: Vec<Host>,
    /// The volumes of the database, and then its folder.
    pub(super) stores: Vec<ObjectId>,
    /// Includes those on a destroyed disk, which nobody reaches.
    pub(super) backups: Vec<Backup>,
    /// Places, and the ticks at which they answer again.
    pub(super) outages: Vec<(BackupTarget, u64)>,
    /// Why each transfer has begun.
    pub(super) causes: BTreeMap<ObjectId, Feature>,
    pub(super) ledger: Ledger,
    pub(super) features: BTreeSet<Feature>,
}

impl World {
    pub(super) fn new(seed: u64, mistake: Option<Mistake>) -> Self {
        Self { chance: Chance(seed), mistake, ..Self::default() }
    }

    pub(super) fn now(&self) -> Timestamp {
        Timestamp::from_millis(1_800_000_000_000 + self.tick * TICK_MS)
    }

    /// No two hosts show the same millisecond.
    pub(super) fn clock(&self, host: usize) -> Timestamp {
        let exact = self.now().as_millis() + host as u64;
        Timestamp::from_millis(exact.saturating_add_signed(self.hosts[host].skew_ms))
    }

    pub(super) fn apply(&mut self, op: Op) -> Result<(), String> {
        let (request, actor, if_revision, admission) = Default::default();
        let command = Command { request, at: self.now(), actor, op, if_revision, admission };
        let (outcome, _) = self.machine.apply(Revision(self.view.revision.0 + 1), TERM, &command);
        self.view = Rc::new(self.machine.view().clone());
        outcome.map(drop).map_err(|why| format!("{why:?}"))
    }

    #[track_caller]
    pub(super) fn commit(&mut self, op: Op) {
        self.apply(op).expect("the command follows from the present state");
    }

    pub(super) fn is_on(&self, host: usize) -> bool {
        !self.hosts[host].is_destroyed && self.hosts[host].off_until <= self.tick
    }

    pub(super) fn is_linked(&self, host: usize) -> bool {
        self.is_on(host) && self.hosts[host].cut_until <= self.tick
    }

    /// A host that is cut off from the cluster still reaches the bucket.
    pub(super) fn reaches(&self, host: usize, place: &BackupTarget) -> bool {
        let answers = self.outages.iter().all(|(it, until)| it != place || *until <= self.tick);
        let BackupTarget::Node(node) = place else { return answers };
        let other = self.host_of(*node);
        answers && (other == host || self.is_linked(host) && self.is_linked(other))
    }

    pub(super) fn host_of(&self, node: NodeId) -> usize {
        self.hosts.iter().position(|it| it.id == node).expect("each node has a host")
    }

    pub(super) fn holder(&self) -> usize {
        let found = self.hosts.iter().position(|it| holds(&self.view, self.stores[0], it.id));
        found.expect("the cluster never forgets where the data are")
    }

    pub(super) fn note(&mut self, host: usize, text: &str) {
        self.transcript.push(format!("{:3} n{host}: {text}", self.tick));
    }

    pub(super) fn count(&mut self, host: usize, feature: Feature) {
        self.features.insert(feature);
        self.note(host, &format!("{feature:?}"));
    }

    /// The transcript, and the state at its end.
    pub(super) fn story(&self) -> String {
        let mut lines = self.transcript.clone();
        lines.extend(self.view.tasks.values().map(|task| {
            let (host, status) = (task.node.map(|it| self.host_of(it)), &task.status);
            format!("task on {host:?}: {}, wanted {} {}", status.state, task.desired, status.error)
        }));
        lines.extend(self.view.transfers.values().map(|it| format!("transfer: {:?}", it.step)));
        lines.push(format!("tick {}: {:x?}", self.tick, self.ledger));
        lines.join("\n")
    }
}
