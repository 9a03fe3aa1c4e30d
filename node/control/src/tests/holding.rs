//! Tests of the settings that make an update or a job's run wait.

use std::time::Duration;

use swarm_model::id::{NodeId, ServiceId};
use swarm_model::job::RunPhase;
use swarm_model::labels::Labelled as _;
use swarm_model::schedule::{CatchUp, Overlap};
use swarm_model::task_state::ObservedState;
use swarm_model::task_template::TaskTemplate;
use swarm_model::update::{FailureAction, Hold, UpdatePhase};

use super::scheduled::scheduled;
use crate::holds::is_overdue;
use crate::progress::{Ending, Expect, Phase, Seen, progress};
use crate::schedule::next_run;
use crate::testing::{Cluster, OFFERED_MEMORY, job, program, spec, template};

/// A running service with the update rules of a Kubernetes workload.
fn workload(cluster: &mut Cluster, replicas: Option<u32>) -> ServiceId {
    let mut spec = spec("web", replicas, template("old"));
    spec.update.failure_action = Some(FailureAction::Pause);
    spec.update.wait_for_nodes = true;
    let web = cluster.create(spec);
    cluster.settle();
    web
}

fn hold(cluster: &mut Cluster, id: ServiceId, hold: Option<Hold>) {
    cluster.update(id, |spec| spec.update.hold = hold);
}

fn suspend(cluster: &mut Cluster, id: ServiceId, suspend: bool) {
    cluster.update(id, |spec| spec.job.suspend = suspend);
}

fn roll_out(cluster: &mut Cluster, id: ServiceId, template: TaskTemplate) {
    cluster.update(id, |spec| spec.task_template = template);
    cluster.settle();
}

fn taint(cluster: &mut Cluster, node: NodeId) {
    cluster.update_node(node, |spec| {
        spec.edit_labels(|all| all.insert("swarm.taint/gpu".to_owned(), "NoSchedule".to_owned()));
    });
}

/// The programs of the running tasks, by slot.
fn programs(cluster: &Cluster, id: ServiceId) -> Vec<&str> {
    let mut tasks = cluster.running(id);
    tasks.sort_by_key(|it| it.slot);
    tasks.into_iter().map(program).collect()
}

fn phase(cluster: &Cluster, id: ServiceId) -> Option<UpdatePhase> {
    cluster.view().services[&id].update.as_ref().map(|it| it.phase)
}

fn has_overdue_task(cluster: &Cluster, id: ServiceId) -> bool {
    cluster.active(id).iter().any(|it| is_overdue(&cluster.view().services[&id], it))
}

#[test]
fn a_held_update_replaces_nothing_and_new_slots_get_the_old_version() {
    let mut cluster = Cluster::new(2);
    let web = workload(&mut cluster, Some(2));
    hold(&mut cluster, web, Some(Hold::All));
    roll_out(&mut cluster, web, template("skipped"));
    roll_out(&mut cluster, web, template("new"));
    cluster.scale(web, 3);
    cluster.settle();
    assert_eq!(programs(&cluster, web), ["old"; 3]);
    hold(&mut cluster, web, None);
    cluster.settle();
    assert_eq!(programs(&cluster, web), ["new"; 3]);
    assert_eq!(phase(&cluster, web), Some(UpdatePhase::Completed));
}

#[test]
fn an_update_continues_by_itself_after_one_crash() {
    let mut cluster = Cluster::new(2);
    let web = workload(&mut cluster, Some(3));
    cluster.update(web, |spec| spec.task_template = template("new"));
    cluster.settle_now();
    let new = cluster.running(web).into_iter().find(|it| program(it) == "new");
    cluster.report(new.expect("the first new task runs").id, ObservedState::Failed);
    cluster.settle();
    assert_eq!(programs(&cluster, web), ["new"; 3]);
    assert_eq!(phase(&cluster, web), Some(UpdatePhase::Completed));
}

#[test]
fn an_update_whose_tasks_keep_crashing_pauses_after_its_time_out() {
    let mut cluster = Cluster::new(2);
    let web = workload(&mut cluster, Some(3));
    let timeout = cluster.view().services[&web].update_policy().start_timeout_ms;
    let deadline = cluster.now.after(Duration::from_millis(timeout));
    cluster.update(web, |spec| spec.task_template = template("fail"));
    cluster.settle_now();
    while phase(&cluster, web) == Some(UpdatePhase::Rolling) {
        assert!(cluster.now < deadline.after(Duration::from_secs(5)));
        cluster.now = cluster.wake_at.expect("a restart delay is pending");
        cluster.settle_now();
    }
    assert!(cluster.now >= deadline);
    assert_eq!(phase(&cluster, web), Some(UpdatePhase::Paused));
    assert_eq!(programs(&cluster, web), ["old"; 3]);
}

/// A workload that has never run, just after its update to `program` has begun.
fn repaired(cluster: &mut Cluster, program: &str) -> ServiceId {
    let mut spec = spec("web", Some(3), template("fail"));
    spec.update.failure_action = Some(FailureAction::Pause);
    spec.update.wait_for_nodes = true;
    spec.update.monitor_ms = 1000;
    let web = cluster.create(spec);
    cluster.settle_now();
    cluster.update(web, |spec| spec.task_template = template(program));
    cluster.settle_now();
    web
}

#[test]
fn the_repair_of_a_crashing_service_continues_after_a_crash() {
    let mut cluster = Cluster::new(2);
    let web = repaired(&mut cluster, "new");
    let new = cluster.running(web).first().expect("a new task runs").id;
    cluster.report(new, ObservedState::Failed);
    cluster.settle();
    assert_eq!(programs(&cluster, web), ["new"; 3]);
    assert_eq!(phase(&cluster, web), Some(UpdatePhase::Completed));
}

#[test]
fn a_repair_whose_tasks_keep_crashing_pauses_after_its_time_out() {
    let mut cluster = Cluster::new(2);
    let web = repaired(&mut cluster, "flaky");
    let timeout = cluster.view().services[&web].update_policy().start_timeout_ms;
    let deadline = cluster.now.after(Duration::from_millis(timeout));
    while phase(&cluster, web) == Some(UpdatePhase::Rolling) {
        assert!(cluster.now < deadline.after(Duration::from_secs(60)));
        cluster.now = cluster.wake_at.expect("a restart delay is pending");
        cluster.settle_now();
    }
    assert!(cluster.now >= deadline);
    assert_eq!(phase(&cluster, web), Some(UpdatePhase::Paused));
}

#[test]
fn a_hold_with_a_number_keeps_only_the_lower_slots() {
    let mut cluster = Cluster::new(2);
    let web = workload(&mut cluster, Some(3));
    hold(&mut cluster, web, Some(Hold::UpTo(2)));
    roll_out(&mut cluster, web, template("new"));
    assert_eq!(programs(&cluster, web), ["old", "old", "new"]);
    hold(&mut cluster, web, Some(Hold::UpTo(1)));
    cluster.settle();
    assert_eq!(programs(&cluster, web), ["old", "new", "new"]);
}

#[test]
fn an_update_waits_for_a_tainted_node_beyond_its_time_out_and_then_continues() {
    let mut cluster = Cluster::new(1);
    let (web, node) = (workload(&mut cluster, Some(2)), cluster.nodes[0]);
    taint(&mut cluster, node);
    cluster.update(web, |spec| spec.task_template = template("new"));
    cluster.settle_now();
    assert!(!has_overdue_task(&cluster, web));
    cluster.settle();
    assert!(has_overdue_task(&cluster, web));
    assert_eq!(phase(&cluster, web), Some(UpdatePhase::Rolling));
    assert_eq!(programs(&cluster, web), ["old"; 2]);
    cluster.update_node(node, |spec| spec.set_labels(Default::default()));
    cluster.settle();
    assert_eq!(programs(&cluster, web), ["new"; 2]);
    assert_eq!(phase(&cluster, web), Some(UpdatePhase::Completed));
}

#[test]
fn an_update_waits_for_memory_and_for_a_node_with_its_label() {
    let mut large = template("new");
    large.resources.reservations.memory = OFFERED_MEMORY;
    let mut cluster = Cluster::new(1);
    let (web, node) = (workload(&mut cluster, Some(1)), cluster.nodes[0]);
    let other = cluster.create(spec("other", Some(1), large.clone()));
    cluster.settle();
    large
        .placement
        .constraints
        .push("node.labels.disk==ssd".parse().expect("the constraint is valid"));
    roll_out(&mut cluster, web, large);
    cluster.update_node(node, |spec| drop(spec.labels.insert("disk".into(), "ssd".into())));
    cluster.settle();
    assert_eq!(programs(&cluster, web), ["old"]);
    cluster.scale(other, 0);
    cluster.settle();
    assert_eq!(programs(&cluster, web), ["new"]);
    assert_eq!(phase(&cluster, web), Some(UpdatePhase::Completed));
}

#[test]
fn a_task_that_has_a_node_and_does_not_start_still_fails_the_update() {
    let mut cluster = Cluster::new(1);
    let web = workload(&mut cluster, Some(1));
    roll_out(&mut cluster, web, template("slow"));
    assert_eq!(phase(&cluster, web), Some(UpdatePhase::Paused));
}

#[test]
fn a_global_service_is_updated_on_a_tainted_node_when_the_taint_is_removed() {
    for nodes in [1, 3] {
        let mut cluster = Cluster::new(nodes);
        let (web, node) = (workload(&mut cluster, None), cluster.nodes[0]);
        taint(&mut cluster, node);
        roll_out(&mut cluster, web, template("new"));
        let mut old = cluster.running(web);
        old.retain(|it| program(it) == "old");
        assert_eq!(old.iter().map(|it| it.node).collect::<Vec<_>>(), [Some(node)]);
        assert_eq!(cluster.running(web).len(), nodes);
        cluster.update_node(node, |spec| spec.set_labels(Default::default()));
        cluster.settle();
        assert_eq!(programs(&cluster, web), vec!["new"; nodes]);
    }
}

#[test]
fn a_global_service_without_a_suitable_node_reports_it_and_continues_later() {
    let mut cluster = Cluster::new(1);
    let (web, node) = (workload(&mut cluster, None), cluster.nodes[0]);
    let mut new = template("new");
    new.placement
        .constraints
        .push("node.labels.disk==ssd".parse().expect("the constraint is valid"));
    roll_out(&mut cluster, web, new);
    assert_eq!(programs(&cluster, web), ["old"]);
    let (view, mut seen) = (cluster.view(), Seen::default());
    let expect = Expect { since: None, back: false, monitor: Duration::ZERO };
    let told = progress(view, &view.services[&web], expect, &mut seen, cluster.now);
    assert_eq!(told.phase, Phase::Ended(Ending::Rejected));
    cluster.update_node(node, |spec| drop(spec.labels.insert("disk".into(), "ssd".into())));
    cluster.settle();
    assert_eq!(programs(&cluster, web), ["new"]);
}

#[test]
fn a_suspended_schedule_starts_nothing_and_catches_up_afterwards() {
    let mut cluster = Cluster::new(1);
    let id = cluster.create(scheduled("ok", "0 * * * *", Overlap::Allow, CatchUp::Last));
    let runs_after_hours = |cluster: &mut Cluster, hours: u64| {
        cluster.now = cluster.now.after(Duration::from_secs(hours * 3600));
        cluster.settle_now();
        cluster.view().runs_of(id).count()
    };
    assert_eq!(runs_after_hours(&mut cluster, 1), 1);
    suspend(&mut cluster, id, true);
    assert_eq!(runs_after_hours(&mut cluster, 5), 1);
    assert_eq!(cluster.running(id).len(), 1, "the active run continues");
    assert_eq!(next_run(&cluster.view().services[&id], cluster.now), None);
    suspend(&mut cluster, id, false);
    assert_eq!(runs_after_hours(&mut cluster, 0), 2);
}

#[test]
fn a_suspended_job_stops_its_tasks_and_continues_the_same_run() {
    let mut cluster = Cluster::new(1);
    let id = cluster.create(job("batch", 3, 2, "ok"));
    cluster.settle();
    suspend(&mut cluster, id, true);
    cluster.settle();
    assert_eq!(cluster.active(id).len(), 0);
    suspend(&mut cluster, id, false);
    cluster.settle();
    assert_eq!(cluster.running(id).len(), 2);
    let run = cluster.run(id);
    assert_eq!((run.number, run.failures, &run.phase), (1, 0, &RunPhase::Active));
}

fn stateful_set(cluster: &mut Cluster, replicas: u32) -> ServiceId {
    let mut spec = spec("db", Some(replicas), template("old"));
    spec.edit_labels(|all| {
        all.insert("kubernetes.io/object".to_owned(), "StatefulSet/default/db".to_owned())
    });
    let db = cluster.create(spec);
    cluster.settle();
    db
}

#[test]
fn a_stateful_set_is_updated_from_its_highest_slot_down() {
    let mut cluster = Cluster::new(2);
    let db = stateful_set(&mut cluster, 3);
    roll_out(&mut cluster, db, template("new"));
    assert_eq!(programs(&cluster, db), ["new"; 3]);
    let mut tasks = cluster.running(db);
    tasks.sort_by_key(|it| it.meta.version);
    assert_eq!(tasks.iter().map(|it| it.slot.number()).collect::<Vec<_>>(), [3, 2, 1]);
}

#[test]
fn a_stateful_set_frees_its_highest_slot_even_if_a_lower_one_has_no_running_task() {
    let mut cluster = Cluster::new(1);
    let db = stateful_set(&mut cluster, 3);
    let first = cluster.running(db).into_iter().find(|it| it.slot.number() == 1);
    cluster.report(first.expect("the first slot has a task").id, ObservedState::Failed);
    cluster.scale(db, 2);
    cluster.settle();
    let mut slots: Vec<u32> = cluster.running(db).iter().map(|it| it.slot.number()).collect();
    slots.sort_unstable();
    assert_eq!(slots, [1, 2]);
}
