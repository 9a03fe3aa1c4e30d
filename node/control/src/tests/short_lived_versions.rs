//! Updates to a version whose tasks run at first and then exit. The tasks either exit successfully, or fail after
//! the monitor time, during which an update watches a new task for failures.

use std::time::Duration;

use swarm_model::id::{ServiceId, TaskId};
use swarm_model::restart::RestartCondition;
use swarm_model::share::Share;
use swarm_model::task_state::ObservedState;
use swarm_model::update::{Order, UpdateKind, UpdatePhase};

use super::update_policies::{running_of, service, set_program, state, until_over};
use crate::testing::{Cluster, program, spec, template};

/// The task with the program `name`.
fn task_of(cluster: &Cluster, service: ServiceId, name: &str) -> TaskId {
    let running = cluster.running(service);
    running.iter().find(|task| program(task) == name).expect("a task of this version runs").id
}

/// Lets a task of the new version fail one second after its monitor time has passed.
fn die(cluster: &mut Cluster, service: ServiceId) {
    cluster.settle_now();
    let new = task_of(cluster, service, "new");
    cluster.now = cluster.now.after(Duration::from_secs(6));
    cluster.report(new, ObservedState::Failed);
    cluster.settle_now();
}

fn restart(cluster: &mut Cluster, service: ServiceId, condition: RestartCondition) {
    cluster.update(service, |spec| spec.task_template.restart_policy.condition = condition);
    until_over(cluster, service);
    cluster.settle();
}

#[test]
fn version_that_ends_repeatedly_is_rolled_back_even_if_it_runs_longer_than_its_monitor_time() {
    for canary in [None, Some(Share::Count(1))] {
        let mut cluster = Cluster::new(3);
        let web = service(&mut cluster, 3, |policy| policy.delay_ms = 5000);
        cluster.update(web, |spec| spec.update.canary = canary);
        set_program(&mut cluster, web, "new");
        die(&mut cluster, web);
        assert_eq!(
            state(&cluster, web).kind,
            UpdateKind::Update,
            "one ended task does not fail the update"
        );
        // The replacement of the ended task starts after a short delay.
        cluster.now = cluster.now.after(Duration::from_secs(1));
        die(&mut cluster, web);
        let over = until_over(&mut cluster, web);
        assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Completed));
        cluster.settle();
        assert_eq!(running_of(&cluster, web, "ok"), 3, "{canary:?}");
    }
}

#[test]
fn version_that_ends_and_is_not_restarted_is_rolled_back() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 3, |_default| {});
    restart(&mut cluster, web, RestartCondition::None);
    set_program(&mut cluster, web, "new");
    die(&mut cluster, web);
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Completed));
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "ok"), 3);
}

#[test]
fn version_that_completes_at_once_does_not_replace_one_that_kept_running() {
    for order in [Order::StartFirst, Order::StopFirst] {
        let mut cluster = Cluster::new(3);
        let web = service(&mut cluster, 2, |_default| {});
        restart(&mut cluster, web, RestartCondition::OnFailure);
        cluster.update(web, |spec| spec.update.order = Some(order));
        set_program(&mut cluster, web, "once");
        let over = until_over(&mut cluster, web);
        let how = (over.kind, over.phase);
        assert_eq!(how, (UpdateKind::Rollback, UpdatePhase::Completed), "{order:?}");
        cluster.settle();
        assert_eq!(running_of(&cluster, web, "ok"), 2, "{order:?}");
    }
}

#[test]
fn service_whose_tasks_complete_is_updated_to_another_version_of_that_kind() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 2, |_default| {});
    cluster.update(web, |spec| spec.update.failure_action = None);
    restart(&mut cluster, web, RestartCondition::None);
    for task in cluster.running(web).iter().map(|task| task.id).collect::<Vec<_>>() {
        cluster.report(task, ObservedState::Complete);
    }
    cluster.settle();
    set_program(&mut cluster, web, "once");
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Completed));
}

#[test]
fn version_that_always_completes_is_as_good_as_the_previous_one() {
    let mut cluster = Cluster::new(3);
    let web = service(&mut cluster, 2, |policy| policy.canary = Some(Share::Count(1)));
    set_program(&mut cluster, web, "new");
    for _ in 0..4 {
        cluster.settle_now();
        let new = task_of(&cluster, web, "new");
        cluster.now = cluster.now.after(Duration::from_secs(20));
        cluster.report(new, ObservedState::Complete);
        cluster.settle_now();
        cluster.now = cluster.now.after(Duration::from_secs(5));
    }
    assert_eq!(state(&cluster, web).kind, UpdateKind::Update);
}

#[test]
fn canary_waits_for_promotion_although_some_of_its_slots_cannot_be_updated() {
    let mut cluster = Cluster::new(2);
    let mut spec = spec("web", None, template("ok"));
    spec.update.canary = Some(Share::Count(2));
    let web = cluster.create(spec);
    cluster.settle();
    cluster.drain(cluster.nodes[1]);
    cluster.settle();
    set_program(&mut cluster, web, "new");
    cluster.settle();
    assert!(state(&cluster, web).awaits_promotion(), "{:#?}", state(&cluster, web));
}
