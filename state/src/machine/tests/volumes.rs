//! Volumes: services declare them, and snapshots keep the location of their data.

use swarm_model::container::ContainerSpec;
use swarm_model::kind::Kind;
use swarm_model::mount::{Mount, MountSource, VolumeSource};

use super::*;

const DB: ServiceId = ServiceId::from_raw(7);

fn db(volume: &str) -> Box<ServiceSpec> {
    let source = VolumeSource { name: volume.to_owned(), ..VolumeSource::default() };
    let mount = Mount { target: "/data".to_owned(), source: MountSource::Volume(source) };
    let program = Program { mounts: vec![mount], ..Program::default() };
    let container = ContainerSpec { image: "app".to_owned(), program, ..Default::default() };
    let mut spec = spec("db", 1);
    spec.task_template.runtime = RuntimeSpec::Container(Box::new(container));
    spec
}

fn mounted(log: &Log) -> ObjectId {
    let service = &log.machine.view().services[&DB];
    let mut volumes = service.template.runtime.program().volumes();
    volumes.next().and_then(|volume| volume.volume).expect("has an id")
}

#[test]
fn service_declares_its_volume_once_and_a_refused_service_declares_none() {
    let mut log = Log::with_cluster();
    log.apply(Op::CreateService { id: DB, spec: db("pgdata") }).expect("new");
    let first = mounted(&log);
    let mut again = db("pgdata");
    again.labels.insert("a".to_owned(), "b".to_owned());
    let update = |spec| Op::UpdateService { id: DB, version: None, spec, steered: true };
    log.apply(update(again)).expect("valid");
    assert_eq!(mounted(&log), first);
    log.apply(update(db("other"))).expect("valid");
    assert_ne!(mounted(&log), first);
    let id = ServiceId::from_raw(8);
    log.apply(Op::CreateService { id, spec: db("third") }).expect_err("the name is taken");
    let names: Vec<_> = log.machine.view().object_names.keys().cloned().collect();
    let name = |text: &str| (Kind::Volume, text.parse().expect("valid"));
    assert_eq!(names, [name("other"), name("pgdata")]);
}

#[test]
fn snapshot_keeps_the_location_of_data() {
    let mut log = Log::with_cluster();
    log.apply(Op::CreateService { id: DB, spec: db("pgdata") }).expect("new");
    let version = log.machine.view().services[&DB].template_version;
    assert_eq!(log.plan(new_task(50, 7, version, Some(1))), APPLIED);
    log.apply(report(1, 50, ObservedState::Starting)).expect("reported");
    assert!(log.machine.view().volume_data.is_empty(), "no program has run with it");
    log.apply(report(1, 50, ObservedState::Running)).expect("reported");
    let data = &log.machine.view().volume_data[&mounted(&log)];
    assert_eq!(data.home(1), Some(NodeId::from_raw(1)));
    let bytes = log.machine.snapshot().expect("small");
    let restored = Machine::restore(&bytes).expect("whole");
    assert_eq!(restored.view(), log.machine.view());
}

#[test]
fn removal_of_a_used_volume_is_refused_with_advice() {
    let mut log = Log::with_cluster();
    log.apply(Op::CreateService { id: DB, spec: db("pgdata") }).expect("new");
    let version = log.machine.view().services[&DB].template_version;
    assert_eq!(log.plan(new_task(50, 7, version, Some(1))), APPLIED);
    log.apply(report(1, 50, ObservedState::Running)).expect("reported");
    let id = mounted(&log);
    let refused = |log: &mut Log| {
        let removed = log.apply(Op::RemoveObject { kind: Kind::Volume, id });
        removed.expect_err("in use").to_string()
    };
    let expect = "volume pgdata is in use by service db: remove it there first";
    assert_eq!(refused(&mut log), expect);
    log.apply(Op::RemoveService { id: DB }).expect("exists");
    let expect = "volume pgdata is in use by task db.1: try again when it has stopped";
    assert_eq!(refused(&mut log), expect);
}
