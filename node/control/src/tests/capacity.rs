//! Tests of preemption. Room is made only once for a task. If enough room will become free anyway, a task waits
//! for that room and preempts no other task.

use std::collections::BTreeSet;

use swarm_model::command::Op;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::plan::{Change, Plan};
use swarm_model::service::{Priority, ServiceSpec};
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;

use crate::explain;
use crate::testing::{Cluster, OFFERED_MEMORY, spec, template};

/// A service of `replicas` tasks, each of which reserves a part of a node's memory. `quarters` is the size of that
/// part: 4 is the whole memory.
fn service(name: &str, priority: u8, replicas: u32, quarters: u64) -> ServiceSpec {
    let mut template = template("ok");
    template.resources.reservations.memory.0 = OFFERED_MEMORY.0 / 4 * quarters;
    let mut spec = spec(name, Some(replicas), template);
    spec.priority = Priority(priority);
    spec
}

/// The tasks that a plan preempts.
fn ended(plan: &Plan) -> Vec<TaskId> {
    let ended = plan.changes.iter().filter_map(|change| match change {
        Change::Preempt { task, .. } => Some(*task),
        _other => None,
    });
    ended.collect()
}

/// Settles the cluster and counts all tasks of `service` that were preempted.
fn displaced(cluster: &mut Cluster, service: ServiceId) -> usize {
    let mut displaced = BTreeSet::new();
    for _ in 0..200 {
        displaced.extend(ended(&cluster.round()));
        cluster.agents_where(&|task| task.is_active());
        displaced.extend(ended(&cluster.round()));
        cluster.agents();
    }
    cluster.settle();
    let of = |id: &&TaskId| {
        let task = cluster.view().tasks.get(*id);
        task.is_none_or(|task| task.service == service)
    };
    displaced.iter().filter(of).count()
}

#[test]
fn task_that_takes_the_room_of_another_one_of_its_service_gives_up_its_own() {
    let mut cluster = Cluster::new(1);
    cluster.create(service("batch", 10, 4, 1));
    cluster.settle();
    let web = cluster.create(service("web", 80, 2, 1));
    cluster.round();
    let victims = ended(&cluster.round());
    assert_eq!(victims.len(), 2);
    // Waiting tasks are ordered by waiting time, then by id. The victim that makes room for the first waiting task
    // is the last to end.
    let first = cluster.view().waiting.iter().next().copied().expect("two tasks wait");
    let is_hers = |victim: &&TaskId| {
        cluster.view().tasks[*victim].makes_room_for().is_some_and(|by| by != first)
    };
    let victim = *victims.iter().find(is_hers).expect("each waiting task has a victim");
    cluster.report(victim, ObservedState::Shutdown);
    assert_eq!(ended(&cluster.round()), [], "the other task is still ending");
    assert_eq!(ended(&cluster.round()), []);
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 2);
}

#[test]
fn room_of_a_replaced_task_goes_to_its_successor() {
    let mut cluster = Cluster::new(1);
    let batch = cluster.create(service("batch", 10, 4, 1));
    cluster.settle();
    let web = cluster.create(service("web", 80, 1, 2));
    cluster.round();
    assert_eq!(ended(&cluster.round()).len(), 2);
    cluster.update(web, |spec| spec.task_template.force_update += 1);
    for _ in 0..3 {
        assert_eq!(ended(&cluster.round()), [], "two tasks are ending already");
    }
    cluster.settle();
    assert_eq!((cluster.running(web).len(), cluster.running(batch).len()), (1, 2));
}

#[test]
fn successor_of_a_task_that_the_same_plan_preempts_preempts_no_others() {
    let mut cluster = Cluster::new(2);
    let mid = cluster.create(service("mid", 50, 1, 4));
    cluster.settle();
    let low = cluster.create(service("low", 10, 1, 4));
    cluster.settle();
    let rule = "node.labels.zone==z0".parse().expect("the constraint is valid");
    let mut top = service("top", 90, 1, 4);
    top.task_template.placement.constraints.push(rule);
    let zone = |cluster: &mut Cluster, node, zone: &str| {
        let zone = zone.to_owned();
        cluster.update_node(node, |spec| drop(spec.labels.insert("zone".to_owned(), zone)));
    };
    let there = cluster.running(mid)[0].node.expect("the task has a node");
    for node in cluster.nodes.clone() {
        zone(&mut cluster, node, if node == there { "z0" } else { "z1" });
    }
    cluster.create(top);
    cluster.round();
    cluster.update(mid, |spec| spec.task_template.force_update += 1);
    assert_eq!(ended(&cluster.round()).len(), 1, "only the task of mid makes room");
    cluster.settle();
    assert_eq!((cluster.running(mid).len(), cluster.running(low).len()), (0, 1));
}

/// A cluster of two nodes. On one node, a task is stopped to make room for `web`. `vital` also waits for a node.
fn crowd_of_two() -> (Cluster, ServiceId, ServiceId) {
    let mut cluster = Cluster::new(2);
    cluster.create(service("low", 10, 2, 4));
    cluster.settle();
    let web = cluster.create(service("web", 50, 1, 4));
    cluster.round();
    assert_eq!(ended(&cluster.round()).len(), 1);
    let vital = cluster.create(service("vital", 80, 1, 4));
    assert_eq!(ended(&cluster.round()), [], "room is being made already");
    (cluster, web, vital)
}

#[test]
fn tasks_wait_for_the_room_of_a_task_that_the_same_plan_removes() {
    let (mut cluster, web, vital) = crowd_of_two();
    cluster.apply(Op::RemoveService { id: web }).expect("the service exists");
    for _ in 0..3 {
        assert_eq!(ended(&cluster.round()), [], "the task that is ending frees enough room");
    }
    cluster.settle();
    assert_eq!(cluster.running(vital).len(), 1);
}

#[test]
fn task_of_higher_priority_waits_for_the_room_of_a_replaced_task() {
    let (mut cluster, web, vital) = crowd_of_two();
    cluster.update(web, |spec| spec.task_template.force_update += 1);
    assert_eq!(
        ended(&cluster.round()),
        [],
        "vital is placed before the successor of web's task, and waits for the room that is being made"
    );
    cluster.settle();
    assert_eq!((cluster.running(web).len(), cluster.running(vital).len()), (1, 1));
}

#[test]
fn room_of_a_replaced_task_is_not_given_to_a_lower_priority() {
    let mut cluster = Cluster::new(1);
    cluster.create(service("low", 10, 2, 2));
    cluster.settle();
    let web = cluster.create(service("web", 80, 1, 4));
    cluster.round();
    let victims = ended(&cluster.round());
    assert_eq!(victims.len(), 2);
    let small = cluster.create(service("small", 20, 1, 2));
    cluster.round();
    cluster.report(victims[0], ObservedState::Shutdown);
    cluster.update(web, |spec| spec.task_template.force_update += 1);
    cluster.round();
    assert_eq!(cluster.active(small)[0].node, None, "the free room stays reserved");
    cluster.settle();
    assert_eq!((cluster.running(web).len(), cluster.running(small).len()), (1, 0));
}

/// Room is being made for a task, and a part of that room is already free. The task's template then changes to
/// need a different amount. At the same time, a second task is created that needs a quarter of a node. Returns
/// whether the second task is placed.
///
/// The arguments are in quarters of the node's memory. `ends` has the sizes of two tasks of low priority that can
/// be preempted. `from` and `to` are the sizes of the first task before and after the change.
fn placed_beside_one_that_changes(ends: [u64; 2], from: u64, to: u64) -> bool {
    let mut cluster = Cluster::new(1);
    for (number, quarters) in ends.into_iter().enumerate() {
        cluster.create(service(&format!("low{number}"), 10, 1, quarters));
        cluster.settle();
    }
    let web = cluster.create(service("web", 80, 1, from));
    cluster.round();
    let victims = ended(&cluster.round());
    let first = victims
        .iter()
        .copied()
        .max_by_key(|id| cluster.view().tasks[id].template.resources.reservations.memory);
    if victims.len() > 1 {
        cluster.report(first.expect("a task has to end"), ObservedState::Shutdown);
    }
    cluster.update(web, |spec| {
        spec.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 / 4 * to;
    });
    let small = cluster.create(service("small", 20, 1, 1));
    cluster.round();
    let placed = cluster.active(small)[0].node.is_some();
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 1);
    placed
}

#[test]
fn transferred_room_has_the_size_of_its_new_task() {
    assert!(placed_beside_one_that_changes([2, 2], 4, 3), "a quarter of the memory is still free");
    assert!(!placed_beside_one_that_changes([2, 2], 4, 4), "no memory is free");
    assert!(
        !placed_beside_one_that_changes([3, 0], 2, 4),
        "the changed task also uses the free room"
    );
}

#[test]
fn update_of_a_service_of_high_priority_preempts_no_others() {
    for grace_ms in [10_000, 600_000] {
        let mut cluster = Cluster::new(1);
        let low = cluster.create(service("low", 10, 2, 1));
        let mut hi = service("hi", 80, 2, 1);
        hi.task_template.stop_grace_ms = grace_ms;
        hi.task_template.placement.max_replicas_per_node = 2;
        let hi = cluster.create(hi);
        cluster.settle();
        cluster.update(hi, |spec| spec.task_template.force_update += 1);
        assert_eq!(displaced(&mut cluster, low), 0);
        assert_eq!((cluster.running(hi).len(), cluster.running(low).len()), (2, 2));
    }
}

#[test]
fn no_task_is_preempted_for_room_that_becomes_free_in_any_case() {
    let mut cluster = Cluster::new(1);
    let low = cluster.create(service("low", 10, 2, 1));
    let mid = cluster.create(service("mid", 50, 2, 1));
    cluster.settle();
    cluster.scale(low, 0);
    cluster.round();
    let hi = cluster.create(service("hi", 90, 1, 2));
    cluster.round();
    assert_eq!(ended(&cluster.round()), []);
    cluster.now = cluster.now.after(std::time::Duration::from_secs(6));
    cluster.round();
    let waits = cluster.active(hi)[0].status.error.clone();
    assert!(waits.contains("to end on n0"), "{waits}");
    cluster.settle();
    assert_eq!((cluster.running(hi).len(), cluster.running(mid).len()), (1, 2));
}

#[test]
fn room_of_tasks_that_the_same_plan_stops_is_used() {
    let mut cluster = Cluster::new(1);
    let low = cluster.create(service("low", 10, 2, 1));
    let mid = cluster.create(service("mid", 50, 2, 1));
    cluster.settle();
    let hi = cluster.create(service("hi", 90, 1, 2));
    cluster.round();
    cluster.apply(Op::RemoveService { id: low }).expect("the service exists");
    assert_eq!(ended(&cluster.round()), []);
    cluster.settle();
    assert_eq!((cluster.running(hi).len(), cluster.running(mid).len()), (1, 2));
}

#[test]
fn no_task_waits_for_others_with_a_long_grace_period() {
    let mut cluster = Cluster::new(1);
    let mut slow = service("slow", 10, 2, 1);
    slow.task_template.stop_grace_ms = 3_600_000;
    let slow = cluster.create(slow);
    cluster.create(service("mid", 50, 2, 1));
    cluster.settle();
    cluster.scale(slow, 0);
    cluster.round();
    cluster.create(service("hi", 90, 1, 2));
    cluster.round();
    assert_eq!(ended(&cluster.round()).len(), 2);
}

#[test]
fn task_that_was_preempted_during_its_update_preempts_no_others() {
    let mut cluster = Cluster::new(2);
    // The update then stops an old task before its replacement has a node.
    cluster.keep_an_old_member();
    let only = |mut spec: ServiceSpec, zone: &str| {
        let rule = format!("node.labels.zone=={zone}").parse().expect("the constraint is valid");
        spec.task_template.placement.constraints.push(rule);
        spec
    };
    let low = cluster.create(only(service("low", 10, 4, 1), "z1"));
    cluster.settle();
    let mid = cluster.create(service("mid", 50, 4, 1));
    cluster.settle();
    // The update waits for its first task, whose room is not free yet. The other tasks are outdated.
    cluster.update(mid, |spec| spec.task_template.force_update += 1);
    cluster.round();
    cluster.create(only(service("top", 90, 1, 3), "z0"));
    cluster.round();
    let victims = ended(&cluster.round());
    let task = |id: &TaskId| cluster.view().tasks[id].clone();
    let (of_mid, others): (Vec<_>, Vec<_>) =
        victims.iter().map(task).partition(|task| task.service == mid);
    assert_eq!(
        of_mid.len(),
        2,
        "only two tasks of mid are preempted, because the update already stops a third one"
    );
    assert_eq!(
        others.len(),
        1,
        "top takes the room of the update's new task, so room is made for that task elsewhere"
    );
    let slots: Vec<_> = of_mid.iter().map(|task| task.slot).collect();
    let more = displaced(&mut cluster, low);
    assert!(
        more <= 1,
        "replacements of preempted tasks preempt no others, so low loses at most one task: {more}"
    );
    let waits = |task: &&Task| slots.contains(&task.slot) && task.node.is_none();
    for task in cluster.active(mid).into_iter().filter(waits) {
        assert!(task.restart.displaced, "{task:#?}");
    }
}

#[test]
fn update_does_not_let_a_preempted_task_preempt_others() {
    let mut cluster = Cluster::new(1);
    cluster.create(service("low", 10, 2, 1));
    let mid = cluster.create(service("mid", 50, 2, 1));
    cluster.settle();
    cluster.create(service("top", 90, 1, 3));
    cluster.round();
    assert_eq!(ended(&cluster.round()).len(), 3);
    cluster.update(mid, |spec| spec.task_template.force_update += 1);
    cluster.settle();
    let waiting = cluster.active(mid).into_iter().filter(|task| task.node.is_none());
    let displaced: Vec<_> = waiting.map(|task| task.restart.displaced).collect();
    assert_eq!(displaced, [true]);
}

#[test]
fn partly_refused_preemption_is_completed_on_the_same_node() {
    let mut cluster = Cluster::new(2);
    let batch = cluster.create(service("batch", 10, 8, 1));
    cluster.settle();
    let web = cluster.create(service("web", 80, 1, 2));
    cluster.round();
    let mut plan = cluster.plan();
    let at = plan.changes.iter().rposition(|change| matches!(change, Change::Preempt { .. }));
    plan.changes.remove(at.expect("two tasks have to end"));
    cluster.carry_out(&plan);
    assert_eq!(ended(&plan).len(), 1);
    let node = cluster.view().tasks[&ended(&plan)[0]].node;
    let more = ended(&cluster.round());
    assert_eq!(more.len(), 1, "the second task is stopped at once");
    assert_eq!(cluster.view().tasks[&more[0]].node, node);
    cluster.settle();
    assert_eq!((cluster.running(web).len(), cluster.running(batch).len()), (1, 6));
}

#[test]
fn partly_refused_preemption_is_completed_in_the_next_round() {
    for seconds in 0..8 {
        let mut cluster = Cluster::new(1);
        cluster.create(service("vital", 95, 1, 1));
        cluster.create(service("batch", 10, 2, 1));
        for number in 0..40 {
            cluster.create(service(&format!("stuck{number}"), 90, 1, 4));
        }
        cluster.round();
        cluster.agents();
        cluster.create(service("web", 80, 1, 3));
        cluster.round();
        let second = std::time::Duration::from_secs(1);
        let mut plan = cluster.plan();
        while ended(&plan).is_empty() {
            cluster.now = cluster.now.after(second);
            plan = cluster.plan();
        }
        let at = plan.changes.iter().rposition(|change| matches!(change, Change::Preempt { .. }));
        plan.changes.remove(at.expect("two tasks have to end"));
        cluster.carry_out(&plan);
        assert_eq!(ended(&plan).len(), 1);
        cluster.now = cluster.now.after(second * seconds);
        let small = cluster.create(service("small", 20, 1, 1));
        let more = ended(&cluster.round());
        assert_eq!(cluster.active(small)[0].node, None, "the free room stays reserved");
        assert_eq!(more.len(), 1, "the second task is stopped at once");
    }
}

#[test]
fn node_does_not_make_room_for_more_tasks_than_its_maximum() {
    let mut cluster = Cluster::new(2);
    let batch = cluster.create(service("batch", 10, 8, 1));
    cluster.settle();
    let mut web = service("web", 80, 3, 1);
    web.task_template.placement.max_replicas_per_node = 1;
    let web = cluster.create(web);
    assert_eq!(displaced(&mut cluster, batch), 2);
    assert_eq!((cluster.running(web).len(), cluster.running(batch).len()), (2, 6));
}

#[test]
fn tasks_for_which_no_room_can_be_made_do_not_block_others() {
    let mut cluster = Cluster::new(4);
    cluster.create(service("vital", 95, 4, 1));
    cluster.create(service("batch", 10, 6, 2));
    cluster.settle();
    cluster.create(service("small", 10, 12, 1));
    cluster.settle();
    for number in 0..40 {
        cluster.create(service(&format!("stuck{number}"), 90, 1, 4));
    }
    let hi = cluster.create(service("hi", 80, 1, 1));
    cluster.round();
    for _ in 0..100 {
        if !cluster.running(hi).is_empty() {
            return;
        }
        cluster.round();
        cluster.agents();
        cluster.now = cluster.now.after(std::time::Duration::from_secs(1));
    }
    panic!("the task is never placed");
}

#[test]
fn preempted_task_says_that_it_preempts_no_others() {
    let mut cluster = Cluster::new(1);
    let mid = cluster.create(service("mid", 50, 1, 2));
    cluster.settle();
    cluster.create(service("top", 90, 1, 4));
    cluster.settle();
    cluster.update(mid, |spec| spec.priority = Priority(95));
    cluster.settle();
    let told = explain(cluster.view(), mid, cluster.now).expect("the service exists");
    assert_eq!(told.waiting.len(), 1);
    assert!(
        told.waiting[0].reason.contains("preempts no other task"),
        "{}",
        told.waiting[0].reason
    );
    cluster.update(mid, |spec| spec.task_template.force_update += 1);
    cluster.settle();
    assert_eq!(cluster.running(mid).len(), 1, "after an update, the task may preempt again");
}
