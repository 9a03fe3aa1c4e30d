//! Tests how the state machine applies the autoscaler's decisions, and how many tasks a service has after updates
//! and rollbacks.

use swarm_model::autoscale::{Autoscale, ScaleState, ScaleStep};
use swarm_model::service::Service;

use super::*;

const WEB: ServiceId = ServiceId::from_raw(7);

/// A service with `replicas` tasks that scales between one and `max`. Each value of `force` gives a different
/// template.
fn scaled(replicas: u32, max: u32, force: u64) -> Box<ServiceSpec> {
    let mut spec = spec("web", replicas);
    spec.autoscale =
        Some(Autoscale { min: 1, max, cpu_percent: 70, window_ms: 60_000, rules: None });
    spec.task_template.force_update = force;
    spec
}

fn with(declared: Box<ServiceSpec>) -> Log {
    let mut log = Log::with_cluster();
    log.apply(Op::CreateService { id: WEB, spec: declared }).expect("new name");
    log
}

fn web(log: &Log) -> &Service {
    &log.machine.view().services[&WEB]
}

fn replicas(log: &Log) -> u32 {
    match web(log).spec.mode {
        ServiceMode::Replicated { replicas } => replicas,
        other => panic!("{other:?}"),
    }
}

fn to(replicas: u32) -> ScaleStep {
    ScaleStep::Scale { replicas, reason: "busy".to_owned() }
}

fn at(version: Version, step: ScaleStep) -> Decision {
    Decision::Scale { service: WEB, version, step }
}

fn step(log: &mut Log, step: ScaleStep) -> Outcome {
    let version = web(log).meta.version;
    log.plan(at(version, step))
}

fn update(log: &mut Log, spec: Box<ServiceSpec>) {
    let op = Op::UpdateService { id: WEB, version: None, spec, steered: true };
    log.apply(op).expect("is valid");
}

#[test]
fn service_is_scaled_within_its_limits_and_only_at_its_newest_version() {
    let mut log = with(scaled(2, 5, 0));
    let first = web(&log).meta.version;
    for outside in [0, 2, 6] {
        assert_eq!(step(&mut log, to(outside)), REFUSED, "{outside}");
    }
    assert_eq!(step(&mut log, to(4)), APPLIED);
    assert_eq!(replicas(&log), 4);
    let said = log.events.last().expect("there is an event");
    let said = ["replicas", "reason"].map(|key| said.attributes[key].as_str());
    assert_eq!(said, ["4", "busy"]);
    assert_eq!(log.plan(at(first, to(3))), REFUSED, "decided on the previous version");
    assert!(log.machine.view().histories.is_empty(), "no user changed the spec");
}

#[test]
fn measurement_is_recorded_and_conflicts_with_no_other_change() {
    let mut log = with(scaled(4, 5, 0));
    let (version, told) = (web(&log).meta.version, log.events.len());
    assert_eq!(step(&mut log, ScaleStep::Low { most: 2 }), APPLIED);
    let since = web(&log).scaling.as_ref().and_then(|state| state.low_since);
    for (seen, most) in [(3, 3), (1, 3)] {
        assert_eq!(step(&mut log, ScaleStep::Low { most: seen }), APPLIED);
        let state = web(&log).scaling.clone().expect("it is recorded");
        assert_eq!((state.low_since, state.low_most), (since, most));
    }
    assert!(since.is_some());
    assert_eq!((web(&log).meta.version, log.events.len()), (version, told));
    assert_eq!(step(&mut log, ScaleStep::Needed), APPLIED);
    assert_eq!(web(&log).scaling, None, "the measurement is reset");
}

#[test]
fn tasks_are_stopped_only_if_no_other_task_has_changed_since_the_decision() {
    let mut log = with(scaled(2, 5, 0));
    let version = web(&log).meta.version;
    assert_eq!(log.plan(new_task(50, 7, version, Some(1))), APPLIED);
    let base = Revision(log.next);
    log.apply(report(1, 50, ObservedState::Failed)).expect("reported");
    let late =
        |replicas| Op::ApplyPlan { term: TERM, base, changes: vec![at(version, to(replicas))] };
    assert_eq!(log.apply(late(1)), REFUSED, "a task has just failed");
    assert_eq!(log.apply(late(3)), APPLIED, "adding tasks is harmless");
}

#[test]
fn automatic_rollback_keeps_the_autoscaled_number() {
    for (max, kept) in [(9, 8), (5, 5)] {
        let mut log = with(scaled(2, max, 0));
        let version = web(&log).meta.version;
        assert_eq!(log.plan(new_task(50, 7, version, Some(1))), APPLIED);
        log.apply(report(1, 50, ObservedState::Running)).expect("reported");
        update(&mut log, scaled(2, 9, 1));
        assert_eq!(step(&mut log, to(8)), APPLIED);
        let version = web(&log).meta.version;
        let back = UpdateStep::RollBack { reason: "failed".to_owned() };
        assert_eq!(log.plan(Decision::Update { service: WEB, version, step: back }), APPLIED);
        let force = web(&log).spec.task_template.force_update;
        assert_eq!((replicas(&log), force), (kept, 0));
    }
}

#[test]
fn rollback_keeps_the_number_although_the_older_spec_has_no_autoscaling() {
    let mut log = with(spec("web", 2));
    update(&mut log, scaled(2, 9, 0));
    assert_eq!(step(&mut log, to(8)), APPLIED);
    let back = |to| Op::RollbackService { id: WEB, version: None, to: Some(to) };
    let [first, second] = log.machine.view().histories[&WEB].records() else {
        panic!("expected two records")
    };
    let (first, second) = (first.version, second.version);
    let version = web(&log).meta.version;
    log.apply(back(second)).expect("is known");
    assert_eq!(web(&log).meta.version, version, "only the number of tasks differs");
    log.apply(back(first)).expect("is known");
    assert_eq!((replicas(&log), web(&log).spec.autoscale), (8, None));
    assert_eq!(web(&log).scaling, None);
}

#[test]
fn new_number_or_limits_restart_the_window() {
    let seen = || {
        let mut log = with(scaled(4, 9, 0));
        assert_eq!(step(&mut log, to(8)), APPLIED);
        assert_eq!(step(&mut log, ScaleStep::Low { most: 6 }), APPLIED);
        log
    };
    let (template, number, bounds) = (scaled(8, 9, 1), scaled(5, 9, 0), scaled(8, 8, 0));
    for (said, is_kept) in [(template, true), (number, false), (bounds, false)] {
        let mut log = seen();
        update(&mut log, said);
        let low = |state: &ScaleState| (state.low_most, state.reason.clone());
        let kept = web(&log).scaling.as_ref().map(low);
        assert_eq!(kept, is_kept.then(|| (6, "busy".to_owned())));
    }
}
