//! Dependencies between services.

use super::*;

/// The spec of the service `name`, which depends on the services `others`.
fn waiting(name: &str, others: &[&str]) -> Box<ServiceSpec> {
    let mut spec = spec(name, 1);
    spec.depends_on = others.iter().map(|name| name.parse().expect("a valid name")).collect();
    spec
}

fn declare(log: &mut Log, id: u128, name: &str, others: &[&str]) -> Outcome {
    log.apply(Op::CreateService { id: ServiceId::from_raw(id), spec: waiting(name, others) })
}

fn change(log: &mut Log, id: u128, name: &str, others: &[&str]) -> Outcome {
    let (id, spec) = (ServiceId::from_raw(id), waiting(name, others));
    log.apply(Op::UpdateService { id, version: None, spec, steered: true })
}

fn refusal(outcome: Outcome) -> String {
    match outcome {
        Err(Rejection::Invalid { error, .. }) if error.field == "DependsOn" => error.reason,
        other => panic!("{other:?}"),
    }
}

fn dependents(log: &Log, name: &str) -> Vec<String> {
    let name = name.parse().expect("a valid name");
    let found = log.machine.view().dependents_of(&name);
    found.map(|service| service.spec.name.to_string()).collect()
}

#[test]
fn a_service_may_wait_for_one_that_comes_later_or_never() {
    let mut log = Log::with_cluster();
    declare(&mut log, 7, "web", &["db", "cache"]).expect("db may come later");
    declare(&mut log, 8, "db", &["cache"]).expect("no cycle");
    log.apply(Op::RemoveService { id: ServiceId::from_raw(8) })
        .expect("a dependency can be removed");
    declare(&mut log, 9, "db", &[]).expect("the name is free");
}

#[test]
fn command_that_would_close_a_cycle_is_refused_and_names_it() {
    let mut log = Log::with_cluster();
    declare(&mut log, 7, "web", &["queue", "db"]).expect("new");
    declare(&mut log, 8, "db", &["disk"]).expect("new");
    let said = refusal(declare(&mut log, 9, "disk", &["web"]));
    assert!(said.ends_with("never start: disk → web → db → disk"), "{said}");
    declare(&mut log, 9, "disk", &[]).expect("new");
    let said = refusal(change(&mut log, 9, "disk", &["db"]));
    assert!(said.ends_with("never start: disk → db → disk"), "{said}");
    change(&mut log, 7, "web", &[]).expect("there is no cycle");
    change(&mut log, 9, "disk", &["web"]).expect("the cycle is gone");
}

#[test]
fn rollback_that_would_close_a_cycle_is_refused() {
    let mut log = Log::with_cluster();
    declare(&mut log, 7, "web", &["db"]).expect("new");
    change(&mut log, 7, "web", &[]).expect("the dependency is dropped");
    declare(&mut log, 8, "db", &["web"]).expect("no cycle");
    let (id, version) = (ServiceId::from_raw(7), Some(Version(2)));
    let said = refusal(log.apply(Op::RollbackService { id, version: None, to: version }));
    assert!(said.ends_with("web → db → web"), "{said}");
}

#[test]
fn dependents_are_found_by_the_name_of_a_service() {
    let mut log = Log::with_cluster();
    declare(&mut log, 7, "web", &["db", "cache"]).expect("new");
    declare(&mut log, 8, "api", &["db"]).expect("new");
    assert_eq!(dependents(&log, "db"), ["web", "api"]);
    change(&mut log, 7, "web", &["cache"]).expect("is known");
    assert_eq!((dependents(&log, "db"), dependents(&log, "cache").len()), (vec!["api".into()], 1));
    let bytes = log.machine.snapshot().expect("small");
    assert_eq!(Machine::restore(&bytes).expect("valid").view(), log.machine.view());
    log.apply(Op::RemoveService { id: ServiceId::from_raw(8) }).expect("is known");
    assert_eq!(dependents(&log, "db"), [""; 0]);
}
