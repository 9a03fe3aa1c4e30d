//! The rules of updates: how many slots change at a time, monitor time, failures, rollbacks, and changes of
//! leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use swarm_model::command::Op;
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::node::Reachability;
use swarm_model::plan::Change;
use swarm_model::probe::{Check, Probe};
use swarm_model::runtime::Namespace;
use swarm_model::service::ServiceSpec;
use swarm_model::share::Share;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::update::{
    FailureAction, Order, UpdateKind, UpdatePhase, UpdatePolicy, UpdateState,
};

use crate::held_back;
use crate::testing::{Cluster, OFFERED_MEMORY, program, spec, template};

/// Creates a service of `replicas` tasks with the program `ok`, and runs the cluster until nothing changes any
/// more. The update policy starts as the default, and is passed to `change` for adjustments.
pub(super) fn service(
    cluster: &mut Cluster,
    replicas: u32,
    change: fn(&mut UpdatePolicy),
) -> ServiceId {
    let mut spec = spec("web", Some(replicas), template("ok"));
    spec.update = UpdatePolicy::default();
    spec.rollback = UpdatePolicy::default();
    change(&mut spec.update);
    let web = cluster.create(spec);
    cluster.settle();
    web
}

fn run(spec: &mut ServiceSpec, name: &str) {
    let process = spec.task_template.runtime.program_mut();
    process.command = vec![name.to_owned()];
}

pub(super) fn set_program(cluster: &mut Cluster, service: ServiceId, name: &str) {
    cluster.update(service, |spec| run(spec, name));
}

pub(super) fn running_of(cluster: &Cluster, service: ServiceId, name: &str) -> usize {
    cluster.running(service).iter().filter(|task| program(task) == name).count()
}

pub(super) fn state(cluster: &Cluster, service: ServiceId) -> UpdateState {
    cluster.view().services[&service].update.clone().expect("the service has an update")
}

/// Runs the cluster until the update is no longer rolling: calls `reconcile`, lets the agents report, and advances
/// the time.
pub(super) fn until_over(cluster: &mut Cluster, service: ServiceId) -> UpdateState {
    for _ in 0..200 {
        cluster.settle_now();
        let state = state(cluster, service);
        if state.phase != UpdatePhase::Rolling {
            return state;
        }
        cluster.now =
            cluster.wake_at.expect("an active update requests a wake-up").max(cluster.now);
    }
    panic!("the update does not end: {:#?}", cluster.view().tasks.values().collect::<Vec<_>>());
}

#[test]
fn each_batch_must_prove_itself_before_the_next_one() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 6, |policy| {
        policy.parallelism = 2;
        policy.delay_ms = 1000;
    });
    let begun = cluster.now;
    set_program(&mut cluster, web, "new");
    for done in [2, 4, 6] {
        cluster.settle_now();
        assert_eq!(running_of(&cluster, web, "new"), done);
        assert_eq!(
            running_of(&cluster, web, "ok"),
            8 - done,
            "the old tasks keep running meanwhile"
        );
        cluster.now = cluster.now.after(Duration::from_millis(4999));
        cluster.settle_now();
        assert_eq!(running_of(&cluster, web, "new"), done, "the monitor time has not passed");
        cluster.now = cluster.now.after(Duration::from_millis(1));
        cluster.settle_now();
        assert_eq!(running_of(&cluster, web, "new"), done, "the delay has not passed");
        if done < 6 {
            cluster.now = cluster.now.after(Duration::from_millis(1000));
        }
    }
    let state = state(&cluster, web);
    assert_eq!((state.kind, state.phase), (UpdateKind::Update, UpdatePhase::Completed));
    assert_eq!(
        cluster.now.since(begun),
        Duration::from_secs(17),
        "there is no delay after the last slot"
    );
}

#[test]
fn failing_version_is_rolled_back_and_the_old_tasks_keep_running() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 5, |_default| {});
    let before: Vec<_> = cluster.running(web).iter().map(|task| task.id).collect();
    for bad in ["fail", "reject"] {
        set_program(&mut cluster, web, bad);
        let over = until_over(&mut cluster, web);
        assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Completed));
        assert!(over.reason.starts_with("1 of 5 tasks failed; slot 1: "), "{}", over.reason);
        cluster.settle();
        let after: Vec<_> = cluster.running(web).iter().map(|task| task.id).collect();
        assert_eq!(before, after, "{bad}");
        assert_eq!(cluster.active(web).len(), 5);
    }
}

#[test]
fn rollback_to_the_network_of_the_node_says_so() {
    let mut cluster = Cluster::new(1);
    let web = service(&mut cluster, 1, |_default| {});
    set_program(&mut cluster, web, "fail");
    assert!(!until_over(&mut cluster, web).reason.contains("network"));
    cluster.settle();
    cluster.update(web, |spec| {
        run(spec, "fail");
        spec.task_template.runtime.program_mut().namespaces.extend([Namespace::Net]);
    });
    let over = until_over(&mut cluster, web);
    assert_eq!(over.kind, UpdateKind::Rollback);
    assert!(over.reason.contains("shares the network of its node"), "{}", over.reason);
}

#[test]
fn version_that_runs_and_then_fails_replaces_no_task() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 4, |policy| policy.parallelism = 2);
    let before: Vec<_> = cluster.running(web).iter().map(|task| task.id).collect();
    set_program(&mut cluster, web, "flaky");
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Completed));
    cluster.settle();
    let after: Vec<_> = cluster.running(web).iter().map(|task| task.id).collect();
    assert_eq!(before, after);
    let tried = cluster.view().tasks_of(web).filter(|task| program(task) == "flaky");
    let slots: BTreeSet<_> = tried.map(|task| task.slot).collect();
    assert!(slots.len() <= 2, "the parallelism limits the updated slots: {slots:?}");
}

#[test]
fn ended_task_proves_nothing_while_its_post_hook_runs() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 3, |_default| {});
    let before: Vec<_> = cluster.running(web).iter().map(|task| task.id).collect();
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    let new = cluster.running(web).into_iter().find(|task| program(task) == "new");
    let new = new.expect("the first new task runs").id;
    let ended = cluster.now.after(Duration::from_secs(1));
    cluster.now = ended;
    cluster.report_hook(new);
    cluster.settle_now();
    cluster.now = ended.after(Duration::from_secs(3600));
    cluster.settle_now();
    assert_eq!(state(&cluster, web).phase, UpdatePhase::Rolling);
    assert_eq!(running_of(&cluster, web, "ok"), 3, "the old task keeps running");
    cluster.report_late(new, ObservedState::Failed, ended);
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Completed));
    cluster.settle();
    let after: Vec<_> = cluster.running(web).iter().map(|task| task.id).collect();
    assert_eq!(before, after);
}

#[test]
fn version_that_does_not_reach_running_in_time_has_failed() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 3, |policy| policy.start_timeout_ms = 60_000);
    let begun = cluster.now;
    set_program(&mut cluster, web, "slow");
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Completed));
    assert!(over.reason.contains("slot 1: not running in time"), "{}", over.reason);
    assert_eq!(cluster.now.since(begun), Duration::from_secs(60));
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "ok"), 3);
}

#[test]
fn start_timeout_leaves_room_for_the_first_probe_of_dockers_timing() {
    let mut cluster = Cluster::new(1);
    let mut template = template("ok");
    let probe = Probe::new(Check::Tcp { port: 80 });
    template.health = Some(Probe { interval_ms: 90_000, docker_timing: true, ..probe });
    let mut spec = spec("web", Some(1), template);
    (spec.update, spec.rollback) = (UpdatePolicy::default(), UpdatePolicy::default());
    spec.update.start_timeout_ms = 60_000;
    let web = cluster.create(spec);
    cluster.settle();
    let begun = cluster.now;
    set_program(&mut cluster, web, "slow");
    assert_eq!(until_over(&mut cluster, web).kind, UpdateKind::Rollback);
    assert_eq!(cluster.now.since(begun), Duration::from_secs(150));
}

#[test]
fn update_reports_no_failure_of_an_earlier_one_to_the_same_version() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 3, |policy| policy.start_timeout_ms = 1000);
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    let new = cluster.running(web).into_iter().find(|task| program(task) == "new");
    cluster.report(new.expect("the first new task runs").id, ObservedState::Failed);
    assert!(until_over(&mut cluster, web).reason.contains("slot 1: failed too early"));
    cluster.settle();
    set_program(&mut cluster, web, "new");
    cluster.round();
    cluster.now = cluster.now.after(Duration::from_secs(1));
    cluster.round();
    let over = state(&cluster, web);
    assert_eq!(
        (over.kind, &*over.reason),
        (UpdateKind::Rollback, "1 of 3 tasks failed; slot 1: not running in time",)
    );
}

#[test]
fn version_that_finds_no_node_in_time_has_failed() {
    let mut cluster = Cluster::new(2);
    let web = service(&mut cluster, 2, |_default| {});
    cluster.update(web, |spec| {
        spec.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 * 2;
    });
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Completed));
    assert!(over.reason.contains("insufficient memory"), "{}", over.reason);
    cluster.settle();
    assert_eq!((cluster.active(web).len(), cluster.running(web).len()), (2, 2));
}

#[test]
fn paused_update_changes_nothing_until_a_user_decides() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 4, |policy| {
        policy.failure_action = Some(FailureAction::Pause);
    });
    set_program(&mut cluster, web, "fail");
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Paused));
    assert_eq!(running_of(&cluster, web, "ok"), 4);
    for _ in 0..5 {
        cluster.now = cluster.wake_at.expect("a restart is pending");
        cluster.settle_now();
        let tried = cluster.view().tasks_of(web).filter(|task| program(task) == "fail");
        assert!(tried.map(|task| task.slot.to_string()).all(|slot| slot == "1"));
    }
    let same = ServiceSpec::clone(&cluster.view().services[&web].spec);
    let op = Op::UpdateService { id: web, version: None, spec: Box::new(same), steered: true };
    cluster.apply(op).expect("the same spec is accepted again");
    let again = until_over(&mut cluster, web);
    assert_eq!(again.phase, UpdatePhase::Paused, "the same slot fails again");
    assert!(again.id > over.id);
    set_program(&mut cluster, web, "better");
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Completed));
    assert_eq!(running_of(&cluster, web, "better"), 4);
}

#[test]
fn paused_update_continues_when_the_failed_task_runs_again() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 3, |policy| {
        policy.failure_action = Some(FailureAction::Pause);
    });
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    let new = cluster.running(web).into_iter().find(|task| program(task) == "new");
    cluster.report(new.expect("the first new task runs").id, ObservedState::Failed);
    assert_eq!(until_over(&mut cluster, web).phase, UpdatePhase::Paused);
    cluster.settle();
    cluster.apply(Op::PauseUpdate { id: web, paused: false }).expect("the update is paused");
    assert_eq!(until_over(&mut cluster, web).phase, UpdatePhase::Completed);
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "new"), 3);
}

#[test]
fn user_can_pause_and_resume_an_update() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 4, |policy| policy.monitor_ms = 0);
    set_program(&mut cluster, web, "new");
    cluster.round();
    cluster.apply(Op::PauseUpdate { id: web, paused: true }).expect("the service is being updated");
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "new"), 1, "the slot that had begun is finished");
    cluster.apply(Op::PauseUpdate { id: web, paused: false }).expect("the update is paused");
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "new"), 4);
}

#[test]
fn failures_within_the_ratio_do_not_stop_an_update() {
    let mut cluster = Cluster::new(1);
    let web = service(&mut cluster, 4, |policy| {
        policy.max_failure_permille = 250;
        policy.monitor_ms = 1000;
    });
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    let first = cluster.running(web).into_iter().find(|task| program(task) == "new");
    let first = first.expect("the first new task runs").id;
    cluster.report(first, ObservedState::Failed);
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Completed));
    assert_eq!(over.reason, "1 of 4 tasks failed");
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "new"), 4);
}

#[test]
fn update_that_continues_after_failures_gives_every_slot_its_turn() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 3, |policy| {
        policy.failure_action = Some(FailureAction::Continue);
    });
    set_program(&mut cluster, web, "fail");
    let over = until_over(&mut cluster, web);
    assert_eq!(over.phase, UpdatePhase::Completed);
    assert_eq!(over.reason, "3 of 3 tasks failed");
    assert_eq!(running_of(&cluster, web, "ok"), 3, "the old tasks keep running");
}

/// Runs the cluster for 400 rounds of `reconcile`. Returns how many tasks with the program `name` each slot had.
/// Checks that there are never more than `most` active tasks at once.
fn tried(cluster: &mut Cluster, web: ServiceId, name: &str, most: usize) -> Vec<usize> {
    let mut tried: BTreeMap<Slot, BTreeSet<TaskId>> = BTreeMap::new();
    for _ in 0..400 {
        let planned = !cluster.round().changes.is_empty();
        assert!(cluster.active(web).len() <= most, "{:#?}", cluster.active(web));
        assert_eq!(running_of(cluster, web, "ok"), 6, "the old tasks keep running");
        for task in cluster.view().tasks_of(web).filter(|task| program(task) == name) {
            tried.entry(task.slot).or_default().insert(task.id);
        }
        if !cluster.agents() && !planned {
            let wake = cluster.wake_at.expect("another round is due");
            cluster.now = wake.max(cluster.now.after(Duration::from_millis(1)));
        }
    }
    assert_eq!(state(cluster, web).phase, UpdatePhase::Completed);
    tried.into_values().map(|tasks| tasks.len()).collect()
}

#[test]
fn failed_slots_are_retried_within_the_parallelism_of_the_update() {
    // The first program fails at once, the second one after a while, and the third one never starts running.
    for bad in ["fail", "flaky", "slow"] {
        let mut cluster = Cluster::new(3);
        let web = service(&mut cluster, 6, |policy| {
            policy.failure_action = Some(FailureAction::Continue);
            policy.parallelism = 2;
        });
        set_program(&mut cluster, web, bad);
        let tried = tried(&mut cluster, web, bad, 8);
        let (least, most) = (tried.iter().min(), tried.iter().max());
        assert!(tried.len() == 6 && least >= Some(&10) && most <= Some(&50), "{bad}: {tried:?}");
    }
}

#[test]
fn failed_version_takes_over_slot_by_slot_once_it_runs() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 4, |policy| {
        policy.failure_action = Some(FailureAction::Continue);
    });
    set_program(&mut cluster, web, "new");
    for _ in 0..4 {
        cluster.settle_now();
        let new = cluster.running(web).into_iter().find(|task| program(task) == "new");
        let new = new.expect("one slot is updated").id;
        cluster.report(new, ObservedState::Failed);
    }
    let over = until_over(&mut cluster, web);
    assert_eq!((over.phase, &*over.reason), (UpdatePhase::Completed, "4 of 4 tasks failed"));
    let said = |task: &&Task| held_back(cluster.view(), task, cluster.now);
    let said: Vec<_> = cluster.running(web).iter().filter_map(said).collect();
    assert_eq!(said, ["the new version failed in this slot and will be tried again"; 3]);
    for done in 1..=4 {
        assert_eq!(running_of(&cluster, web, "new"), 1.min(5 - done) + done - 1, "{done}");
        cluster.now = cluster.now.after(Duration::from_secs(5));
        cluster.settle_now();
        assert!(cluster.active(web).len() <= 5);
    }
    cluster.settle();
    assert_eq!((running_of(&cluster, web, "new"), cluster.active(web).len()), (4, 4));
}

#[test]
fn version_that_found_no_node_in_time_takes_over_slot_by_slot_once_there_is_room() {
    takes_over_slot_by_slot(0, 3..=4);
}

#[test]
fn old_tasks_are_stopped_one_at_a_time_if_only_their_own_room_is_left() {
    takes_over_slot_by_slot(OFFERED_MEMORY.0 / 2, 2..=3);
}

/// Replaces three tasks that reserve `memory` with larger tasks. At first, the new tasks fit on no node, because
/// another service reserves half of the memory of each node. Once that service is removed, the number of tasks
/// with a node must stay within the range `place`.
fn takes_over_slot_by_slot(memory: u64, place: RangeInclusive<usize>) {
    let needs = |spec: &mut ServiceSpec, memory| {
        spec.task_template.resources.reservations.memory.0 = memory;
    };
    let mut cluster = Cluster::new(3);
    let mut other = spec("other", None, template("ok"));
    needs(&mut other, OFFERED_MEMORY.0 / 2);
    let other = cluster.create(other);
    let web = service(&mut cluster, 3, |policy| {
        policy.failure_action = Some(FailureAction::Continue);
    });
    if memory > 0 {
        cluster.update(web, |spec| needs(spec, memory));
        assert_eq!(until_over(&mut cluster, web).reason, "");
    }
    cluster.update(web, |spec| needs(spec, OFFERED_MEMORY.0 / 4 * 3));
    let over = until_over(&mut cluster, web);
    assert!(over.reason.starts_with("3 of 3 tasks failed"), "{}", over.reason);
    cluster.settle();
    assert_eq!((cluster.running(web).len(), cluster.active(web).len()), (3, 6));
    cluster.apply(Op::RemoveService { id: other }).expect("the service exists");
    for _ in 0..40 {
        cluster.round();
        let placed = allowed_to_run(&cluster, web);
        assert!(place.contains(&placed), "{placed} tasks have a node");
        if !cluster.agents() {
            cluster.now = cluster.wake_at.unwrap_or(cluster.now);
        }
    }
    let new = |it: &&Task| it.template.resources.reservations.memory.0 > memory;
    assert_eq!((cluster.running(web).into_iter().filter(new).count()), 3);
    assert_eq!(cluster.active(web).len(), 3);
}

/// The number of placed tasks that may run. A task that is only prepared does not count.
fn allowed_to_run(cluster: &Cluster, service: ServiceId) -> usize {
    let placed = cluster.active(service).into_iter().filter(|task| task.node.is_some());
    placed.filter(|task| task.desired == swarm_model::task_state::DesiredState::Running).count()
}

#[test]
fn stop_first_stops_the_old_task_before_the_new_one_starts() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 4, |policy| {
        policy.order = Some(Order::StopFirst);
        policy.parallelism = 2;
        policy.monitor_ms = 0;
    });
    set_program(&mut cluster, web, "new");
    for _ in 0..30 {
        let plan = cluster.round();
        let yielded = plan.changes.iter().filter(|it| matches!(it, Change::Yield { .. })).count();
        assert!(yielded <= 2, "{plan:?}");
        assert!(allowed_to_run(&cluster, web) <= 4, "never more than the number of replicas");
        assert!(cluster.running(web).len() >= 2, "at most two tasks are stopped at a time");
        cluster.agents();
    }
    assert_eq!(running_of(&cluster, web, "new"), 4);
}

#[test]
fn start_first_waits_for_room_instead_of_stopping_a_task() {
    let mut cluster = Cluster::new(2);
    let mut heavy = template("ok");
    heavy.resources.reservations.memory = OFFERED_MEMORY;
    let mut full = spec("web", Some(2), heavy);
    full.update.order = Some(Order::StartFirst);
    let web = cluster.create(full);
    cluster.settle();
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    assert_eq!(running_of(&cluster, web, "ok"), 2);
    cluster.add_node();
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "new"), 2);
}

/// The node of the first running task with the program `name`.
fn node_of(cluster: &Cluster, service: ServiceId, name: &str) -> NodeId {
    let running = cluster.running(service);
    let task =
        running.iter().find(|task| program(task) == name).expect("a task of this version runs");
    task.node.expect("the task has a node")
}

#[test]
fn node_that_is_lost_within_the_monitor_time_is_no_failure_of_the_version() {
    for reach in [Reachability::Down, Reachability::Ready] {
        let mut cluster = Cluster::new(4);
        let web = service(&mut cluster, 4, |policy| policy.parallelism = 2);
        set_program(&mut cluster, web, "new");
        for _ in 0..3 {
            cluster.settle_now();
            let lost = node_of(&cluster, web, "new");
            cluster.reach(lost, Reachability::Down);
            cluster.settle_now();
            cluster.reach(lost, reach);
            cluster.settle_now();
            assert_eq!(state(&cluster, web).phase, UpdatePhase::Rolling);
            cluster.reach(lost, Reachability::Ready);
        }
        let over = until_over(&mut cluster, web);
        assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Completed));
        assert_eq!(over.reason, "");
        assert_eq!(running_of(&cluster, web, "new"), 4);
    }
}

#[test]
fn new_leader_first_learns_how_the_new_version_is_doing() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 3, |_default| {});
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    let first = cluster.running(web).into_iter().find(|task| program(task) == "new");
    let first = first.expect("the first new task runs").id;
    let ended = cluster.now.after(Duration::from_secs(1));
    cluster.lead_anew(cluster.now.after(Duration::from_secs(6)));
    cluster.settle_now();
    assert_eq!(cluster.active(web).len(), 4, "the state of the first new task is not known yet");
    // The first task ended within its monitor time, while there was no leader to record the end.
    cluster.report_late(first, ObservedState::Failed, ended);
    cluster.settle_now();
    assert_eq!(state(&cluster, web).kind, UpdateKind::Rollback);
    let tried = cluster.view().tasks_of(web).filter(|task| program(task) == "new").count();
    assert_eq!(tried, 1);
}

#[test]
fn slot_that_is_lost_before_its_turn_continues_with_the_previous_version() {
    let mut cluster = Cluster::new(5);
    let web = service(&mut cluster, 5, |_default| {});
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    let proving = node_of(&cluster, web, "new");
    let others = cluster.running(web);
    let other = others.iter().find(|task| task.slot.to_string() == "5").expect("the last slot");
    let lost = other.node.filter(|node| *node != proving).expect("slot 5 is on another node");
    cluster.reach(lost, Reachability::Down);
    cluster.settle_now();
    assert_eq!((running_of(&cluster, web, "new"), running_of(&cluster, web, "ok")), (1, 5));
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Completed));
    assert_eq!(running_of(&cluster, web, "new"), 5);
}

#[test]
fn slot_that_is_lost_when_a_permit_is_free_has_the_first_turn() {
    let mut cluster = Cluster::new(5);
    let web = service(&mut cluster, 5, |_default| {});
    let lost = cluster.running(web).iter().find(|task| task.slot.to_string() == "4").cloned();
    let lost = lost.and_then(|task| task.node).expect("slot 4 has a running task");
    cluster.reach(lost, Reachability::Down);
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    let new: Vec<_> = cluster.running(web).into_iter().filter(|it| program(it) == "new").collect();
    assert_eq!(new.iter().map(|task| task.slot.to_string()).collect::<Vec<_>>(), ["4"]);
}

#[test]
fn lost_and_new_slots_get_the_previous_version_while_an_update_is_paused() {
    let mut cluster = Cluster::new(5);
    let web = service(&mut cluster, 3, |policy| policy.monitor_ms = 0);
    set_program(&mut cluster, web, "new");
    cluster.round();
    cluster.apply(Op::PauseUpdate { id: web, paused: true }).expect("the service is being updated");
    cluster.settle();
    assert_eq!((running_of(&cluster, web, "new"), running_of(&cluster, web, "ok")), (1, 2));
    cluster.reach(node_of(&cluster, web, "ok"), Reachability::Down);
    cluster.scale(web, 6);
    cluster.settle();
    assert_eq!((running_of(&cluster, web, "new"), running_of(&cluster, web, "ok")), (1, 5));
    let old = cluster.running(web).into_iter().find(|it| program(it) == "ok").map(|it| it.id);
    cluster.report(old.expect("an old task runs"), ObservedState::Failed);
    cluster.drain(node_of(&cluster, web, "ok"));
    cluster.settle();
    assert_eq!((running_of(&cluster, web, "new"), running_of(&cluster, web, "ok")), (1, 5));
    cluster.apply(Op::PauseUpdate { id: web, paused: false }).expect("the update is paused");
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "new"), 6);
}

#[test]
fn a_rollback_that_fails_pauses() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 3, |policy| policy.monitor_ms = 0);
    set_program(&mut cluster, web, "new");
    cluster.settle();
    // One version in the history fails, so a rollback to it fails.
    set_program(&mut cluster, web, "fail");
    cluster.apply(Op::PauseUpdate { id: web, paused: true }).expect("the service is being updated");
    cluster.update(web, |spec| {
        run(spec, "newest");
        spec.update.monitor_ms = 0;
    });
    cluster.settle();
    let history = cluster.view().histories[&web].clone();
    let bad = history.records().iter().find(|record| {
        let process = record.spec.task_template.runtime.program();
        process.command == ["fail"]
    });
    let to = Some(bad.expect("the history has the failed version").version);
    cluster
        .apply(Op::RollbackService { id: web, version: None, to })
        .expect("the history keeps this version");
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Paused));
    assert_eq!(running_of(&cluster, web, "newest"), 3);
}

#[test]
fn requested_rollback_changes_one_slot_at_a_time() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 4, |policy| policy.monitor_ms = 0);
    set_program(&mut cluster, web, "new");
    cluster.settle();
    cluster
        .apply(Op::RollbackService { id: web, version: None, to: None })
        .expect("there is an earlier version");
    cluster.round();
    assert_eq!(cluster.active(web).len(), 5, "only one slot is updated at a time");
    assert_eq!(cluster.running(web).len(), 4);
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Completed));
    assert_eq!(running_of(&cluster, web, "ok"), 4);
}

#[test]
fn first_version_that_never_ran_is_no_target_for_a_rollback() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(spec("web", Some(2), template("fail")));
    cluster.settle_now();
    set_program(&mut cluster, web, "reject");
    let over = until_over(&mut cluster, web);
    assert_eq!(over.phase, UpdatePhase::Paused);
    assert!(over.reason.contains("there is nothing to go back to"), "{}", over.reason);
}

#[test]
fn new_leader_with_another_clock_does_not_treat_an_update_as_failed() {
    for hours in [-2i64, 2] {
        let mut cluster = Cluster::new(3);
        cluster.now = cluster.now.after(Duration::from_secs(24 * 3600));
        let web = service(&mut cluster, 3, |_default| {});
        set_program(&mut cluster, web, "new");
        cluster.settle_now();
        let apart = Duration::from_secs(hours.unsigned_abs() * 3600);
        let now = if hours < 0 {
            let millis = u64::try_from(apart.as_millis()).expect("small");
            swarm_model::units::Timestamp::from_millis(cluster.now.as_millis() - millis)
        } else {
            cluster.now.after(apart)
        };
        cluster.lead_anew(now);
        let over = until_over(&mut cluster, web);
        assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Completed));
        assert_eq!(running_of(&cluster, web, "new"), 3);
    }
}

#[test]
fn update_from_before_there_were_policies_continues_slot_by_slot() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 3, |_default| {});
    let mut spec = ServiceSpec::clone(&cluster.view().services[&web].spec);
    run(&mut spec, "new");
    let op = Op::UpdateService { id: web, version: None, spec: Box::new(spec), steered: false };
    cluster.apply(op).expect("the spec is valid");
    cluster.round();
    assert_eq!(cluster.active(web).len(), 4);
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "new"), 3);
    assert_eq!(cluster.view().services[&web].update, None);
}

/// Like [`until_over`], but also returns when a canary waits to be promoted.
fn until_a_user_must_decide(cluster: &mut Cluster, service: ServiceId) -> UpdateState {
    for _ in 0..200 {
        cluster.settle_now();
        let state = state(cluster, service);
        if state.phase != UpdatePhase::Rolling || state.awaits_promotion() {
            return state;
        }
        cluster.now =
            cluster.wake_at.expect("an active update requests a wake-up").max(cluster.now);
    }
    panic!("the update does not end: {:#?}", cluster.view().tasks.values().collect::<Vec<_>>());
}

#[test]
fn other_slots_wait_for_the_canary_until_it_is_promoted() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 5, |policy| policy.canary = Some(Share::Percent(40)));
    set_program(&mut cluster, web, "new");
    assert!(until_a_user_must_decide(&mut cluster, web).awaits_promotion());
    cluster.settle();
    assert_eq!((running_of(&cluster, web, "new"), running_of(&cluster, web, "ok")), (2, 3));
    // A failure in another slot does not promote the canary. Scaling enlarges it: 40% of six slots, rounded up, is
    // three.
    let other = cluster.running(web).into_iter().find(|task| program(task) == "ok");
    let other = other.expect("another slot has a task").id;
    cluster.report(other, ObservedState::Failed);
    cluster.scale(web, 6);
    cluster.now = cluster.now.after(Duration::from_secs(60));
    cluster.settle();
    assert_eq!((running_of(&cluster, web, "new"), running_of(&cluster, web, "ok")), (3, 3));
    cluster.update(web, |spec| spec.update.canary = Some(Share::Count(4)));
    assert!(!state(&cluster, web).awaits_promotion(), "one more slot is updated");
    assert!(until_a_user_must_decide(&mut cluster, web).awaits_promotion());
    cluster.settle();
    assert_eq!((running_of(&cluster, web, "new"), running_of(&cluster, web, "ok")), (4, 2));
    cluster.apply(Op::PromoteUpdate { id: web }).expect("the canary waits");
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Completed));
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "new"), 6);
}

#[test]
fn scaling_down_to_the_canary_does_not_promote_it() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 3, |policy| policy.canary = Some(Share::Count(1)));
    set_program(&mut cluster, web, "new");
    assert!(until_a_user_must_decide(&mut cluster, web).awaits_promotion());
    cluster.scale(web, 1);
    cluster.settle();
    assert!(state(&cluster, web).awaits_promotion());
    cluster.scale(web, 3);
    cluster.settle();
    let runs = |name: &str| running_of(&cluster, web, name);
    assert_eq!((runs("new"), runs("ok")), (1, 2));
}

#[test]
fn failing_canary_is_rolled_back_and_a_successful_one_is_promoted_if_auto_promote_is_set() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 5, |policy| {
        (policy.canary, policy.auto_promote) = (Some(Share::Count(2)), true);
        policy.parallelism = 0;
    });
    set_program(&mut cluster, web, "fail");
    let over = until_a_user_must_decide(&mut cluster, web);
    assert_eq!(over.kind, UpdateKind::Rollback);
    assert!(over.reason.starts_with("2 of 5 tasks failed"), "{}", over.reason);
    until_over(&mut cluster, web);
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    assert_eq!(
        running_of(&cluster, web, "new"),
        2,
        "the other slots wait for the monitor time of the new tasks"
    );
    let over = until_a_user_must_decide(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Completed));
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "new"), 5);
}
