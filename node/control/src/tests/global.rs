//! Global services.

use std::time::Duration;

use swarm_model::command::Op;
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::node::{Availability, Reachability};
use swarm_model::update::{UpdateKind, UpdatePhase};

use super::update_policies::{running_of, set_program};
use crate::testing::{Cluster, OFFERED_CPU, OFFERED_MEMORY, program, spec, template};

#[test]
fn every_node_gets_one_task_including_nodes_that_join_later() {
    let mut cluster = Cluster::new(3);
    let agent = cluster.create(spec("agent", None, template("ok")));
    cluster.settle();
    cluster.add_node();
    cluster.settle();
    for node in cluster.nodes.clone() {
        assert_eq!(cluster.running_on(agent, node), 1);
    }
}

#[test]
fn only_nodes_that_meet_the_constraints_get_a_task() {
    let mut cluster = Cluster::new(4);
    let mut bound = template("ok");
    bound.placement.constraints =
        vec!["node.labels.zone==z1".parse().expect("the constraint is valid")];
    let agent = cluster.create(spec("agent", None, bound));
    cluster.settle();
    let (left, stays) = (cluster.nodes[1], cluster.nodes[3]);
    assert_eq!(cluster.running(agent).len(), 2);
    cluster.update_node(left, |spec| spec.labels.clear());
    cluster.settle();
    assert_eq!(cluster.running_on(agent, stays), 1);
    assert_eq!(cluster.view().tasks_of(agent).count(), 1);
}

#[test]
fn a_drained_node_loses_its_task_and_gets_one_again_later() {
    let mut cluster = Cluster::new(3);
    let agent = cluster.create(spec("agent", None, template("ok")));
    cluster.settle();
    let node = cluster.nodes[1];
    cluster.drain(node);
    cluster.settle();
    assert_eq!((cluster.running_on(agent, node), cluster.active(agent).len()), (0, 2));
    cluster.update_node(node, |spec| spec.availability = Availability::Pause);
    cluster.settle();
    assert_eq!(cluster.running_on(agent, node), 0);
    cluster.update_node(node, |spec| spec.availability = Availability::Active);
    cluster.settle();
    assert_eq!(cluster.running_on(agent, node), 1);
}

#[test]
fn a_silent_node_keeps_its_task() {
    let mut cluster = Cluster::new(3);
    let agent = cluster.create(spec("agent", None, template("ok")));
    cluster.settle();
    let node = cluster.nodes[1];
    cluster.reach(node, Reachability::Down);
    assert_eq!(cluster.round().changes, []);
    cluster.reach(node, Reachability::Ready);
    assert_eq!(cluster.round().changes, []);
    assert_eq!(cluster.running_on(agent, node), 1);
}

#[test]
fn a_removed_node_leaves_no_task_behind() {
    let mut cluster = Cluster::new(3);
    let agent = cluster.create(spec("agent", None, template("ok")));
    cluster.settle();
    let id = cluster.nodes[1];
    cluster.apply(Op::RemoveNode { id, force: true }).expect("the node is a worker");
    cluster.settle();
    assert_eq!(cluster.view().tasks_of(agent).count(), 2);
}

#[test]
fn update_changes_one_node_at_a_time_and_stops_first_where_there_is_no_room() {
    let mut cluster = Cluster::new(3);
    let mut heavy = template("ok");
    heavy.resources.reservations.memory = OFFERED_MEMORY;
    let agent = cluster.create(spec("agent", None, heavy));
    cluster.settle();
    let away = cluster.nodes[2];
    cluster.reach(away, Reachability::Down);
    cluster.update(agent, |spec| {
        let process = spec.task_template.runtime.program_mut();
        process.command = vec!["new".to_owned()];
    });
    cluster.round();
    assert!(cluster.running(agent).len() >= 2);
    cluster.settle();
    let new = |cluster: &Cluster| {
        cluster.running(agent).iter().filter(|task| program(task) == "new").count()
    };
    assert_eq!(new(&cluster), 2, "the unreachable node is not updated yet");
    cluster.reach(away, Reachability::Ready);
    cluster.settle();
    assert_eq!(new(&cluster), 3);
}

#[test]
fn missing_resources_of_its_node_are_the_reason_of_a_waiting_task() {
    let mut cluster = Cluster::new(1);
    let mut heavy = template("ok");
    heavy.resources.reservations.cpu.0 = OFFERED_CPU.0 + 1;
    let agent = cluster.create(spec("agent", None, heavy));
    cluster.settle();
    let waiting = cluster.active(agent)[0];
    assert_eq!(
        waiting.status.error,
        "its node does not fit (insufficient cpu, needs 4.001, has 4.000 free)"
    );
}

#[test]
fn reopened_node_gets_its_task_when_the_old_one_has_ended() {
    let mut cluster = Cluster::new(2);
    let agent = cluster.create(spec("agent", None, template("ok")));
    cluster.settle();
    let node = cluster.nodes[1];
    cluster.drain(node);
    cluster.round();
    cluster.update_node(node, |spec| spec.availability = Availability::Active);
    assert_eq!(cluster.round().changes, [], "the old task is still ending");
    cluster.settle();
    assert_eq!(cluster.running_on(agent, node), 1);
}

#[test]
fn replacement_that_ran_before_its_node_became_unreachable_takes_over() {
    let mut cluster = Cluster::new(1);
    let agent = cluster.create(spec("agent", None, template("ok")));
    cluster.settle();
    cluster.update(agent, |spec| spec.task_template.force_update += 1);
    cluster.round();
    cluster.agents();
    cluster.reach(cluster.nodes[0], Reachability::Down);
    assert_eq!(cluster.running(agent).len(), 2);
    cluster.round();
    assert_eq!(cluster.running(agent).len(), 1);
}

#[test]
fn task_that_was_reported_as_running_stays_on_an_unreachable_node_with_two_tasks() {
    let mut cluster = Cluster::new(1);
    let agent = cluster.create(spec("agent", None, template("ok")));
    cluster.settle();
    cluster.update(agent, |spec| spec.task_template = template("once more"));
    cluster.round();
    cluster.agents();
    assert_eq!(cluster.running(agent).len(), 2);
    cluster.update(agent, |spec| spec.task_template = template("another"));
    cluster.reach(cluster.nodes[0], Reachability::Down);
    cluster.round();
    cluster.check();
    let left = cluster.active(agent);
    assert_eq!((left.len(), program(left[0])), (1, "ok"));
}

/// Begins an update in a cluster of `nodes` nodes. The first node to be updated goes down while its new task waits
/// for the room of the old task. Returns that node as well.
fn update_that_loses_a_node(nodes: usize) -> (Cluster, ServiceId, NodeId) {
    let mut cluster = Cluster::new(nodes);
    // The update then stops the old task before the new one has its node.
    cluster.keep_an_old_member();
    let mut heavy = template("ok");
    heavy.resources.reservations.memory = OFFERED_MEMORY;
    let agent = cluster.create(spec("agent", None, heavy));
    cluster.settle();
    set_program(&mut cluster, agent, "new");
    cluster.round();
    cluster.round();
    assert!(cluster.active(agent).iter().any(|task| task.node.is_none()), "a new task waits");
    let away = *cluster.nodes.iter().min().expect("the cluster has a node");
    assert_eq!(cluster.running_on(agent, away), 0);
    cluster.reach(away, Reachability::Down);
    (cluster, agent, away)
}

#[test]
fn node_that_goes_down_leaves_the_update_and_is_updated_when_it_returns() {
    let (mut cluster, agent, away) = update_that_loses_a_node(3);
    cluster.round();
    assert_eq!(cluster.plan().changes, [], "a second round has nothing to do");
    cluster.settle_now();
    assert_eq!(running_of(&cluster, agent, "new"), 2, "the other nodes do not wait");
    // An hour is longer than the start timeout, and too short for the old task to be given up.
    cluster.now = cluster.now.after(Duration::from_secs(3600));
    cluster.settle_now();
    let update = cluster.view().services[&agent].update.clone().expect("an update began");
    assert_eq!((update.kind, update.phase), (UpdateKind::Update, UpdatePhase::Completed));
    assert_eq!(update.reason, "");
    cluster.reach(away, Reachability::Ready);
    cluster.round();
    let is_placed = cluster.active(agent).iter().any(|task| task.node == Some(away));
    assert!(!is_placed, "the old task has to end first");
    cluster.settle();
    assert_eq!(running_of(&cluster, agent, "new"), 3);
}

#[test]
fn version_is_not_proven_if_its_only_node_goes_down() {
    let (mut cluster, agent, _) = update_that_loses_a_node(1);
    cluster.settle();
    let update = cluster.view().services[&agent].update.clone().expect("an update began");
    assert_eq!(update.reason, "no task ran the new version");
}

#[test]
fn node_that_goes_down_while_its_new_task_is_prepared_keeps_its_old_task() {
    let mut cluster = Cluster::new(3);
    let mut heavy = template("ok");
    heavy.resources.reservations.memory = OFFERED_MEMORY;
    let agent = cluster.create(spec("agent", None, heavy));
    cluster.settle();
    set_program(&mut cluster, agent, "new");
    cluster.round();
    cluster.round();
    let away = *cluster.nodes.iter().min().expect("the cluster has a node");
    cluster.reach(away, Reachability::Down);
    cluster.settle();
    assert_eq!((running_of(&cluster, agent, "new"), running_of(&cluster, agent, "ok")), (2, 1));
    cluster.reach(away, Reachability::Ready);
    cluster.settle();
    assert_eq!(running_of(&cluster, agent, "new"), 3);
}
