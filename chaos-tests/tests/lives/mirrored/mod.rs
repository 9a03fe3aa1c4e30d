//! Simulated lives of mirrored volumes: the product's replicas, with its state machine and its controllers.

mod copy;
mod keeper;
mod streams;

use std::collections::{BTreeMap, BTreeSet};

use swarm_control::transfers::plan_move;
use swarm_data::mirrors::has_successor;
use swarm_mirror::protocol::Input;
use swarm_model::command::Op;
use swarm_model::id::ObjectId;
use swarm_model::mirror::{Arrangement, MirrorEdit, MirrorSpec};
use swarm_model::node::{Availability, NodeSpec};
use swarm_model::transfer::TransferEdit;
use swarm_model::units::Bytes;

use self::copy::Copy;
use self::streams::Session;
use super::ledger::Rule;
use super::world::{LEADER, WORKERS, World};

const SIZE: Bytes = Bytes(32 << 20);
const FAULTS_END: u64 = 80;
/// Leaves time to give up a move, and then to replace a copy whose node is gone.
const LAST_TICK: u64 = 400;

/// The keys of the maps are a volume and a host.
#[derive(Default)]
struct Site {
    world: World,
    copies: BTreeMap<(ObjectId, usize), Copy>,
    plain: BTreeSet<(ObjectId, usize)>,
    /// By their secondaries.
    sessions: BTreeMap<(ObjectId, usize), Session>,
    /// For each host, the tick until which it reaches only the leader.
    muted_until: [u64; 4],
    /// For each volume, the last acknowledged row and its tick.
    acknowledged: BTreeMap<ObjectId, (u64, u64)>,
    /// A planted mistake: the database does not wait for the secondaries.
    is_hasty: bool,
    events: BTreeSet<&'static str>,
}

impl Site {
    fn live(seed: u64, is_hasty: bool) -> Self {
        let mut site = Self { world: World::new(seed, None), is_hasty, ..Self::default() };
        [LEADER].into_iter().chain(WORKERS).for_each(|host| site.world.join(host));
        site.world.deploy(Some(MirrorSpec { copies: 2, size: SIZE }));
        site.settle(FAULTS_END);

        while site.world.tick < FAULTS_END && site.world.ledger.broken.is_none() {
            if site.world.chance.percent(25) {
                site.disturb();
            }
            site.advance();
        }
        WORKERS.into_iter().for_each(|host| site.set_availability(host, Availability::Active));
        site.settle(LAST_TICK);
        site
    }

    fn count(&mut self, host: usize, event: &'static str) {
        self.events.insert(event);
        self.world.note(host, event);
    }

    /// Requires that new rows are acknowledged, with two current copies, before the tick `last`.
    fn settle(&mut self, last: u64) {
        let began = self.world.tick + 1;
        let is_well = |site: &Self, id: &ObjectId| {
            site.acknowledged.get(id).is_some_and(|(_, tick)| *tick > began)
                && site.is_redundant(*id)
        };
        while !self.world.stores.iter().all(|it| is_well(self, it)) {
            self.world.ledger.require(self.world.tick < last, Rule::NoRecovery);
            if self.world.ledger.broken.is_some() {
                return;
            }
            self.advance();
        }
    }

    /// The hosts whose copies Raft calls current.
    fn current(&self, volume: ObjectId) -> impl Iterator<Item = usize> {
        let (set, hosts) = (self.world.view.copy_set(volume), &self.world.hosts);
        WORKERS.into_iter().filter(move |host| set.is_some_and(|it| it.is_current(hosts[*host].id)))
    }

    fn is_redundant(&self, volume: ObjectId) -> bool {
        self.current(volume).filter(|it| self.world.is_on(*it)).count() >= 2
            && has_successor(&self.world.view, volume)
    }

    fn disturb(&mut self) {
        let world = &mut self.world;
        let host =
            if world.chance.percent(50) { world.holder() } else { *world.chance.pick(&WORKERS) };
        let until = (world.tick + 2 + world.chance.below(12)).min(FAULTS_END + 1);
        let may_destroy = self.world.hosts.iter().all(|it| !it.is_destroyed)
            && self.world.stores.iter().all(|it| self.is_redundant(*it));
        match self.world.chance.below(12) {
            0 if may_destroy => {
                self.world.hosts[host].turn_off(until);
                self.world.hosts[host].is_destroyed = true;
                self.copies.retain(|(_, own), _| *own != host);
                self.count(host, "a disk is destroyed");
            }
            0..=3 => {
                self.world.hosts[host].turn_off(until);
                for (_, copy) in self.copies.iter_mut().filter(|((_, own), _)| *own == host) {
                    copy.lose_power(self.world.chance.percent(50));
                }
                self.count(host, "the power is cut");
            }
            4 | 5 => {
                self.world.hosts[host].cut_until = until;
                self.count(host, "a link is cut");
            }
            6 | 7 => {
                self.muted_until[host] = until;
                self.count(host, "only the streams are cut");
            }
            8 => self.set_availability(host, Availability::Drain),
            9 => self.set_availability(host, Availability::Active),
            10 => self.world.remove_destroyed_node(),
            _ => self.begin_move(host),
        }
    }

    fn set_availability(&mut self, host: usize, availability: Availability) {
        let id = self.world.hosts[host].id;
        let Some(node) = self.world.view.nodes.get(&id) else { return };
        let spec = NodeSpec { availability, ..node.spec.clone() };
        self.world.note(host, &format!("{availability:?}"));
        self.world.commit(Op::UpdateNode { id, version: None, spec, drain_deadline: None });
    }

    fn begin_move(&mut self, host: usize) {
        let world = &mut self.world;
        let (from, to) = (world.hosts[world.holder()].id, world.hosts[host].id);
        let (id, to) = (ObjectId::draw(&mut world.chance), Some(to).filter(|it| *it != from));
        let begun = plan_move(&world.view, id, (world.stores[0], None), (from, to), world.now())
            .and_then(|it| world.apply(Op::Transfer(Box::new(TransferEdit::Begin(it)))));
        world.note(host, &format!("a move: {begun:?}"));
    }

    fn advance(&mut self) {
        self.world.tick += 1;
        self.world.lead();
        let volumes = self.world.stores.clone();
        for volume in &volumes {
            let (fresh, now) = (ObjectId::draw(&mut self.world.chance), self.world.now());
            if let Some(op) = swarm_control::mirrors::next(&self.world.view, *volume, fresh, now) {
                self.world.note(LEADER, &format!("{op:?}"));
                assert!(!self.burdens_a_drained_node(&op), "{op:?}");
                self.world.commit(op);
            }
        }

        let mut order = WORKERS;
        order.rotate_left(*self.world.chance.pick(&[0, 1, 2]));
        for host in order {
            for &volume in &volumes {
                self.stream(volume, host);
                if self.world.is_on(host) {
                    self.run_process(volume, host);
                    self.write(volume, host);
                }
                if self.world.is_linked(host) {
                    self.keep(volume, host);
                }
                self.check(volume);
            }
            if self.world.is_linked(host) {
                self.world.follow_assignments(host);
                self.drive(host);
            }
        }
    }

    /// Whether `op` gives a copy to a node that takes no tasks, and is not the target of a move.
    fn burdens_a_drained_node(&self, op: &Op) -> bool {
        let Op::Mirror(edit) = op else { return false };
        let MirrorEdit::Arrange(_, _, Arrangement::Add(node)) = **edit else { return false };
        let view = &self.world.view;
        !view.nodes[&node].takes_tasks() && view.transfers.values().all(|it| it.to != node)
    }

    /// The database appends one row at a time. There is no lease, so it goes on after its node is replaced.
    fn write(&mut self, volume: ObjectId, host: usize) {
        let Some(copy) = self.copies.get_mut(&(volume, host)) else { return };
        let flushes = copy.replica.as_ref().and_then(|it| it.flushes());
        let Some((begun, done)) = flushes.filter(|_| !self.world.hosts[host].tasks.is_empty())
        else {
            copy.pending = None;
            return;
        };
        let (term, next) = (copy.disk.stored.record.term(), copy.disk.cached + 1);
        match copy.pending.filter(|(own, ..)| *own == term) {
            Some((_, flush, row)) if flush <= done || self.is_hasty => {
                copy.pending = None;
                let last = self.acknowledged.insert(volume, (row, self.world.tick));
                self.world.ledger.require(last.is_none_or(|(it, _)| it < row), Rule::TwoWriters);
            }
            Some(_) => {}
            None => {
                copy.pending = Some((term, begun + 1, next));
                self.handle(volume, host, Input::Write(0, next.to_le_bytes().to_vec().into()));
                self.handle(volume, host, Input::Flush);
            }
        }
    }

    /// Each current copy has all acknowledged rows on its disk.
    fn check(&mut self, volume: ObjectId) {
        let (row, _) = self.acknowledged.get(&volume).copied().unwrap_or_default();
        let is_whole = self
            .current(volume)
            .filter(|it| !self.world.hosts[*it].is_destroyed)
            .all(|host| self.copies.get(&(volume, host)).is_some_and(|it| it.disk.durable >= row));
        self.world.ledger.require(is_whole, Rule::LostRows);
    }
}

#[test]
fn no_life_of_a_mirrored_volume_loses_a_row_or_stays_down() {
    let mut events = BTreeMap::<_, u32>::new();
    let seeds = super::seeds(100);
    for seed in seeds.clone() {
        let site = Site::live(seed, false);
        assert_eq!(site.world.ledger.broken, None, "SWARM_SEED={seed}:\n{}", site.world.story());
        site.events.into_iter().for_each(|it| *events.entry(it).or_default() += 1);
    }
    println!("lives with each event: {events:#?}");
    assert!(seeds.count() < 100 || events.len() == 7, "{events:?}");
}

#[test]
fn a_row_that_is_acknowledged_too_early_is_found() {
    assert!((0..20).any(|seed| Site::live(seed, true).world.ledger.broken == Some(Rule::LostRows)));
}
