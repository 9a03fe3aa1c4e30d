//! Example-based tests of jobs: concurrent tasks, retries, ends of runs, lost nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_model::anchor::JOB_DELAY;
use swarm_model::command::Op;
use swarm_model::id::ServiceId;
use swarm_model::job::RunPhase;
use swarm_model::node::Reachability;
use swarm_model::restart::RestartCondition;
use swarm_model::service::ServiceMode;
use swarm_model::slot::Slot;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::Bytes;

use crate::testing::{Cluster, OFFERED_MEMORY, job};
use crate::{Outlook, outlook};

fn failed(cluster: &Cluster, id: ServiceId) -> String {
    match &cluster.run(id).phase {
        RunPhase::Failed { reason } => reason.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn job_has_the_requested_successes_and_never_more_concurrent_tasks_than_allowed() {
    let mut cluster = Cluster::new(3);
    let id = cluster.create(job("batch", 20, 3, "once"));
    for _ in 0..500 {
        cluster.round();
        let slots: BTreeSet<Slot> = cluster.active(id).iter().map(|task| task.slot).collect();
        assert!(slots.len() <= 3, "{slots:?}");
        if !cluster.agents() {
            break;
        }
    }
    let run = cluster.run(id);
    assert_eq!((run.phase.clone(), run.succeeded.count()), (RunPhase::Complete, 20));
    let ended = cluster.view().tasks_of(id).map(|task| task.status.state);
    assert_eq!(ended.collect::<Vec<_>>(), [ObservedState::Complete; 20]);
    assert_eq!(cluster.plan().changes, [], "a complete run needs no change");
}

#[test]
fn number_of_kept_tasks_is_limited_for_large_jobs() {
    let mut cluster = Cluster::new(2);
    let id = cluster.create(job("batch", 1500, 50, "once"));
    cluster.settle();
    assert_eq!(cluster.run(id).phase, RunPhase::Complete);
    assert!(cluster.view().tasks_of(id).count() <= 200, "{}", cluster.view().tasks_of(id).count());
}

#[test]
fn job_without_room_creates_a_limited_number_of_waiting_tasks() {
    let mut cluster = Cluster::new(1);
    let mut spec = job("batch", 100_000, 0, "once");
    spec.task_template.resources.reservations.memory.0 = 512;
    let id = cluster.create(spec);
    cluster.settle_now_for(20);
    let waiting = cluster.active(id).iter().filter(|task| task.node.is_none()).count();
    assert!((1..=256).contains(&waiting), "{waiting}");
}

#[test]
fn failed_tasks_are_retried_with_growing_delays_until_they_succeed() {
    let mut cluster = Cluster::new(2);
    let id = cluster.create(job("batch", 2, 0, "stubborn"));
    let began = cluster.now;
    cluster.settle();
    let run = cluster.run(id);
    assert_eq!((run.phase.clone(), run.failures), (RunPhase::Complete, 4));
    assert!(cluster.now.since(began) >= Duration::from_millis(80), "the second retry waits");
}

#[test]
fn run_fails_and_its_other_tasks_stop_when_a_slot_has_used_its_attempts() {
    let mut cluster = Cluster::new(2);
    let mut spec = job("batch", 5, 0, "ok");
    spec.task_template.restart_policy.max_attempts = Some(1);
    let id = cluster.create(spec);
    cluster.settle();
    assert_eq!(cluster.running(id).len(), 5);
    for _ in 0..2 {
        let third = |task: &&&swarm_model::task::Task| task.slot == Slot::Job { run: 1, index: 3 };
        let task = cluster.active(id).iter().find(third).expect("is active").id;
        cluster.report(task, ObservedState::Failed);
        cluster.settle_now();
    }
    let reason = failed(&cluster, id);
    assert!(reason.contains("task run1.3") && reason.contains("used up"), "{reason}");
    cluster.settle();
    assert_eq!(cluster.active(id).len(), 0);
    assert_eq!(cluster.run(id).succeeded.count(), 0, "a stopped task did not succeed");
}

#[test]
fn first_failure_ends_the_run_if_there_are_no_restarts() {
    let mut cluster = Cluster::new(1);
    let mut spec = job("batch", 3, 1, "fail");
    spec.task_template.restart_policy.condition = RestartCondition::None;
    let id = cluster.create(spec);
    cluster.settle();
    assert!(failed(&cluster, id).contains("restart condition none"));
    assert_eq!(cluster.run(id).failures, 1);
}

#[test]
fn deadline_ends_a_run_under_any_leader() {
    let mut cluster = Cluster::new(1);
    let mut spec = job("batch", 2, 0, "ok");
    spec.job.deadline_ms = Some(5000);
    let id = cluster.create(spec);
    cluster.settle_now();
    assert_eq!(cluster.wake_at, Some(cluster.now.after(Duration::from_secs(5))));
    cluster.lead_anew(cluster.now.after(Duration::from_millis(4999)));
    cluster.settle_now();
    assert!(cluster.run(id).is_active());
    cluster.settle();
    assert!(
        failed(&cluster, id).contains("deadline has passed, and 2 of 2"),
        "{}",
        failed(&cluster, id)
    );
    assert_eq!(cluster.active(id).len(), 0);
}

#[test]
fn reason_of_a_run_that_could_start_nothing_until_its_deadline_is_kept() {
    let mut cluster = Cluster::new(1);
    let mut spec = job("hang", 1, 0, "ok");
    spec.job.deadline_ms = Some(5000);
    let id = cluster.create(spec);
    cluster.settle_now();
    cluster.apply(Op::StopRun { id, run: None }).expect("the run is active");
    cluster.apply(Op::StartRun { id }).expect("no run is active");
    // The program of the stopped run ignores the stop signal.
    cluster.round();
    cluster.now = cluster.now.after(Duration::from_secs(5));
    cluster.lead_anew(cluster.now);
    cluster.round();
    assert!(cluster.run(id).is_active(), "a new leader first waits for the nodes' reports");
    cluster.now = cluster.now.after(Duration::from_secs(3));
    cluster.round();
    let said = "its deadline has passed, and 1 of 1 tasks have not succeeded: it waited for the end of \
        hang.run1.1 on n0, \
        from earlier runs";
    assert_eq!(failed(&cluster, id), said);
}

#[test]
fn reason_of_a_run_that_found_no_node_until_its_deadline_is_kept() {
    let mut cluster = Cluster::new(1);
    let mut spec = job("large", 1, 0, "ok");
    spec.job.deadline_ms = Some(5000);
    spec.task_template.resources.reservations.memory = Bytes(OFFERED_MEMORY.0 + 1);
    let id = cluster.create(spec);
    cluster.settle();
    let said = failed(&cluster, id);
    assert!(
        said.starts_with(
            "its deadline has passed, and 1 of 1 tasks have not succeeded: task run1.1: "
        ),
        "{said}"
    );
    assert!(said.contains("memory"), "{said}");
}

#[test]
fn new_version_starts_a_run_that_waits_for_the_end_of_the_previous_one() {
    let mut cluster = Cluster::new(2);
    let id = cluster.create(job("batch", 2, 0, "ok"));
    cluster.settle();
    cluster.update(id, |spec| spec.task_template = crate::testing::template("once"));
    cluster.round();
    let runs = |cluster: &Cluster| -> BTreeSet<Option<u64>> {
        cluster.view().tasks_of(id).map(|task| task.slot.run()).collect()
    };
    assert_eq!(runs(&cluster), BTreeSet::from([Some(1)]), "the old tasks are still ending");
    cluster.settle();
    let phases = cluster.view().runs_of(id).map(|run| run.phase.clone());
    assert_eq!(phases.collect::<Vec<_>>(), [RunPhase::Replaced, RunPhase::Complete]);
    let service = &cluster.view().services[&id];
    assert_eq!(service.update, None, "no update begins");
    // Changes to `completions` and `max_concurrent` take effect with the next run.
    cluster.update(id, |spec| {
        spec.mode = ServiceMode::ReplicatedJob { completions: 7, max_concurrent: 0 };
    });
    cluster.settle();
    assert_eq!(cluster.run(id).number, 2);
    cluster.apply(Op::StartRun { id }).expect("no run is active");
    cluster.settle();
    let run = cluster.run(id);
    assert_eq!((run.number, run.succeeded.count()), (3, 7));
}

#[test]
fn limited_number_of_runs_is_kept_and_their_tasks_are_removed_with_them() {
    let mut cluster = Cluster::new(1);
    let mut spec = job("batch", 2, 0, "once");
    spec.job.keep_runs = 3;
    let id = cluster.create(spec);
    cluster.settle();
    for _ in 0..5 {
        cluster.apply(Op::StartRun { id }).expect("no run is active");
        cluster.settle();
    }
    let numbers: Vec<_> = cluster.view().runs_of(id).map(|run| run.number).collect();
    assert_eq!(numbers, [4, 5, 6]);
    let runs: BTreeSet<_> = cluster.view().tasks_of(id).filter_map(|it| it.slot.run()).collect();
    assert_eq!(runs, BTreeSet::from([4, 5, 6]));
}

#[test]
fn new_run_also_waits_for_tasks_of_a_removed_run() {
    let mut cluster = Cluster::new(2);
    let mut spec = job("batch", 1, 0, "ok");
    spec.job.keep_runs = 1;
    let id = cluster.create(spec);
    cluster.settle();
    for _ in 0..2 {
        cluster.update(id, |spec| spec.task_template.force_update += 1);
        // The end of the first run's task is not reported.
        (0..3).for_each(|_| drop(cluster.round()));
        assert_eq!(cluster.view().tasks_of(id).count(), 1, "the old task is stopped first");
    }
    assert!(cluster.view().runs_of(id).all(|run| run.number > 1), "the first run is forgotten");
    cluster.settle();
    let runs: Vec<_> = cluster.active(id).iter().map(|task| task.slot.run()).collect();
    assert_eq!(runs, [Some(3)]);
}

#[test]
fn slot_whose_task_was_lost_with_its_node_counts_once_even_if_both_tasks_succeed() {
    let mut cluster = Cluster::new(2);
    let id = cluster.create(job("batch", 1, 0, "ok"));
    cluster.settle();
    let first = cluster.active(id)[0].id;
    let node = cluster.active(id)[0].node.expect("is placed");
    cluster.reach(node, Reachability::Down);
    cluster.now = cluster.now.after(JOB_DELAY);
    cluster.settle_now();
    let second = cluster.running(id)[0].id;
    assert_ne!(first, second);
    cluster.reach(node, Reachability::Ready);
    cluster.report(first, ObservedState::Complete);
    assert_eq!(cluster.run(id).phase, RunPhase::Complete);
    cluster.report(second, ObservedState::Complete);
    cluster.settle();
    assert_eq!(cluster.run(id).succeeded.count(), 1);
    assert_eq!(cluster.run(id).failures, 0);
}

#[test]
fn drain_lets_a_jobs_task_finish_and_starts_no_second_one_beside_it() {
    let mut cluster = Cluster::new(2);
    let id = cluster.create(job("batch", 1, 0, "ok"));
    cluster.settle();
    let node = cluster.active(id)[0].node.expect("is placed");
    cluster.drain(node);
    cluster.settle();
    assert_eq!(cluster.running_on(id, node), 1, "the task keeps running");
    let deadline = Some(cluster.now.after(Duration::from_secs(9)));
    cluster.drain_by(node, deadline, |_| {});
    cluster.settle();
    assert_eq!(cluster.running_on(id, node), 0, "the deadline has passed");
    assert_eq!(cluster.running(id).len(), 1, "the task starts on another node");
}

#[test]
fn task_that_a_drain_stops_is_replaced_only_after_its_end() {
    let mut cluster = Cluster::new(2);
    let id = cluster.create(job("batch", 1, 0, "ok"));
    cluster.settle();
    let node = cluster.active(id)[0].node.expect("is placed");
    cluster.drain(node);
    cluster.drain_by(node, Some(cluster.now), |_| {});
    for _ in 0..3 {
        cluster.round();
        assert_eq!(
            cluster.view().tasks_of(id).count(),
            1,
            "the end of the task was not reported yet"
        );
    }
    assert_eq!(cluster.active(id).len(), 0);
    cluster.settle_now();
    assert_eq!((cluster.running(id).len(), cluster.running_on(id, node)), (1, 0));
}

#[test]
fn successful_task_of_a_job_is_done_under_every_restart_policy() {
    let mut cluster = Cluster::new(1);
    let mut spec = job("batch", 2, 0, "ok");
    spec.task_template.restart_policy.condition = RestartCondition::Any;
    let id = cluster.create(spec);
    cluster.settle();
    let done = cluster.active(id)[0].id;
    cluster.report(done, ObservedState::Complete);
    let view = cluster.view();
    assert_eq!(outlook(view, &view.tasks[&done], cluster.now), Outlook::Done);
    cluster.settle_now();
    assert_eq!(cluster.running(id).len(), 1);
}

#[test]
fn global_job_runs_once_on_each_node_that_was_suitable_at_its_start() {
    let mut cluster = Cluster::new(4);
    let mut spec = job("agent", 1, 0, "once");
    spec.mode = ServiceMode::GlobalJob {};
    spec.task_template.placement.constraints.extend("node.labels.zone==z1".parse().ok());
    let down = cluster.nodes[3];
    cluster.reach(down, Reachability::Down);
    let id = cluster.create(spec);
    cluster.settle();
    let run = cluster.run(id);
    assert_eq!(
        (run.phase.clone(), run.nodes.clone()),
        (RunPhase::Complete, vec![cluster.nodes[1]])
    );
    cluster.reach(down, Reachability::Ready);
    cluster.settle();
    assert_eq!(cluster.view().tasks_of(id).count(), 1, "the node is not part of this run");
    cluster.apply(Op::StartRun { id }).expect("no run is active");
    cluster.settle();
    assert_eq!(cluster.run(id).succeeded.count(), 2);
}

#[test]
fn global_job_waits_for_an_unreachable_node_and_skips_a_removed_one() {
    let mut cluster = Cluster::new(3);
    let mut spec = job("agent", 1, 0, "once");
    spec.mode = ServiceMode::GlobalJob {};
    let id = cluster.create(spec);
    cluster.round();
    let silent = cluster.nodes[2];
    cluster.reach(silent, Reachability::Down);
    cluster.settle_now();
    assert!(cluster.run(id).is_active());
    assert_eq!(cluster.run(id).succeeded.count(), 2);
    cluster.apply(Op::RemoveNode { id: silent, force: true }).expect("is a worker");
    cluster.settle();
    let run = cluster.run(id);
    assert_eq!((run.phase.clone(), run.succeeded.count()), (RunPhase::Complete, 2));
}

#[test]
fn a_global_job_gives_up_a_node_that_takes_no_task_unless_it_has_a_deadline() {
    for (why, deadline) in
        [("drained", None), ("unreachable", None), ("drained", Some(JOB_DELAY * 2))]
    {
        let mut cluster = Cluster::new(3);
        let mut spec = job("agent", 1, 0, "once");
        spec.mode = ServiceMode::GlobalJob {};
        spec.job.deadline_ms = deadline.map(|it: Duration| it.as_secs() * 1000);
        let id = cluster.create(spec);
        cluster.round();
        let (node, begun) = (cluster.nodes[2], cluster.now);
        match why {
            "drained" => cluster.drain(node),
            _ => cluster.reach(node, Reachability::Down),
        }
        cluster.settle_now();
        assert!(cluster.run(id).is_active(), "the node may return");
        cluster.settle();
        let waited = cluster.run(id).ended_at.map(|at| at.since(begun));
        assert_eq!(waited, deadline.or(Some(JOB_DELAY)), "{why}");
        let reason = failed(&cluster, id);
        assert_eq!(reason.ends_with(&format!(": n2 is {why}")), deadline.is_none(), "{reason}");
        cluster.apply(Op::StartRun { id }).expect("no run is active");
        cluster.settle();
        assert_eq!((&cluster.run(id).phase, cluster.run(id).completions), (&RunPhase::Complete, 2));
    }
}

#[test]
fn a_global_job_whose_nodes_were_all_removed_has_failed() {
    let mut cluster = Cluster::new(2);
    let mut spec = job("agent", 1, 0, "ok");
    spec.mode = ServiceMode::GlobalJob {};
    spec.task_template.placement.constraints.extend("node.labels.zone==z1".parse().ok());
    let id = cluster.create(spec);
    cluster.settle();
    for node in cluster.run(id).nodes.clone() {
        cluster.apply(Op::RemoveNode { id: node, force: true }).expect("is a worker");
    }
    cluster.settle();
    assert!(
        failed(&cluster, id).contains("all its nodes were removed"),
        "{}",
        failed(&cluster, id)
    );
    assert_eq!(cluster.active(id).len(), 0);
}

#[test]
fn a_global_job_that_fits_nowhere_has_failed() {
    let mut cluster = Cluster::new(2);
    let mut spec = job("agent", 1, 0, "once");
    spec.mode = ServiceMode::GlobalJob {};
    spec.task_template.placement.constraints.extend("node.labels.zone==z7".parse().ok());
    let id = cluster.create(spec);
    assert!(failed(&cluster, id).contains("no node fitted"));
}

#[test]
fn a_stopped_run_ends_its_tasks() {
    let mut cluster = Cluster::new(2);
    let id = cluster.create(job("batch", 3, 0, "ok"));
    cluster.settle();
    cluster.apply(Op::StopRun { id, run: None }).expect("a run is active");
    cluster.settle();
    assert_eq!(cluster.run(id).phase, RunPhase::Stopped);
    let tasks = cluster.view().tasks_of(id);
    assert!(tasks.into_iter().all(|task| task.desired == DesiredState::Shutdown));
}
