//! Tests of users' requests to move a task to another node: which requests are recorded on the task, and which are
//! refused.

use swarm_model::command::{RELOCATIONS_MAX, Relocation};
use swarm_model::task::Eviction;

use super::*;

/// Service `web` with task 50, which runs on node 1; node 2 exists, too.
fn world() -> Log {
    let mut log = Log::with_cluster();
    log.apply(create(7, "web")).expect("new");
    log.apply(Op::AddNode(new_node(2, Role::Worker))).expect("new");
    assert_eq!(log.plan(new_task(50, 7, Version(2), Some(1))), APPLIED);
    log.apply(report(1, 50, ObservedState::Running)).expect("reported");
    log
}

fn evict(log: &mut Log, task: u128, version: u64, to: u128) -> Outcome {
    let (task, to) = (TaskId::from_raw(task), NodeId::from_raw(to));
    log.apply(Op::Evict { moves: vec![Relocation { task, version: Version(version), to }] })
}

#[test]
fn running_task_records_the_node_to_which_it_should_move() {
    let mut log = world();
    assert_eq!(evict(&mut log, 50, 5, 2), APPLIED);
    let task = log.task(50).clone();
    let at = Timestamp::from_millis(6000);
    assert_eq!(task.eviction, Some(Eviction::Rebalanced { at, to: NodeId::from_raw(2) }));
    assert!(task.is_active() && task.makes_room_for().is_none());
    assert_eq!(evict(&mut log, 50, 6, 2), APPLIED, "a move may be requested again");
    let bytes = log.machine.snapshot().expect("small");
    assert_eq!(Machine::restore(&bytes).expect("valid").view(), log.machine.view());
}

#[test]
fn tasks_that_have_changed_or_cannot_move_stay() {
    let mut log = world();
    assert_eq!(evict(&mut log, 50, 4, 2), REFUSED, "another version");
    assert_eq!(evict(&mut log, 50, 5, 1), REFUSED, "the task is on that node already");
    assert_eq!(evict(&mut log, 50, 5, 9), REFUSED, "no such node");
    assert_eq!(evict(&mut log, 51, 5, 2), REFUSED, "no such task");
    log.apply(report(1, 50, ObservedState::Failed)).expect("reported");
    let version = log.task(50).meta.version;
    assert_eq!(evict(&mut log, 50, version.0, 2), REFUSED, "the task does not run");
    assert_eq!(log.task(50).eviction, None);
}

#[test]
fn too_many_moves_at_once_are_refused() {
    let mut log = world();
    let one =
        Relocation { task: TaskId::from_raw(50), version: Version(5), to: NodeId::from_raw(2) };
    let refused = log.apply(Op::Evict { moves: vec![one; RELOCATIONS_MAX + 1] });
    assert!(matches!(refused, Err(Rejection::Invalid { .. })), "{refused:?}");
    assert_eq!(log.task(50).eviction, None);
}

#[test]
fn tasks_of_jobs_stay_where_they_are() {
    let mut log = world();
    let id = ServiceId::from_raw(8);
    let mut batch = spec("batch", 1);
    batch.mode = ServiceMode::ReplicatedJob { completions: 1, max_concurrent: 0 };
    log.apply(Op::CreateService { id, spec: batch }).expect("new");
    let version = log.machine.view().services[&id].template_version;
    let Decision::CreateTask(new) = new_task(51, 8, version, Some(1)) else {
        unreachable!("`new_task` creates a task")
    };
    let slot = Slot::Job { run: 1, index: 1 };
    assert_eq!(log.plan(Decision::CreateTask(Box::new(NewTask { slot, ..*new }))), APPLIED);
    log.apply(report(1, 51, ObservedState::Running)).expect("reported");
    let version = log.task(51).meta.version;
    assert_eq!(evict(&mut log, 51, version.0, 2), REFUSED);
}
