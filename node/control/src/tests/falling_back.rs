//! Tasks that must be replaced while the new version does not work: the previous version takes over.

use std::time::Duration;

use swarm_model::command::Op;
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::node::Reachability;
use swarm_model::restart::RestartCondition;
use swarm_model::service::{Priority, ServiceSpec};
use swarm_model::task_state::ObservedState;
use swarm_model::update::{FailureAction, Order, UpdatePhase, UpdatePolicy};

use super::update_policies::{running_of, service, set_program, state, until_over};
use crate::testing::{Cluster, OFFERED_MEMORY, program, spec, template};

/// Sets a policy that pauses when tasks fail, and updates all slots at the same time.
fn pauses(policy: &mut UpdatePolicy) {
    (policy.parallelism, policy.failure_action) = (0, Some(FailureAction::Pause));
}

/// Creates a service with four slots, and updates it to the program `bad`. The update fails in all slots and is
/// paused. The old tasks are still running.
fn failed_update(bad: &str) -> (Cluster, ServiceId) {
    let mut cluster = Cluster::new(4);
    let web = service(&mut cluster, 4, |policy| {
        pauses(policy);
        policy.start_timeout_ms = 1000;
    });
    set_program(&mut cluster, web, bad);
    assert_eq!(until_over(&mut cluster, web).phase, UpdatePhase::Paused);
    assert_eq!(running_of(&cluster, web, "ok"), 4);
    (cluster, web)
}

fn one(cluster: &Cluster, web: ServiceId) -> (TaskId, NodeId) {
    let running = cluster.running(web);
    let task =
        running.iter().find(|task| program(task) == "ok").expect("a task of the old version runs");
    (task.id, task.node.expect("the task has a node"))
}

/// Runs the cluster for a fixed `span`, because failing tasks never settle.
fn go_on(cluster: &mut Cluster, span: Duration) {
    let end = cluster.now.after(span);
    loop {
        cluster.settle_now();
        match cluster.wake_at.filter(|at| *at <= end) {
            Some(at) => cluster.now = at.max(cluster.now.after(Duration::from_millis(1))),
            None => return,
        }
    }
}

#[test]
fn previous_version_replaces_lost_tasks_while_a_failed_update_is_paused() {
    type Cause = fn(&mut Cluster, ServiceId, (TaskId, NodeId));
    let causes: [(&str, Cause); 7] = [
        ("drain", |cluster, _, (_, node)| cluster.drain(node)),
        ("drain with a deadline", |cluster, _, (_, node)| {
            let deadline = Some(cluster.now);
            cluster.drain_by(node, deadline, |spec| {
                spec.availability = swarm_model::node::Availability::Drain;
            });
        }),
        ("lost node", |cluster, _, (_, node)| cluster.reach(node, Reachability::Down)),
        ("removed node", |cluster, _, (_, node)| {
            cluster.apply(Op::RemoveNode { id: node, force: true }).expect("the node is a member");
        }),
        ("crash", |cluster, _, (task, _)| cluster.report(task, ObservedState::Failed)),
        ("end without an error", |cluster, _, (task, _)| {
            cluster.report(task, ObservedState::Complete);
        }),
        ("scale up", |cluster, web, _| cluster.scale(web, 5)),
    ];
    for bad in ["fail", "reject", "flaky", "slow"] {
        for (name, cause) in causes {
            let (mut cluster, web) = failed_update(bad);
            cluster.nodes.rotate_left(1);
            let (task, node) = one(&cluster, web);
            cause(&mut cluster, web, (task, node));
            go_on(&mut cluster, Duration::from_secs(5));
            let replicas = if name == "scale up" { 5 } else { 4 };
            assert_eq!(running_of(&cluster, web, "ok"), replicas, "{name}, {bad}");
            let stays = ["crash", "end without an error", "scale up"].contains(&name);
            assert!(stays || cluster.running_on(web, node) == 0, "{name}, {bad}");
            assert_eq!(state(&cluster, web).phase, UpdatePhase::Paused);
        }
    }
}

#[test]
fn task_that_made_room_returns_with_the_previous_version() {
    let mut cluster = Cluster::new(1);
    let needs = |spec: &mut ServiceSpec, memory: u64| {
        spec.task_template.resources.reservations.memory.0 = memory;
    };
    let web = service(&mut cluster, 1, pauses);
    cluster.update(web, |spec| needs(spec, OFFERED_MEMORY.0 / 4));
    until_over(&mut cluster, web);
    set_program(&mut cluster, web, "fail");
    assert_eq!(until_over(&mut cluster, web).phase, UpdatePhase::Paused);
    let mut urgent = spec("urgent", Some(1), template("ok"));
    needs(&mut urgent, OFFERED_MEMORY.0);
    urgent.priority = Priority(90);
    let urgent = cluster.create(urgent);
    go_on(&mut cluster, Duration::from_secs(5));
    assert_eq!((cluster.running(urgent).len(), running_of(&cluster, web, "ok")), (1, 0));
    cluster.apply(Op::RemoveService { id: urgent }).expect("the service exists");
    go_on(&mut cluster, Duration::from_secs(60));
    assert_eq!(running_of(&cluster, web, "ok"), 1);
}

#[test]
fn slot_that_stopped_first_gets_the_previous_version_again() {
    for action in [FailureAction::Pause, FailureAction::Continue] {
        for bad in ["fail", "slow"] {
            let mut cluster = Cluster::new(3);
            let web = service(&mut cluster, 3, |policy| {
                (policy.order, policy.start_timeout_ms) = (Some(Order::StopFirst), 1000);
            });
            cluster.update(web, |spec| spec.update.failure_action = Some(action));
            set_program(&mut cluster, web, bad);
            let over = until_over(&mut cluster, web);
            let paused = action == FailureAction::Pause;
            assert_eq!(over.phase == UpdatePhase::Paused, paused, "{bad}: {over:?}");
            go_on(&mut cluster, Duration::from_secs(5));
            assert_eq!(running_of(&cluster, web, "ok"), 3, "{action}, {bad}");
        }
    }
}

#[test]
fn lost_task_of_the_new_version_is_replaced_by_the_previous_one_while_paused() {
    let mut cluster = Cluster::new(4);
    let web = service(&mut cluster, 4, |_default| {});
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    cluster.apply(Op::PauseUpdate { id: web, paused: true }).expect("the service is being updated");
    cluster.settle();
    assert_eq!((running_of(&cluster, web, "new"), running_of(&cluster, web, "ok")), (1, 3));
    let running = cluster.running(web);
    let lost = running.iter().find(|task| program(task) == "new").and_then(|task| task.node);
    cluster.reach(lost.expect("a task of the new version runs"), Reachability::Down);
    cluster.settle_now();
    assert_eq!(running_of(&cluster, web, "ok"), 4);
    cluster.apply(Op::PauseUpdate { id: web, paused: false }).expect("the update is paused");
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "new"), 4);
}

#[test]
fn global_service_returns_to_the_previous_version_on_its_own_nodes_only() {
    let mut cluster = Cluster::new(3);
    let mut global = spec("web", None, template("ok"));
    pauses(&mut global.update);
    let web = cluster.create(global);
    cluster.settle();
    cluster.update(web, |spec| {
        spec.task_template = template("fail");
        spec.task_template.restart_policy.condition = RestartCondition::Any;
    });
    assert_eq!(until_over(&mut cluster, web).phase, UpdatePhase::Paused);
    let (task, _) = one(&cluster, web);
    cluster.report(task, ObservedState::Failed);
    let joined = cluster.add_node();
    go_on(&mut cluster, Duration::from_secs(5));
    assert_eq!((running_of(&cluster, web, "ok"), cluster.running_on(web, joined)), (4, 1));
}
