//! What keeps a slot on its node: data, identities and delays, on silent and drained nodes and in updates.

use std::time::Duration;

use swarm_model::anchor::{JOB_DELAY, stores};
use swarm_model::command::Op;
use swarm_model::container::ContainerSpec;
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::mount::{BindSource, Mount, MountSource};
use swarm_model::node::Reachability::{Down, Ready};
use swarm_model::plan::{Change, Plan};
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::ServiceSpec;
use swarm_model::slot::Slot;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::update::{FailureAction, Order, UpdateKind, UpdatePhase};

use crate::progress::{Ending, Phase, drain};
use crate::testing::{Cluster, job, port, program, spec, template};

fn member() -> ServiceSpec {
    let mut spec = spec("member", Some(1), template("ok"));
    spec.failover.identity = true;
    spec
}

/// A service with the folder `/srv/data`.
fn folder_user(name: &str) -> ServiceSpec {
    let mut spec = spec(name, Some(1), template("ok"));
    let mut program = spec.task_template.runtime.program().clone();
    let source =
        MountSource::Bind(BindSource { path: "/srv/data".to_owned(), ..BindSource::default() });
    program.mounts.push(Mount { target: "/data".to_owned(), source });
    let container = ContainerSpec { image: "db:1".to_owned(), program, ..ContainerSpec::default() };
    spec.task_template.runtime = RuntimeSpec::Container(container.into());
    spec.failover.folders = Some(vec!["/data".to_owned()]);
    spec
}

/// Creates a service with the folder `/srv/data`, and lets its node record the folder.
fn with_folder(cluster: &mut Cluster) -> ServiceId {
    let spec = folder_user("db");
    let volume = stores(&spec, &spec.task_template, Slot::Replica(1)).next().expect("a folder").id;
    let id = cluster.create(spec);
    cluster.settle();
    let node = the_task(cluster, id).1;
    cluster.apply(Op::ReportVolume { node, volume, has_data: true }).expect("is never refused");
    id
}

/// The only active task of `service`, which must be running, and its node.
#[track_caller]
fn the_task(cluster: &Cluster, service: ServiceId) -> (TaskId, NodeId) {
    let [task] = cluster.active(service)[..] else { panic!("{:#?}", cluster.active(service)) };
    assert!(task.status.runs(), "{task:#?}");
    (task.id, task.node.expect("a running task has a node"))
}

fn run(cluster: &mut Cluster, service: ServiceId, program: &str) {
    cluster.update(service, |spec| {
        spec.task_template.runtime.program_mut().command = vec![program.to_owned()];
    });
}

/// Lets the cluster work at the current time. No two tasks of `service` may ever be allowed to run together.
fn settle_singly(cluster: &mut Cluster, service: ServiceId) {
    for _ in 0..30 {
        cluster.round();
        let tasks = cluster.view().tasks_of(service).filter(|task| task.holds_node());
        let live = tasks.filter(|it| it.desired == DesiredState::Running || it.status.runs());
        assert!(live.count() <= 1, "{:#?}", cluster.view().tasks);
        // A task that stops takes a round to end.
        cluster.agents_where(&|task| task.is_active());
        cluster.round();
        cluster.agents();
    }
}

#[test]
fn task_of_a_returning_node_stays_unless_its_replacement_runs() {
    for replacement_runs in [false, true] {
        let mut cluster = Cluster::new(2);
        let web = cluster.create(spec("web", Some(1), template("ok")));
        cluster.settle();
        let before = the_task(&cluster, web);
        cluster.reach(before.1, Down);
        cluster.round();
        assert_eq!(cluster.active(web).len(), 2, "the replacement is placed at once");
        if replacement_runs {
            cluster.settle();
        }
        cluster.reach(before.1, Ready);
        cluster.settle();
        assert_eq!(the_task(&cluster, web) == before, !replacement_runs);
    }
}

#[test]
fn pinned_and_global_tasks_survive_a_cut() {
    let mut cluster = Cluster::new(2);
    let services = [("pinned", Some(1)), ("global", None)].map(|(name, replicas)| {
        let mut spec = spec(name, replicas, template("ok"));
        spec.task_template.placement.constraints =
            vec!["node.hostname==n1".parse().expect("a rule")];
        cluster.create(spec)
    });
    cluster.settle();
    let before = services.map(|id| the_task(&cluster, id));
    for state in [Down, Ready] {
        cluster.reach(before[0].1, state);
        cluster.settle();
    }
    assert_eq!(services.map(|id| the_task(&cluster, id)), before);
}

#[test]
fn identity_waits_until_its_task_is_given_up_even_after_a_stop() {
    let mut cluster = Cluster::new(3);
    let set = cluster.create(member());
    cluster.settle();
    let (task, node) = the_task(&cluster, set);
    cluster.reach(node, Down);
    cluster.settle();
    assert_eq!(the_task(&cluster, set), (task, node));
    for replicas in [0, 1] {
        cluster.scale(set, replicas);
        cluster.settle();
    }
    assert!(cluster.active(set).is_empty(), "the first task may still run, even after a day");
    let version = cluster.view().tasks[&task].meta.version;
    let changes = vec![Change::Orphan { task, version, reason: String::new() }];
    cluster.hand_in(&Plan { changes, ..Plan::default() }, cluster.view().revision);
    cluster.settle();
    assert_ne!(the_task(&cluster, set).1, node);
}

#[test]
fn identity_moves_off_a_drained_node_without_running_twice() {
    let mut cluster = Cluster::new(2);
    let set = cluster.create(member());
    cluster.settle();
    let node = the_task(&cluster, set).1;
    cluster.drain(node);
    settle_singly(&mut cluster, set);
    assert_ne!(the_task(&cluster, set).1, node);
}

#[test]
fn job_and_service_with_a_delay_wait_that_long() {
    let mut patient = spec("web", Some(1), template("ok"));
    patient.failover.after_ms = Some(20_000);
    for (spec, delay) in [(job("batch", 1, 0, "ok"), JOB_DELAY), (patient, Duration::from_secs(20))]
    {
        let mut cluster = Cluster::new(2);
        let id = cluster.create(spec);
        cluster.settle();
        let (before, cut_at) = (the_task(&cluster, id), cluster.now);
        cluster.reach(before.1, Down);
        cluster.settle_now();
        assert_eq!(the_task(&cluster, id), before);
        assert_eq!(cluster.wake_at, Some(cut_at.after(delay)));
        cluster.settle();
        assert_ne!(the_task(&cluster, id).1, before.1);
    }
}

#[test]
fn folder_holds_its_slot_through_a_cut_a_scale_to_zero_and_the_removal_of_its_node() {
    let mut cluster = Cluster::new(3);
    cluster.drain(cluster.nodes[0]);
    let db = with_folder(&mut cluster);
    let before = the_task(&cluster, db);
    cluster.reach(before.1, Down);
    cluster.settle();
    assert_eq!(the_task(&cluster, db), before);
    cluster.reach(before.1, Ready);
    cluster.scale(db, 0);
    cluster.settle();
    let mut crowd = spec("crowd", Some(3), template("ok"));
    crowd.task_template.placement.constraints =
        vec![format!("node.id=={}", before.1).parse().expect("a rule")];
    cluster.create(crowd);
    cluster.settle();
    cluster.scale(db, 1);
    cluster.settle();
    assert_eq!(the_task(&cluster, db).1, before.1);
    cluster.apply(Op::AbandonNode { id: before.1 }).expect("the node is a member");
    cluster.settle();
    let [task] = cluster.active(db)[..] else { panic!("one task waits") };
    assert!(task.node.is_none() && task.status.error.contains("folder /srv/data"), "{task:?}");
}

#[test]
fn services_that_start_together_with_one_folder_get_one_node() {
    let mut cluster = Cluster::new(3);
    let services = ["app", "worker"].map(|name| cluster.create(folder_user(name)));
    cluster.settle();
    let [app, worker] = services.map(|id| the_task(&cluster, id).1);
    assert_eq!(app, worker);
    // No node has recorded the folder, as on a network file system.
    let late = cluster.create(folder_user("late"));
    cluster.settle();
    assert_ne!(the_task(&cluster, late).1, app);
}

#[test]
fn service_follows_a_recorded_folder_unless_its_constraints_exclude_the_node() {
    let mut cluster = Cluster::new(3);
    let db = with_folder(&mut cluster);
    let home = the_task(&cluster, db).1;
    cluster.reach(home, Down);
    let mut pinned = folder_user("pinned");
    pinned.task_template.placement.constraints =
        vec![format!("node.id!={home}").parse().expect("a rule")];
    let (pinned, backup) = (cluster.create(pinned), cluster.create(folder_user("backup")));
    cluster.settle();
    assert_ne!(the_task(&cluster, pinned).1, home);
    let [task] = cluster.active(backup)[..] else { panic!("one task waits") };
    assert!(task.node.is_none() && task.status.error.contains("folder /srv/data"), "{task:?}");
    cluster.reach(home, Ready);
    cluster.settle();
    assert_eq!(the_task(&cluster, backup).1, home);
}

#[test]
fn drain_stops_a_task_with_data_only_at_a_deadline() {
    let mut cluster = Cluster::new(2);
    let db = with_folder(&mut cluster);
    let (task, node) = the_task(&cluster, db);
    cluster.drain(node);
    cluster.settle();
    assert_eq!(the_task(&cluster, db), (task, node));
    let report = drain(cluster.view(), &cluster.view().nodes[&node], cluster.now);
    assert_eq!(report.phase, Phase::Ended(Ending::NotDrained));
    assert!(report.message.contains("db.1 (folder /srv/data is on n"), "{report:?}");
    cluster.drain_by(node, Some(cluster.now), |_| {});
    cluster.settle();
    assert!(cluster.running(db).is_empty());
}

#[test]
fn stop_first_update_stops_the_old_task_only_when_the_new_one_is_ready() {
    for (ports, order) in [(vec![], Some(Order::StopFirst)), (vec![port(80)], None)] {
        let mut cluster = Cluster::new(1);
        let mut web = spec("web", Some(1), template("ok"));
        (web.task_template.ports, web.update.order) = (ports, order);
        let web = cluster.create(web);
        cluster.settle();
        let old = the_task(&cluster, web).0;
        run(&mut cluster, web, "new");
        (0..5).for_each(|_| drop(cluster.round()));
        let active = cluster.active(web);
        assert!(active.len() == 2 && active.iter().all(|it| it.node.is_some()), "{active:#?}");
        settle_singly(&mut cluster, web);
        assert_ne!(the_task(&cluster, web).0, old);
    }
}

#[test]
fn start_timeout_of_a_staged_task_begins_when_it_may_start() {
    for (ports, order) in [(vec![], Some(Order::StopFirst)), (vec![port(80)], None)] {
        let mut cluster = Cluster::new(1);
        let mut web = spec("web", Some(1), template("ok"));
        (web.task_template.ports, web.update.order) = (ports, order);
        let timeout = Duration::from_millis(web.update.start_timeout_ms);
        let web = cluster.create(web);
        cluster.settle();
        let old = the_task(&cluster, web).0;
        let kind =
            |cluster: &Cluster| cluster.view().services[&web].update.as_ref().map(|it| it.kind);
        run(&mut cluster, web, "slow");
        for _ in 0..5 {
            cluster.round();
            cluster.agents_where(&|task| task.id != old);
        }
        // The old task is slow to stop, and then the cluster has no leader for a while.
        cluster.now = cluster.now.after(timeout);
        cluster.report(old, ObservedState::Shutdown);
        cluster.now = cluster.now.after(timeout);
        (0..2).for_each(|_| drop(cluster.round()));
        cluster.settle_now();
        assert_eq!(kind(&cluster), Some(UpdateKind::Update), "{order:?}");
        cluster.now = cluster.now.after(timeout);
        cluster.settle_now();
        assert_eq!(kind(&cluster), Some(UpdateKind::Rollback), "{order:?}");
    }
}

#[test]
fn staged_task_that_finds_room_beside_the_old_one_starts_first() {
    let mut cluster = Cluster::new(1);
    let web = cluster.create(spec("web", Some(1), template("ok")));
    let mut other = spec("other", Some(1), template("ok"));
    other.task_template.ports = vec![port(81)];
    let other = cluster.create(other);
    cluster.settle();
    let old = the_task(&cluster, web).0;
    cluster.update(web, |spec| spec.task_template.ports = vec![port(81)]);
    cluster.settle_now();
    cluster.scale(other, 0);
    for _ in 0..10 {
        cluster.round();
        assert!(!cluster.running(web).is_empty());
        cluster.agents();
    }
    assert_ne!(the_task(&cluster, web).0, old);
}

#[test]
fn stop_first_update_without_an_image_or_a_node_stops_nothing() {
    for lacks_image in [true, false] {
        let mut cluster = Cluster::new(1);
        let db = with_folder(&mut cluster);
        let before = the_task(&cluster, db);
        cluster.update(db, |spec| {
            spec.task_template.force_update += 1;
            spec.task_template.resources.reservations.memory.0 =
                if lacks_image { 0 } else { 1 << 20 };
        });
        cluster.round();
        let new =
            cluster.active(db).into_iter().find(|it| it.id != before.0).expect("a new task").id;
        cluster.report(new, ObservedState::Rejected);
        cluster.settle();
        assert_eq!(the_task(&cluster, db), before);
        let update = cluster.view().services[&db].update.as_ref().expect("an update");
        assert_eq!(update.kind, UpdateKind::Rollback, "the new version never saw the data");
    }
}

#[test]
fn previous_version_returns_to_converted_state_only_with_consent() {
    let actions = [None, Some(FailureAction::Pause), Some(FailureAction::Rollback)];
    for (action, has_folder) in actions.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut cluster = Cluster::new(2);
        let db = if has_folder { with_folder(&mut cluster) } else { cluster.create(member()) };
        cluster.settle();
        cluster.update(db, |spec| {
            (spec.update.failure_action, spec.update.monitor_ms) = (action, 5000)
        });
        run(&mut cluster, db, "new");
        cluster.settle_now();
        cluster.fail(the_task(&cluster, db).0, "exit code 1");
        cluster.settle();
        let now = program(&cluster.view().tasks[&the_task(&cluster, db).0]);
        let consents = action == Some(FailureAction::Rollback);
        assert_eq!(now, if consents { "ok" } else { "new" }, "{action:?}");
        let update = cluster.view().services[&db].update.as_ref().expect("an update");
        assert_eq!(update.phase == UpdatePhase::Paused, !consents);
    }
}

#[test]
fn task_that_has_run_restarts_although_its_dependency_is_down() {
    let mut cluster = Cluster::new(2);
    let db = cluster.create(spec("db", Some(1), template("ok")));
    let mut web = spec("web", Some(1), template("ok"));
    web.depends_on = vec!["db".parse().expect("a name")];
    let web = cluster.create(web);
    cluster.settle();
    cluster.scale(db, 0);
    for _ in 0..8 {
        cluster.fail(the_task(&cluster, web).0, "exit code 1");
        cluster.settle();
    }
    cluster.scale(web, 2);
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 1, "a new slot still waits");
}

/// Creates a service with a folder whose update has paused, after the program `new` has run and failed once.
fn with_converted_folder(cluster: &mut Cluster) -> ServiceId {
    let db = with_folder(cluster);
    cluster.update(db, |spec| spec.update.monitor_ms = 5000);
    run(cluster, db, "new");
    cluster.settle_now();
    let task = the_task(cluster, db).0;
    cluster.fail(task, "exit code 1");
    cluster.settle();
    db
}

#[test]
fn second_failed_update_does_not_return_to_the_version_before_the_conversion() {
    let mut cluster = Cluster::new(1);
    let db = with_converted_folder(&mut cluster);
    let second = the_task(&cluster, db).0;
    run(&mut cluster, db, "newer");
    (0..3).for_each(|_| drop(cluster.round()));
    let third = cluster.active(db).into_iter().find(|it| it.id != second).expect("a new task").id;
    cluster.report(third, ObservedState::Rejected);
    cluster.settle();
    let update = cluster.view().services[&db].update.as_ref().expect("an update");
    assert_eq!(update.kind, UpdateKind::Update);
    assert!(cluster.active(db).into_iter().all(|task| program(task) != "ok"));
}

#[test]
fn scaling_to_zero_and_back_does_not_return_to_the_version_before_the_conversion() {
    let mut cluster = Cluster::new(1);
    let db = with_converted_folder(&mut cluster);
    for replicas in [0, 1] {
        cluster.scale(db, replicas);
        cluster.settle();
    }
    assert_eq!(program(&cluster.view().tasks[&the_task(&cluster, db).0]), "new");
    assert!(cluster.view().tasks_of(db).all(|task| task.desired != DesiredState::Remove));
}

#[test]
fn retry_that_has_stopped_the_old_task_gets_its_start() {
    let mut cluster = Cluster::new(1);
    let mut web = spec("web", Some(1), template("ok"));
    web.update.order = Some(Order::StopFirst);
    web.update.failure_action = Some(FailureAction::Pause);
    let web = cluster.create(web);
    cluster.settle();
    cluster.update(web, |spec| spec.task_template.force_update += 1);
    cluster.round();
    let staged = cluster.active(web).into_iter().find(|it| it.desired == DesiredState::Ready);
    cluster.fail(staged.expect("the new task is staged").id, "no such image");
    settle_singly(&mut cluster, web);
    let old = cluster.view().tasks_of(web).filter(|it| it.template.force_update == 0);
    assert_eq!(old.count(), 1, "the previous version does not start again");
    assert_eq!(cluster.running(web)[0].template.force_update, 1);
}

#[test]
fn renamed_service_starts_on_the_folder_once_the_removed_one_has_ended() {
    let mut cluster = Cluster::new(3);
    let old = with_folder(&mut cluster);
    let node = the_task(&cluster, old).1;
    cluster.apply(Op::RemoveService { id: old }).expect("the service exists");
    let new = cluster.create(folder_user("renamed"));
    // The new task is created without a node.
    cluster.reach(node, Down);
    cluster.round();
    cluster.reach(node, Ready);
    for _ in 0..3 {
        cluster.round();
        cluster.agents_where(&|task| task.is_active());
    }
    let [task] = cluster.active(new)[..] else { panic!("one task waits") };
    assert_eq!((task.node, task.desired), (Some(node), DesiredState::Ready));
    cluster.settle();
    assert_eq!(the_task(&cluster, new).1, node);
}

#[test]
fn service_that_is_created_again_waits_for_the_task_of_the_removed_one() {
    for has_folder in [true, false] {
        let mut cluster = Cluster::new(2);
        let old = if has_folder { with_folder(&mut cluster) } else { cluster.create(member()) };
        cluster.settle();
        let again = ServiceSpec::clone(&cluster.view().services[&old].spec);
        cluster.apply(Op::RemoveService { id: old }).expect("the service exists");
        let new = cluster.create(again);
        (0..3).for_each(|_| drop(cluster.round()));
        let [task] = cluster.active(new)[..] else { panic!("one task waits") };
        assert!(task.node.is_none() && task.status.error.contains("removed service"), "{task:?}");
        cluster.settle();
        assert_eq!(cluster.running(new).len(), 1);
    }
}
