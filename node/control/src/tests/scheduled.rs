//! Example-based tests of scheduled jobs: due times, overlapping and missed runs, changes.

use std::time::Duration;

use swarm_model::command::Op;
use swarm_model::id::ServiceId;
use swarm_model::job::RunPhase;
use swarm_model::schedule::{CatchUp, Overlap, ScheduleSpec};
use swarm_model::service::ServiceSpec;
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;

use crate::Scope;
use crate::testing::{Cluster, job, spec, template};

pub(super) fn scheduled(
    program: &str,
    cron: &str,
    overlap: Overlap,
    catch_up: CatchUp,
) -> ServiceSpec {
    let mut spec = job("nightly", 1, 0, program);
    let time_zone = "Europe/Berlin".to_owned();
    let cron = cron.parse().expect(cron);
    spec.job.keep_runs = 100;
    spec.schedule = Some(ScheduleSpec { cron, time_zone, overlap, catch_up });
    spec
}

fn pass(cluster: &mut Cluster, span: Duration) {
    cluster.now = cluster.now.after(span);
}

fn phases(cluster: &Cluster, id: ServiceId) -> Vec<&'static str> {
    cluster.view().runs_of(id).map(|run| run.phase.word()).collect()
}

const MINUTE: Duration = Duration::from_secs(60);

/// Runs rounds at the requested wake-up times, up to `until`.
fn live(cluster: &mut Cluster, until: Timestamp) {
    loop {
        cluster.settle_now();
        match cluster.wake_at.filter(|at| *at <= until) {
            Some(at) => cluster.now = at.max(cluster.now),
            None => break,
        }
    }
    cluster.now = until;
}

#[test]
fn scheduled_job_runs_at_its_due_times_without_any_event() {
    let mut cluster = Cluster::new(2);
    let id = cluster.create(scheduled("once", "*/5 * * * *", Overlap::Skip, CatchUp::Last));
    cluster.settle_now();
    assert_eq!(cluster.view().runs_of(id).count(), 0, "no run starts when the job is created");
    let until = cluster.now.after(Duration::from_secs(3600));
    live(&mut cluster, until);
    assert_eq!(phases(&cluster, id), ["complete"; 12]);
    let dues =
        cluster.view().runs_of(id).map(|run| run.due.expect("the run has a due time").as_millis());
    assert!(dues.into_iter().all(|due| due % 300_000 == 0));
}

#[test]
fn overlapping_runs_are_skipped_allowed_or_replaced() {
    for (overlap, expect) in [
        (Overlap::Skip, ["active", "skipped", "skipped"]),
        (Overlap::Allow, ["active", "active", "active"]),
        (Overlap::Replace, ["replaced", "replaced", "active"]),
    ] {
        let mut cluster = Cluster::new(2);
        let id = cluster.create(scheduled("ok", "* * * * *", overlap, CatchUp::Last));
        let until = cluster.now.after(MINUTE * 3);
        live(&mut cluster, until);
        assert_eq!(phases(&cluster, id), expect);
        let runs = if overlap == Overlap::Allow { 3 } else { 1 };
        assert_eq!(cluster.running(id).len(), runs);
        let asked = cluster.apply(Op::StartRun { id });
        assert_eq!(asked.is_ok(), overlap != Overlap::Skip, "{asked:?}");
    }
}

#[test]
fn runs_missed_during_a_day_without_a_leader_follow_the_catch_up_rule() {
    for (catch_up, runs) in [(CatchUp::Last, 1), (CatchUp::None, 0), (CatchUp::All, 24)] {
        let mut cluster = Cluster::new(2);
        // Start two minutes after midnight, so that no run is due exactly at the end of the 24 hours.
        cluster.now = Timestamp::from_millis(1_767_222_000_000 + 120_000);
        let id = cluster.create(scheduled("once", "0 * * * *", Overlap::Skip, catch_up));
        cluster.settle_now();
        let next = cluster.now.after(MINUTE * 60 * 24);
        cluster.lead_anew(next);
        cluster.settle_now();
        assert_eq!(phases(&cluster, id), vec!["complete"; runs], "{catch_up}");
    }
}

#[test]
fn changed_schedule_catches_up_no_runs_and_a_new_version_waits_for_its_due_time() {
    let mut cluster = Cluster::new(1);
    let id = cluster.create(scheduled("once", "0 0 1 1 *", Overlap::Skip, CatchUp::All));
    cluster.settle_now();
    pass(&mut cluster, MINUTE * 30);
    cluster.update(id, |spec| {
        spec.task_template.force_update += 1;
        let schedule = spec.schedule.as_mut().expect("the job has a schedule");
        schedule.cron = "* * * * *".parse().expect("the cron expression is valid");
    });
    cluster.settle_now();
    assert_eq!(cluster.view().runs_of(id).count(), 0);
    let until = cluster.now.after(MINUTE);
    live(&mut cluster, until);
    assert_eq!(phases(&cluster, id), ["complete"]);
    cluster.update(id, |spec| spec.schedule = None);
    cluster.settle();
    assert_eq!(phases(&cluster, id).len(), 1, "removing the schedule does not start a run");
}

#[test]
fn wake_up_for_a_due_time_considers_only_that_job() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(spec("web", Some(2), template("ok")));
    let tick = cluster.create(scheduled("once", "*/5 * * * *", Overlap::Skip, CatchUp::Last));
    let mut other = scheduled("once", "*/7 * * * *", Overlap::Skip, CatchUp::Last);
    other.name = "other".parse().expect("the name is valid");
    let other = cluster.create(other);
    // Run a round over everything, as a new leader and the periodic full round do.
    cluster.scope = Scope::everything();
    cluster.settle_now();
    // The clock is at 00:16:40, so the next due times are 00:20, 00:21, 00:25 and 00:28.
    for (seconds, job) in [(200, tick), (60, other), (240, tick), (180, other)] {
        pass(&mut cluster, Duration::from_secs(seconds));
        let scope = cluster.due();
        assert!(!scope.all && !scope.services.contains(&web), "{scope:?}");
        assert_eq!(scope.services, [job].into(), "after {seconds} seconds");
        cluster.scope.merge(scope);
        cluster.settle_now();
    }
    assert_eq!(phases(&cluster, tick), ["complete"; 2]);
    assert_eq!(phases(&cluster, other), ["complete"; 2]);
}

#[test]
fn missed_runs_follow_one_another_until_a_due_run_replaces_them() {
    let mut cluster = Cluster::new(2);
    let id = cluster.create(scheduled("ok", "0 * * * *", Overlap::Replace, CatchUp::All));
    cluster.settle_now();
    let midnight = Timestamp::from_millis(1_767_222_000_000);
    let now = midnight.after(MINUTE * 30);
    cluster.lead_anew(now);
    cluster.settle_now();
    let first = cluster.run(id).number;
    assert_eq!(phases(&cluster, id), ["active"], "the other missed runs follow later");
    for task in cluster.running(id).iter().map(|task| task.id).collect::<Vec<_>>() {
        cluster.report(task, ObservedState::Complete);
    }
    cluster.settle_now();
    assert_eq!(phases(&cluster, id), ["complete", "active"]);
    // At one o'clock the newest run replaces all others.
    cluster.lead_anew(midnight.after(MINUTE * 60));
    cluster.settle_now();
    assert_eq!(
        phases(&cluster, id),
        ["complete", "active"],
        "a new leader first waits for reports, because the active run may have ended already"
    );
    pass(&mut cluster, Duration::from_secs(3));
    cluster.settle_now();
    let found = phases(&cluster, id);
    let (begin, rest) = found.split_at(2);
    assert_eq!(begin, ["complete", "replaced"]);
    assert!(rest.len() == 99 && rest[..98].iter().all(|phase| *phase == "skipped"), "{found:?}");
    assert_eq!((first, cluster.run(id).phase.clone()), (1, RunPhase::Active));
}

/// For each run, its due time in seconds after the hour, and its result.
fn story(cluster: &Cluster, id: ServiceId) -> Vec<(u64, &'static str)> {
    let runs = cluster.view().runs_of(id);
    let second = |due: Timestamp| due.as_millis() / 1000 % 3600;
    runs.map(|run| (run.due.map(second).expect("the run has a due time"), run.phase.word()))
        .collect()
}

/// Returns the due times and results of a job that is due every twenty seconds and takes three seconds. There is
/// no leader from midnight until two and a half minutes later.
fn frequent(overlap: Overlap, catch_up: CatchUp) -> Vec<(u64, &'static str)> {
    let mut cluster = Cluster::new(1);
    let midnight = Timestamp::from_millis(1_767_222_000_000);
    cluster.now = midnight.after(Duration::from_secs(1));
    let id = cluster.create(scheduled("ok", "*/20 * * * * *", overlap, catch_up));
    cluster.settle_now();
    cluster.lead_anew(midnight.after(Duration::from_secs(152)));
    for _ in 0..9 {
        cluster.settle_now();
        pass(&mut cluster, Duration::from_secs(3));
        cluster.settle_now();
        for task in cluster.running(id).iter().map(|task| task.id).collect::<Vec<_>>() {
            cluster.report(task, ObservedState::Complete);
        }
    }
    story(&cluster, id)
}

#[test]
fn newest_missed_time_runs_even_if_several_were_due_in_the_last_minute() {
    for catch_up in [CatchUp::Last, CatchUp::None] {
        let runs = frequent(Overlap::Skip, catch_up);
        assert_eq!(runs, [(140, "complete"), (160, "complete")], "{catch_up}");
    }
}

#[test]
fn all_missed_times_run_in_turn_including_those_of_the_last_minute() {
    let all = [20, 40, 60, 80, 100, 120, 140, 160].map(|due| (due, "complete"));
    assert_eq!(frequent(Overlap::Skip, CatchUp::All), all);
    let replaced = frequent(Overlap::Replace, CatchUp::All);
    assert_eq!(replaced[..2], all[..2], "a missed due time does not replace a run");
    assert_eq!(
        (replaced[2], replaced[7]),
        ((60, "replaced"), all[7]),
        "a new due time replaces the active run"
    );
}
