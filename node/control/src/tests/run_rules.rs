//! Tests of jobs that have `RunRules`.

use std::time::Duration;

use swarm_model::id::ServiceId;
use swarm_model::run_rules::{Consequence, FAILED_SLOTS, FailureRule, RunRules, TOO_MANY_FAILURES};
use swarm_model::schedule::{CatchUp, Overlap};
use swarm_model::service::ServiceSpec;
use swarm_model::task::{ExitStatus, TaskStatus};
use swarm_model::task_state::ObservedState;

use super::scheduled::scheduled;
use crate::testing::{Cluster, job};

fn started(spec: ServiceSpec, rules: RunRules) -> (Cluster, ServiceId) {
    let mut cluster = Cluster::new(2);
    let id = cluster.create(ServiceSpec { run_rules: Some(Box::new(rules)), ..spec });
    cluster.settle_now();
    (cluster, id)
}

fn pass(cluster: &mut Cluster, seconds: u64) {
    cluster.now = cluster.now.after(Duration::from_secs(seconds));
    cluster.settle_now();
}

#[test]
fn the_limit_counts_the_failures_of_all_slots_and_the_delay_doubles() {
    let (mut cluster, id) =
        started(job("a", 5, 1, "fail"), RunRules { max_failures: Some(2), ..RunRules::default() });
    for (seconds, tasks) in [(9, 1), (1, 2), (19, 2), (1, 3), (1000, 3)] {
        pass(&mut cluster, seconds);
        assert_eq!(cluster.view().tasks_of(id).count(), tasks);
    }
    assert!(cluster.run(id).phase.reason().starts_with(TOO_MANY_FAILURES));
}

#[test]
fn a_limit_for_each_slot_lets_the_others_go_on() {
    let (mut cluster, id) = started(
        job("a", 3, 1, "fail"),
        RunRules { max_slot_failures: Some(1), ..RunRules::default() },
    );
    cluster.settle();
    let run = cluster.run(id);
    assert_eq!((run.failures, run.failed.count()), (6, 3));
    assert!(run.phase.reason().starts_with(FAILED_SLOTS));
}

#[test]
fn neither_an_ignored_code_nor_a_suspension_counts() {
    let rule =
        FailureRule { consequence: Consequence::Ignore, codes: vec![7], ..FailureRule::default() };
    let mut spec = job("a", 1, 1, "ok");
    spec.job.deadline_ms = Some(60_000);
    let (mut cluster, id) = started(
        spec,
        RunRules { max_failures: Some(0), on_failure: vec![rule], ..RunRules::default() },
    );
    let (task, exit) =
        (cluster.running(id)[0].id, Some(ExitStatus { code: Some(7), ..ExitStatus::default() }));
    cluster
        .say(task, TaskStatus { exit, ..TaskStatus::new(ObservedState::Failed, cluster.now, "") });
    pass(&mut cluster, 10);
    cluster.update(id, |it| it.job.suspend = true);
    pass(&mut cluster, 100);
    assert!(cluster.active(id).is_empty());
    cluster.update(id, |it| it.job.suspend = false);
    pass(&mut cluster, 59);
    assert_eq!((cluster.running(id).len(), cluster.run(id).failures), (1, 0));
    pass(&mut cluster, 1);
    assert!(cluster.run(id).phase.reason().starts_with("its deadline"));
}

#[test]
fn a_period_counts_from_the_creation_and_a_due_run_waits_within_its_deadline() {
    let rules = RunRules { start_within_ms: Some(600_000), ..RunRules::default() };
    let (mut cluster, id) =
        started(scheduled("ok", "@every 1h30m", Overlap::Skip, CatchUp::Last), rules);
    for (minutes, ends, runs) in [
        (89, false, 0),
        (1, false, 1),
        (95, false, 1),
        (0, true, 2),
        (100, true, 2),
        (75, false, 3),
    ] {
        pass(&mut cluster, 60 * minutes);
        if ends {
            let task = cluster.running(id)[0].id;
            cluster.report(task, ObservedState::Complete);
            cluster.settle_now();
        }
        assert_eq!(cluster.view().runs_of(id).count(), runs, "{minutes}");
    }
}
