//! Updates, rollbacks and the history, command by command.

use swarm_model::autoscale::{Autoscale, ScaleStep};
use swarm_model::history::Cause;
use swarm_model::probe::{Check, Probe};
use swarm_model::share::Share;
use swarm_model::update::{Canary, UpdateKind, UpdatePhase, UpdateState};

use super::*;

const WEB: ServiceId = ServiceId::from_raw(7);

/// A cluster with service `web` (version 2) and its running task 50 (revision 4).
fn running() -> Log {
    let mut log = Log::with_cluster();
    log.apply(create(7, "web")).expect("new");
    assert_eq!(log.plan(new_task(50, 7, Version(2), Some(1))), APPLIED);
    log.apply(report(1, 50, ObservedState::Running)).expect("reported");
    log
}

fn forced(force: u64) -> Box<ServiceSpec> {
    let mut spec = spec("web", 1);
    spec.task_template.force_update = force;
    spec
}

fn update(force: u64) -> Op {
    Op::UpdateService { id: WEB, version: None, spec: forced(force), steered: true }
}

fn rollback(to: Option<u64>) -> Op {
    Op::RollbackService { id: WEB, version: None, to: to.map(Version) }
}

fn step(log: &Log, step: UpdateStep) -> Decision {
    Decision::Update { service: WEB, version: web(log).meta.version, step }
}

fn web(log: &Log) -> &swarm_model::service::Service {
    &log.machine.view().services[&WEB]
}

fn state(log: &Log) -> &UpdateState {
    web(log).update.as_ref().expect("there is an update")
}

fn because() -> String {
    "1 of 1 tasks failed".to_owned()
}

#[test]
fn new_template_starts_an_update_and_both_specs_are_kept() {
    let mut log = running();
    assert_eq!(web(&log).update, None);
    log.apply(update(1)).expect("is valid");
    let begun = state(&log).clone();
    assert_eq!((begun.kind, begun.phase), (UpdateKind::Update, UpdatePhase::Rolling));
    assert_eq!((begun.id, begun.from, begun.to), (Revision(5), Version(2), Version(5)));
    let history = &log.machine.view().histories[&WEB];
    let kept: Vec<_> = history.records().iter().map(|it| (it.version, it.proven)).collect();
    assert_eq!(kept, [(Version(2), true), (Version(5), false)]);
    assert_eq!(history.records()[1].cause, Cause::Updated);
    // A change outside the template replaces no task, so the running update continues.
    let mut scaled = forced(1);
    scaled.mode = ServiceMode::Replicated { replicas: 3 };
    log.apply(Op::UpdateService { id: WEB, version: None, spec: scaled, steered: true })
        .expect("is valid");
    assert_eq!(state(&log), &begun);
    assert_eq!(web(&log).template_version, Version(5));
}

#[test]
fn history_begins_with_the_creation_even_if_the_service_was_scaled() {
    let mut scaled = spec("web", 2);
    scaled.autoscale =
        Some(Autoscale { min: 1, max: 5, cpu_percent: 70, window_ms: 0, rules: None });
    let mut job = spec("web", 1);
    job.mode = ServiceMode::ReplicatedJob { completions: 1, max_concurrent: 0 };
    let scale = ScaleStep::Scale { replicas: 4, reason: "busy".to_owned() };
    let scale = Decision::Scale { service: WEB, version: Version(2), step: scale };
    let scale = Op::ApplyPlan { term: TERM, base: Revision(2), changes: vec![scale] };
    let runs = [Op::StopRun { id: WEB, run: None }, Op::StartRun { id: WEB }];
    for (mut spec, moves) in [(scaled, vec![scale]), (job, runs.into())] {
        let creator = Actor { node: NodeId::from_raw(1), uid: Some(7), user: None };
        let mut log = Log::with_cluster();
        log.actor = creator.clone();
        log.apply(Op::CreateService { id: WEB, spec: spec.clone() }).expect("new");
        log.actor = Actor::default();
        assert!(moves.into_iter().all(|op| log.apply(op).is_ok()));
        assert!(web(&log).meta.version > Version(2), "the version has advanced");
        spec.labels.insert("a".to_owned(), "b".to_owned());
        let changed = Op::UpdateService { id: WEB, version: None, spec, steered: true };
        log.apply(changed).expect("is valid");
        let first = &log.machine.view().histories[&WEB].records()[0];
        let second = Timestamp::from_millis(2000);
        assert_eq!((first.version, first.at, &first.by), (Version(2), second, &Some(creator)));
    }
}

#[test]
fn a_version_that_runs_without_an_update_is_proven() {
    let mut log = Log::with_cluster();
    log.apply(create(7, "web")).expect("new");
    let proven = |log: &Log| log.machine.view().is_proven(web(log));
    assert!(!proven(&log), "no task has run yet");
    let mut log = running();
    assert!(proven(&log));
    log.apply(update(1)).expect("is valid");
    assert!(!proven(&log), "the new version has not run yet");
}

#[test]
fn an_update_without_tasks_has_nothing_to_replace() {
    let mut log = Log::with_cluster();
    log.apply(create(7, "web")).expect("new");
    log.apply(update(1)).expect("is valid");
    assert_eq!(web(&log).update, None);
    assert_eq!(web(&log).template_version, Version(3));
}

#[test]
fn updates_of_programs_without_policies_have_no_progress_and_no_history() {
    let mut log = running();
    let op = Op::UpdateService { id: WEB, version: None, spec: forced(1), steered: false };
    log.apply(op).expect("is valid");
    assert_eq!(web(&log).update, None);
    assert_eq!(web(&log).template_version, Version(5));
    assert!(log.machine.view().histories.is_empty());
}

#[test]
fn known_template_gets_its_earlier_version_again() {
    let mut log = running();
    log.apply(update(1)).expect("is valid");
    log.apply(update(0)).expect("is valid");
    assert_eq!(web(&log).template_version, Version(2));
    assert_eq!((state(&log).from, state(&log).to), (Version(5), Version(2)));
    assert_eq!(state(&log).kind, UpdateKind::Update);
}

#[test]
fn failed_update_returns_to_the_template_that_ran_and_its_version() {
    let mut log = running();
    log.apply(update(1)).expect("is valid");
    log.apply(update(2)).expect("is valid");
    let failed = step(&log, UpdateStep::RollBack { reason: because() });
    assert_eq!(log.plan(failed.clone()), APPLIED);
    assert_eq!(web(&log).template_version, Version(2), "the unproven version is skipped");
    assert_eq!(*web(&log).spec, *spec("web", 1));
    let back = state(&log).clone();
    assert_eq!((back.kind, back.phase), (UpdateKind::Rollback, UpdatePhase::Rolling));
    assert_eq!((back.reason, back.from), (because(), Version(6)));
    assert_eq!(log.plan(failed), REFUSED, "the same decision twice");
    let again = step(&log, UpdateStep::RollBack { reason: because() });
    assert_eq!(log.plan(again), REFUSED, "a rollback is never rolled back");
    let done = step(&log, UpdateStep::Complete { reason: String::new() });
    assert_eq!(log.plan(done), APPLIED);
    assert_eq!(state(&log).phase, UpdatePhase::Completed);
    assert_eq!(state(&log).reason, because(), "the reason is kept");
    let newest = log.machine.view().histories[&WEB].records().last().cloned();
    let newest = newest.expect("the history has a record");
    assert_eq!((newest.cause, newest.proven), (Cause::RolledBack { to: Version(2) }, true));
}

#[test]
fn failed_update_pauses_if_there_is_no_version_to_return_to() {
    let mut log = Log::with_cluster();
    log.apply(create(7, "web")).expect("new");
    assert_eq!(log.plan(new_task(50, 7, Version(2), Some(1))), APPLIED);
    log.apply(update(1)).expect("is valid");
    let failed = step(&log, UpdateStep::RollBack { reason: because() });
    assert_eq!(log.plan(failed), APPLIED);
    assert_eq!((state(&log).kind, state(&log).phase), (UpdateKind::Update, UpdatePhase::Paused));
    assert!(state(&log).reason.contains("no version before it ever ran"), "{:?}", state(&log));
    let late = step(&log, UpdateStep::Complete { reason: String::new() });
    assert_eq!(log.plan(late), REFUSED, "the update is paused");
}

#[test]
fn number_that_a_user_set_survives_an_automatic_rollback() {
    let replicas = |count: u32, force: u64| {
        let mut spec = forced(force);
        spec.mode = ServiceMode::Replicated { replicas: count };
        Op::UpdateService { id: WEB, version: None, spec, steered: true }
    };
    let cases = [(1, 1, 1), (4, 4, 1), (1, 6, 6), (4, 6, 6)];
    for ((updated, scaled, then), again) in cases.into_iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let mut log = running();
        log.apply(replicas(updated, 1)).expect("is valid");
        log.apply(replicas(scaled, 1)).expect("is valid");
        log.apply(replicas(scaled, again)).expect("is valid");
        let back = step(&log, UpdateStep::RollBack { reason: because() });
        assert_eq!(log.plan(back), APPLIED);
        assert_eq!(web(&log).spec.task_template.force_update, 0);
        assert_eq!(web(&log).spec.mode, ServiceMode::Replicated { replicas: then });
    }
}

#[test]
fn failed_update_does_not_return_to_a_spec_whose_config_is_gone() {
    let mut log = Log::with_cluster();
    let config = ObjectId::from_raw(9);
    let name: swarm_model::name::Name = "app".parse().expect("valid");
    let data = ConfigSpec::new(name, BTreeMap::new(), vec![1].into());
    log.apply(Op::CreateConfig { id: config, spec: data }).expect("new");
    let mut with = spec("web", 1);
    let process = with.task_template.runtime.program_mut();
    process.configs.push(swarm_model::runtime::ConfigReference {
        config,
        name: "app".to_owned(),
        target: "app".to_owned(),
        uid: None,
        gid: None,
        mode: 0o444,
        version: None,
    });
    log.apply(Op::CreateService { id: WEB, spec: with }).expect("new");
    assert_eq!(log.plan(new_task(50, 7, Version(3), Some(1))), APPLIED);
    log.apply(report(1, 50, ObservedState::Running)).expect("reported");
    log.apply(update(1)).expect("is valid");
    log.apply(Op::RemoveConfig { id: config }).expect("it is not used");
    let asked = log.apply(rollback(None));
    assert!(matches!(asked, Err(Rejection::Invalid { .. })), "{asked:?}");
    let failed = step(&log, UpdateStep::RollBack { reason: because() });
    assert_eq!(log.plan(failed), APPLIED);
    assert_eq!(state(&log).phase, UpdatePhase::Paused);
    assert!(state(&log).reason.contains("config app does not exist"), "{:?}", state(&log));
}

#[test]
fn rolling_back_without_a_history_or_to_an_unknown_version_is_refused_by_name() {
    let mut log = running();
    let refused = log.apply(rollback(None)).expect_err("never updated");
    assert!(refused.to_string().contains("was never updated"), "{refused}");
    assert!(log.machine.view().histories.is_empty(), "nothing was changed");
    log.apply(update(1)).expect("is valid");
    let refused = log.apply(rollback(Some(3))).expect_err("not kept").to_string();
    assert!(refused.contains("no version 3 in its history: it keeps 2, 6"), "{refused}");
    log.apply(rollback(Some(2))).expect("is kept");
    assert_eq!(web(&log).template_version, Version(2));
    let stale = Op::RollbackService { id: WEB, version: Some(Version(1)), to: None };
    assert!(matches!(log.apply(stale), Err(Rejection::VersionConflict { .. })));
    log.apply(Op::RemoveService { id: WEB }).expect("exists");
    assert!(matches!(log.apply(rollback(None)), Err(Rejection::NotFound { .. })));
}

#[test]
fn a_canary_is_tried_waits_and_is_promoted_once() {
    let mut log = running();
    let promote = || Op::PromoteUpdate { id: WEB };
    let mut spec = forced(1);
    spec.update.canary = Some(Share::Count(1));
    let asked = Op::UpdateService { id: WEB, version: None, spec, steered: true };
    log.apply(asked).expect("is valid");
    assert_eq!((state(&log).canary, state(&log).word()), (Some(Canary::Trying), "updating"));
    let early = log.apply(promote()).expect_err("the canary is not proven yet").to_string();
    assert!(early.contains("has no update to promote: updating"), "{early}");
    let proved = step(&log, UpdateStep::Prove { promoted: false });
    assert_eq!(log.plan(proved.clone()), APPLIED);
    assert_eq!((state(&log).canary, state(&log).word()), (Some(Canary::Waiting), "canary"));
    assert_eq!(log.plan(proved), REFUSED, "the same decision twice");
    let late = step(&log, UpdateStep::Prove { promoted: true });
    assert_eq!(log.plan(late), REFUSED, "the canary is proven already");
    log.apply(Op::PauseUpdate { id: WEB, paused: true }).expect("the canary is waiting");
    assert!(
        matches!(log.apply(promote()), Err(Rejection::NoUpdate { .. })),
        "the update is paused"
    );
    log.apply(Op::PauseUpdate { id: WEB, paused: false }).expect("the update is paused");
    log.apply(promote()).expect("the canary is waiting");
    assert_eq!((state(&log).canary, state(&log).word()), (Some(Canary::Promoted), "updating"));
    assert!(
        matches!(log.apply(promote()), Err(Rejection::NoUpdate { .. })),
        "the canary is promoted already"
    );
    log.apply(rollback(None)).expect("there is an earlier version");
    assert_eq!(state(&log).canary, None, "a rollback has no canary");
}

#[test]
fn changed_canary_starts_again_until_it_is_promoted() {
    let mut log = running();
    let given = |canary: Option<u32>, auto_promote: bool| {
        let mut spec = forced(1);
        (spec.update.canary, spec.update.auto_promote) = (canary.map(Share::Count), auto_promote);
        Op::UpdateService { id: WEB, version: None, spec, steered: true }
    };
    log.apply(given(None, false)).expect("is valid");
    assert_eq!(state(&log).canary, None);
    for (canary, auto) in [(1, false), (2, false), (2, true)] {
        log.apply(given(Some(canary), auto)).expect("is valid");
        assert_eq!(state(&log).canary, Some(Canary::Trying), "{canary} {auto}");
        assert_eq!(log.plan(step(&log, UpdateStep::Prove { promoted: false })), APPLIED);
        log.apply(given(Some(canary), auto)).expect("the same update again");
        assert_eq!(state(&log).canary, Some(Canary::Waiting), "{canary} {auto}");
    }
    log.apply(given(None, false)).expect("is valid");
    assert_eq!((state(&log).canary, state(&log).word()), (None, "updating"));
    log.apply(given(Some(1), false)).expect("is valid");
    assert_eq!(log.plan(step(&log, UpdateStep::Prove { promoted: true })), APPLIED);
    log.apply(given(Some(2), false)).expect("is valid");
    assert_eq!(state(&log).canary, Some(Canary::Promoted), "the other slots are being updated");
}

#[test]
fn user_pauses_and_resumes_an_update() {
    let mut log = running();
    let pause = |paused| Op::PauseUpdate { id: WEB, paused };
    let none = log.apply(pause(true)).expect_err("there is no update").to_string();
    assert!(none.contains("has no update to pause: there was none yet"), "{none}");
    log.apply(update(1)).expect("is valid");
    assert!(
        matches!(log.apply(pause(false)), Err(Rejection::NoUpdate { .. })),
        "the update is rolling"
    );
    log.apply(pause(true)).expect("the update is rolling");
    assert_eq!((state(&log).phase, state(&log).id.0), (UpdatePhase::Paused, 6));
    log.apply(pause(false)).expect("the update is paused");
    assert_eq!((state(&log).phase, state(&log).id.0), (UpdatePhase::Rolling, 9), "a new id");
    log.apply(pause(true)).expect("the update is rolling");
    log.apply(update(1)).expect("the same spec");
    assert_eq!((state(&log).phase, state(&log).id.0), (UpdatePhase::Rolling, 11), "a new id");
}

#[test]
fn tasks_of_an_update_record_the_update_and_the_time_when_they_ran() {
    let mut log = running();
    assert_eq!((log.task(50).update, log.task(50).ran_at), (None, None));
    log.apply(update(1)).expect("is valid");
    assert_eq!(log.plan(new_task(51, 7, Version(5), Some(1))), APPLIED);
    assert_eq!((log.task(51).update, log.task(51).ran_at), (Some(Revision(5)), None));
    log.apply(report(1, 51, ObservedState::Running)).expect("reported");
    let ran_at = log.task(51).ran_at;
    assert_eq!(ran_at, Some(Timestamp::from_millis(7000)), "by the leader's clock");
    log.apply(report(1, 51, ObservedState::Failed)).expect("reported");
    assert_eq!(log.task(51).ran_at, ran_at);
}

#[test]
fn task_with_a_health_probe_records_when_it_ran_even_without_an_update() {
    let mut log = Log::with_cluster();
    let mut probed = spec("web", 1);
    probed.task_template.health = Some(Probe::new(Check::Tcp { port: 80 }));
    log.apply(Op::CreateService { id: WEB, spec: probed }).expect("a new name");
    assert_eq!(log.plan(new_task(50, 7, Version(2), Some(1))), APPLIED);
    log.apply(report(1, 50, ObservedState::Starting)).expect("reported");
    assert_eq!(log.task(50).ran_at, None);
    log.apply(report(1, 50, ObservedState::Running)).expect("reported");
    assert_eq!(log.task(50).ran_at, Some(Timestamp::from_millis(5000)));
}

#[test]
fn voluntary_changes_are_refused_when_anything_of_the_service_changed_since() {
    let mut log = running();
    log.apply(update(1)).expect("is valid");
    let voluntary = |id, slot| {
        let Decision::CreateTask(mut new) = new_task(id, 7, Version(5), Some(1)) else {
            unreachable!("`new_task` creates a task")
        };
        (new.voluntary, new.slot) = (true, Slot::Replica(slot));
        Decision::CreateTask(new)
    };
    let old = Decision::Yield { task: TaskId::from_raw(50), version: Version(4) };
    let base = Revision(log.next);
    // Both plans are based on the same view. The first plan changes the service's tasks, so the second is refused.
    let plan = |changes| Op::ApplyPlan { term: TERM, base, changes };
    let both = plan(vec![voluntary(51, 2), voluntary(52, 3)]);
    assert_eq!(log.apply(both), Ok(Done::Plan { applied: 2, refused: 0 }));
    let late = plan(vec![voluntary(53, 4), old.clone()]);
    assert_eq!(log.apply(late), Ok(Done::Plan { applied: 0, refused: 2 }));
    assert_eq!(log.plan(old.clone()), APPLIED, "decided on the newest view");
    assert_eq!(log.task(50).desired, DesiredState::Shutdown);
    assert_eq!(log.plan(old), REFUSED, "the task's version has changed");
}

#[test]
fn plan_from_before_a_change_of_the_service_does_not_continue_its_update() {
    let by_user = [
        Op::PauseUpdate { id: WEB, paused: true },
        rollback(None),
        Op::UpdateService { id: WEB, version: None, spec: spec("web", 3), steered: true },
    ];
    for op in by_user {
        let mut log = running();
        log.apply(update(1)).expect("is valid");
        let base = Revision(log.next);
        log.apply(op).expect("is valid");
        let old = Decision::Yield { task: TaskId::from_raw(50), version: Version(4) };
        let Decision::CreateTask(mut new) = new_task(51, 7, web(&log).template_version, Some(1))
        else {
            unreachable!("`new_task` creates a task")
        };
        (new.voluntary, new.slot) = (true, Slot::Replica(2));
        let changes = vec![old, Decision::CreateTask(new)];
        let late = Op::ApplyPlan { term: TERM, base, changes: changes.clone() };
        assert_eq!(log.apply(late), Ok(Done::Plan { applied: 0, refused: 2 }));
        let base = Revision(log.next);
        let anew = log.apply(Op::ApplyPlan { term: TERM, base, changes });
        assert_eq!(anew, Ok(Done::Plan { applied: 2, refused: 0 }));
    }
}
