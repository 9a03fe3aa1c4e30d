//! Example-based tests of `--depends-on`: tasks that wait for other services.

use std::time::Duration;

use swarm_model::command::Op;
use swarm_model::forecast::StepKind;
use swarm_model::id::ServiceId;
use swarm_model::node::Reachability;
use swarm_model::restart::RestartCondition;
use swarm_model::service::{Priority, ServiceSpec};
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::update::{Order, UpdatePhase};

use super::forecasting::{change, told};
use crate::round_input::RoundInput;
use crate::testing::{Cluster, OFFERED_MEMORY, job, program, spec, template};
use crate::{Scope, explain, held_back, rebalance};

/// A service of `replicas` tasks that depends on others.
fn waiting(name: &str, replicas: u32, others: &[&str]) -> ServiceSpec {
    after(spec(name, Some(replicas), template("ok")), others)
}

fn after(mut spec: ServiceSpec, others: &[&str]) -> ServiceSpec {
    spec.depends_on = others.iter().map(|name| name.parse().expect("the name is valid")).collect();
    spec
}

/// For each task of `service` that has no node, the reason why the task waits.
fn reasons(cluster: &Cluster, service: ServiceId) -> Vec<String> {
    let waits = cluster.active(service).into_iter().filter(|task| task.node.is_none());
    waits.map(|task| task.status.error.clone()).collect()
}

fn set_program(cluster: &mut Cluster, service: ServiceId, name: &str) {
    cluster.update(service, |spec| {
        let process = spec.task_template.runtime.program_mut();
        process.command = vec![name.to_owned()];
    });
}

fn pass(cluster: &mut Cluster, seconds: u64) {
    cluster.now = cluster.now.after(Duration::from_secs(seconds));
}

#[test]
fn no_task_is_preempted_by_a_task_that_depends_on_it() {
    let mut cluster = Cluster::new(1);
    let whole = |mut spec: ServiceSpec, priority| {
        spec.task_template.resources.reservations.memory = OFFERED_MEMORY;
        spec.priority = Priority(priority);
        spec
    };
    let db = cluster.create(whole(spec("db", Some(1), template("ok")), 10));
    cluster.settle();
    let first = cluster.running(db)[0].id;
    let front = cluster.create(whole(waiting("front", 1, &["db"]), 90));
    cluster.settle();
    pass(&mut cluster, 60);
    cluster.settle();
    assert_eq!(cluster.running(db)[0].id, first);
    assert!(cluster.running(front).is_empty());
}

#[test]
fn tasks_wait_for_a_service_that_is_created_later() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(waiting("web", 2, &["db"]));
    cluster.settle();
    assert_eq!(reasons(&cluster, web), ["waits for service db: db does not exist"; 2]);
    let db = cluster.create(spec("db", Some(1), template("slow")));
    cluster.settle_now();
    pass(&mut cluster, 5);
    cluster.settle_now();
    let said = "waits for service db: none of its tasks is running";
    assert_eq!(reasons(&cluster, web), [said; 2], "db has started, but is not healthy yet");
    let told = explain(cluster.view(), web, cluster.now).expect("the service exists");
    assert_eq!((&*told.waits_for, &*told.waiting[0].reason), (said, said));
    assert_eq!(told.refusal, "", "the node has room");
    cluster.report(cluster.active(db)[0].id, ObservedState::Running);
    cluster.settle_now();
    assert_eq!(cluster.running(web).len(), 2);
}

#[test]
fn tasks_stay_and_restart_without_their_dependencies_and_new_slots_wait() {
    let mut cluster = Cluster::new(2);
    cluster.create(spec("db", Some(1), template("ok")));
    let web = cluster.create(waiting("web", 3, &["db"]));
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 3);
    let db =
        cluster.view().service_named(&"db".parse().expect("valid name")).expect("db exists").id;
    cluster
        .apply(Op::RemoveService { id: db })
        .expect("services that others depend on can be removed");
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 3);
    cluster.report(cluster.running(web)[0].id, ObservedState::Failed);
    cluster.scale(web, 4);
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 3);
    assert_eq!(reasons(&cluster, web), ["waits for service db: db does not exist"]);
    cluster.create(spec("db", Some(1), template("ok")));
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 4);
}

#[test]
fn tasks_on_an_unreachable_node_are_not_enough_for_dependents() {
    let mut cluster = Cluster::new(2);
    let db = cluster.create(spec("db", None, template("ok")));
    cluster.settle();
    cluster.nodes.clone().into_iter().for_each(|node| cluster.reach(node, Reachability::Down));
    let web = cluster.create(waiting("web", 1, &["db"]));
    cluster.settle_now();
    assert_eq!(cluster.running(db).len(), 2, "the last known state of db's tasks is Running");
    assert_eq!(reasons(&cluster, web), ["waits for service db: none of its tasks is running"]);
}

#[test]
fn a_job_is_up_once_its_newest_run_is_complete() {
    let mut cluster = Cluster::new(2);
    let migrate = cluster.create(job("migrate", 1, 0, "fail"));
    let web = cluster.create(waiting("web", 1, &["migrate", "cache", "db"]));
    cluster.settle_now();
    let said = "waits for service migrate: its run 1 is not complete, and for 2 others";
    assert_eq!(reasons(&cluster, web), [said]);
    cluster.update(web, |spec| drop(spec.depends_on.drain(1..)));
    cluster.apply(Op::StopRun { id: migrate, run: None }).expect("the run is active");
    pass(&mut cluster, 5);
    cluster.settle_now();
    assert_eq!(reasons(&cluster, web), ["waits for service migrate: its run 1 was stopped"]);
    set_program(&mut cluster, migrate, "once");
    cluster.settle_now();
    assert_eq!(cluster.running(web).len(), 1);
}

#[test]
fn job_waits_for_its_dependencies_as_well() {
    let mut cluster = Cluster::new(2);
    let batch = cluster.create(after(job("batch", 3, 1, "once"), &["db"]));
    cluster.settle();
    assert!(cluster.run(batch).is_active() && reasons(&cluster, batch).len() == 1);
    cluster.create(spec("db", Some(1), template("ok")));
    cluster.settle();
    assert_eq!(cluster.run(batch).succeeded.count(), 3);
}

#[test]
fn no_room_is_made_for_a_task_that_waits_for_other_services() {
    let mut cluster = Cluster::new(1);
    let mut low = spec("low", Some(1), template("ok"));
    low.task_template.resources.reservations.memory = OFFERED_MEMORY;
    low.priority = Priority(10);
    let low = cluster.create(low);
    cluster.settle();
    let mut high = waiting("high", 1, &["db"]);
    high.task_template.resources.reservations.memory = OFFERED_MEMORY;
    high.priority = Priority(90);
    let high = cluster.create(high);
    cluster.settle();
    assert_eq!((cluster.running(low).len(), cluster.running(high).len()), (1, 0));
    cluster.create(spec("db", Some(1), template("ok")));
    cluster.settle();
    assert_eq!((cluster.running(low).len(), cluster.running(high).len()), (0, 1));
}

#[test]
fn room_is_available_to_others_while_its_task_waits_for_other_services() {
    let mut cluster = Cluster::new(1);
    let needs = |spec: &mut ServiceSpec, quarters, priority| {
        spec.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 / 4 * quarters;
        spec.priority = Priority(priority);
    };
    let db = cluster.create(spec("db", Some(1), template("ok")));
    let mut low = spec("low", Some(4), template("ok"));
    needs(&mut low, 1, 10);
    let low = cluster.create(low);
    cluster.settle();
    let mut high = waiting("high", 1, &["db"]);
    needs(&mut high, 2, 90);
    let high = cluster.create(high);
    cluster.round();
    cluster.round();
    let ends: Vec<_> = cluster.view().making_room.iter().map(|(_, ended)| *ended).collect();
    assert_eq!(ends.len(), 2);
    cluster.report(ends[0], ObservedState::Shutdown);
    cluster.apply(Op::RemoveService { id: db }).expect("the service exists");
    cluster.round();
    let placed = cluster.active(low).iter().filter(|task| task.node.is_some()).count();
    assert_eq!(placed, 3, "the ended task was replaced");
    assert_eq!(reasons(&cluster, high).len(), 1);
}

#[test]
fn old_task_is_not_stopped_for_a_new_one_that_waits_for_other_services() {
    let mut cluster = Cluster::new(1);
    let needs = |spec: &mut ServiceSpec, tenths| {
        spec.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 / 10 * tenths;
    };
    let db = cluster.create(spec("db", Some(1), template("ok")));
    let mut other = spec("other", Some(1), template("ok"));
    needs(&mut other, 4);
    let other = cluster.create(other);
    let mut web = waiting("web", 1, &["db"]);
    needs(&mut web, 5);
    let web = cluster.create(web);
    cluster.settle();
    cluster.update(web, |spec| needs(spec, 8));
    cluster.settle_now();
    assert_eq!(
        reasons(&cluster, web).len(),
        1,
        "there is no room for the new task, even without the old one"
    );
    cluster.scale(db, 0);
    cluster.settle_now();
    cluster.scale(other, 0);
    cluster.settle_now();
    assert_eq!(
        cluster.running(web).len(),
        1,
        "db is down, so the old task stays, although the new task would fit in its place"
    );
    cluster.scale(db, 1);
    cluster.settle();
    let running = cluster.running(web);
    assert_eq!((running.len(), running[0].template.resources.reservations.memory.0), (1, 816));
}

#[test]
fn old_task_is_not_stopped_for_a_new_one_that_waits_for_its_delay() {
    let mut cluster = Cluster::new(2);
    cluster.create(spec("db", Some(1), template("ok")));
    let mut web = waiting("web", 2, &["db"]);
    web.update.parallelism = 2;
    web.task_template.restart_policy.delay_ms = Some(1000);
    let web = cluster.create(web);
    cluster.settle();
    set_program(&mut cluster, web, "new");
    // The new task runs, so the version is good. The new task then fails before the old task is stopped.
    let run_and_fail = |cluster: &mut Cluster, slot| {
        let is_new = |task: &&Task| task.slot == Slot::Replica(slot) && program(task) == "new";
        let new = cluster.active(web).into_iter().find(is_new).expect("there is a new task").id;
        cluster.report(new, ObservedState::Running);
        cluster.report(new, ObservedState::Failed);
    };
    cluster.round();
    run_and_fail(&mut cluster, 1);
    run_and_fail(&mut cluster, 2);
    cluster.round();
    let old = cluster.running(web).into_iter().filter(|task| program(task) == "ok").count();
    assert_eq!(old, 2, "{:#?}", cluster.active(web));
    assert_eq!(cluster.active(web).iter().filter(|task| task.not_before.is_some()).count(), 2);
}

#[test]
fn update_leaves_running_tasks_alone_while_new_ones_would_have_to_wait() {
    for order in [None, Some(Order::StartFirst), Some(Order::StopFirst)] {
        let mut cluster = Cluster::new(2);
        let db = cluster.create(spec("db", Some(1), template("ok")));
        let web = cluster.create(waiting("web", 3, &["db"]));
        cluster.settle();
        cluster.scale(db, 0);
        cluster.settle();
        cluster.update(web, |spec| spec.update.order = order);
        set_program(&mut cluster, web, "new");
        cluster.settle();
        pass(&mut cluster, 3600);
        cluster.settle();
        let old = |task: &&Task| program(task) == "ok";
        assert_eq!(cluster.running(web).iter().copied().filter(old).count(), 3, "{order:?}");
        let said = held_back(cluster.view(), cluster.running(web)[0], cluster.now);
        let expect = "its update waits for service db: none of its tasks is running";
        assert_eq!(said.as_deref(), Some(expect));
        cluster.scale(db, 1);
        cluster.settle();
        assert!(cluster.running(web).iter().all(|task| program(task) == "new"), "{order:?}");
        let update =
            cluster.view().services[&web].update.clone().expect("the service has an update");
        assert_eq!(update.phase, UpdatePhase::Completed);
    }
}

#[test]
fn start_time_out_counts_from_the_time_when_the_dependencies_are_up() {
    for full in [false, true] {
        let mut cluster = Cluster::new(1);
        let mut web = waiting("web", 1, &["db"]);
        web.update.start_timeout_ms = 30_000;
        let web = cluster.create(web);
        cluster.settle();
        // There is no running task to keep: the new version replaces the waiting one.
        set_program(&mut cluster, web, "slow");
        cluster.update(web, |spec| {
            spec.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 + u64::from(full);
        });
        cluster.settle();
        let phase = |cluster: &Cluster| {
            cluster.view().services[&web].update.as_ref().expect("the service has an update").phase
        };
        pass(&mut cluster, 3600);
        cluster.settle();
        assert_eq!(
            phase(&cluster),
            UpdatePhase::Rolling,
            "an update that waits for db does not time out"
        );
        cluster.create(spec("db", Some(1), template("ok")));
        cluster.settle_now();
        pass(&mut cluster, 29);
        cluster.settle_now();
        assert_eq!(phase(&cluster), UpdatePhase::Rolling, "the start time-out has not passed");
        pass(&mut cluster, 2);
        cluster.settle_now();
        assert_eq!(phase(&cluster), UpdatePhase::Paused, "the new version does not reach Running");
    }
}

#[test]
fn task_with_a_restart_delay_starts_even_if_its_dependencies_stopped_meanwhile() {
    let mut cluster = Cluster::new(2);
    let db = cluster.create(spec("db", Some(1), template("ok")));
    let mut web = waiting("web", 1, &["db"]);
    web.task_template.restart_policy.delay_ms = Some(5000);
    web.task_template.restart_policy.condition = RestartCondition::OnFailure;
    let web = cluster.create(web);
    cluster.settle();
    cluster.report(cluster.running(web)[0].id, ObservedState::Failed);
    cluster.settle_now();
    cluster.scale(db, 0);
    cluster.settle_now();
    pass(&mut cluster, 5);
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 1);
}

#[test]
fn no_move_is_proposed_for_a_task_that_could_not_start_elsewhere() {
    let mut cluster = Cluster::new(1);
    let db = cluster.create(spec("db", Some(1), template("ok")));
    cluster.create(waiting("web", 4, &["db"]));
    cluster.settle();
    cluster.add_node();
    cluster.settle();
    assert_eq!(rebalance(cluster.view(), 9, cluster.now).len(), 2);
    cluster.scale(db, 0);
    cluster.settle();
    assert_eq!(rebalance(cluster.view(), 9, cluster.now), []);
}

#[test]
fn forecast_names_the_services_for_which_tasks_and_updates_wait() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(waiting("web", 1, &[]));
    cluster.settle();
    let more = change(&cluster, web, |spec| {
        *spec = waiting("web", 2, &["db"]);
        spec.task_template.force_update = 1;
    });
    let told = told(&cluster, more);
    let said = "waits for service db: db does not exist";
    let steps: Vec<_> = told.steps.iter().map(|it| (it.kind, &*it.name, &*it.reason)).collect();
    assert_eq!(steps, [(StepKind::Wait, "web.2", said)]);
    assert_eq!((&*told.services[0].update, &*told.services[0].reason), ("updating", said));
    assert!(!told.is_well());
}

#[test]
fn waiting_for_other_services_costs_nothing_until_they_change() {
    let mut cluster = Cluster::new(2);
    let db = cluster.create(spec("db", Some(0), template("ok")));
    cluster.create(waiting("web", 1, &["db"]));
    let other = cluster.create(spec("other", Some(1), template("ok")));
    cluster.settle();
    let looked_at = |service| {
        let scope = Scope { services: [service].into(), ..Scope::default() };
        let found = RoundInput::new(cluster.view(), &scope).services;
        let mut names: Vec<_> = found.iter().map(|it| it.spec.name.to_string()).collect();
        names.sort();
        names
    };
    assert_eq!(
        (looked_at(other), looked_at(db)),
        (vec!["other".into()], vec!["db".into(), "web".into()])
    );
}
