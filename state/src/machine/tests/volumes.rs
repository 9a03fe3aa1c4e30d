//! Volumes: services declare them, and snapshots preserve the location of the volumes' data.

use std::sync::Arc;

use swarm_model::container::ContainerSpec;
use swarm_model::kind::Kind;
use swarm_model::mount::{Mount, MountSource, VolumeSource};
use swarm_model::standalone::StandaloneSpec;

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
    let name = |text: &str| (Kind::Volume, text.parse().expect("valid"), Default::default());
    assert_eq!(names, [name("other"), name("pgdata")]);
}

#[test]
fn snapshot_keeps_the_location_of_data() {
    let mut log = Log::with_cluster();
    log.apply(Op::CreateService { id: DB, spec: db("pgdata") }).expect("new");
    let version = log.machine.view().services[&DB].template_version;
    assert_eq!(log.plan(new_task(50, 7, version, Some(1))), APPLIED);
    log.apply(report(1, 50, ObservedState::Ready)).expect("reported");
    assert!(log.machine.view().volume_data.is_empty(), "no program has used the volume yet");
    log.apply(report(1, 50, ObservedState::Starting)).expect("reported");
    let data = &log.machine.view().volume_data[&mounted(&log)];
    assert_eq!(data.home(1), Some(NodeId::from_raw(1)));
    let bytes = log.machine.snapshot().expect("small");
    let restored = Machine::restore(&bytes).expect("a valid snapshot");
    assert_eq!(restored.view(), log.machine.view());
}

#[test]
fn late_start_of_a_task_that_is_being_stopped_binds_no_slot() {
    let mut log = Log::with_cluster();
    log.apply(Op::CreateService { id: DB, spec: db("pgdata") }).expect("new");
    let version = log.machine.view().services[&DB].template_version;
    assert_eq!(log.plan(new_task(50, 7, version, Some(1))), APPLIED);
    let mut task = log.task(50).clone();
    task.desired = DesiredState::Shutdown;
    log.machine.view.put_task(task);
    log.apply(report(1, 50, ObservedState::Starting)).expect("reported");
    assert!(log.machine.view().volume_data.is_empty());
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

#[test]
fn deleted_data_are_forgotten_unless_a_task_runs_with_them() {
    let mut log = Log::with_cluster();
    log.apply(Op::CreateService { id: DB, spec: db("pgdata") }).expect("new");
    let version = log.machine.view().services[&DB].template_version;
    assert_eq!(log.plan(new_task(50, 7, version, Some(1))), APPLIED);
    log.apply(report(1, 50, ObservedState::Starting)).expect("reported");
    let (node, volume) = (NodeId::from_raw(1), mounted(&log));
    let forget = |log: &mut Log, slot| {
        log.apply(Op::ForgetVolumeData { node, volume, slot }).expect("is never refused");
        log.machine.view().volume_data.get(&volume).map(|data| data.nodes[&node].len())
    };
    assert_eq!([None, Some(1)].map(|slot| forget(&mut log, slot)), [Some(1); 2]);
    log.apply(report(1, 50, ObservedState::Complete)).expect("reported");
    assert_eq!(
        [Some(2), Some(1), None].map(|slot| forget(&mut log, slot)),
        [Some(1), Some(0), None]
    );
    assert!(log.machine.view().objects.contains_key(&volume));
}

/// Imports data into a volume on node 2, then runs a standalone container with that volume on node 1. Returns, for
/// each of the two nodes, the slots that use the node's data.
fn slots_after_a_container(local_volumes: bool) -> Vec<Vec<u32>> {
    let mut log = Log::default();
    let [node, other] = [1, 2].map(|id| new_node(id, Role::Manager));
    let (id, spec) = (ClusterId::from_raw(1), ClusterSpec::default());
    log.apply(Op::InitCluster { id, spec, ca_certificate: vec![1], node }).expect("first command");
    log.apply(Op::AddNode(other)).expect("new");
    log.apply(Op::CreateService { id: DB, spec: db("pgdata") }).expect("new");
    let (node, volume) = (NodeId::from_raw(2), mounted(&log));
    log.apply(Op::ReportVolume { node, volume, has_data: true }).expect("noted");
    let version = log.machine.view().services[&DB].template_version;
    assert_eq!(log.plan(new_task(50, 7, version, Some(1))), APPLIED);
    let mut task = log.task(50).clone();
    let RuntimeSpec::Container(container) = &mut Arc::make_mut(&mut task.template).runtime else {
        unreachable!("the task is a container")
    };
    container.standalone = Some(StandaloneSpec { local_volumes, ..StandaloneSpec::default() });
    log.machine.view.put_task(task);
    log.apply(report(1, 50, ObservedState::Running)).expect("reported");
    let nodes = log.machine.view().volume_data[&volume].nodes.values();
    nodes.map(|slots| slots.iter().copied().collect()).collect()
}

#[test]
fn standalone_container_with_local_volumes_takes_no_slot() {
    assert_eq!(slots_after_a_container(true), [vec![], vec![1]]);
    assert_eq!(slots_after_a_container(false), [vec![1], vec![]]);
}

#[test]
fn missing_network_of_a_container_is_reported_with_its_own_field() {
    let mut log = Log::with_cluster();
    let mut spec = db("pgdata");
    spec.task_template.runtime.program_mut().networks.push(
        swarm_model::runtime::NetworkReference {
            network: ObjectId::from_raw(99),
            name: "mon".to_owned(),
            aliases: Vec::new(),
            address: None,
        },
    );
    let refused = log.apply(Op::CreateService { id: DB, spec }).expect_err("no such network");
    let expect = "TaskTemplate.Runtime.Container.Program.Networks: network mon does not exist";
    assert!(refused.to_string().contains(expect), "{refused}");
}
