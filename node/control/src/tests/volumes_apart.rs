//! Volumes that do not bring their users together: those of services on different nodes, and shares of a server.

use swarm_model::command::Op;
use swarm_model::file_system::FileSystem;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::mount::{BindSource, MountSource, VolumeSource};
use swarm_model::node::Reachability;
use swarm_model::service::ServiceSpec;
use swarm_model::task_state::DesiredState;
use swarm_model::update::Order;
use swarm_model::volume::VolumeSpec;

use super::volumes::{node_of, with_volumes};
use crate::testing::{Cluster, spec};
use crate::wait_reasons::WaitReasons;

fn pin(spec: &mut ServiceSpec, node: usize) {
    let rule = format!("node.hostname==n{node}");
    spec.task_template.placement.constraints = vec![rule.parse().expect("valid")];
}

fn pinned(name: &str, node: usize) -> ServiceSpec {
    let mut spec = spec(name, Some(1), with_volumes("ok", &["state"]));
    pin(&mut spec, node);
    spec
}

fn waits(cluster: &Cluster, service: ServiceId, expect: &str) {
    let errors: Vec<_> = cluster.active(service).iter().map(|it| &it.status.error).collect();
    assert!(errors.iter().any(|error| error.contains(expect)), "{errors:?}");
}

fn remove(cluster: &mut Cluster, id: ServiceId) {
    cluster.apply(Op::RemoveService { id }).expect("the service exists");
    cluster.settle();
}

#[test]
fn services_on_different_nodes_keep_their_own_directories_in_any_order() {
    let mut cluster = Cluster::new(3);
    let ids = [("p_a", 0), ("p_b", 1)].map(|(name, node)| cluster.create(pinned(name, node)));
    cluster.settle();
    assert_eq!(ids.map(|id| node_of(&cluster, id)), cluster.nodes[..2]);
    for (id, node) in ids.into_iter().zip(cluster.nodes.clone()) {
        cluster.fail(cluster.running(id)[0].id, "crashed");
        cluster.settle();
        assert_eq!(node_of(&cluster, id), node);
    }
    for id in ids {
        remove(&mut cluster, id);
    }
    for (name, node) in [("p_b", 1), ("p_a", 0)] {
        let id = cluster.create(pinned(name, node));
        cluster.settle();
        assert_eq!(node_of(&cluster, id), cluster.nodes[node]);
        cluster.update(id, |spec| pin(spec, 2));
        cluster.settle();
        assert_eq!(node_of(&cluster, id), cluster.nodes[node]);
        remove(&mut cluster, id);
    }
}

#[test]
fn service_that_has_used_shared_data_does_not_leave_them_for_an_empty_directory() {
    let mut cluster = Cluster::new(3);
    let [_, two] = ["one", "two"].map(|name| cluster.create(pinned(name, 0)));
    cluster.settle();
    cluster.update(two, |spec| pin(spec, 1));
    cluster.settle();
    assert_eq!(node_of(&cluster, two), cluster.nodes[0]);
}

#[test]
fn data_of_a_removed_service_are_not_left_for_an_empty_directory() {
    let mut cluster = Cluster::new(3);
    let old = cluster.create(pinned("old", 0));
    cluster.settle();
    remove(&mut cluster, old);
    let new = cluster.create(pinned("new", 1));
    cluster.settle();
    waits(&cluster, new, "volume state is on n0");
}

fn share(device: &str) -> Option<FileSystem> {
    Some(FileSystem { kind: "nfs".to_owned(), device: device.to_owned(), options: String::new() })
}

#[test]
fn task_with_a_share_leaves_a_silent_node_and_the_share_cannot_change() {
    let mut cluster = Cluster::new(3);
    let plain = VolumeSpec::new("state".parse().expect("valid"), Default::default());
    let volume = VolumeSpec { file_system: share("nas:/a"), ..plain.clone() };
    let id = ObjectId::from_raw(77);
    cluster.apply(Op::create_object(id, volume.into())).expect("the volume is new");
    let mut wanted = spec("web", Some(1), with_volumes("ok", &["state"]));
    let web = cluster.create(wanted.clone());
    cluster.settle();
    let first = node_of(&cluster, web);
    cluster.reach(first, Reachability::Down);
    cluster.settle();
    assert_ne!(node_of(&cluster, web), first);
    assert!(cluster.view().volume_data.is_empty());

    let mount = &mut wanted.task_template.runtime.program_mut().mounts[0];
    let MountSource::Volume(source) = &mut mount.source else { panic!("a volume") };
    source.file_system = share("nas:/b");
    let ops = [
        Op::UpdateService { id: web, version: None, spec: Box::new(wanted), steered: true },
        Op::UpdateObject { id, version: None, spec: Box::new(plain.into()), key: None },
    ];
    for op in ops {
        let refusal = cluster.apply(op).expect_err("the file system stays").to_string();
        assert!(refusal.contains("exists with other driver options"), "{refusal}");
    }
}

#[test]
fn moved_label_does_not_part_a_service_from_the_data_that_it_has_used() {
    let mut cluster = Cluster::new(3);
    let label = |cluster: &mut Cluster, at: usize, value: &str| {
        let node = cluster.nodes[at];
        cluster.update_node(node, |it| drop(it.labels.insert("db".to_owned(), value.to_owned())));
    };
    label(&mut cluster, 0, "1");
    let mut db = pinned("db", 0);
    db.task_template.placement.constraints = vec!["node.labels.db==1".parse().expect("valid")];
    let [db, _] = [db, pinned("backup", 0)].map(|spec| cluster.create(spec));
    cluster.settle();
    cluster.scale(db, 0);
    cluster.settle();
    label(&mut cluster, 0, "0");
    label(&mut cluster, 1, "1");
    cluster.scale(db, 1);
    cluster.settle();
    waits(&cluster, db, "volume state is on n0");
}

/// A service that writes to a share: through a volume, or through a folder that each host has mounted.
fn on_share(name: &str, is_volume: bool) -> ServiceSpec {
    let mut spec = spec(name, Some(1), with_volumes("ok", &["state"]));
    let (name, file_system) = ("state".to_owned(), share("nas:/a"));
    spec.task_template.runtime.program_mut().mounts[0].source = if is_volume {
        MountSource::Volume(VolumeSource { name, file_system, ..VolumeSource::default() })
    } else {
        MountSource::Bind(BindSource { path: "/mnt/nas/db".to_owned(), ..BindSource::default() })
    };
    spec
}

/// Lets the cluster work. Returns the largest number of tasks whose programs could run at the same time.
fn most_writers(cluster: &mut Cluster) -> usize {
    let step = |_| {
        cluster.round();
        let placed = cluster.view().tasks.values().filter(|it| it.holds_node());
        let count = placed.filter(|it| it.desired != DesiredState::Ready).count();
        cluster.agents();
        count
    };
    (0..30).map(step).max().expect("there are steps")
}

#[test]
fn drain_moves_the_writer_of_a_share_without_an_overlap_unless_it_starts_first() {
    for is_volume in [true, false] {
        for (order, most) in [(None, 1), (Some(Order::StartFirst), 2)] {
            let (mut cluster, mut wanted) = (Cluster::new(3), on_share("db", is_volume));
            wanted.update.order = order;
            let db = cluster.create(wanted);
            cluster.settle();
            let first = node_of(&cluster, db);
            cluster.drain(first);
            assert_eq!(most_writers(&mut cluster), most, "{is_volume} {order:?}");
            assert_ne!(node_of(&cluster, db), first);
        }
    }
}

#[test]
fn writer_of_a_share_waits_for_that_of_a_removed_service_unless_its_node_is_down() {
    for (name, is_volume) in [("db", true), ("renamed", true), ("db", false), ("renamed", false)] {
        let mut cluster = Cluster::new(3);
        let old = cluster.create(on_share("db", is_volume));
        cluster.settle();
        cluster.apply(Op::RemoveService { id: old }).expect("the service exists");
        let new = cluster.create(on_share(name, is_volume));
        assert_eq!(most_writers(&mut cluster), 1, "{name} {is_volume}");

        cluster.reach(node_of(&cluster, new), Reachability::Down);
        cluster.apply(Op::RemoveService { id: new }).expect("the service exists");
        let last = cluster.create(on_share("db", is_volume));
        cluster.settle_now();
        assert_eq!(cluster.running(last).len(), 1);
    }
}

#[test]
fn services_that_are_apart_from_a_third_still_share_their_directory() {
    let elsewhere = |name: &str| {
        let mut spec = pinned(name, 0);
        let rule = "node.hostname!=n0".parse().expect("valid");
        spec.task_template.placement.constraints = vec![rule];
        spec
    };
    let mut cluster = Cluster::new(4);
    cluster.create(pinned("backup", 0));
    cluster.settle();
    let [app, web] = ["app", "web"].map(|name| cluster.create(elsewhere(name)));
    cluster.settle();
    let home = node_of(&cluster, app);
    assert_eq!(node_of(&cluster, web), home);

    remove(&mut cluster, app);
    remove(&mut cluster, web);
    cluster.reach(home, Reachability::Down);
    let later = cluster.create(elsewhere("later"));
    cluster.settle();
    waits(&cluster, later, "volume state is on");
    cluster.apply(Op::AbandonNode { id: home }).expect("the node is a worker");
    cluster.settle();
    waits(&cluster, later, "was on a removed node");
}

#[test]
fn writer_of_a_share_that_is_still_starting_ends_before_its_successor() {
    let mut cluster = Cluster::new(3);
    let db = cluster.create(on_share("db", false));
    cluster.round();
    cluster.drain(cluster.active(db)[0].node.expect("the task is placed"));
    assert_eq!((most_writers(&mut cluster), cluster.running(db).len()), (1, 1));
}

#[test]
fn replicas_that_write_side_by_side_are_drained_without_a_gap() {
    let mut cluster = Cluster::new(1);
    let web = cluster.create(on_share("web", true));
    cluster.scale(web, 2);
    cluster.settle();
    cluster.add_node();
    cluster.drain(cluster.nodes[0]);
    assert_eq!(most_writers(&mut cluster), 4);
}

#[test]
fn minimum_holds_the_writer_of_a_share_in_a_drain_but_not_against_a_constraint() {
    let (mut cluster, mut wanted) = (Cluster::new(3), on_share("db", true));
    wanted.min_available = Some("1".parse().expect("valid"));
    wanted.task_template.placement.constraints = vec!["node.labels.a!=1".parse().expect("valid")];
    let db = cluster.create(wanted);
    cluster.settle();
    let first = node_of(&cluster, db);
    cluster.update_node(first, |it| drop(it.labels.insert("a".to_owned(), "1".to_owned())));
    assert_eq!(most_writers(&mut cluster), 1);
    assert_ne!(node_of(&cluster, db), first);

    cluster.drain(node_of(&cluster, db));
    cluster.settle_now();
    let why = WaitReasons::new(cluster.view(), cluster.now).why(cluster.running(db)[0]);
    assert!(why.as_ref().is_some_and(|it| it.contains("a lower minimum")), "{why:?}");
}

#[test]
fn writer_waits_for_a_service_without_replicas_that_names_the_folder_in_another_way() {
    let mut cluster = Cluster::new(3);
    let old = cluster.create(on_share("old", false));
    cluster.settle();
    cluster.scale(old, 0);
    let mut wanted = on_share("new", true);
    let mount = &mut wanted.task_template.runtime.program_mut().mounts[0];
    let MountSource::Volume(source) = &mut mount.source else { panic!("a volume") };
    let [kind, device, options] = ["none", "/mnt/nas/db/", "bind"].map(str::to_owned);
    source.file_system = Some(FileSystem { kind, device, options });
    let new = cluster.create(wanted);
    assert_eq!((most_writers(&mut cluster), cluster.running(new).len()), (1, 1));
}
