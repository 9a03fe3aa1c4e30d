//! A worker's tick. It models the agent, the fence, the inventory and the driver of transfers.

use std::mem::take;
use std::time::Duration;

use swarm_data::copies::{Ancestor, Copies, SnapshotKind};
use swarm_data::holders::{holds, slots};
use swarm_data::lease::{Lease, is_revoked, wanted_fence};
use swarm_data::reports::{are_own, may_descend};
use swarm_model::backup::BackupEdit;
use swarm_model::command::{Op, StatusReport};
use swarm_model::id::ObjectId;
use swarm_model::task::TaskStatus;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::transfer::{Transfer, TransferEdit, TransferReport, TransferStep};

use super::world::{Files, Mistake, TICK_MS, World};

impl World {
    pub(super) fn work(&mut self, host: usize) {
        self.hosts[host].run_ms += TICK_MS;
        if self.is_linked(host) {
            self.follow_assignments(host);
            self.publish(host);
            self.continue_run(host);
            self.drive(host);
        } else {
            self.enforce_lease(host);
            self.continue_run(host);
        }
    }

    /// The database ignores its stop signal, and writes until it is killed.
    fn enforce_lease(&mut self, host: usize) {
        let own = &self.hosts[host];
        let silence = Duration::from_millis((self.tick - own.heard_at) * TICK_MS);
        let has_ended = |id: &ObjectId| {
            Lease::of(&own.replica, *id, own.id).is_some_and(|it| silence >= it.term + it.grace)
        };
        let obeys = self.mistake != Some(Mistake::NoFence);
        if obeys && !own.tasks.is_empty() && self.stores.iter().any(has_ended) {
            self.hosts[host].tasks.clear();
            self.note(host, "its lease ends");
        }
    }

    pub(super) fn follow_assignments(&mut self, host: usize) {
        let (view, node) = (self.view.clone(), self.hosts[host].id);
        self.hosts[host].tasks.clear();
        for task in view.tasks_on(node) {
            let is_fenced = |id: &ObjectId| {
                is_revoked(&view, *id, node) && Lease::of(&view, *id, node).is_some()
            };
            let waits = view.transfers.values().any(|it| it.locks(node))
                || self.stores.iter().any(is_fenced);
            let state = match task.desired {
                DesiredState::Running if !waits => ObservedState::Running,
                DesiredState::Running | DesiredState::Ready => ObservedState::Ready,
                DesiredState::Shutdown | DesiredState::Remove => ObservedState::Shutdown,
            };
            self.hosts[host].tasks.extend((state == ObservedState::Running).then_some(task.id));
            if task.status.state < state {
                self.note(host, &format!("task {} is {state}", task.id.short()));
                let status = TaskStatus::new(state, self.now(), "");
                let reports = vec![StatusReport { task: task.id, status }];
                self.commit(Op::ReportStatus { node, reports });
            }
        }
    }

    /// The part of the record that a linked host wants to have.
    pub(super) fn own_copies(&self, host: usize, id: ObjectId) -> Copies {
        let (own, view) = (&self.hosts[host], &*self.view);
        let mut copies = Copies::of(view, id, own.id);
        copies.fence_ms =
            wanted_fence(view, id, own.id).and_then(|it| it.as_millis().try_into().ok());
        let made = own.ancestors.iter().filter(|(volume, _)| *volume == id);
        if let Some(last) = made.map(|(_, it)| it).max_by_key(|it| it.position)
            && may_descend(view, id, own.id, last)
        {
            copies.descend(last.clone());
        }
        copies
    }

    /// Reports what the cluster lacks, and brings the replica up to date.
    pub(super) fn publish(&mut self, host: usize) {
        let (view, own) = (self.view.clone(), &mut self.hosts[host]);
        let node = own.id;
        if take(&mut own.has_news) || !own.replica.volume_data.ptr_eq(&view.volume_data) {
            let edit = |id: &ObjectId| self.own_copies(host, *id).edit(&view, *id, node);
            let edits = Vec::from_iter(self.stores.iter().filter_map(edit));
            if !edits.is_empty() {
                assert!(are_own(&view, node, &edits), "the leader refuses an honest report");
                self.commit(Op::EditRecords(edits));
            }
            for (id, report) in self.hosts[host].reports.clone() {
                if holds(&view, id, node) && view.backups[&id].reports.get(&node) != Some(&report) {
                    self.commit(Op::Backups(id, Box::new(BackupEdit::Report(node, report))));
                }
            }
        }
        self.hosts[host].replica = self.view.clone();
    }

    /// Takes at most one step of a transfer.
    fn drive(&mut self, host: usize) {
        let (view, node) = (self.view.clone(), self.hosts[host].id);
        let Some(transfer) = view.transfers.values().find(|it| it.occupies(node)) else {
            self.hosts[host].staged.clear();
            return;
        };
        let report = if self.chance.percent(20) {
            None
        } else if matches!(transfer.step, TransferStep::Switched { .. }) {
            self.rename(host, transfer);
            Some(TransferReport::Renamed)
        } else if transfer.to == node {
            self.fill(host, transfer)
        } else {
            None
        };
        let Some(report) = report else { return };
        let is_restored =
            report == TransferReport::Renamed && transfer.to == node && !transfer.is_move();
        self.note(host, &format!("reports {report:?}"));
        self.commit(Op::Transfer(Box::new(TransferEdit::Report(transfer.id, node, report))));
        self.publish(host);
        if is_restored {
            self.begin_run(host, false);
        }
    }

    fn fill(&mut self, host: usize, transfer: &Transfer) -> Option<TransferReport> {
        let is_first = transfer.step == TransferStep::Filling;
        if transfer.is_move() && (is_first || self.mistake != Some(Mistake::NoLastPass)) {
            let source =
                transfer.from.map(|it| self.host_of(it)).filter(|it| self.is_linked(*it))?;
            let mut files = self.hosts[source].live.clone();
            files.retain(|id, _| transfer.parts.iter().any(|it| it.volume == *id));
            self.hosts[host].staged = files;
        } else if is_first {
            let read = transfer.parts.iter().map(|part| {
                let backup =
                    self.backups.iter().find(|it| it.point.origin().to_string() == part.origin)?;
                self.reaches(host, &backup.place).then_some((part.volume, backup.rows))
            });
            let Some(files) = read.collect::<Option<Files>>() else {
                return Some(TransferReport::Failed("cannot read the backup".to_owned()));
            };
            self.hosts[host].staged = files;
        }
        // Only the state machine keeps the switch from happening while a user runs.
        Some(if is_first { TransferReport::Filled } else { TransferReport::Complete })
    }

    fn rename(&mut self, host: usize, transfer: &Transfer) {
        let (time, first) = (self.clock(host), self.stores[0]);
        let own = &mut self.hosts[host];
        let kind = match (transfer.is_move(), transfer.to == own.id) {
            (true, _) => SnapshotKind::Moved,
            (false, true) => SnapshotKind::Replaced,
            (false, false) => SnapshotKind::Diverged,
        };
        if let Some(rows) = take(&mut own.live).remove(&first) {
            own.snapshots.push((format!("old-{}", self.tick), kind, rows));
        }
        if transfer.to != own.id {
            return;
        }
        if !transfer.is_move() {
            let position = own.next_position();
            for part in &transfer.parts {
                let (copy, slots) = (part.origin.clone(), slots(&self.view, part.volume, own.id));
                let with = transfer.parts.iter().map(|it| it.volume);
                let with = with.filter(|it| *it != part.volume).collect();
                let ancestor = Ancestor { copy, slots, position, time, is_restored: true, with };
                own.ancestors.push((part.volume, ancestor));
            }
            own.has_news = true;
            self.ledger.restore(own.staged[&first]);
        }
        if self.mistake != Some(Mistake::NoInstall) {
            own.live = take(&mut own.staged);
        }
        self.count(host, self.causes[&transfer.id]);
    }
}
