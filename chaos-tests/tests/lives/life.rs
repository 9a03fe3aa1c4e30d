//! The course of a life: a calm start, overlapping commands and faults, and the recovery.

use swarm_control::transfers::plan_move;
use swarm_data::choice::Wish;
use swarm_data::copies::SnapshotKind;
use swarm_data::data_set::DataSet;
use swarm_data::guard::{KEPT, Step, judge};
use swarm_data::holders::is_in_transfer;
use swarm_model::command::Op;
use swarm_model::id::ObjectId;
use swarm_model::transfer::TransferEdit;

use super::feature::Feature;
use super::ledger::Rule;
use super::world::{LEADER, Mistake, WORKERS, World};

const FAULTS_END: u64 = 56;
/// The last tick that has a bit for its row.
const LAST_TICK: u64 = 127;
const HOUR_MS: i64 = 3_600_000;

impl World {
    pub(super) fn live(&mut self) {
        self.join(LEADER);
        WORKERS.into_iter().for_each(|host| self.join(host));
        self.deploy(None);
        (0..3).for_each(|_| self.advance());
        self.protect();
        self.advance();
        self.begin_run(self.holder(), true);
        (0..3).for_each(|_| self.advance());
        assert!(self.complete_run(|_| true).is_some(), "the first backup has all data");

        while self.tick < FAULTS_END && self.ledger.broken.is_none() {
            if self.chance.percent(12) {
                self.draw_fault();
            }
            if self.chance.percent(35)
                && let Err(why) = self.draw_command()
            {
                self.note(LEADER, &format!("refuses: {why}"));
            }
            self.advance();
        }
        self.recover();
    }

    fn advance(&mut self) {
        self.tick += 1;
        self.turn_off_replaced_hosts();
        self.lead();
        let mut order = WORKERS;
        order.rotate_left(*self.chance.pick(&[0, 1, 2]));
        for host in order {
            if self.is_on(host) {
                self.work(host);
            }
        }
        for host in &mut self.hosts {
            for task in &host.tasks {
                let found = self.stores.iter().map(|id| *host.live.entry(*id).or_default());
                self.ledger.write(*task, &Vec::from_iter(found), self.tick);
                host.live.values_mut().for_each(|rows| *rows |= 1 << self.tick);
            }
        }
        let disks = self.hosts.iter().filter(|it| !it.is_destroyed);
        self.ledger.check_kept(disks.fold(0, |all, host| all | host.rows()));
    }

    /// A restore by hand has no fence, so the manual tells users to turn a cut-off machine off.
    fn turn_off_replaced_hosts(&mut self) {
        let view = self.view.clone();
        for transfer in view.transfers.values().filter(|it| it.result().is_none() && !it.is_move())
        {
            let old = transfer.from.filter(|it| *it != transfer.to).map(|it| self.host_of(it));
            if let Some(host) = old.filter(|it| self.is_on(*it) && !self.is_linked(*it))
                && self.causes[&transfer.id] != Feature::Failover
            {
                let until = self.hosts[host].cut_until;
                self.hosts[host].turn_off(until);
                self.note(host, "the user turns it off");
            }
        }
    }

    fn draw_fault(&mut self) {
        let host =
            if self.chance.percent(60) { self.holder() } else { *self.chance.pick(&WORKERS) };
        let until = (self.tick + 2 + self.chance.below(18)).min(FAULTS_END + 1);
        let fault = match self.chance.below(10) {
            0 if self.hosts.iter().all(|it| !it.is_destroyed) => {
                self.ledger.give_up(self.hosts[host].rows());
                self.hosts[host].turn_off(until);
                self.hosts[host].is_destroyed = true;
                Feature::DestroyedDisk
            }
            1 | 2 => {
                self.hosts[host].turn_off(until);
                Feature::PowerCut
            }
            3 | 4 => {
                self.hosts[host].skew_ms += *self.chance.pick(&[-48_i64, -2, 2, 48]) * HOUR_MS;
                Feature::ClockJump
            }
            5 | 6 => {
                self.outages.push((self.chance.pick(&self.backups).place.clone(), until));
                Feature::TargetOutage
            }
            _ => {
                self.hosts[host].cut_until = until;
                Feature::CutLink
            }
        };
        self.count(host, fault);
    }

    fn draw_command(&mut self) -> Result<(), String> {
        let other = self.hosts[*self.chance.pick(&WORKERS)].id;
        let to = self.chance.percent(50).then_some(other);
        match self.chance.below(16) {
            0 | 1 => {
                let (id, from) = (ObjectId::draw(&mut self.chance), self.hosts[self.holder()].id);
                let planned =
                    plan_move(&self.view, id, (self.stores[0], None), (from, to), self.now())?;
                self.apply(Op::Transfer(Box::new(TransferEdit::Begin(planned))))?;
                self.causes.insert(id, Feature::Move);
                self.note(LEADER, "a move begins");
            }
            2 | 3 => self.restore_by_hand(Wish { to, ..Wish::default() })?,
            4 | 5 => {
                let name = Some(self.chance.pick(&self.backups).point.name.clone());
                self.restore_by_hand(Wish { name, to, ..Wish::default() })?;
            }
            6 | 7 => WORKERS.into_iter().for_each(|host| self.expire(host)),
            8 => self.remove_destroyed_node(),
            _ => {
                for host in WORKERS {
                    self.begin_run(host, true);
                    if let Some(run) = &mut self.hosts[host].run
                        && self.chance.percent(35)
                    {
                        run.unsent.retain(|_| self.chance.percent(50));
                    }
                }
            }
        }
        Ok(())
    }

    /// Restores the data that the advice of `status` names.
    fn restore_by_hand(&mut self, wish: Wish) -> Result<(), String> {
        let volumes = DataSet::of(&self.view, self.stores[0], self.hosts[self.holder()].id).volumes;
        let cause = if wish.name.is_some() { Feature::RestoreByName } else { Feature::Restore };
        self.restore(&volumes, wish, cause)
    }

    /// Offers all old data to the guard, as if they were a day old.
    fn expire(&mut self, host: usize) {
        for (name, kind, rows) in self.hosts[host].snapshots.clone() {
            let lies = self.mistake == Some(Mistake::DivergedExpires);
            let told = if lies { SnapshotKind::Moved } else { kind };
            let step = Step::Expire { name: &name, kind: told, age: KEPT, was_known: true };
            if self.is_linked(host)
                && judge(&self.view, self.stores[0], self.hosts[host].id, step).is_ok()
            {
                self.hosts[host].snapshots.retain(|(other, ..)| *other != name);
                self.count(host, Feature::Expiry);
                if kind == SnapshotKind::Replaced {
                    self.ledger.give_up(rows);
                }
            }
        }
    }

    pub(super) fn remove_destroyed_node(&mut self) {
        for host in WORKERS {
            let id = self.hosts[host].id;
            if self.hosts[host].is_destroyed && self.view.nodes.contains_key(&id) {
                self.commit(Op::AbandonNode { id });
                self.count(host, Feature::NodeRemoval);
            }
        }
    }

    /// The service must return by itself, or after a restore if its disk was destroyed.
    fn recover(&mut self) {
        while self.tick < LAST_TICK && self.ledger.broken.is_none() {
            self.remove_destroyed_node();
            self.advance();
            if is_in_transfer(&self.view, self.stores[0]) {
                continue;
            }
            if self.ledger.has_row(self.tick) {
                return;
            }
            if self.hosts[self.holder()].is_destroyed
                && self.restore_by_hand(Wish::default()).is_err()
            {
                let name = self.complete_run(|it| self.reaches(LEADER, &it.place));
                if name.is_none() {
                    self.note(LEADER, "the backups were destroyed with the data");
                    return;
                }
                if let Err(why) = self.restore_by_hand(Wish { name, ..Wish::default() }) {
                    self.note(LEADER, &format!("refuses: {why}"));
                }
            }
        }
        self.ledger.require(false, Rule::NoRecovery);
    }
}
