//! Updates while nodes are drained or lost: if a task finds no node to move to, neither the old nor the new
//! template is blamed for that.

use std::time::Duration;

use swarm_model::id::NodeId;
use swarm_model::node::Reachability;
use swarm_model::restart::Reschedule;
use swarm_model::share::Share;
use swarm_model::update::{FailureAction, UpdateKind, UpdatePhase, UpdatePolicy};

use super::update_policies::{running_of, set_program, until_over};
use crate::testing::{Cluster, OFFERED_MEMORY, spec, template};

type Cause = fn(&mut Cluster, NodeId);

#[test]
fn update_without_a_node_is_rolled_back_although_the_old_version_has_none_either() {
    let causes: [(&str, Cause); 2] = [
        ("drained", |cluster, node| cluster.drain(node)),
        ("lost", |cluster, node| cluster.reach(node, Reachability::Down)),
    ];
    for (name, cause) in causes {
        let mut cluster = Cluster::new(2);
        let mut confined = template("ok");
        let rule = "node.role==worker".parse().expect("the constraint is valid");
        confined.placement.constraints.push(rule);
        let mut spec = spec("web", Some(1), confined);
        (spec.update, spec.rollback) = (UpdatePolicy::default(), UpdatePolicy::default());
        if name == "lost" {
            // The update waits for a lost node until the start timeout, so the test shortens that timeout. The
            // update does not wait for a drained node.
            spec.update.start_timeout_ms = 3000;
        }
        let web = cluster.create(spec);
        cluster.settle();
        let before = cluster.running(web)[0].id;
        let only = cluster.nodes[1];
        cause(&mut cluster, only);
        cluster.settle_now();
        let begun = cluster.now;
        cluster.update(web, |spec| spec.task_template.force_update += 1);
        let over = until_over(&mut cluster, web);
        assert_eq!(
            (over.kind, over.phase),
            (UpdateKind::Rollback, UpdatePhase::Completed),
            "{name}"
        );
        assert!(cluster.now.since(begun) <= Duration::from_secs(10), "{name}");
        assert!(over.reason.contains("not running in time (no suitable node"), "{}", over.reason);
        let running: Vec<_> = cluster.running(web).iter().map(|task| task.id).collect();
        assert_eq!(running, [before], "{name}: nothing has replaced the task");
        let waits = over.reason.ends_with("; 1 of 1 tasks wait for a suitable node");
        assert_eq!(waits, name != "drained", "{}", over.reason);
    }
}

#[test]
fn stuck_drain_causes_no_failure_of_an_update() {
    let mut cluster = Cluster::new(2);
    let mut apart = template("ok");
    apart.placement.max_replicas_per_node = 1;
    let mut spec = spec("web", Some(2), apart);
    (spec.update, spec.rollback) = (UpdatePolicy::default(), UpdatePolicy::default());
    // The delay exceeds the start timeout. The second slot is therefore updated only after the replacement for the
    // drained task has missed its start timeout.
    (spec.update.start_timeout_ms, spec.update.delay_ms) = (1000, 10_000);
    let web = cluster.create(spec);
    cluster.settle();
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    let running = cluster.running(web);
    let first = running.iter().find(|task| task.update.is_some()).and_then(|task| task.node);
    cluster.drain(first.expect("the first new task runs"));
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Completed), "{over:?}");
    assert_eq!(running_of(&cluster, web, "new"), 2);
}

#[test]
fn canary_without_a_node_is_not_created_again_while_the_old_task_waits_for_its_node() {
    let mut cluster = Cluster::new(2);
    let mut web = spec("web", Some(1), template("ok"));
    web.task_template.restart_policy.reschedule = Reschedule::Never;
    web.update.failure_action = Some(FailureAction::Continue);
    web.update.canary = Some(Share::Count(1));
    let web = cluster.create(web);
    cluster.settle();
    let node = cluster.running(web)[0].node.expect("the task has a node");
    cluster.reach(node, Reachability::Down);
    cluster.update(web, |spec| {
        spec.task_template.restart_policy.reschedule = Reschedule::Always;
        spec.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 + 1;
    });
    cluster.settle();
    cluster.reach(node, Reachability::Ready);
    cluster.settle();
    assert_eq!(cluster.running_on(web, node), 1);
}
