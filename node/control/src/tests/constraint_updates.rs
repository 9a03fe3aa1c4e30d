//! Updates that change constraints. Tasks that run under the old constraints are not stopped until a task of the
//! new version has run without failing for the update's monitoring period.

use std::time::Duration;

use swarm_model::command::Op;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::node::Reachability;
use swarm_model::service::ServiceMode;
use swarm_model::share::Share;
use swarm_model::task_state::ObservedState;
use swarm_model::task_template::TaskTemplate;
use swarm_model::update::{
    FailureAction, Order, UpdateKind, UpdatePhase, UpdatePolicy, UpdateState,
};

use crate::testing::{Cluster, program, spec, template};

/// A template for the nodes of `zone`.
fn only_in(zone: &str, program: &str) -> TaskTemplate {
    let mut template = template(program);
    let rule = format!("node.labels.zone=={zone}");
    template.placement.constraints.push(rule.parse().expect("the constraint is valid"));
    template
}

/// Creates a service with the default update and rollback policies, and runs the cluster until nothing changes.
fn service(cluster: &mut Cluster, replicas: Option<u32>, template: TaskTemplate) -> ServiceId {
    let mut spec = spec("web", replicas, template);
    (spec.update, spec.rollback) = (UpdatePolicy::default(), UpdatePolicy::default());
    let web = cluster.create(spec);
    cluster.settle();
    web
}

fn state(cluster: &Cluster, service: ServiceId) -> UpdateState {
    cluster.view().services[&service].update.clone().expect("the service has an update")
}

fn running(cluster: &Cluster, service: ServiceId) -> Vec<TaskId> {
    cluster.running(service).iter().map(|task| task.id).collect()
}

fn running_of(cluster: &Cluster, service: ServiceId, name: &str) -> usize {
    cluster.running(service).iter().filter(|task| program(task) == name).count()
}

/// The zone of each running task.
fn zones(cluster: &Cluster, service: ServiceId) -> Vec<String> {
    let mut zones = Vec::new();
    for task in cluster.running(service) {
        let node = &cluster.view().nodes[&task.node.expect("the task has a node")];
        zones.push(node.spec.labels["zone"].clone());
    }
    zones
}

/// Runs the leader's reconciliation and the agents in turn, and advances the time, until the update is no longer
/// rolling. After every step, this function calls `holds` to check an invariant.
fn until_over(cluster: &mut Cluster, service: ServiceId, holds: impl Fn(&Cluster)) -> UpdateState {
    for _ in 0..500 {
        let idle = cluster.round().changes.is_empty();
        holds(cluster);
        let quiet = !cluster.agents();
        holds(cluster);
        let state = state(cluster, service);
        if state.phase != UpdatePhase::Rolling {
            return state;
        }
        if idle && quiet {
            cluster.now = cluster.wake_at.expect("another round is due").max(cluster.now);
        }
    }
    panic!("the update does not end: {:#?}", cluster.active(service));
}

#[test]
fn constraint_that_no_node_meets_is_rolled_back_and_stops_no_task() {
    for (replicas, parallelism) in [(Some(1), 1), (Some(4), 0), (None, 1), (None, 0)] {
        let mut cluster = Cluster::new(3);
        let web = service(&mut cluster, replicas, template("ok"));
        let before = running(&cluster, web);
        cluster.update(web, |spec| {
            spec.task_template = only_in("typo", "ok");
            spec.update.parallelism = parallelism;
        });
        let over = until_over(&mut cluster, web, |cluster| {
            assert_eq!(
                running(cluster, web),
                before,
                "{replicas:?} replicas, parallelism {parallelism}"
            );
        });
        assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Completed));
        assert!(over.reason.contains("node.labels.zone==typo"), "{}", over.reason);
        cluster.settle();
        assert_eq!(running(&cluster, web), before);
    }
}

#[test]
fn old_tasks_keep_running_if_a_failure_only_pauses_the_update() {
    for replicas in [Some(3), None] {
        let mut cluster = Cluster::new(3);
        let web = service(&mut cluster, replicas, template("ok"));
        let before = running(&cluster, web);
        cluster.update(web, |spec| {
            spec.task_template = only_in("typo", "ok");
            spec.update.failure_action = Some(FailureAction::Pause);
        });
        let over = until_over(&mut cluster, web, |_| {});
        assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Paused));
        cluster.settle();
        assert_eq!(running(&cluster, web), before);
    }
}

#[test]
fn tasks_move_to_another_zone_and_back_by_the_update_policy() {
    let mut cluster = Cluster::new(4);
    let web = service(&mut cluster, Some(4), only_in("z0", "ok"));
    let at_least = |least: usize| {
        move |cluster: &Cluster| {
            let active = cluster.active(web).len();
            assert!(cluster.running(web).len() >= least && active <= 5, "{active} active tasks");
        }
    };
    cluster.update(web, |spec| spec.task_template = only_in("z1", "ok"));
    assert_eq!(until_over(&mut cluster, web, at_least(4)).kind, UpdateKind::Update);
    cluster.settle();
    assert_eq!(zones(&cluster, web), ["z1"; 4]);
    let back = Op::RollbackService { id: web, version: None, to: None };
    cluster.apply(back).expect("there is an earlier version");
    assert_eq!(until_over(&mut cluster, web, at_least(4)).phase, UpdatePhase::Completed);
    cluster.settle();
    assert_eq!(zones(&cluster, web), ["z0"; 4]);
}

#[test]
fn version_for_other_nodes_takes_over_only_after_it_has_proven_itself() {
    for replicas in [Some(2), None] {
        let mut cluster = Cluster::new(4);
        let web = service(&mut cluster, replicas, only_in("z0", "ok"));
        let before = running(&cluster, web);
        cluster.update(web, |spec| spec.task_template = only_in("z1", "brief"));
        let mut died = 0;
        for _ in 0..40 {
            cluster.settle_now();
            let kept = running(&cluster, web);
            assert!(before.iter().all(|task| kept.contains(task)), "{replicas:?}");
            if state(&cluster, web).kind == UpdateKind::Rollback {
                break;
            }
            let new = cluster.running(web).into_iter().find(|task| program(task) == "brief");
            let Some(new) = new.map(|task| task.id) else { continue };
            cluster.now = cluster.now.after(Duration::from_secs(2));
            cluster.report(new, ObservedState::Failed);
            died += 1;
        }
        assert_eq!(died, 1);
        cluster.settle();
        assert_eq!(running(&cluster, web), before);
    }
}

#[test]
fn global_service_leaves_excluded_nodes_after_its_update_and_within_its_budget() {
    let mut cluster = Cluster::new(6);
    let web = service(&mut cluster, None, template("ok"));
    cluster.update(web, |spec| {
        spec.min_available = Some("3".parse().expect("the share is valid"));
        spec.task_template = only_in("z0", "new");
    });
    until_over(&mut cluster, web, |cluster| {
        let left = cluster.running(web).into_iter().filter(|task| program(task) == "ok");
        let left = left.filter(|task| {
            let node = &cluster.view().nodes[&task.node.expect("the task has a node")];
            node.spec.labels["zone"] == "z1"
        });
        assert!(left.count() == 3 || state(cluster, web).phase == UpdatePhase::Completed);
    });
    cluster.reach(cluster.nodes[0], Reachability::Down);
    for _ in 0..10 {
        cluster.round();
        cluster.agents();
        let heard =
            cluster.running(web).into_iter().filter(|task| task.node != Some(cluster.nodes[0]));
        assert_eq!(heard.count(), 3);
    }
    cluster.reach(cluster.nodes[0], Reachability::Ready);
    cluster.settle();
    assert_eq!((running_of(&cluster, web, "new"), cluster.active(web).len()), (3, 3));
}

#[test]
fn global_service_does_not_start_the_old_version_on_nodes_that_it_excluded() {
    let mut cluster = Cluster::new(6);
    let web = service(&mut cluster, None, only_in("z0", "ok"));
    cluster.update(web, |spec| spec.task_template = only_in("z1", "new"));
    until_over(&mut cluster, web, |cluster| {
        for task in cluster.active(web) {
            assert!(task.node.is_some(), "{task:#?}");
        }
    });
    cluster.settle();
    assert_eq!((running_of(&cluster, web, "new"), cluster.active(web).len()), (3, 3));
}

#[test]
fn service_that_is_scaled_in_the_same_mistaken_update_keeps_its_tasks() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, Some(5), template("ok"));
    let before = running(&cluster, web);
    cluster.update(web, |spec| {
        (spec.mode, spec.task_template) =
            (ServiceMode::Replicated { replicas: 2 }, only_in("typo", "ok"));
    });
    until_over(&mut cluster, web, |cluster| assert_eq!(running(cluster, web), before));
}

#[test]
fn label_change_to_the_new_constraint_stops_no_task_that_waits_for_its_turn() {
    let mut cluster = Cluster::new(4);
    let web = service(&mut cluster, Some(2), only_in("z0", "ok"));
    let before = running(&cluster, web);
    cluster.update(web, |spec| spec.task_template = only_in("z1", "new"));
    cluster.apply(Op::PauseUpdate { id: web, paused: true }).expect("the service is being updated");
    for node in [cluster.nodes[0], cluster.nodes[2]] {
        cluster.update_node(node, |spec| drop(spec.labels.insert("zone".into(), "z1".into())));
    }
    cluster.settle();
    assert_eq!(running(&cluster, web), before);
}

#[test]
fn label_change_during_an_update_is_no_failure_of_the_version() {
    let mut cluster = Cluster::new(2);
    let web = service(&mut cluster, Some(1), only_in("z1", "ok"));
    cluster.update(web, |spec| spec.task_template = only_in("z1", "new"));
    let (from, to) = (cluster.nodes[1], cluster.nodes[0]);
    cluster.update_node(from, |spec| spec.labels.clear());
    cluster.settle_now();
    assert_eq!(state(&cluster, web).phase, UpdatePhase::Rolling);
    cluster.update_node(to, |spec| drop(spec.labels.insert("zone".into(), "z1".into())));
    assert_eq!(until_over(&mut cluster, web, |_| {}).kind, UpdateKind::Update);
    assert_eq!(running_of(&cluster, web, "new"), 1);
}

#[test]
fn nodes_that_a_global_service_will_leave_are_treated_as_before() {
    let mut cluster = Cluster::new(6);
    let web = service(&mut cluster, None, template("ok"));
    cluster.update(web, |spec| {
        (spec.min_available, spec.task_template) = (Some(Share::Percent(80)), only_in("z0", "new"));
        (spec.update.parallelism, spec.update.order) = (0, Some(Order::StopFirst));
        spec.update.canary = Some(Share::Count(1));
    });
    cluster.settle();
    assert!(state(&cluster, web).awaits_promotion());
    let (joined, excluded) = (cluster.add_node(), cluster.add_node());
    cluster.settle();
    assert_eq!((cluster.running_on(web, joined), cluster.running_on(web, excluded)), (1, 1));
    let crashed = cluster.running(web).into_iter().find(|task| task.node == Some(excluded));
    let crashed = crashed.expect("a task runs on the node").id;
    cluster.report(crashed, ObservedState::Failed);
    cluster.settle();
    assert_eq!(cluster.running_on(web, excluded), 1);
    cluster.apply(Op::PromoteUpdate { id: web }).expect("a canary waits");
    until_over(&mut cluster, web, |cluster| {
        let least = if state(cluster, web).phase == UpdatePhase::Completed { 4 } else { 7 };
        assert!(cluster.running(web).len() >= least);
    });
    cluster.settle();
    assert_eq!((running_of(&cluster, web, "new"), cluster.active(web).len()), (4, 4));
}
