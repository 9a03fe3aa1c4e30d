//! A round calls `reconcile` once and applies the plan. These tests check that a second round directly after it
//! has nothing left to decide. The cases come from the random tests in `property.rs`.

use std::time::Duration;

use swarm_model::command::Op;
use swarm_model::id::ServiceId;
use swarm_model::node::Reachability;
use swarm_model::placement::Constraint;
use swarm_model::plan::Change;
use swarm_model::restart::{Reschedule, RestartCondition};
use swarm_model::service::ServiceMode;
use swarm_model::slot::Slot;
use swarm_model::task_state::ObservedState;
use swarm_model::task_template::TaskTemplate;
use swarm_model::update::{FailureAction, Order};

use crate::testing::{Cluster, spec, template};
use crate::{Scope, reconcile};

/// Runs a round, and checks that a second round has nothing left to decide. Returns the changes of the first
/// round.
fn decide(cluster: &mut Cluster) -> Vec<Change> {
    let plan = cluster.round();
    let (view, now) = (cluster.view().clone(), cluster.now);
    let again = reconcile(&view, &Scope::everything(), now, &mut cluster.ids);
    assert_eq!(again.changes, [], "after {:#?}", plan.changes);
    plan.changes
}

/// Updates the service to `template`, with `parallelism` slots at a time. The update has no monitoring period and
/// no delay, so a new task counts as a success as soon as it runs.
fn update(cluster: &mut Cluster, id: ServiceId, parallelism: u32, template: TaskTemplate) {
    cluster.update(id, |spec| {
        spec.task_template = template;
        spec.update.parallelism = parallelism;
        (spec.update.monitor_ms, spec.update.delay_ms) = (0, 0);
    });
}

fn zone(name: &str) -> Constraint {
    format!("node.labels.zone=={name}").parse().expect("a constraint")
}

fn only_there(program: &str, zone: Constraint) -> TaskTemplate {
    let mut template = template(program);
    template.placement.constraints.push(zone);
    template
}

#[test]
fn slot_whose_last_task_is_still_ending_takes_no_turn_from_another_slot() {
    let mut cluster = Cluster::new(3);
    let web = cluster.create(spec("web", Some(4), only_there("ok", zone("z0"))));
    decide(&mut cluster);
    cluster.agents();
    cluster.scale(web, 2);
    decide(&mut cluster);
    let gone: Vec<_> = cluster.nodes.clone();
    for node in gone {
        cluster.update_node(node, |spec| {
            spec.labels.insert("zone".into(), "z1".into());
        });
    }
    cluster.update(web, |spec| {
        spec.mode = ServiceMode::Replicated { replicas: 5 };
        spec.task_template = template("ok");
        spec.update.parallelism = 2;
        (spec.update.monitor_ms, spec.update.delay_ms) = (0, 0);
    });
    let created: Vec<Slot> = decide(&mut cluster)
        .iter()
        .filter_map(|change| match change {
            Change::CreateTask(new) if new.voluntary => Some(new.slot),
            _other => None,
        })
        .collect();
    assert_eq!(created.len(), 2, "two tasks are replaced at a time: {created:?}");
}

#[test]
fn task_given_up_on_an_unreachable_node_does_not_delay_the_turn_of_its_slot() {
    for silent in 0..3 {
        let mut cluster = Cluster::new(3);
        let web = cluster.create(spec("web", Some(2), template("ok")));
        decide(&mut cluster);
        cluster.agents();
        let mut stays = template("ok");
        stays.restart_policy.reschedule = Reschedule::Never;
        update(&mut cluster, web, 0, stays.clone());
        decide(&mut cluster);
        cluster.reach(cluster.nodes[silent], Reachability::Down);
        update(&mut cluster, web, 0, TaskTemplate { force_update: 1, ..stays });
        decide(&mut cluster);
    }
}

#[test]
fn failure_under_an_earlier_update_does_not_complete_the_slot_in_the_next_one() {
    let mut cluster = Cluster::new(4);
    let web = cluster.create(spec("web", None, template("ok")));
    decide(&mut cluster);
    cluster.agents();
    cluster.add_node();
    let mut fails = only_there("fail", zone("z0"));
    fails.restart_policy.condition = RestartCondition::None;
    update(&mut cluster, web, 2, fails);
    decide(&mut cluster);
    let paused = Op::PauseUpdate { id: web, paused: true };
    cluster.apply(paused).expect("an update to pause");
    cluster.agents();
    // The service is global, so `scale` sends the same spec again. That resumes the paused update as a new update
    // to the same template.
    cluster.scale(web, 0);
    decide(&mut cluster);
}

#[test]
fn task_that_a_plan_gives_up_is_the_newest_in_the_history_of_its_slot() {
    let mut cluster = Cluster::new(3);
    let web = cluster.create(spec("web", Some(1), template("ok")));
    decide(&mut cluster);
    cluster.agents();
    let silent = cluster.running(web)[0].node.expect("the task has a node");
    cluster.reach(silent, Reachability::Down);
    for _time in 0..8 {
        decide(&mut cluster);
        cluster.agents();
        let task = cluster.running(web)[0].id;
        cluster.report(task, ObservedState::Failed);
        cluster.now = cluster.now.after(Duration::from_secs(90));
    }
    cluster.apply(Op::RemoveNode { id: silent, force: true }).expect("a member");
    decide(&mut cluster);
}

#[test]
fn start_timeout_is_remembered_while_the_old_task_is_still_stopping() {
    let mut cluster = Cluster::new(1);
    let web = cluster.create(spec("web", Some(1), template("ok")));
    decide(&mut cluster);
    cluster.settle();
    // The second task gets a node, and is not running yet when the update begins.
    cluster.scale(web, 2);
    decide(&mut cluster);
    let mut large = template("ok");
    large.resources.reservations.memory.0 = u64::MAX / 2;
    cluster.update(web, |spec| {
        spec.task_template = large;
        spec.update.parallelism = 0;
        spec.update.order = Some(Order::StartFirst);
        spec.update.failure_action = Some(FailureAction::Continue);
        spec.update.start_timeout_ms = 30_000;
    });
    decide(&mut cluster);
    cluster.now = cluster.now.after(Duration::from_secs(30));
    decide(&mut cluster);
    cluster.agents();
    let falls_back = |change: &Change| match change {
        Change::CreateTask(new) => new.node.is_some() && new.restart.failed_update.is_some(),
        _other => false,
    };
    let changes = decide(&mut cluster);
    assert!(changes.iter().any(falls_back), "the previous version starts: {changes:#?}");
}
