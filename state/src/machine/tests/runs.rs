//! Tests of which runs of a job are kept, and which due times of its schedule start a run.

use swarm_model::job::RunPhase;
use swarm_model::schedule::{CatchUp, Overlap, ScheduleSpec};

use super::jobs::{JOB, created, end, in_slot, job, run};
use super::*;
use crate::machine::due::ACTIVE_RUNS_MAX;

/// A log with a scheduled job at version 2. `runs` is the number of due times that are handled, one for each
/// minute.
fn scheduled(overlap: Overlap, keep_runs: u32, runs: u64) -> Log {
    let mut log = Log::with_cluster();
    let mut spec = job(1, 0);
    spec.job.keep_runs = keep_runs;
    spec.schedule = Some(ScheduleSpec {
        cron: "* * * * *".parse().expect("a valid schedule"),
        time_zone: "UTC".to_owned(),
        overlap,
        catch_up: CatchUp::All,
    });
    log.apply(Op::CreateService { id: JOB, spec }).expect("new");
    (1..=runs).for_each(|minute| assert_eq!(fire(&mut log, &[minute]), APPLIED));
    log
}

fn cursor(log: &Log) -> Timestamp {
    log.machine.view().services[&JOB].schedule.expect("the job has a schedule").cursor
}

fn at(minute: u64) -> Timestamp {
    Timestamp::from_millis(60_000 * minute)
}

/// Handles the due times at these minutes.
fn fire(log: &mut Log, minutes: &[u64]) -> Outcome {
    let due: Vec<Timestamp> = minutes.iter().copied().map(at).collect();
    let (cursor_was, last) = (cursor(log), due.last().copied());
    let cursor = last.unwrap_or(cursor_was);
    log.plan(Decision::Fire { service: JOB, cursor_was, cursor, due })
}

fn numbers(log: &Log) -> Vec<u64> {
    log.machine.view().runs_of(JOB).map(|run| run.number).collect()
}

/// Lets the only task of a run succeed.
fn complete(log: &mut Log, run: u64) {
    let task = 100 + u128::from(run);
    assert_eq!(log.plan(in_slot(task, run, 1)), APPLIED);
    end(log, task, ObservedState::Complete);
}

#[test]
fn number_of_overlapping_runs_is_limited() {
    let mut log = scheduled(Overlap::Allow, 10, 0);
    assert_eq!(fire(&mut log, &(1..=100).collect::<Vec<_>>()), APPLIED);
    assert_eq!(fire(&mut log, &(101..=120).collect::<Vec<_>>()), APPLIED);
    let active = |log: &Log| log.machine.view().runs_of(JOB).filter(|it| it.is_active()).count();
    assert_eq!(active(&log), ACTIVE_RUNS_MAX);
    let refused = log.apply(Op::StartRun { id: JOB }).expect_err("the limit is reached");
    assert!(refused.to_string().contains("run 1 of batch is still active"), "{refused}");
    log.apply(Op::StopRun { id: JOB, run: Some(1) }).expect("the run is active");
    log.apply(Op::StartRun { id: JOB }).expect("below the limit again");
    assert_eq!(active(&log), ACTIVE_RUNS_MAX);
}

#[test]
fn too_many_due_times_in_one_plan_are_refused() {
    let mut log = scheduled(Overlap::Skip, 10, 0);
    assert_eq!(fire(&mut log, &(1..=101).collect::<Vec<_>>()), REFUSED);
    assert_eq!(cursor(&log), Timestamp::from_millis(2000));
}

#[test]
fn runs_that_ended_last_are_kept_whenever_they_started() {
    let mut log = scheduled(Overlap::Allow, 2, 4);
    [2, 3, 1].into_iter().for_each(|run| complete(&mut log, run));
    assert_eq!(numbers(&log), [1, 3, 4], "run 1 ended last");
    complete(&mut log, 4);
    assert_eq!(numbers(&log), [1, 4]);
}

#[test]
fn run_numbers_are_unique_even_if_the_newest_run_ended_first() {
    let mut log = scheduled(Overlap::Allow, 1, 3);
    [3, 2, 1].into_iter().for_each(|run| complete(&mut log, run));
    assert_eq!(numbers(&log), [1, 3], "run 1 ended last, and run 3 is the newest");
    log.apply(Op::StartRun { id: JOB }).expect("runs may overlap");
    assert_eq!(run(&log).number, 4);
    complete(&mut log, 4);
    assert_eq!(numbers(&log), [4]);
}

#[test]
fn number_of_kept_runs_follows_the_setting_when_it_is_lowered() {
    let mut log = created(1, 0);
    for run in 1..=11 {
        complete(&mut log, run);
        log.apply(Op::StartRun { id: JOB }).expect("no run is active");
    }
    assert_eq!(numbers(&log), (2..=12).collect::<Vec<_>>(), "ten ended runs and an active one");
    let mut spec = job(1, 0);
    spec.job.keep_runs = 3;
    log.apply(Op::UpdateService { id: JOB, version: None, spec, steered: true }).expect("valid");
    assert_eq!(numbers(&log), [9, 10, 11, 12]);
    complete(&mut log, 12);
    assert_eq!(numbers(&log), [10, 11, 12]);
}

#[test]
fn due_time_with_a_run_starts_no_other_run_after_the_clock_went_back() {
    let mut log = scheduled(Overlap::Allow, 10, 3);
    let cursor_was = cursor(&log);
    let back = Decision::Fire { service: JOB, cursor_was, cursor: at(1), due: Vec::new() };
    assert_eq!(log.plan(back), APPLIED);
    assert_eq!(fire(&mut log, &[2, 3]), APPLIED);
    assert_eq!((numbers(&log), cursor(&log)), (vec![1, 2, 3], at(3)));
    let schedule = "schedule";
    let said = log.events.iter().any(|event| event.attributes.contains_key(schedule));
    assert!(said, "the event makes the leader look at the job again");
    assert_eq!(fire(&mut log, &[4]), APPLIED);
    assert_eq!(numbers(&log), [1, 2, 3, 4]);
}

#[test]
fn changed_schedule_never_returns_to_times_that_were_handled() {
    let mut log = scheduled(Overlap::Allow, 10, 3);
    let mut spec = job(1, 0);
    let schedule = log.machine.view().services[&JOB].spec.schedule.clone();
    spec.schedule = schedule.map(|schedule| ScheduleSpec {
        cron: "*/1 * * * *".parse().expect("a valid schedule"),
        ..schedule
    });
    // The command's time is only a few seconds after the epoch, but the due times up to minute 3 have been
    // handled, so the cursor must stay at minute 3.
    log.apply(Op::UpdateService { id: JOB, version: None, spec, steered: true }).expect("valid");
    assert_eq!(cursor(&log), at(3));
}

#[test]
fn only_the_newest_due_time_starts_a_run_if_runs_replace_each_other() {
    let mut log = scheduled(Overlap::Replace, 10, 1);
    assert_eq!(fire(&mut log, &[2, 3, 4]), APPLIED);
    let phases: Vec<_> = log.machine.view().runs_of(JOB).map(|run| run.phase.word()).collect();
    assert_eq!(phases, ["replaced", "skipped", "skipped", "active"]);
    assert_eq!(run(&log).due, Some(at(4)));
}

#[test]
fn template_is_proven_only_if_all_tasks_of_a_run_have_it() {
    let mut log = scheduled(Overlap::Skip, 10, 1);
    let update = |log: &mut Log, force: u64| {
        let mut spec = ServiceSpec::clone(&log.machine.view().services[&JOB].spec);
        spec.task_template.force_update = force;
        let op = Op::UpdateService { id: JOB, version: None, spec: spec.into(), steered: true };
        log.apply(op).expect("valid");
    };
    let proven = |log: &Log| -> Vec<bool> {
        log.machine.view().histories[&JOB].records().iter().map(|record| record.proven).collect()
    };
    update(&mut log, 1);
    let Decision::CreateTask(mut new) = in_slot(50, 1, 1) else { unreachable!("a new task") };
    new.template_version = log.machine.view().services[&JOB].template_version;
    assert_eq!(log.plan(Decision::CreateTask(new)), APPLIED);
    end(&mut log, 50, ObservedState::Complete);
    assert_eq!(run(&log).phase, RunPhase::Complete);
    assert_eq!(
        proven(&log),
        [false, false],
        "a run with tasks of two templates proves neither of them"
    );
    update(&mut log, 2);
    assert_eq!(proven(&log), [false, false, false]);
}
