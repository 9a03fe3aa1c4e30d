//! Slots whose data is on one node. The tasks of such a slot either run on that node, or wait and report why.

use swarm_model::command::Op;
use swarm_model::container::ContainerSpec;
use swarm_model::id::{NodeId, ObjectId, ServiceId};
use swarm_model::kind::Kind;
use swarm_model::mount::{BindSource, Mount, MountSource, VolumeSource};
use swarm_model::node::{Availability, Reachability, Role};
use swarm_model::outcome::Rejection;
use swarm_model::runtime::{Program, RuntimeSpec};
use swarm_model::service::ServiceSpec;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::task_template::TaskTemplate;
use swarm_model::update::Order;

use crate::testing::{Cluster, spec, template};
use crate::wait_reasons::WaitReasons;
use crate::{bound_to, explain};

/// A container that mounts these volumes.
pub(super) fn with_volumes(program: &str, volumes: &[&str]) -> TaskTemplate {
    let mount = |name: &&str| {
        let source = VolumeSource { name: (*name).to_owned(), ..VolumeSource::default() };
        Mount { target: format!("/{name}"), source: MountSource::Volume(source) }
    };
    let mounts = volumes.iter().map(mount).collect();
    let program = Program { command: vec![program.to_owned()], mounts, ..Program::default() };
    let container = ContainerSpec { image: "app:1".to_owned(), program, ..Default::default() };
    TaskTemplate { runtime: RuntimeSpec::Container(Box::new(container)), ..template("") }
}

fn db(replicas: u32) -> ServiceSpec {
    spec("db", Some(replicas), with_volumes("ok", &["pgdata"]))
}

fn volume(cluster: &Cluster, name: &str) -> ObjectId {
    let name = name.parse().expect("valid");
    cluster.view().object_named(Kind::Volume, &name).expect("the volume exists").id
}

fn only(tasks: Vec<&Task>) -> &Task {
    assert_eq!(tasks.len(), 1, "{tasks:?}");
    tasks[0]
}

/// A cluster from which any node can be removed.
fn with_two_managers() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.update_node(cluster.nodes[1], |spec| spec.role = Role::Manager);
    cluster
}

pub(super) fn node_of(cluster: &Cluster, service: ServiceId) -> NodeId {
    only(cluster.running(service)).node.expect("the task has a node")
}

#[test]
fn slot_stays_on_the_node_with_its_data_through_updates_restarts_and_a_new_service() {
    let mut cluster = Cluster::new(3);
    let first = cluster.create(db(1));
    cluster.settle();
    let home = node_of(&cluster, first);
    for program in ["new", "newer"] {
        cluster.update(first, |spec| spec.task_template = with_volumes(program, &["pgdata"]));
        cluster.settle();
        assert_eq!(node_of(&cluster, first), home);
    }
    let task = only(cluster.running(first)).id;
    cluster.report(task, ObservedState::Failed);
    cluster.settle();
    assert_eq!(node_of(&cluster, first), home);
    let said = explain(cluster.view(), first, cluster.now).expect("the service exists");
    assert!(said.bound[0].reason.starts_with("volume pgdata is on n"), "{said:?}");

    cluster.apply(Op::RemoveService { id: first }).expect("the service exists");
    let second = cluster.create(db(2));
    cluster.settle();
    let nodes: Vec<_> = cluster.running(second).iter().map(|task| task.node).collect();
    assert_eq!(nodes[0], Some(home), "the data of the first slot is there");
    assert_ne!(nodes[1], Some(home), "another slot has its own data");
}

#[test]
fn services_that_start_together_share_the_node_of_a_new_volume() {
    let mut cluster = Cluster::new(3);
    let users = ["app", "worker", "mailer"]
        .map(|name| cluster.create(spec(name, Some(1), with_volumes("ok", &["files"]))));
    let other = cluster.create(db(1));
    cluster.settle();
    let nodes = users.map(|service| node_of(&cluster, service));
    assert_eq!(nodes, [nodes[0]; 3]);
    assert_ne!(node_of(&cluster, other), nodes[0], "services with other volumes are still spread");
}

#[test]
fn service_follows_another_one_that_has_not_started_with_their_volume_yet() {
    let mut cluster = Cluster::new(3);
    let first = cluster.create(spec("app", Some(1), with_volumes("ok", &["files"])));
    cluster.round();
    let assigned = cluster.view().tasks_of(first).next().and_then(|task| task.node);
    assert!(assigned.is_some() && cluster.view().volume_data.is_empty());
    let second = cluster.create(spec("worker", Some(1), with_volumes("ok", &["files"])));
    cluster.round();
    assert_eq!(cluster.view().tasks_of(second).next().and_then(|task| task.node), assigned);
}

#[test]
fn update_stops_a_task_that_writes_to_a_volume_before_the_next_one_starts() {
    let mut cluster = Cluster::new(2);
    let db = cluster.create(db(1));
    cluster.settle();
    cluster.update(db, |spec| spec.task_template = with_volumes("new", &["pgdata"]));
    for _ in 0..20 {
        cluster.round();
        let holding = cluster.view().tasks_of(db).filter(|task| may_run(task)).count();
        assert!(holding <= 1, "at most one task writes to the volume at a time");
        cluster.agents();
    }
    assert_eq!(cluster.running(db).len(), 1);
    // With the order `start-first`, both tasks use the volume at the same time.
    cluster.update(db, |spec| {
        spec.update.order = Some(Order::StartFirst);
        spec.task_template = with_volumes("ok", &["pgdata"]);
    });
    cluster.round();
    assert_eq!(cluster.active(db).len(), 2);
}

#[test]
fn update_stops_first_only_if_a_bind_mount_is_writable_and_no_socket() {
    for (path, read_only, most) in
        [("/srv/db", false, 1), ("/srv/db", true, 2), ("/run/a.sock", false, 2)]
    {
        let with_bind = |program: &str| {
            let bind = BindSource { path: path.to_owned(), read_only, ..BindSource::default() };
            let mount = Mount { target: "/d".to_owned(), source: MountSource::Bind(bind) };
            let mut template = with_volumes(program, &[]);
            template.runtime.program_mut().mounts.push(mount);
            template
        };
        let mut cluster = Cluster::new(1);
        let db = cluster.create(spec("db", Some(1), with_bind("ok")));
        cluster.settle();
        cluster.update(db, |spec| spec.task_template = with_bind("new"));
        let mut seen = 0;
        for _ in 0..20 {
            cluster.round();
            let holding = cluster.view().tasks_of(db).filter(|task| may_run(task)).count();
            seen = holding.max(seen);
            cluster.agents();
        }
        assert_eq!((seen, cluster.running(db).len()), (most, 1), "{path} {read_only}");
    }
}

#[test]
fn task_waits_while_the_node_with_its_data_is_down() {
    let mut cluster = Cluster::new(3);
    let (db, web) = (cluster.create(db(1)), cluster.create(spec("web", Some(1), template("ok"))));
    cluster.settle();
    let (home, task) = (node_of(&cluster, db), only(cluster.running(db)).id);
    cluster.reach(home, Reachability::Down);
    cluster.settle();
    assert_eq!(
        only(cluster.active(db)).id,
        task,
        "no task starts on another node without the data"
    );
    assert_eq!(cluster.running(web).len(), 1);
    let why = WaitReasons::new(cluster.view(), cluster.now).why(only(cluster.active(db)));
    let why = why.expect("the task waits");
    assert!(why.starts_with("volume pgdata is on n") && why.ends_with(", which is down"), "{why}");
    let stranded = crate::why_stranded(cluster.view(), only(cluster.active(db)), cluster.now);
    assert_eq!(stranded, Some(why), "the status of the cluster gives the same reason");
    cluster.reach(home, Reachability::Ready);
    cluster.settle();
    assert_eq!(only(cluster.running(db)).id, task, "the task was never stopped");
}

#[test]
fn task_that_is_still_starting_keeps_its_slot_on_the_node() {
    let mut cluster = with_two_managers();
    let db = cluster.create(db(1));
    cluster.round();
    let task = only(cluster.active(db));
    let (home, task) = (task.node.expect("the task has a node"), task.id);
    cluster.report(task, ObservedState::Starting);
    cluster.reach(home, Reachability::Down);
    cluster.settle();
    assert_eq!(only(cluster.active(db)).id, task, "no task starts with an empty volume");
    let kept = cluster.apply(Op::RemoveNode { id: home, force: false });
    assert!(matches!(kept, Err(Rejection::LosesVolumes { .. })), "{kept:?}");
}

#[test]
fn deadline_of_a_drain_stops_a_task_that_cannot_run_elsewhere_until_the_node_returns() {
    let mut cluster = Cluster::new(2);
    let db = cluster.create(db(1));
    cluster.settle();
    let home = node_of(&cluster, db);
    let bound = bound_to(cluster.view(), home);
    let [(task, why)] = &bound[..] else { panic!("one task is bound: {bound:?}") };
    assert!(task == "db.1" && why.starts_with("volume pgdata is on n"), "{task}: {why}");
    cluster.drain_by(home, Some(cluster.now), |spec| spec.availability = Availability::Drain);
    cluster.settle();
    assert_eq!(cluster.running(db).len(), 0);
    let waiting = &only(cluster.active(db)).status.error;
    assert!(waiting.ends_with(", which does not fit (drained)"), "{waiting}");
    cluster.update_node(home, |spec| spec.availability = Availability::Active);
    cluster.settle();
    assert_eq!(node_of(&cluster, db), home);
}

#[test]
fn new_task_waits_for_the_one_that_still_writes_to_its_volume() {
    let mut cluster = Cluster::new(1);
    let first = cluster.create(db(1));
    cluster.settle();
    cluster.apply(Op::RemoveService { id: first }).expect("the service exists");
    cluster.round();
    let second = cluster.create(db(1));
    cluster.round();
    let waiting = only(cluster.active(second));
    assert_eq!(waiting.status.error, "waits for db.1 to end: volume pgdata is in use");
    cluster.settle();
    assert_eq!(cluster.running(second).len(), 1);
}

#[test]
fn renamed_service_waits_for_the_writer_that_the_same_round_stops() {
    let mut cluster = Cluster::new(1);
    let old = cluster.create(db(1));
    cluster.settle();
    cluster.apply(Op::RemoveService { id: old }).expect("the service exists");
    let new = cluster.create(spec("renamed", Some(1), with_volumes("ok", &["pgdata"])));
    cluster.round();
    assert_eq!(only(cluster.active(new)).node, None);
    cluster.settle();
    assert_eq!(cluster.running(new).len(), 1);
}

#[test]
fn volumes_on_two_nodes_cannot_be_used_together() {
    let mut cluster = Cluster::new(2);
    let [one, two] = [("one", 0), ("two", 1)].map(|(name, at)| {
        let mut spec = spec(name, Some(1), with_volumes("ok", &[name]));
        let rule = format!("node.hostname==n{at}");
        spec.task_template.placement.constraints = vec![rule.parse().expect("valid")];
        cluster.create(spec)
    });
    cluster.settle();
    assert_ne!(node_of(&cluster, one), node_of(&cluster, two));
    let both = cluster.create(spec("both", Some(1), with_volumes("ok", &["one", "two"])));
    cluster.settle();
    let why = &only(cluster.active(both)).status.error;
    assert_eq!(
        why,
        "volume one is on n0, but volume two is on n1: no node has both; run `swarm volume move two --to n0`"
    );
}

#[test]
fn data_is_lost_only_with_force_and_deleted_only_with_a_removed_volume() {
    let mut cluster = with_two_managers();
    let db = cluster.create(db(1));
    cluster.settle();
    let (home, id) = (node_of(&cluster, db), volume(&cluster, "pgdata"));
    let remove = Op::RemoveObject { kind: Kind::Volume, id };
    let used = cluster.apply(remove.clone());
    assert!(matches!(&used, Err(Rejection::InUse { users, .. }) if users == &["service db"]));
    cluster.reach(home, Reachability::Down);
    let kept = cluster.apply(Op::RemoveNode { id: home, force: false });
    let lost = vec!["volume pgdata".to_owned()];
    assert_eq!(kept, Err(Rejection::LosesVolumes { node: home, volumes: lost }));
    assert!(kept.is_err_and(|why| why.to_string().contains("start the node again")));

    cluster.reach(home, Reachability::Ready);
    cluster.apply(Op::RemoveService { id: db }).expect("the service exists");
    let used = cluster.apply(remove.clone());
    assert!(matches!(&used, Err(Rejection::InUse { users, .. }) if users == &["task db.1"]));
    cluster.settle();
    cluster.apply(remove).expect("the volume is unused");
    let data = &cluster.view().volume_data[&id];
    assert!(data.removed.is_some() && data.nodes.contains_key(&home));
    assert!(cluster.view().objects.is_empty(), "the volume's name is free again");
    let deleted = Op::ReportVolume { node: home, volume: id, has_data: false };
    cluster.apply(deleted).expect("the report is accepted");
    assert!(cluster.view().volume_data.is_empty());
}

#[test]
fn slot_with_lost_data_waits_for_an_import_or_for_consent() {
    for is_restored in [false, true] {
        let mut cluster = with_two_managers();
        let db = cluster.create(db(1));
        cluster.settle();
        let (node, data) = (node_of(&cluster, db), volume(&cluster, "pgdata"));
        cluster.apply(Op::AbandonNode { id: node }).expect("the node is a member");
        cluster.settle();
        assert_eq!(cluster.running(db).len(), 0, "no task starts on an empty volume");
        let why = &only(cluster.active(db)).status.error;
        assert!(why.contains("`swarm volume import --replace pgdata FILE`"), "{why}");
        assert!(why.contains("`swarm service accept-loss db`"), "{why}");
        let heir = cluster.nodes.iter().copied().rfind(|it| is_restored && *it != node);
        cluster.apply(Op::SettleLoss { data, node, slot: None, heir }).expect("is never refused");
        cluster.settle();
        let now = node_of(&cluster, db);
        assert!(heir.is_none_or(|heir| heir == now) && now != node);
    }
}

#[test]
fn loss_is_settled_for_one_slot_at_a_time_if_asked() {
    let mut cluster = Cluster::new(1);
    cluster.create(db(2));
    cluster.settle();
    let (node, data) = (cluster.nodes[0], volume(&cluster, "pgdata"));
    cluster.apply(Op::SettleLoss { data, node, slot: Some(2), heir: None }).expect("valid");
    assert_eq!(cluster.view().volume_data[&data].nodes[&node], [1].into());
}

#[test]
fn removal_by_an_older_version_forgets_the_data_of_the_node() {
    let mut cluster = with_two_managers();
    let db = cluster.create(db(1));
    cluster.settle();
    let home = node_of(&cluster, db);
    cluster.apply(Op::RemoveNode { id: home, force: true }).expect("the removal is forced");
    cluster.settle();
    assert_ne!(node_of(&cluster, db), home);
}

#[test]
fn imported_data_is_given_to_the_first_slot_without_data() {
    let mut cluster = Cluster::new(3);
    let node = cluster.nodes[2];
    let labels = Default::default();
    let name = "pgdata".parse().expect("valid");
    let volume_spec = swarm_model::volume::VolumeSpec::new(name, labels);
    let id = ObjectId::from_raw(77);
    cluster.apply(Op::create_object(id, volume_spec.into())).expect("the volume is new");
    cluster
        .apply(Op::ReportVolume { node, volume: id, has_data: true })
        .expect("the report is accepted");
    let db = cluster.create(db(1));
    cluster.settle();
    assert_eq!((node_of(&cluster, db), volume(&cluster, "pgdata")), (node, id));
}

fn may_run(task: &Task) -> bool {
    task.holds_node() && task.desired != swarm_model::task_state::DesiredState::Ready
}
