//! Mirrored volumes: who may change their records, and what follows for the data and the tasks.

use swarm_model::container::ContainerSpec;
use swarm_model::epoch::{Epoch, Recovery};
use swarm_model::kind::Kind;
use swarm_model::mirror::record::{Change as Shift, CopyId, Proposal};
use swarm_model::mirror::{Arrangement, CopySet, MirrorEdit, MirrorSpec, MirrorStep};
use swarm_model::mount::{Mount, MountSource, VolumeSource};
use swarm_model::units::Bytes;
use swarm_model::volume::VolumeSpec;

use super::*;

const DATA: ObjectId = ObjectId::from_raw(5);
const WAL: ObjectId = ObjectId::from_raw(6);
const SET: ObjectId = ObjectId::from_raw(9);
const SIZE: Bytes = Bytes(64 << 20);

fn node(number: u128) -> NodeId {
    NodeId::from_raw(number)
}

fn volume(name: &str, mirror: Option<MirrorSpec>) -> Box<swarm_model::object::ObjectSpec> {
    let plain = VolumeSpec::new(name.parse().expect("valid"), BTreeMap::new());
    Box::new(VolumeSpec { mirror, ..plain }.into())
}

impl Log {
    fn mirror(&mut self, edit: MirrorEdit) {
        self.apply(Op::Mirror(Box::new(edit))).expect("only a person's command is refused");
    }

    fn set(&self, id: ObjectId) -> &CopySet {
        self.machine.view().copy_set(id).expect("has copies")
    }

    fn shift(&mut self, by: u128, id: ObjectId, change: Shift) {
        let proposal = Proposal { epoch: self.set(id).record.epoch(), change };
        self.mirror(MirrorEdit::Step(node(by), id, MirrorStep::Change(SET, proposal)));
    }

    fn promotion(&self, to: u128) -> MirrorEdit {
        let of = |id| (id, self.set(id).version(), self.set(id).record.floor());
        MirrorEdit::Promote(node(to), vec![of(DATA), of(WAL)])
    }

    fn homes(&self) -> [Option<NodeId>; 2] {
        [DATA, WAL].map(|id| self.machine.view().primary_of(id))
    }
}

/// Node 1 runs task 50 with two volumes, of which node 2 has current copies. Node 3 has none.
fn site() -> Log {
    let mut log = Log::with_cluster();
    for id in [2, 3] {
        log.apply(Op::AddNode(new_node(id, Role::Manager))).expect("new");
    }
    let mut mounts = Vec::new();
    for (id, name) in [(DATA, "data"), (WAL, "wal")] {
        let spec = volume(name, Some(MirrorSpec { copies: 2, size: SIZE }));
        log.apply(Op::CreateObject { id, spec, key: None }).expect("new");
        log.apply(Op::ReportVolume { node: node(1), volume: id, has_data: true }).expect("exists");
        log.mirror(MirrorEdit::Step(node(1), id, MirrorStep::Begin(SET, SIZE)));
        log.mirror(MirrorEdit::Arrange(id, log.set(id).version(), Arrangement::Add(node(2))));
        log.shift(1, id, Shift::Enlist(CopyId(2)));
        log.shift(1, id, Shift::Admit(CopyId(2)));
        let source =
            MountSource::Volume(VolumeSource { name: name.to_owned(), ..Default::default() });
        mounts.push(Mount { target: format!("/{name}"), source });
    }
    let (mut db, program) = (spec("db", 1), Program { mounts, ..Program::default() });
    let container = ContainerSpec { image: "app".to_owned(), program, ..Default::default() };
    db.task_template.runtime = RuntimeSpec::Container(Box::new(container));
    log.apply(Op::CreateService { id: ServiceId::from_raw(7), spec: db }).expect("new");
    let version = log.machine.view().services[&ServiceId::from_raw(7)].template_version;
    assert_eq!(log.plan(new_task(50, 7, version, Some(1))), APPLIED);
    log.apply(report(1, 50, ObservedState::Running)).expect("reported");
    log
}

#[test]
fn a_promotion_moves_all_volumes_and_gives_up_their_task() {
    let mut log = site();
    log.mirror(log.promotion(2));
    assert_eq!(log.homes(), [Some(node(2)); 2]);
    assert_eq!(log.machine.view().volume_data[&DATA].recorded(1), Some(node(2)));
    assert_eq!(log.task(50).status.state, ObservedState::Orphaned);
    assert!(!log.set(DATA).is_current(node(1)));

    log.apply(Op::ReportVolume { node: node(1), volume: DATA, has_data: true }).expect("exists");
    assert_eq!(log.machine.view().volume_data[&DATA].nodes.len(), 1);
    let restored = Machine::restore(&log.machine.snapshot().expect("small")).expect("valid");
    assert_eq!(restored.view(), log.machine.view());
}

#[test]
fn of_a_drop_and_a_promotion_only_the_first_applies() {
    let mut log = site();
    let late = log.promotion(2);
    log.shift(1, WAL, Shift::Drop(CopyId(2)));
    for edit in [late, log.promotion(2), log.promotion(3)] {
        log.mirror(edit);
        assert_eq!(log.homes(), [Some(node(1)); 2]);
    }

    let mut log = site();
    log.mirror(log.promotion(2));
    log.shift(1, DATA, Shift::Enlist(CopyId(1)));
    assert_eq!(log.set(DATA).record.required().count(), 0);
}

#[test]
fn a_node_takes_only_the_steps_of_its_own_copy() {
    let mut log = site();
    let before = log.machine.view().mirrors.clone();
    log.shift(2, DATA, Shift::Drop(CopyId(2)));
    for change in [Shift::Add, Shift::Grow(u64::MAX), Shift::Remove(CopyId(2))] {
        log.shift(1, DATA, change);
    }
    let report = MirrorStep::Report(Default::default());
    for step in [MirrorStep::Begin(WAL, SIZE), MirrorStep::End(SET), MirrorStep::Release, report] {
        log.mirror(MirrorEdit::Step(node(3), DATA, step));
    }
    assert_eq!(log.machine.view().mirrors, before);
    let force = MirrorEdit::Force(node(3), vec![(DATA, log.set(DATA).version())]);
    log.apply(Op::Mirror(Box::new(force))).expect_err("it has no copy");
}

#[test]
fn a_copy_that_was_made_anew_cannot_be_forced_until_it_is_admitted() {
    let mut log = site();
    let force = |log: &mut Log| {
        let edit = MirrorEdit::Force(node(2), vec![(DATA, log.set(DATA).version())]);
        log.apply(Op::Mirror(Box::new(edit)))
    };
    log.mirror(MirrorEdit::Step(node(2), DATA, MirrorStep::Lose(SET)));
    let copy = CopyId(2);
    for change in [Shift::Raise(Default::default()), Shift::Drop(copy), Shift::Enlist(copy)] {
        log.shift(1, DATA, change);
        force(&mut log).expect_err("it is empty");
    }
    log.shift(1, DATA, Shift::Admit(copy));
    force(&mut log).expect("it is filled");
}

#[test]
fn the_copies_outlast_the_removal_of_their_primary_and_an_update_that_omits_them() {
    let mut log = site();
    let update = |mirror| Op::UpdateObject {
        id: DATA,
        version: None,
        spec: volume("data", mirror),
        key: None,
    };
    log.apply(update(None)).expect("valid");
    log.apply(update(Some(MirrorSpec { copies: 2, size: Bytes(32 << 20) }))).expect_err("shrinks");
    log.apply(Op::RemoveNode { id: node(1), force: true }).expect("is forced");
    log.mirror(log.promotion(2));
    assert_eq!(log.homes(), [Some(node(2)); 2]);
}

#[test]
fn a_recovery_ends_the_sets_and_names_a_current_heir() {
    let mut log = site();
    log.shift(1, WAL, Shift::Drop(CopyId(2)));
    let recovery = Recovery {
        epoch: Epoch::FIRST.next(7),
        founder: node(2),
        joins: None,
        lost: [node(1)].into(),
    };
    log.machine.recover(Revision(1000), Timestamp::default(), &recovery).expect("valid");
    let mirrors = &log.machine.view().mirrors;
    assert_eq!((mirrors[&DATA].heir, &mirrors[&DATA].set), (Some(node(2)), &None));
    assert_eq!(
        log.homes(),
        [Some(node(2)), Some(node(1))],
        "a copy that is behind waits for a person"
    );
}

#[test]
fn a_backup_of_the_cluster_chooses_no_copy() {
    let (mut log, joins) = (site(), Some(new_node(9, Role::Manager)));
    let recovery =
        Recovery { epoch: Epoch::FIRST.next(7), founder: node(9), joins, lost: [].into() };
    log.machine.recover(Revision(1000), Timestamp::default(), &recovery).expect("valid");
    let mirror = &log.machine.view().mirrors[&DATA];
    assert_eq!((mirror.heir, &mirror.set, mirror.spare.len()), (None, &None, 0));
    assert_eq!(log.homes(), [Some(node(1)); 2], "no task starts on an empty volume");
}

#[test]
fn each_copy_of_a_removed_volume_is_deleted() {
    let mut log = site();
    log.apply(Op::RemoveService { id: ServiceId::from_raw(7) }).expect("exists");
    log.apply(report(1, 50, ObservedState::Shutdown)).expect("reported");
    log.apply(Op::RemoveObject { kind: Kind::Volume, id: DATA }).expect("unused");
    let data = &log.machine.view().volume_data[&DATA];
    assert!(data.removed.is_some() && data.nodes.keys().eq(&[node(1), node(2)]));
    assert!(!log.machine.view().mirrors.contains_key(&DATA));
}
