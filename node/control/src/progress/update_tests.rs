//! Tests of [`update_progress`] with update states that the tests set directly.

use std::time::Duration;

use swarm_model::meta::Revision;
use swarm_model::units::Timestamp;
use swarm_model::update::Canary;

use super::*;
use crate::testing::{Cluster, spec, template};

const COUNTS: Counts = Counts { running: 3, desired: 3, updated: 1, completed: 0 };

/// The service `web` with update number 7.
fn web(kind: UpdateKind, phase: UpdatePhase, reason: &str) -> Service {
    let mut cluster = Cluster::new(1);
    let id = cluster.create(spec("web", Some(3), template("ok")));
    let mut service = Service::clone(&cluster.view().services[&id]);
    service.update = Some(UpdateState {
        id: Revision(7),
        kind,
        phase,
        from: Version(1),
        to: Version(7),
        started_at: Timestamp::default(),
        ended_at: None,
        reason: reason.to_owned(),
        canary: None,
    });
    service
}

fn waiting_canary() -> Service {
    let mut service = web(UpdateKind::Update, UpdatePhase::Rolling, "");
    service.update.as_mut().expect("the service has an update").canary = Some(Canary::Waiting);
    service
}

fn expect(since: u64, back: bool) -> Expect {
    Expect { since: Some(Version(since)), back, monitor: Duration::ZERO }
}

fn of(service: &Service, expect: Expect) -> UpdateProgress {
    update_progress(service, COUNTS, expect)
}

#[test]
fn only_the_requested_update_determines_the_result() {
    let rolling = web(UpdateKind::Update, UpdatePhase::Rolling, "");
    let message = "updating web: 1 of 3 tasks".to_owned();
    assert_eq!(of(&rolling, expect(7, false)), UpdateProgress::Rolling(Phase::Updating, message));
    assert_eq!(of(&rolling, expect(8, false)), UpdateProgress::Free);
    let none = Expect { since: None, ..expect(0, false) };
    assert_eq!(of(&rolling, none), UpdateProgress::Free);
    let completed = web(UpdateKind::Update, UpdatePhase::Completed, "");
    assert_eq!(of(&completed, expect(7, false)), UpdateProgress::Free);
}

#[test]
fn a_canary_that_runs_ends_the_wait() {
    match of(&waiting_canary(), expect(7, false)) {
        UpdateProgress::Waits(said) => {
            assert!(said.contains("swarm service promote web"), "{said}")
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_older_update_that_waits_names_the_commands_that_continue_it() {
    let later = |service: &Service| match of(service, expect(8, false)) {
        UpdateProgress::Stands(cause, said) => (cause, said),
        other => panic!("{other:?}"),
    };
    let (cause, said) = later(&waiting_canary());
    assert_eq!(cause, Cause::CanaryWaits);
    assert!(said.contains("`swarm service promote web` updates the other tasks"), "{said}");
    let (cause, said) = later(&web(UpdateKind::Update, UpdatePhase::Paused, "1 of 3 tasks failed"));
    assert_eq!(cause, Cause::UpdatePaused);
    assert!(said.starts_with("updating web stays paused (1 of 3 tasks failed): "), "{said}");
    assert!(said.contains("`swarm service resume web`"), "{said}");
}

#[test]
fn a_paused_or_rolled_back_update_failed_and_says_why() {
    let reason = "1 of 3 tasks failed";
    let why = |found: UpdateProgress| match found {
        UpdateProgress::Failed(ending, said) => (ending, said),
        UpdateProgress::Free
        | UpdateProgress::Stands(..)
        | UpdateProgress::Rolling(..)
        | UpdateProgress::Waits(_) => {
            panic!("{found:?}")
        }
    };
    let paused = web(UpdateKind::Update, UpdatePhase::Paused, reason);
    let (ending, said) = why(of(&paused, expect(7, false)));
    assert_eq!(ending, Ending::UpdatePaused);
    assert!(said.starts_with("updating web is paused: 1 of 3 tasks failed; "), "{said}");
    let back = web(UpdateKind::Rollback, UpdatePhase::Completed, reason);
    let (ending, said) = why(of(&back, expect(7, false)));
    assert_eq!(ending, Ending::RolledBack);
    assert!(said.starts_with("service web was rolled back: 1 of 3 tasks failed; "), "{said}");
    assert_eq!(of(&back, expect(7, true)), UpdateProgress::Free, "the rollback was requested");
    assert_eq!(
        of(&back, expect(0, true)),
        UpdateProgress::Free,
        "a caller that resumed a rollback treats its completion as success"
    );
    assert_eq!(
        why(of(&back, expect(0, false))).1,
        said,
        "a caller that resumed an update treats its rollback as a failure"
    );
    let on_its_way = web(UpdateKind::Rollback, UpdatePhase::Rolling, reason);
    let said = "rolling back web: 1 of 3 tasks: 1 of 3 tasks failed".to_owned();
    assert_eq!(
        of(&on_its_way, expect(7, false)),
        UpdateProgress::Rolling(Phase::RollingBack, said)
    );
}

#[test]
fn another_update_takes_the_place_of_the_expected_one() {
    let mut seen = Seen::default();
    let mut service = web(UpdateKind::Update, UpdatePhase::Rolling, "");
    assert!(!is_replaced(&service, expect(7, false), &mut seen));
    let update = service.update.as_mut().expect("the service has an update");
    (update.to, update.kind) = (Version(1), UpdateKind::Rollback);
    assert!(
        !is_replaced(&service, expect(7, false), &mut seen),
        "the update was rolled back, not replaced"
    );
    let update = service.update.as_mut().expect("the service has an update");
    (update.to, update.kind) = (Version(9), UpdateKind::Update);
    assert!(is_replaced(&service, expect(7, false), &mut seen));
}

#[test]
fn a_rollback_by_another_command_has_a_reason() {
    let found = of(&web(UpdateKind::Rollback, UpdatePhase::Completed, ""), expect(7, false));
    let UpdateProgress::Failed(_, said) = &found else { panic!("{found:?}") };
    assert!(said.starts_with("service web was rolled back: a user asked for it; "), "{said}");
}

#[test]
fn a_rollback_is_suggested_only_if_an_earlier_version_ran() {
    for (reason, is_suggested) in [("1 of 3 tasks failed", true), (NO_WAY_BACK, false)] {
        let paused = web(UpdateKind::Update, UpdatePhase::Paused, reason);
        for since in [7, 8] {
            let said = format!("{:?}", of(&paused, expect(since, false)));
            assert_eq!(said.contains("swarm service rollback"), is_suggested, "{said}");
        }
    }
}
