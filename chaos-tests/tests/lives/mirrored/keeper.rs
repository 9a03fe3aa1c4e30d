//! A worker's tick for one volume. It models the loops of `node/src/data/mirrors`, and the driver of moves.

use swarm_data::holders::is_up;
use swarm_data::mirror_duty::{Duty, Local, LocalCopy};
use swarm_data::mirrors::succession;
use swarm_mirror::protocol::{Change, Input, Record, Replica, Stored};
use swarm_model::command::Op;
use swarm_model::id::ObjectId;
use swarm_model::mirror::{MirrorEdit, MirrorStep, SetVersion};
use swarm_model::transfer::{TransferEdit, TransferReport, TransferStep};

use super::copy::Copy;
use super::{SIZE, Site};

/// After this many silent ticks, a primary has failed even if its node is up.
const LONG_SILENCE: u64 = 3;

impl Site {
    /// What the mirror process does by itself, also without a leader.
    pub(super) fn run_process(&mut self, volume: ObjectId, host: usize) {
        let (tick, has_session) = (self.world.tick, self.sessions.contains_key(&(volume, host)));
        let own = self.copies.get_mut(&(volume, host)).filter(|it| it.local.is_registered);
        let Some(Copy { replica, disk, heard_at, .. }) = own else { return };
        if has_session || replica.is_none() {
            *heard_at = tick;
        }
        let replica = replica.get_or_insert_with(|| Replica::open(disk.stored.clone(), disk));

        let required = replica.stored().record.required();
        for copy in Vec::from_iter(required.filter(|it| replica.session(*it).is_none())) {
            if self.world.chance.percent(40) {
                self.handle(volume, host, Input::GiveUp(copy));
            }
        }
        self.handle(volume, host, Input::Checkpoint { keeps_busy: true });
    }

    /// Carries out the duty of a linked host.
    pub(super) fn keep(&mut self, volume: ObjectId, host: usize) {
        let (view, node, key) =
            (self.world.view.clone(), self.world.hosts[host].id, (volume, host));
        let copy = self.copies.get(&key).map(|it| it.local);
        let local = Local { copy, has_plain: self.plain.contains(&key), converted: None };
        match Duty::of(&view, volume, node, local) {
            Duty::None | Duty::Wait => {}
            Duty::Claim => {
                self.plain.insert(key);
                self.world.commit(Op::ReportVolume { node, volume, has_data: true });
            }
            Duty::Convert => {
                let set = ObjectId::draw(&mut self.world.chance);
                let first = Stored::first(Record::new(SIZE.0));
                self.copies.insert(key, Copy::new(LocalCopy { set, is_registered: false }, first));
            }
            Duty::Register(own) => self.tell(volume, host, MirrorStep::Begin(own.set, SIZE)),
            Duty::Create(set) => {
                let copies = view.copy_set(volume).expect("the duty names it");
                let empty = Stored::unknown(copies.holders[&node].copy, copies.record.clone());
                self.copies.insert(key, Copy::new(LocalCopy { set, is_registered: true }, empty));
            }
            Duty::Keep(own) => self.serve(volume, host, own.set),
            Duty::Delete(_) => {
                self.copies.remove(&key);
                self.count(host, "a copy is deleted");
            }
            Duty::Release => self.tell(volume, host, MirrorStep::Release),
            duty @ (Duty::Succeed | Duty::End(_) | Duty::SetAside(_)) => {
                unreachable!("no life asks for {duty:?}")
            }
        }
    }

    fn tell(&mut self, volume: ObjectId, host: usize, step: MirrorStep) {
        self.world.note(host, &format!("{step:?}"));
        let edit = MirrorEdit::Step(self.world.hosts[host].id, volume, step);
        self.world.commit(Op::Mirror(Box::new(edit)));
    }

    fn serve(&mut self, volume: ObjectId, host: usize, set: ObjectId) {
        self.plain.remove(&(volume, host));
        self.copies.entry((volume, host)).and_modify(|it| it.local.is_registered = true);
        // A copy may act on an old record for some ticks.
        if self.world.chance.percent(70) {
            let record = self.world.view.copy_set(volume).expect("it is kept").record.clone();
            self.handle(volume, host, Input::Record(record));
        }
        let raises = self.world.chance.percent(10);
        let Some(replica) = self.replica(volume, host) else { return };
        if let Some(proposal) = replica.proposal().or(replica.progress().filter(|_| raises)) {
            self.tell(volume, host, MirrorStep::Change(set, proposal));
        } else if let Some(edit) = self.promotion(volume, host) {
            let node = Some(self.world.hosts[host].id);
            let was_primary = self.world.view.primary_of(volume) == node;
            self.world.commit(Op::Mirror(Box::new(edit)));
            if !was_primary && self.world.view.primary_of(volume) == node {
                self.count(host, "a copy is promoted");
            }
        }
    }

    /// Only the state machine keeps a candidacy with an old record from winning.
    fn promotion(&self, volume: ObjectId, host: usize) -> Option<MirrorEdit> {
        let (view, node) = (&self.world.view, self.world.hosts[host].id);
        let least = if is_up(view, view.copy_set(volume)?.primary()) { LONG_SILENCE } else { 1 };
        if self.world.tick - self.copies[&(volume, host)].heard_at < least {
            return None;
        }
        let candidacy = |id: ObjectId| {
            let proposal = self.replica(id, host)?.candidacy(Change::Promote)?;
            let Change::Promote(_, stamp) = proposal.change else { return None };
            let set = self.copies[&(id, host)].local.set;
            Some((id, SetVersion { set, epoch: proposal.epoch }, stamp))
        };
        let volumes = succession(view, volume, node).ok()?.into_iter().map(candidacy);
        Some(MirrorEdit::Promote(node, volumes.collect::<Option<_>>()?))
    }

    /// Takes at most one step of a move.
    pub(super) fn drive(&mut self, host: usize) {
        let (view, node) = (self.world.view.clone(), self.world.hosts[host].id);
        let Some(transfer) = view.transfers.values().find(|it| it.occupies(node)) else { return };
        let mut sets = transfer.parts.iter().map(|it| view.copy_set(it.volume));
        let is_filled =
            transfer.to == node && sets.all(|it| it.is_some_and(|it| it.is_current(node)));
        let report = match transfer.step {
            TransferStep::Switched { .. } => {
                self.count(host, "a move ends");
                TransferReport::Renamed
            }
            TransferStep::Filling if is_filled => TransferReport::Filled,
            TransferStep::Stopping if transfer.to == node => TransferReport::Complete,
            _ => return,
        };
        self.world.commit(Op::Transfer(Box::new(TransferEdit::Report(transfer.id, node, report))));
    }
}
