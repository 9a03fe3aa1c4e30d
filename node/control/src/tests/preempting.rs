//! Preemption: if no node has room for a task, tasks of lower priority are stopped to make room for it.
//!
//! The stopped tasks are the *victims*. A *round* calls `reconcile` once and applies the plan.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use swarm_model::command::Op;
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::node::{Availability, Node, Reachability};
use swarm_model::plan::{Change, Plan};
use swarm_model::resources::Resources;
use swarm_model::service::{Priority, ServiceSpec};
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::view::View;

use crate::explain;
use crate::testing::{
    Chance, Cluster, OFFERED_MEMORY, PORTS, offer, port, spec, template, times, whole,
};

/// A service of `replicas` tasks, each of which reserves `quarters` quarters of a node's memory.
fn service(name: &str, priority: u8, replicas: u32, quarters: u64) -> ServiceSpec {
    let mut template = template("ok");
    template.resources.reservations.memory.0 = OFFERED_MEMORY.0 / 4 * quarters;
    let mut spec = spec(name, Some(replicas), template);
    spec.priority = Priority(priority);
    spec
}

#[test]
fn task_of_high_priority_preempts_others_when_nothing_else_fits() {
    let mut cluster = Cluster::new(2);
    let batch = cluster.create(service("batch", 10, 6, 1));
    cluster.settle();
    let web = cluster.create(service("web", 80, 1, 2));
    let told = explain(cluster.view(), web, cluster.now).expect("the service exists");
    assert!(told.refusal.contains("insufficient memory"), "{}", told.refusal);
    assert!(told.preemption.ends_with("would end"), "{}", told.preemption);
    cluster.round();
    assert_eq!(cluster.active(web)[0].node, None, "the task waits for one round first");
    let plan = cluster.round();
    let ended = plan.changes.iter().filter(|change| matches!(change, Change::Preempt { .. }));
    assert_eq!(
        ended.count(),
        1,
        "one victim is enough, because a quarter of each node is free: {plan:#?}"
    );
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 1);
    assert_eq!(cluster.running(batch).len(), 6, "the other node has room for the victim");
    cluster.scale(web, 2);
    cluster.settle();
    assert_eq!((cluster.running(web).len(), cluster.running(batch).len()), (2, 4));
    let told = explain(cluster.view(), batch, cluster.now).expect("the service exists");
    assert_eq!(told.waiting.len(), 2);
    assert!(told.waiting.iter().all(|it| it.reason.contains("; it was preempted by web.")));
    let waiting = cluster.active(batch).into_iter().filter(|task| task.node.is_none());
    for task in waiting {
        assert!(task.restart.displaced && !task.status.error.is_empty(), "{task:#?}");
    }
}

#[test]
fn tasks_of_the_same_or_higher_priority_are_not_preempted() {
    let mut cluster = Cluster::new(1);
    cluster.create(service("first", 50, 2, 1));
    cluster.create(service("vital", 90, 2, 1));
    cluster.settle();
    let late = cluster.create(service("late", 50, 1, 1));
    cluster.settle();
    assert_eq!(cluster.running(late).len(), 0);
    assert!(explain(cluster.view(), late, cluster.now).is_some_and(|it| it.preemption.is_empty()));
}

#[test]
fn only_as_many_tasks_as_needed_are_preempted_lowest_priority_first() {
    let mut cluster = Cluster::new(1);
    let small = cluster.create(service("small", 10, 1, 1));
    let medium = cluster.create(service("medium", 20, 1, 1));
    let large = cluster.create(service("large", 30, 1, 2));
    cluster.settle();
    let web = cluster.create(service("web", 80, 1, 2));
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 1);
    let left = [small, medium, large].map(|service| cluster.running(service).len());
    assert_eq!(
        left,
        [0, 0, 1],
        "two tasks of low priority are preempted, not one of higher priority"
    );
}

#[test]
fn preempted_task_preempts_no_others() {
    let mut cluster = Cluster::new(1);
    cluster.create(service("low", 10, 2, 1));
    let mid = cluster.create(service("mid", 50, 2, 1));
    cluster.settle();
    // `top` needs three quarters of the node: both tasks of `low` and one of `mid` must be stopped.
    let top = cluster.create(service("top", 90, 1, 3));
    cluster.settle();
    assert_eq!((cluster.running(top).len(), cluster.running(mid).len()), (1, 1));
    cluster.apply(Op::RemoveService { id: top }).expect("the service exists");
    cluster.settle();
    assert_eq!(cluster.running(mid).len(), 2);
}

#[test]
fn room_that_is_made_for_one_task_is_not_taken_by_another() {
    let mut cluster = Cluster::new(1);
    cluster.create(service("batch", 10, 4, 1));
    cluster.settle();
    let web = cluster.create(service("web", 80, 1, 2));
    cluster.round();
    cluster.round();
    let view = cluster.view();
    assert_eq!(view.making_room.len(), 2);
    // One of the two tasks has ended; another service would fit in its place.
    let (_, first) = view.making_room.iter().next().copied().expect("two tasks are preempted");
    cluster.report(first, swarm_model::task_state::ObservedState::Shutdown);
    let other = cluster.create(service("other", 70, 1, 1));
    cluster.round();
    assert_eq!(cluster.active(other)[0].node, None);
    cluster.now = cluster.now.after(std::time::Duration::from_secs(6));
    cluster.round();
    let waits = cluster.active(web)[0].status.error.clone();
    assert!(waits.contains("lower priority to end on n0"), "{waits}");
    cluster.settle();
    assert_eq!((cluster.running(web).len(), cluster.running(other).len()), (1, 1));
}

#[test]
fn staged_task_does_not_take_the_room_that_is_being_made() {
    let mut cluster = Cluster::new(1);
    cluster.create(service("batch", 10, 1, 1));
    let mid = cluster.create(service("mid", 40, 1, 2));
    cluster.settle();
    let web = cluster.create(service("web", 80, 1, 2));
    cluster.round();
    cluster.round();
    cluster.update(mid, |spec| spec.task_template.force_update += 1);
    for _ in 0..4 {
        cluster.round();
        assert_eq!(cluster.view().making_room.len(), 1, "{:#?}", cluster.view().tasks);
    }
    cluster.settle();
    assert_eq!((cluster.running(web).len(), cluster.running(mid).len()), (1, 1));
    assert_eq!(cluster.running(mid)[0].template.force_update, 1);
}

#[test]
fn task_that_finds_another_node_releases_the_room_that_was_made() {
    let mut cluster = Cluster::new(1);
    cluster.create(service("batch", 10, 4, 1));
    cluster.settle();
    let web = cluster.create(service("web", 80, 1, 2));
    cluster.round();
    cluster.round();
    let node = cluster.add_node();
    cluster.round();
    assert_eq!(cluster.active(web)[0].node, Some(node));
    cluster.settle();
    assert_eq!(cluster.view().tasks.values().filter(|task| task.is_active()).count(), 5);
}

#[test]
fn room_on_a_lost_node_is_made_again_on_another_node() {
    let mut cluster = Cluster::new(2);
    cluster.create(service("batch", 10, 8, 1));
    cluster.settle();
    let web = cluster.create(service("web", 80, 1, 2));
    cluster.round();
    cluster.round();
    let view = cluster.view();
    let on = |view: &View| -> BTreeSet<NodeId> {
        view.making_room.iter().filter_map(|(_, victim)| view.tasks[victim].node).collect()
    };
    let first = on(view).into_iter().next().expect("room is being made");
    cluster.reach(first, Reachability::Down);
    cluster.round();
    assert_eq!(on(cluster.view()).len(), 2, "room is being made on both nodes");
    cluster.settle();
    assert!(cluster.running(web).iter().all(|task| task.node != Some(first)));
    assert_eq!(cluster.running(web).len(), 1);
    cluster.reach(first, Reachability::Ready);
    cluster.settle();
    assert!(cluster.view().making_room.is_empty());
    let active = cluster.view().tasks.values().filter(|task| task.is_active());
    assert_eq!(active.filter(|task| task.node.is_none()).count(), 2, "two tasks do not fit");
}

#[test]
fn preempted_task_that_ran_again_may_preempt_others_later() {
    let mut cluster = Cluster::new(1);
    let mid = cluster.create(service("mid", 50, 1, 2));
    cluster.settle();
    let top = cluster.create(service("top", 90, 1, 4));
    cluster.settle();
    assert_eq!((cluster.running(top).len(), cluster.running(mid).len()), (1, 0));
    let second = cluster.add_node();
    cluster.settle();
    assert_eq!(cluster.running_on(mid, second), 1);
    let third = cluster.add_node();
    let low = cluster.create(service("low", 10, 6, 1));
    cluster.settle();
    assert_eq!(cluster.running(low).len(), 6, "all nodes are full");
    cluster.reach(second, Reachability::Down);
    cluster.settle();
    assert_eq!(cluster.running_on(mid, third), 1);
}

#[test]
fn update_of_a_service_lets_its_preempted_tasks_preempt_again() {
    let mut cluster = Cluster::new(2);
    let mid = cluster.create(service("mid", 50, 2, 2));
    cluster.settle();
    let low = cluster.create(service("low", 10, 4, 1));
    cluster.settle();
    let mut top = service("top", 90, 1, 4);
    let first = "node.labels.zone==z0".parse().expect("the constraint is valid");
    top.task_template.placement.constraints.push(first);
    cluster.create(top);
    cluster.settle();
    assert_eq!((cluster.running(mid).len(), cluster.running(low).len()), (1, 2));
    cluster.update(mid, |spec| spec.task_template.force_update += 1);
    cluster.settle();
    assert_eq!((cluster.running(mid).len(), cluster.running(low).len()), (2, 0));
}

#[test]
fn no_task_is_preempted_for_room_that_a_second_update_keeps() {
    let mut cluster = Cluster::new(1);
    let db = cluster.create(service("db", 90, 1, 2));
    cluster.create(service("cache", 90, 1, 2));
    cluster.settle();
    let second = cluster.add_node();
    let batch = cluster.create(service("batch", 10, 1, 2));
    cluster.settle();
    cluster.update(db, |spec| spec.task_template.force_update += 1);
    let web = cluster.create(service("web", 50, 1, 4));
    cluster.round();
    while cluster.running_on(db, second) == 0 {
        assert!(cluster.agents_where(&|task| task.is_active()));
    }
    // The first version's task ends now, and the second version's task serves until the third runs.
    cluster.update(db, |spec| spec.task_template.force_update += 1);
    let plan = cluster.round();
    assert_eq!((cluster.active(web)[0].node, cluster.running_on(db, second)), (None, 1));
    assert!(cluster.active(batch).iter().any(|task| task.node == Some(second)), "{plan:#?}");
}

#[test]
fn no_task_is_preempted_for_room_that_a_rollback_keeps() {
    let mut cluster = Cluster::new(2);
    let db = cluster.create(service("db", 90, 2, 2));
    cluster.settle();
    let batch = cluster.create(service("batch", 10, 2, 2));
    cluster.settle();
    let web = cluster.create(service("web", 50, 1, 4));
    cluster.round();
    cluster.update(db, |spec| {
        spec.mode = service("db", 90, 1, 2).mode;
        spec.task_template.placement.constraints.extend("node.labels.zone==typo".parse().ok());
    });
    let plan = cluster.round();
    assert!(plan.changes.iter().any(|it| matches!(it, Change::Update { .. })), "{plan:#?}");
    assert_eq!((cluster.active(web)[0].node, cluster.active(db).len()), (None, 2), "{plan:#?}");
    assert!(!plan.changes.iter().any(|it| matches!(it, Change::Preempt { .. })), "{plan:#?}");
    assert_eq!(cluster.running(batch).len(), 2);
}

/// A random history of a full cluster.
struct Crowd {
    cluster: Cluster,
    created: usize,
    /// Slots that have had no node since their task was preempted.
    displaced: BTreeSet<(ServiceId, Slot)>,
}

impl Crowd {
    fn step(&mut self, chance: &mut Chance) {
        let services: Vec<ServiceId> = self.cluster.view().services.keys().copied().collect();
        let any = |chance: &mut Chance| {
            let at = usize::try_from(chance.below(services.len().max(1) as u64)).expect("small");
            services.get(at).copied()
        };
        let few = |chance: &mut Chance, most| u32::try_from(chance.below(most)).expect("small");
        match chance.below(20) {
            0..3 if services.len() < 6 => {
                self.created += 1;
                let priority = u8::try_from(chance.below(5) * 20).expect("small");
                let name = format!("s{}", self.created);
                let mut spec = service(&name, priority, few(chance, 5), 1 + chance.below(4));
                if chance.one_in(3) {
                    let generic = &mut spec.task_template.resources.reservations.generic;
                    generic.insert("device/camera".to_owned(), 1);
                }
                if chance.one_in(4) {
                    spec.task_template.ports = vec![port(PORTS[usize::from(chance.one_in(2))])];
                }
                if chance.one_in(4) {
                    let rule = "node.labels.zone==z0".parse().ok();
                    spec.task_template.placement.constraints.extend(rule);
                }
                self.cluster.create(spec);
            }
            3 | 4 => {
                if let Some(id) = any(chance) {
                    self.cluster.scale(id, few(chance, 7));
                    self.displaced.retain(|(service, _)| *service != id);
                }
            }
            5 => {
                if let Some(id) = any(chance) {
                    let _twice = self.cluster.apply(Op::RemoveService { id });
                }
            }
            6 => {
                let nodes = self.cluster.nodes.clone();
                let at = usize::try_from(chance.below(nodes.len() as u64)).expect("small");
                let pause = chance.one_in(3);
                self.cluster.update_node(nodes[at], |spec| {
                    spec.availability =
                        if pause { Availability::Pause } else { Availability::Active };
                });
            }
            7 | 8 => drop(self.cluster.agents_where(&|task| task.is_active())),
            10 | 11 => self.one_ends(chance),
            12..15 => {
                if let Some(id) = any(chance) {
                    self.update(id);
                }
            }
            9 => {
                let nodes = self.cluster.nodes.clone();
                let at = usize::try_from(chance.below(nodes.len() as u64)).expect("small");
                let reach = if chance.one_in(3) { Reachability::Down } else { Reachability::Ready };
                self.cluster.reach(nodes[at], reach);
            }
            _round => self.round(),
        }
    }

    /// One of the tasks that are being stopped ends.
    fn one_ends(&mut self, chance: &mut Chance) {
        let view = self.cluster.view();
        let ending = view.tasks.values().filter(|task| task.holds_node() && !task.is_active());
        let ending: Vec<TaskId> = ending.map(|task| task.id).collect();
        if !ending.is_empty() {
            let at = usize::try_from(chance.below(ending.len() as u64)).expect("small");
            self.cluster.agents_where(&|task| task.id == ending[at]);
        }
    }

    /// Changes the template of a service. Its waiting tasks may then preempt others again, so their slots are
    /// removed from `displaced`.
    fn update(&mut self, id: ServiceId) {
        for task in self.cluster.active(id).into_iter().filter(|task| task.node.is_none()) {
            self.displaced.remove(&(id, task.slot));
        }
        self.cluster.update(id, |spec| spec.task_template.force_update += 1);
    }

    /// Checks that a preempted task does not preempt others until it has had a node again.
    fn check_cascades(&mut self, before: &View, plan: &Plan) {
        let slot = |task: &TaskId| (before.tasks[task].service, before.tasks[task].slot);
        for change in &plan.changes {
            match change {
                Change::Preempt { task, by, .. } => {
                    assert!(
                        !self.displaced.contains(&slot(by)),
                        "{change:?}: a victim must not preempt others"
                    );
                    // A task that an update has created earlier is not the victim's replacement.
                    let (service, number) = slot(task);
                    let is_waiting =
                        |it: &std::sync::Arc<Task>| it.node.is_none() && !it.restart.displaced;
                    if !before.tasks_in(service, number).any(is_waiting) {
                        self.displaced.insert(slot(task));
                    }
                }
                Change::Assign { task, .. } => drop(self.displaced.remove(&slot(task))),
                Change::CreateTask(new) if new.node.is_some() => {
                    self.displaced.remove(&(new.service, new.slot));
                }
                _other => {}
            }
        }
    }

    fn round(&mut self) {
        let before = self.cluster.view().clone();
        let plan = self.cluster.round();
        check_victims(&before, &plan);
        check_needed(&before, self.cluster.view(), &plan);
        self.check_cascades(&before, &plan);
        check_held(&before, self.cluster.view());
    }
}

fn priority(view: &View, task: TaskId) -> Priority {
    view.services[&view.tasks[&task].service].spec.priority
}

/// The free resources of `node` once the tasks for which `ends` holds have ended. A staged task and its
/// predecessor both have a reservation, so the reservations may exceed the node's resources.
fn free(view: &View, node: NodeId, ends: impl Fn(&Task) -> bool) -> Resources {
    let mut free = whole(offer());
    let stays = |task: &Task| task.node == Some(node) && task.holds_node() && !ends(task);
    for task in view.tasks.values().filter(|task| stays(task)) {
        free.subtract(&task.template.needs());
    }
    free
}

/// Checks the victims of each preemption. The victims must have a strictly lower priority, and must all be on one
/// node. No more tasks may be stopped than needed, and no task may be stopped for a task that was itself
/// preempted.
fn check_victims(view: &View, plan: &Plan) {
    let mut victims: BTreeMap<TaskId, BTreeSet<TaskId>> = BTreeMap::new();
    // A node is listed here once for each decision that takes or frees room on it, in this plan or an earlier one.
    // The number of victims is checked only on nodes that are listed once, because on the others it also depends
    // on the other decisions.
    let mut shared: Vec<NodeId> = Vec::new();
    let kept = view.making_room.iter().filter_map(|(_, victim)| view.tasks[victim].node);
    shared.extend(kept);
    // Tasks that are already ending also make room for waiting tasks. Tasks that this plan stops count as ending.
    let ending = view.tasks.values().filter(|task| task.holds_node() && !task.is_active());
    shared.extend(ending.filter_map(|task| task.node));
    for change in &plan.changes {
        match change {
            Change::Preempt { task, by, .. } => {
                assert!(priority(view, *task) < priority(view, *by), "{change:?}");
                victims.entry(*by).or_default().insert(*task);
            }
            Change::Assign { node, .. } => shared.push(*node),
            Change::CreateTask(new) => shared.extend(new.node),
            Change::SetDesired { task, .. } | Change::Yield { task, .. } => {
                shared.extend(view.tasks[task].node);
            }
            _other => {}
        }
    }
    for (by, victims) in &victims {
        let by = &view.tasks[by];
        assert!(by.node.is_none() && !by.restart.displaced, "{by:#?}");
        let open = |task: &Task| {
            let node = task.node.and_then(|node| view.nodes.get(&node));
            node.is_some_and(|node| node.takes_tasks())
        };
        assert!(
            !view.makers_of_room(by.id).any(|task| open(task)),
            "a task must not preempt again while room is being made for it: {by:#?}"
        );
        let on: BTreeSet<_> = victims.iter().filter_map(|id| view.tasks[id].node).collect();
        assert_eq!(on.len(), 1, "{victims:?}");
        shared.extend(on);
    }
    let alone = |node: &NodeId| shared.iter().filter(|other| *other == node).count() == 1;
    for (by, victims) in victims {
        let by = &view.tasks[&by];
        let tasks: Vec<&Task> = victims.iter().map(|id| view.tasks[id].as_ref()).collect();
        let Some(node) = tasks[0].node.filter(alone) else { continue };
        let needs = &by.template.needs();
        for spared in &tasks {
            let free = free(view, node, |it| it.id != spared.id && victims.contains(&it.id));
            assert!(
                !free.covers(needs),
                "each victim must be needed, but {spared:#?} need not end for {by:#?}"
            );
        }
    }
}

/// Checks that a task preempts nothing if the task would fit without preemption. The check assumes that the ending
/// tasks are gone. It also leaves room for each of the other waiting tasks that has at least the same priority, or
/// that has victims of its own.
fn check_needed(before: &View, after: &View, plan: &Plan) {
    let by = plan.changes.iter().filter_map(|change| match change {
        Change::Preempt { by, .. } => Some(*by),
        _other => None,
    });
    for by in by.collect::<BTreeSet<_>>() {
        let task = &before.tasks[&by];
        let needs = &task.template.needs();
        let rules = &task.template.placement.constraints;
        let open = |node: &&std::sync::Arc<Node>| {
            node.takes_tasks() && rules.iter().all(|rule| rule.allows(node))
        };
        for node in before.nodes.values().filter(open) {
            let mut comes = whole(offer());
            let stays = |task: &&std::sync::Arc<Task>| {
                let before = before.tasks.get(&task.id);
                task.holds_node() && before.is_none_or(|before| before.is_active())
            };
            let staying = after.tasks_on(node.id).filter(stays);
            let before_it = after.waiting.iter().filter(|other| {
                let first = priority(after, **other) >= priority(after, by);
                **other != by && (first || after.makers_of_room(**other).next().is_some())
            });
            for other in staying.chain(before_it.map(|id| &after.tasks[id])) {
                comes.subtract(&other.template.needs());
            }
            assert!(
                !comes.covers(needs),
                "a task that fits must not preempt, but {task:#?} would fit on {node:#?}"
            );
        }
    }
}

/// The resources of `node` that remain for `task` after the waiting tasks ahead of it have taken their room. Those
/// tasks may take both the room that is free and the room that will become free. Waiting tasks are ordered by
/// priority, then victims' replacements after other tasks, then by age.
fn left_of(before: &View, after: &View, node: NodeId, task: &Task) -> Resources {
    let now = free(after, node, |_| false);
    let mut later = free(after, node, |task| !task.is_active());
    let turn = |task: &Task| {
        (Reverse(priority(after, task.id)), task.restart.displaced, task.meta.created_at, task.id)
    };
    let waits = before.waiting.iter().filter(|id| after.waiting.contains(*id));
    let first = waits.map(|id| after.tasks[id].as_ref()).filter(|other| {
        let rules = &other.template.placement.constraints;
        let allowed = rules.iter().all(|rule| rule.allows(&after.nodes[&node]));
        let comes = later.covers(&other.template.needs());
        turn(other) < turn(task) && !other.restart.displaced && allowed && comes
    });
    let claims: Vec<_> = first.map(|task| task.template.needs()).collect();
    for claim in claims {
        later.subtract(&claim);
    }
    let least = |(kind, count): (&String, &u64)| (kind.clone(), (*count).min(later.generic(kind)));
    Resources {
        generic: now.generic.iter().map(least).collect(),
        ..Resources::new(now.cpu.min(later.cpu), now.memory.min(later.memory))
    }
}

/// Checks that a waiting task gets a node as soon as its victims have ended, unless a task ahead of it needs the
/// room.
fn check_held(before: &View, after: &View) {
    for id in &before.waiting {
        let made = before.tasks.values().filter(|task| {
            task.eviction == Some(swarm_model::task::Eviction::Preempted { by: *id })
        });
        let made: Vec<_> = made.collect();
        let Some(node) = made.first().and_then(|task| task.node) else { continue };
        let all_ended = made.iter().all(|task| task.status.state.is_terminal());
        let task = after.tasks.get(id).filter(|task| task.is_active());
        let open = after.nodes.get(&node).is_some_and(|node| node.takes_tasks());
        // Free resources on that node may be reserved for another task.
        let kept = |(_, victim): &(TaskId, TaskId)| after.tasks[victim].node == Some(node);
        let open = open && !after.making_room.iter().any(kept);
        if let Some(task) = task
            && all_ended
            && open
            && made.iter().all(|victim| victim.node == Some(node))
        {
            let late = task.node.is_none()
                && left_of(before, after, node, task).covers(&task.template.needs());
            assert!(
                !late,
                "{} ({}) must not wait, because it has room on {node}: {:#?}",
                task.id, task.status.error, made
            );
        }
    }
}

proptest! {
    #![proptest_config(times(4))]

    #[test]
    fn priorities_hold_in_any_full_cluster_and_the_cluster_settles(seed: u64) {
        let mut chance = Chance(seed);
        let mut crowd = Crowd { cluster: Cluster::new(3), created: 0, displaced: BTreeSet::new() };
        for _ in 0..chance.below(50) {
            crowd.step(&mut chance);
        }
        for node in crowd.cluster.nodes.clone() {
            crowd.cluster.reach(node, Reachability::Ready);
            crowd.cluster.update_node(node, |spec| spec.availability = Availability::Active);
        }
        crowd.cluster.settle();
        let view = crowd.cluster.view();
        prop_assert!(view.making_room.is_empty());
        for id in &view.waiting {
            let task = &view.tasks[id];
            prop_assert!(!task.status.error.is_empty() && task.desired <= DesiredState::Running);
            // A task waits only if no lower-priority task could be stopped to make room for it.
            if !task.restart.displaced {
                let told = explain(view, task.service, crowd.cluster.now).expect("the service exists");
                prop_assert_eq!(told.preemption, "", "{:#?}", task);
            }
        }
    }
}
