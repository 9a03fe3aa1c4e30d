//! Nodes that reject the tasks of a service's version because they cannot start its program. All other nodes are
//! tried before a rejecting node is tried again.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_model::id::{NodeId, ServiceId};
use swarm_model::restart::RestartCondition;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::update::{UpdateKind, UpdatePhase};

use super::update_policies::{service, set_program, state};
use crate::explain;
use crate::testing::{Cluster, OFFERED_MEMORY, program, spec, template};
use crate::wait_reasons::WaitReasons;

/// Lets the agents follow their assignments. Only the `able` nodes can start the program `name`; the others reject
/// it. Returns whether any agent reported something.
fn agents(cluster: &mut Cluster, name: &str, able: &[NodeId]) -> bool {
    let tasks = cluster.view().tasks.values();
    let rejected = tasks.filter(|task| {
        let elsewhere = task.node.is_some_and(|node| !able.contains(&node));
        let starts = task.is_active() && task.status.state < ObservedState::Running;
        let due = task.desired == DesiredState::Running;
        elsewhere && starts && due && program(task) == name
    });
    let rejected: Vec<_> = rejected.map(|task| task.id).collect();
    rejected.iter().for_each(|task| cluster.report(*task, ObservedState::Rejected));
    cluster.agents() || !rejected.is_empty()
}

/// Runs `reconcile` and the agents without advancing the clock, until nothing changes any more.
fn settle_now(cluster: &mut Cluster, name: &str, able: &[NodeId]) {
    for _ in 0..200 {
        let planned = !cluster.round().changes.is_empty();
        if !agents(cluster, name, able) && !planned {
            return;
        }
    }
    panic!("the cluster does not settle: {:#?}", cluster.view().tasks);
}

fn said(cluster: &Cluster, web: ServiceId) -> Vec<String> {
    let mut all = WaitReasons::new(cluster.view(), cluster.now);
    cluster.active(web).into_iter().filter_map(|task| all.rejected(task)).collect()
}

#[test]
fn program_that_only_one_node_has_is_started_there_at_once() {
    for (nodes, condition) in [(3, RestartCondition::Any), (20, RestartCondition::None)] {
        for able in 0..nodes {
            let mut cluster = Cluster::new(nodes);
            let able = cluster.nodes[able];
            let mut template = template("rare");
            template.restart_policy.condition = condition;
            let spread = "spread=node.labels.zone".parse().expect("a preference");
            template.placement.preferences.push(spread);
            let web = cluster.create(spec("web", Some(2), template));
            settle_now(&mut cluster, "rare", &[able]);
            assert_eq!(cluster.running_on(web, able), 2, "{nodes} nodes");
            assert!(said(&cluster, web).is_empty());
        }
    }
}

#[test]
fn a_task_on_the_last_free_node_is_not_rejected_everywhere() {
    for unable in 0..3 {
        let mut cluster = Cluster::new(3);
        let mut able = cluster.nodes.clone();
        able.remove(unable);
        let mut template = template("rare");
        template.placement.max_replicas_per_node = 1;
        let web = cluster.create(spec("web", Some(2), template));
        for _ in 0..10 {
            cluster.round();
            assert_eq!(said(&cluster, web), [""; 0]);
            agents(&mut cluster, "rare", &able);
        }
        assert_eq!(cluster.running(web).len(), 2);
    }
}

#[test]
fn after_all_nodes_rejected_a_version_they_are_tried_again_in_turn() {
    let mut cluster = Cluster::new(3);
    let web = cluster.create(spec("web", Some(1), template("rare")));
    settle_now(&mut cluster, "rare", &[]);
    assert_eq!(said(&cluster, web).len(), 1, "the task waits, because all nodes rejected it");
    let view = cluster.view();
    let why = explain(view, web, cluster.now).expect("the service exists");
    assert!(why.refusal.contains("rejected this version"), "{}", why.refusal);
    let mut asked = BTreeSet::new();
    for _ in 0..3 {
        cluster.now =
            cluster.wake_at.expect("another round is due").after(Duration::from_millis(1));
        cluster.round();
        asked.extend(cluster.active(web).iter().filter_map(|task| task.node));
        settle_now(&mut cluster, "rare", &[]);
    }
    assert_eq!(asked.len(), 3, "every node is tried again");
}

#[test]
fn new_node_is_tried_with_a_version_that_all_others_rejected() {
    let mut cluster = Cluster::new(2);
    let mut template = template("rare");
    template.restart_policy.condition = RestartCondition::None;
    let web = cluster.create(spec("web", Some(1), template));
    settle_now(&mut cluster, "rare", &[]);
    let able = cluster.add_node();
    settle_now(&mut cluster, "rare", &[able]);
    assert_eq!(cluster.running_on(web, able), 1);
}

#[test]
fn node_that_another_service_frees_is_tried_with_a_rejected_version() {
    let mut cluster = Cluster::new(2);
    let whole_node = |name| {
        let mut template = template(name);
        template.resources.reservations.memory = OFFERED_MEMORY;
        template.restart_policy.condition = RestartCondition::None;
        template
    };
    let other = cluster.create(spec("other", Some(1), whole_node("ok")));
    cluster.settle();
    let able = cluster.running(other)[0].node.expect("it runs");
    let web = cluster.create(spec("web", Some(1), whole_node("rare")));
    settle_now(&mut cluster, "rare", &[able]);
    assert!(cluster.running(web).is_empty());
    cluster.scale(other, 0);
    settle_now(&mut cluster, "rare", &[able]);
    assert_eq!(cluster.running_on(web, able), 1);
}

#[test]
fn node_without_the_new_program_fails_no_update() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 3, |_default| {});
    set_program(&mut cluster, web, "rare");
    let able = [cluster.nodes[1]];
    for _ in 0..100 {
        settle_now(&mut cluster, "rare", &able);
        if state(&cluster, web).phase != UpdatePhase::Rolling {
            break;
        }
        cluster.now = cluster.wake_at.expect("the update continues").max(cluster.now);
    }
    let over = state(&cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Completed), "{over:?}");
    assert_eq!(cluster.running_on(web, able[0]), 3);
}

#[test]
fn explain_lists_a_rejection_until_another_node_runs_the_version() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(spec("web", Some(1), template("rare")));
    cluster.round();
    let first = cluster.active(web)[0].node.expect("the task has a node");
    agents(&mut cluster, "rare", &[]);
    let why = explain(cluster.view(), web, cluster.now).expect("the service exists");
    assert_eq!(why.refusal, "");
    let verdict = why.nodes.iter().find(|verdict| verdict.node == first).expect("a member");
    assert!(verdict.refusals[0].starts_with("rejected this version"), "{:?}", verdict.refusals);
    assert_ne!(why.nodes[0].node, first);
}
