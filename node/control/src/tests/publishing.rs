//! Tests that only one task at a time uses each port of a node, no matter how services and nodes change.

use std::time::Duration;

use swarm_model::container::ContainerSpec;
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::ingress::INGRESS_ID;
use swarm_model::port::{ANY, Port, Protocol, PublishMode};
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::{Priority, ServiceSpec};
use swarm_model::share::Share;
use swarm_model::task::TaskStatus;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::update::{FailureAction, Order, UpdateKind, UpdatePhase};

use super::update_policies::state;
use crate::testing::{Cluster, OFFERED_MEMORY, port, spec, template};
use crate::{explain, held_back};

/// A service whose tasks listen on port 80 of their nodes.
fn server(name: &str, replicas: Option<u32>) -> ServiceSpec {
    let mut template = template("ok");
    template.ports = vec![port(80)];
    spec(name, replicas, template)
}

/// Runs the cluster until nothing changes any more. Returns the smallest number of running tasks that `service`
/// had meanwhile.
fn fewest(cluster: &mut Cluster, service: ServiceId) -> usize {
    let mut fewest = usize::MAX;
    for _ in 0..30 {
        cluster.round();
        fewest = fewest.min(cluster.running(service).len());
        cluster.agents();
    }
    cluster.settle();
    fewest
}

/// Replaces all tasks. Returns the smallest number of tasks that were running meanwhile.
fn update(cluster: &mut Cluster, service: ServiceId) -> usize {
    cluster.update(service, |spec| spec.task_template.force_update += 1);
    let fewest = fewest(cluster, service);
    let template = cluster.view().services[&service].template_version;
    assert!(cluster.running(service).iter().all(|task| task.template_version == template));
    fewest
}

/// The reasons why the tasks of `service` wait for a node.
fn told(cluster: &Cluster, service: ServiceId) -> Vec<&str> {
    let waiting = cluster.active(service).into_iter().filter(|task| task.node.is_none());
    waiting.map(|task| task.status.error.as_str()).collect()
}

#[test]
fn a_port_of_a_node_has_one_task_at_a_time() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(server("web", Some(3)));
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 2);
    let reason = "no suitable node (2 nodes: port 80/tcp in use)";
    assert_eq!(told(&cluster, web), [reason]);
    let other = cluster.create(server("other", Some(1)));
    cluster.settle();
    assert_eq!(told(&cluster, other), [reason]);
    let explained = explain(cluster.view(), other, cluster.now).expect("the service exists");
    assert_eq!(explained.nodes[0].refusals, ["port 80/tcp in use"]);
    cluster.update(other, |spec| {
        spec.task_template.ports = vec![Port { protocol: Protocol::Udp, ..port(80) }];
    });
    cluster.settle();
    assert_eq!(cluster.running(other).len(), 1, "UDP has a separate port 80");
    cluster.scale(web, 1);
    cluster.update(other, |spec| spec.task_template.ports = vec![port(80)]);
    cluster.settle();
    assert_eq!((cluster.running(web).len(), cluster.running(other).len()), (1, 1));
}

#[test]
fn port_without_a_number_fits_on_every_node_and_is_in_use_once_chosen() {
    let mut cluster = Cluster::new(1);
    let mut template = template("ok");
    template.ports = vec![port(ANY)];
    let many = cluster.create(spec("many", Some(3), template));
    cluster.settle();
    let tasks: Vec<_> = cluster.running(many).into_iter().map(|task| task.id).collect();
    assert_eq!(tasks.len(), 3);
    for (task, number) in tasks.iter().zip([81, 80]) {
        let status = TaskStatus::new(ObservedState::Running, cluster.now, "the program listens");
        cluster.say(*task, TaskStatus { ports: vec![port(number)], ..status });
        cluster.check();
    }
    let web = cluster.create(server("web", Some(1)));
    cluster.settle();
    assert_eq!(told(&cluster, web), ["no suitable node (1 node: port 80/tcp in use)"]);
    cluster.scale(many, 0);
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 1);
}

#[test]
fn update_starts_first_if_the_port_is_free_on_another_node_and_otherwise_stops_first() {
    for (nodes, replicas, least) in [(3, 2, 2), (2, 2, 1), (1, 1, 0)] {
        let mut cluster = Cluster::new(nodes);
        let web = cluster.create(server("web", Some(replicas)));
        cluster.settle();
        assert_eq!(update(&mut cluster, web), least, "{replicas} on {nodes} nodes");
        assert_eq!(cluster.running(web).len(), replicas as usize);
    }
    let mut cluster = Cluster::new(3);
    let web = cluster.create(server("web", None));
    cluster.settle();
    assert_eq!(update(&mut cluster, web), 2, "the nodes are updated one after the other");
}

#[test]
fn an_update_that_has_to_start_first_waits_for_a_port() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(server("web", Some(2)));
    cluster.settle();
    cluster.update(web, |spec| {
        spec.update.order = Some(Order::StartFirst);
        spec.task_template.force_update += 1;
    });
    cluster.settle_now();
    assert_eq!(cluster.running(web).len(), 2);
    assert_eq!(told(&cluster, web), ["no suitable node (2 nodes: port 80/tcp in use)"]);
    cluster.add_node();
    cluster.settle();
    let template = cluster.view().services[&web].template_version;
    assert!(cluster.running(web).iter().all(|task| task.template_version == template));
}

#[test]
fn drained_task_is_stopped_when_no_other_node_has_its_port_free() {
    let drain = |nodes: usize, share: Option<Share>| {
        let mut cluster = Cluster::new(nodes);
        let mut web = server("web", Some(2));
        web.min_available = share;
        let web = cluster.create(web);
        cluster.settle();
        let node = cluster.running(web)[0].node.expect("the task has a node");
        cluster.drain(node);
        let fewest = fewest(&mut cluster, web);
        let said = cluster.active(web);
        let said = said.into_iter().filter_map(|it| held_back(cluster.view(), it, cluster.now));
        (fewest, cluster.running_on(web, node), said.collect::<Vec<_>>())
    };
    assert_eq!(drain(3, None), (2, 0, vec![]), "the replacement starts first");
    assert_eq!(drain(2, None), (1, 0, vec![]));
    let held = "held back by --min-available 2: 2 running, at least 2 required".to_owned();
    assert_eq!(drain(2, Some(Share::Count(2))), (2, 1, vec![held]));
}

#[test]
fn drained_task_keeps_running_while_it_waits_for_other_resources_than_a_port() {
    let mut cluster = Cluster::new(1);
    let web = cluster.create(server("web", Some(1)));
    cluster.settle();
    let node = cluster.nodes[0];
    cluster.drain(node);
    assert_eq!(fewest(&mut cluster, web), 1, "there is no other node");
    let full = cluster.add_node();
    cluster.update_node(full, |spec| drop(spec.labels.insert("full".into(), "yes".into())));
    let mut heavy = template("ok");
    heavy.resources.reservations.memory = OFFERED_MEMORY;
    heavy.placement.constraints = "node.labels.full==yes".parse().into_iter().collect();
    cluster.create(spec("heavy", Some(1), heavy));
    cluster.update(web, |spec| spec.task_template.resources.reservations.memory.0 = 1);
    cluster.now = cluster.now.after(Duration::from_secs(1));
    cluster.settle_now();
    assert_eq!(cluster.running(web).len(), 1);
}

#[test]
fn task_of_high_priority_preempts_another_one_for_its_port() {
    let mut cluster = Cluster::new(2);
    let low = cluster.create(server("low", Some(2)));
    let beside = cluster.create(spec("beside", Some(4), template("ok")));
    cluster.settle();
    let mut high = server("high", Some(1));
    high.priority = Priority(90);
    let high = cluster.create(high);
    cluster.settle();
    let running = [high, low, beside].map(|service| cluster.running(service).len());
    assert_eq!(running, [1, 1, 4], "tasks that do not use the port keep running");
}

#[test]
fn drained_task_that_can_preempt_others_does_so_before_it_is_stopped() {
    let mut cluster = Cluster::new(2);
    let mut high = server("high", Some(1));
    high.priority = Priority(90);
    let high = cluster.create(high);
    cluster.settle();
    let low = cluster.create(server("low", Some(1)));
    cluster.settle();
    let node = cluster.running(high)[0].node.expect("the task has a node");
    cluster.drain(node);
    assert_eq!(fewest(&mut cluster, high), 1);
    assert_eq!((cluster.running_on(high, node), cluster.running(low).len()), (0, 0));
}

#[test]
fn replaced_task_gets_its_port_again_although_others_wait_for_it() {
    let mut cluster = Cluster::new(1);
    let web = cluster.create(server("web", Some(1)));
    cluster.settle();
    let rival = cluster.create(server("rival", Some(1)));
    cluster.settle();
    cluster.report(cluster.running(web)[0].id, ObservedState::Failed);
    cluster.settle();
    assert_eq!((cluster.running(web).len(), cluster.running(rival).len()), (1, 0), "after a crash");
    update(&mut cluster, web);
    assert_eq!(
        (cluster.running(web).len(), cluster.running(rival).len()),
        (1, 0),
        "after an update"
    );
    cluster.scale(web, 0);
    cluster.settle();
    assert_eq!(cluster.running(rival).len(), 1);
}

#[test]
fn drained_task_waits_for_a_port_that_becomes_free() {
    let mut cluster = Cluster::new(2);
    let (web, old) =
        (cluster.create(server("web", Some(1))), cluster.create(server("old", Some(1))));
    cluster.settle();
    let node = cluster.running(web)[0].node.expect("the task has a node");
    cluster.scale(old, 0);
    cluster.round();
    cluster.drain(node);
    for _ in 0..5 {
        cluster.round();
        cluster.agents_where(&|task| task.service == web);
        assert_eq!(cluster.running(web).len(), 1, "the task of the other service is still ending");
    }
    assert_eq!(fewest(&mut cluster, web), 1);
    assert_eq!(cluster.running_on(web, node), 0);
}

#[test]
fn new_task_that_found_no_node_in_time_gets_the_place_of_the_old_one() {
    let mut cluster = Cluster::new(2);
    let mut web = server("web", Some(2));
    web.min_available = Some(Share::Count(2));
    web.update.failure_action = Some(FailureAction::Continue);
    let web = cluster.create(web);
    cluster.settle();
    cluster.update(web, |spec| spec.task_template.force_update += 1);
    cluster.settle();
    let new = |cluster: &Cluster| {
        let template = cluster.view().services[&web].template_version;
        let running = cluster.running(web);
        running.iter().filter(|task| task.template_version == template).count()
    };
    assert_eq!((cluster.running(web).len(), new(&cluster)), (2, 0), "no task may be stopped");
    cluster.update(web, |spec| spec.min_available = None);
    cluster.settle();
    assert_eq!(new(&cluster), 2);
}

#[test]
fn an_update_moves_a_port_between_host_mode_and_ingress() {
    let with_mode = |mode| {
        let mut web = server("web", Some(2));
        let program = web.task_template.runtime.program().clone();
        let image = "app".to_owned();
        let container = ContainerSpec { image, program, ..ContainerSpec::default() };
        web.task_template.runtime = RuntimeSpec::Container(Box::new(container));
        web.task_template.ports = vec![Port { mode, ..port(80) }];
        let mut web = web.declared().expect("is valid");
        // Set the network's id, as the API does.
        for network in &mut web.task_template.runtime.program_mut().networks {
            network.network = INGRESS_ID;
        }
        web
    };
    let mut cluster = Cluster::new(2);
    let web = cluster.create(with_mode(PublishMode::Host));
    cluster.settle();
    for mode in [PublishMode::Ingress, PublishMode::Host] {
        cluster.update(web, |spec| *spec = with_mode(mode));
        cluster.settle();
        let running = cluster.running(web);
        let modes: Vec<_> = running.iter().map(|task| task.template.ports[0].mode).collect();
        assert_eq!(modes, [mode; 2]);
    }
}

/// Runs an update to its end, and returns its kind. `rejects` says whether a node refuses to start a new task.
fn finish(
    cluster: &mut Cluster,
    web: ServiceId,
    rejects: &dyn Fn(&Cluster, NodeId) -> bool,
) -> UpdateKind {
    for _ in 0..500 {
        let has_planned = !cluster.round().changes.is_empty();
        let starting = cluster
            .active(web)
            .into_iter()
            .filter(|it| it.desired == DesiredState::Running && !it.status.runs());
        let rejected: Vec<_> = starting
            .filter(|it| it.node.is_some_and(|node| rejects(cluster, node)))
            .map(|it| it.id)
            .collect();
        rejected.iter().for_each(|task| cluster.report(*task, ObservedState::Rejected));
        if cluster.agents() || has_planned || !rejected.is_empty() {
            continue;
        }
        if state(cluster, web).phase == UpdatePhase::Completed {
            return state(cluster, web).kind;
        }
        cluster.now = cluster.wake_at.expect("the update continues").max(cluster.now);
    }
    panic!("the update does not end: {:#?}", cluster.view().tasks);
}

#[test]
fn a_foreign_program_on_the_only_free_port_fails_no_update() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(server("web", Some(2)));
    cluster.settle();
    let foreign = cluster.add_node();
    cluster.update(web, |spec| spec.task_template.force_update += 1);
    assert_eq!(finish(&mut cluster, web, &|_, node| node == foreign), UpdateKind::Update);
    assert_eq!((cluster.running(web).len(), &*state(&cluster, web).reason), (2, ""));

    // A version that every node rejects still fails.
    cluster.update(web, |spec| {
        spec.task_template.runtime.program_mut().command = vec!["reject".to_owned()]
    });
    assert_eq!(finish(&mut cluster, web, &|_, node| node == foreign), UpdateKind::Rollback);
    assert_eq!(cluster.running(web).len(), 2);
}

#[test]
fn tasks_beyond_the_number_of_nodes_fail_no_update_and_are_no_canary() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(server("web", Some(4)));
    cluster.settle();
    update(&mut cluster, web);
    let over = state(&cluster, web);
    assert_eq!(
        (over.kind, &*over.reason),
        (UpdateKind::Update, "2 of 4 tasks wait for a suitable node")
    );
    assert_eq!(cluster.running(web).len(), 2);

    cluster.update(web, |spec| {
        spec.update.canary = Some(Share::Count(1));
        spec.task_template.force_update += 1;
    });
    cluster.settle();
    assert!(state(&cluster, web).awaits_promotion());
    let version = cluster.view().services[&web].template_version;
    assert_eq!(cluster.running(web).iter().filter(|it| it.template_version == version).count(), 1);
}

#[test]
fn a_node_that_joins_during_an_update_fails_no_task_that_has_waited_for_it() {
    for replicas in [3, 4] {
        let mut cluster = Cluster::new(2);
        let web = cluster.create(server("web", Some(replicas)));
        cluster.settle();
        cluster.update(web, |spec| {
            (spec.update.parallelism, spec.update.start_timeout_ms) = (0, 30_000);
            spec.update.monitor_ms = 600_000;
            spec.task_template.force_update += 1;
        });
        cluster.settle_now();
        cluster.now = cluster.now.after(Duration::from_secs(60));
        cluster.add_node();
        cluster.settle();
        let over = state(&cluster, web);
        assert_eq!((over.kind, cluster.running(web).len()), (UpdateKind::Update, 3), "{over:?}");
    }
}

#[test]
fn a_newly_published_port_is_not_started_beside_a_task_that_may_listen_on_it() {
    for (nodes, replicas) in [(1, Some(1)), (3, Some(3)), (3, Some(2)), (2, None)] {
        let mut cluster = Cluster::new(nodes);
        let web = cluster.create(spec("web", replicas, template("ok")));
        cluster.settle();
        cluster.update(web, |spec| spec.task_template.ports = vec![port(80)]);
        let kind = finish(&mut cluster, web, &|cluster, node| {
            assert!(
                !cluster.view().tasks_on(node).any(|it| it.status.runs()),
                "{replicas:?} on {nodes}"
            );
            false
        });
        assert_eq!((kind, &*state(&cluster, web).reason), (UpdateKind::Update, ""));
    }
}
