//! Tests of [`judge`], which decides whether a service has converged. The tests construct their own services,
//! tasks and times.

use std::sync::Arc;

use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::lifecycle::{PRE_RUNS, PULLS};
use swarm_model::meta::{Meta, Revision, Version};
use swarm_model::node_name::NodeName;
use swarm_model::probe::{Health, HealthState};
use swarm_model::restart::{RestartCondition, RestartRecord};
use swarm_model::task::{ExitStatus, Task, TaskStatus};
use swarm_model::update::{Canary, UpdateKind, UpdatePhase};

use super::*;
use crate::progress::reasons::{downloads, held_back};
use crate::progress::report::Ended;
use crate::testing::{Cluster, spec, template};

const SECOND: Duration = Duration::from_secs(1);

/// A service and its number of desired tasks.
fn service(mode: ServiceMode, condition: RestartCondition, desired: u32) -> (Service, Counts) {
    let mut cluster = Cluster::new(1);
    let mut spec = spec("web", Some(1), template("ok"));
    spec.mode = mode;
    spec.task_template.restart_policy.condition = condition;
    let id = cluster.create(spec);
    let service = Service::clone(&cluster.view().services[&id]);
    (service, Counts { desired, ..Counts::default() })
}

fn replicated(replicas: u32) -> (Service, Counts) {
    service(ServiceMode::Replicated { replicas }, RestartCondition::Any, replicas)
}

fn task(slot: u32, id: u64, state: ObservedState, error: &str) -> TaskSummary {
    let at = Timestamp::from_millis(id * 1000);
    let status = TaskStatus { error: error.to_owned(), ..TaskStatus::new(state, at, "") };
    TaskSummary {
        name: format!("web.{slot}"),
        service_name: "web".to_owned(),
        place: None,
        outlook: Outlook::Open,
        note: String::new(),
        current: true,
        rejected_everywhere: false,
        task: Task {
            id: TaskId::from_raw(u128::from(id)),
            meta: Meta { version: Version(1), created_at: at, updated_at: Timestamp::default() },
            service: ServiceId::from_raw(0),
            slot: Slot::Replica(slot),
            node: None,
            template_version: Version(1),
            template: Arc::new(template("ok")),
            desired: DesiredState::Running,
            status,
            not_before: None,
            restart: RestartRecord::default(),
            eviction: None,
            update: None,
            ran_at: None,
            amendment: None,
        },
    }
}

fn running(slot: u32, id: u64) -> TaskSummary {
    task(slot, id, ObservedState::Running, "")
}

fn on_alpha(mut summary: TaskSummary) -> TaskSummary {
    let id = NodeId::from_raw(0);
    summary.place = Some(NodeName { id, hostname: "alpha".to_owned(), hostname_shared: false });
    summary
}

/// The verdict once the caller has waited for `elapsed`. `monitor` is how long each task must have run. `seen`
/// holds the observations of earlier calls.
fn judged(
    (service, counts): &(Service, Counts),
    tasks: &[TaskSummary],
    monitor: Duration,
    seen: &mut Seen,
    elapsed: Duration,
) -> Verdict {
    seen.elapsed = elapsed;
    judge(service, *counts, tasks, Expect { since: None, back: false, monitor }, seen)
}

/// The verdict that a caller gets if it asks only once.
fn at_once(service: &(Service, Counts), tasks: &[TaskSummary], monitor: Duration) -> Verdict {
    judged(service, tasks, monitor, &mut Seen::default(), Duration::ZERO)
}

/// The numbers of running and wanted tasks, and the reasons, for a service that has not converged yet.
fn waits(verdict: Verdict) -> (u32, u32, Vec<String>) {
    let Verdict::Waiting { running, desired, reasons, .. } = verdict else { panic!("{verdict:?}") };
    (running, desired, texts(reasons))
}

fn texts(reasons: Vec<Reason>) -> Vec<String> {
    reasons.into_iter().map(|reason| reason.text).collect()
}

#[test]
fn running_tasks_must_run_for_the_monitor_time() {
    let (service, mut seen) = (replicated(2), Seen::default());
    let tasks = [running(1, 1), running(2, 2)];
    let early = judged(&service, &tasks, SECOND, &mut seen, Duration::ZERO);
    assert_eq!(waits(early), (2, 2, vec![]));
    let expect = Expect { since: None, back: false, monitor: SECOND };
    assert_eq!(settles_in(&service.0, expect, &seen), Some(SECOND));
    let late = judged(&service, &tasks, SECOND, &mut seen, SECOND);
    assert_eq!(late, Verdict::Converged { tasks: 2 });
}

#[test]
fn a_replaced_task_starts_the_monitor_time_anew() {
    let (service, mut seen) = (replicated(1), Seen::default());
    judged(&service, &[running(1, 1)], SECOND, &mut seen, Duration::ZERO);
    let replacement = [running(1, 2)];
    assert_eq!(waits(judged(&service, &replacement, SECOND, &mut seen, SECOND)), (1, 1, vec![]));
    let verdict = judged(&service, &replacement, SECOND, &mut seen, 2 * SECOND);
    assert_eq!(verdict, Verdict::Converged { tasks: 1 });
}

#[test]
fn reason_of_a_pending_task_is_reported() {
    let tasks = [running(1, 1), task(2, 2, ObservedState::Pending, "no suitable node")];
    let reasons = vec!["web.2: pending: no suitable node".to_owned()];
    assert_eq!(waits(at_once(&replicated(2), &tasks, SECOND)), (1, 2, reasons));
}

#[test]
fn a_pending_task_waits_for_the_one_before_it() {
    let mut former = on_alpha(running(1, 1));
    former.current = false;
    former.task.node = Some(NodeId::from_raw(0));
    former.task.desired = DesiredState::Shutdown;
    let pending = task(1, 2, ObservedState::Pending, "no suitable node (port 80/tcp in use)");
    let judge = |tasks: &[TaskSummary]| waits(at_once(&replicated(1), tasks, SECOND)).2;
    let expect = ["web.1: waits until the previous task has stopped on alpha"];
    assert_eq!(judge(&[former.clone(), pending.clone()]), expect);
    former.task.status.state = ObservedState::Shutdown;
    let expect = ["web.1: pending: no suitable node (port 80/tcp in use)"];
    assert_eq!(judge(&[former, pending]), expect);
}

#[test]
fn tasks_of_the_old_template_do_not_count() {
    let mut old = running(1, 1);
    old.current = false;
    let judge = |tasks: &[TaskSummary]| at_once(&replicated(1), tasks, Duration::ZERO);
    assert_eq!(waits(judge(&[old.clone()])).0, 0);
    assert_eq!(waits(judge(&[old.clone(), running(1, 2)])).0, 1);
    old.task.desired = DesiredState::Shutdown;
    assert_eq!(judge(&[old, running(1, 2)]), Verdict::Converged { tasks: 1 });
}

/// A service with an update in `phase`. If the update is paused or waits for the promotion of its canary, tasks of
/// two versions run.
fn standing(replicas: u32, phase: UpdatePhase, canary: Option<Canary>) -> (Service, Counts) {
    let (mut service, counts) = replicated(replicas);
    service.update = Some(UpdateState {
        id: Revision(7),
        kind: UpdateKind::Update,
        phase,
        from: Version(1),
        to: Version(7),
        started_at: Timestamp::default(),
        ended_at: None,
        reason: String::new(),
        canary,
    });
    (service, counts)
}

#[test]
fn tasks_of_both_versions_count_while_an_update_waits_for_a_user() {
    let mut tasks = [running(1, 1), running(2, 2), task(2, 3, ObservedState::Failed, "")];
    tasks[1].current = false;
    tasks[2].outlook = Outlook::GivenUp { reason: String::new() };
    let judge = |it: &(Service, Counts), tasks: &[TaskSummary]| at_once(it, tasks, Duration::ZERO);
    let paused = |replicas| standing(replicas, UpdatePhase::Paused, None);
    let canary = |state| standing(2, UpdatePhase::Rolling, Some(state));
    for service in [paused(2), canary(Canary::Waiting)] {
        let verdict = judge(&service, &tasks);
        assert_eq!(verdict, Verdict::Converged { tasks: 2 }, "slot 2 still has its old task");
    }
    let mut global = paused(2);
    Arc::make_mut(&mut global.0.spec).mode = ServiceMode::Global {};
    // The desired number of a global service does not matter while its update is paused. A node that suits only
    // the old version keeps its task, and a node that suits only the new version gets no task yet.
    for desired in [0, 1, 7] {
        global.1.desired = desired;
        assert_eq!(judge(&global, &tasks[..2]), Verdict::Converged { tasks: 2 });
    }
    assert_eq!(waits(judge(&canary(Canary::Trying), &tasks[..2])).0, 1);
    let mut fourth = task(3, 4, ObservedState::Pending, "no suitable node");
    fourth.current = false;
    let verdict = judge(&paused(3), &[tasks[0].clone(), tasks[1].clone(), fourth]);
    assert_eq!(waits(verdict), (2, 3, vec!["web.3: pending: no suitable node".to_owned()]));
}

#[test]
fn scaling_to_zero_waits_until_no_task_is_wanted() {
    assert_eq!(waits(at_once(&replicated(0), &[running(1, 1)], Duration::ZERO)).1, 0);
    let none = at_once(&replicated(0), &[], Duration::ZERO);
    assert_eq!(none, Verdict::Converged { tasks: 0 });
}

/// A task that ended with exit code 0, and its service with this restart condition.
fn ended(
    state: ObservedState,
    outlook: Outlook,
    condition: RestartCondition,
) -> ((Service, Counts), TaskSummary) {
    let mut task = task(1, 1, state, "");
    task.task.status.exit = Some(ExitStatus { code: Some(0), ..ExitStatus::default() });
    if outlook != Outlook::Open {
        task.task.desired = DesiredState::Shutdown;
    }
    task.outlook = outlook;
    (service(ServiceMode::Replicated { replicas: 1 }, condition, 1), task)
}

#[test]
fn finished_tasks_count_when_they_are_not_restarted() {
    let (service, task) =
        ended(ObservedState::Complete, Outlook::Done, RestartCondition::OnFailure);
    assert_eq!(at_once(&service, &[task], Duration::ZERO), Verdict::Converged { tasks: 1 });
}

#[test]
fn successful_program_that_is_always_restarted_is_a_reason() {
    let (service, before) = ended(ObservedState::Complete, Outlook::Open, RestartCondition::Any);
    let mut before = on_alpha(before);
    before.task.desired = DesiredState::Shutdown;
    let mut waiting = task(1, 2, ObservedState::Ready, "");
    let until = Timestamp::from_millis(5);
    waiting.outlook = Outlook::Waits { until, reason: String::new() };
    let verdict = at_once(&service, &[before.clone(), waiting], Duration::ZERO);
    let Verdict::Waiting { reasons, next, .. } = verdict else { panic!("{verdict:?}") };
    let want = "web.1: complete on alpha: exit code 0; it is started again each time \
                (--restart-condition any)";
    assert_eq!((reasons[0].cause, next), (Cause::Restarts, Some(until)));
    assert_eq!(texts(reasons), [want]);
    let (_, _, reasons) = waits(at_once(&service, &[before, running(1, 3)], SECOND));
    assert_eq!(reasons, [""; 0], "no reason is reported for a slot with a running task");
}

#[test]
fn a_failure_from_before_the_update_is_no_reason() {
    let mut service = standing(1, UpdatePhase::Rolling, None);
    let update = service.0.update.as_mut().expect("the service has an update");
    update.started_at = Timestamp::from_millis(1000);
    let reasons = |at| {
        let mut failed = task(1, 1, ObservedState::Failed, "no such file");
        failed.task.desired = DesiredState::Shutdown;
        failed.task.meta.updated_at = Timestamp::from_millis(at);
        let tasks = [failed, task(1, 2, ObservedState::Preparing, "")];
        waits(at_once(&service, &tasks, Duration::ZERO)).2
    };
    assert_eq!(reasons(999), [""; 0]);
    assert_eq!(reasons(1000), ["web.1: failed: no such file"]);
}

#[test]
fn a_task_that_no_node_starts_ends_the_wait() {
    let mut waiting = task(1, 2, ObservedState::Assigned, "");
    waiting.note = "every suitable node has rejected it: no such program".to_owned();
    waiting.rejected_everywhere = true;
    let verdict = at_once(&replicated(1), &[waiting], SECOND);
    let Verdict::Rejected(reason) = verdict else { panic!("{verdict:?}") };
    assert_eq!(reason.text, "web.1: every suitable node has rejected it: no such program");
}

#[test]
fn slots_that_a_scale_down_removes_do_not_affect_the_wait() {
    let mut surplus = task(2, 2, ObservedState::Rejected, "no free address");
    surplus.rejected_everywhere = true;
    let before_removal = at_once(&replicated(1), &[running(1, 1), surplus.clone()], SECOND);
    assert_eq!(waits(before_removal), (1, 1, vec![]));
    surplus.task.desired = DesiredState::Remove;
    let starting = task(1, 1, ObservedState::Preparing, "");
    assert_eq!(waits(at_once(&replicated(1), &[starting, surplus], SECOND)), (0, 1, vec![]));
}

#[test]
fn a_task_that_is_given_up_ends_the_wait() {
    for (state, condition) in [
        (ObservedState::Failed, RestartCondition::Any),
        (ObservedState::Complete, RestartCondition::Any),
        (ObservedState::Failed, RestartCondition::None),
    ] {
        let outlook = Outlook::GivenUp { reason: String::new() };
        let (service, mut task) = ended(state, outlook, condition);
        task.note = "not restarted: for a reason".to_owned();
        let verdict = at_once(&service, &[task], SECOND);
        let Verdict::Stuck(reason) = verdict else { panic!("{verdict:?}") };
        assert!(reason.text.contains("exit code 0; not restarted: for a reason"), "{reason:?}");
    }
}

#[test]
fn global_service_without_nodes_converges_after_a_grace_period() {
    let global = service(ServiceMode::Global {}, RestartCondition::Any, 0);
    let mut seen = Seen::default();
    let early = judged(&global, &[], Duration::ZERO, &mut seen, Duration::ZERO);
    assert_eq!(waits(early), (0, 0, vec![]));
    let expect = Expect { since: None, back: false, monitor: Duration::ZERO };
    let grace = settles_in(&global.0, expect, &seen).expect("a global service has a grace period");
    let later = judged(&global, &[], Duration::ZERO, &mut seen, grace);
    assert_eq!(later, Verdict::Converged { tasks: 0 });
}

#[test]
fn a_running_hook_is_the_reason_until_it_fails() {
    let mut starting = task(1, 2, ObservedState::Starting, "");
    starting.task.status.message = PRE_RUNS.to_owned();
    let said =
        |tasks: &[TaskSummary]| texts(reasons(tasks, RestartCondition::Any, &Seen::default()));
    assert_eq!(said(&[starting.clone()]), ["web.1: its pre hook runs"]);
    let failed = task(1, 1, ObservedState::Failed, "pre hook \"x\" failed: exit code 3");
    let expect = ["web.1: failed: pre hook \"x\" failed: exit code 3"];
    assert_eq!(said(&[starting, failed]), expect);
}

#[test]
fn output_of_the_probe_is_the_reason_of_an_unhealthy_task() {
    let mut starting = on_alpha(task(1, 1, ObservedState::Starting, ""));
    let said =
        |task: &TaskSummary| waits(at_once(&replicated(1), std::slice::from_ref(task), SECOND));
    assert_eq!(said(&starting), (0, 1, vec![]));
    starting.task.status.health = Some(Health {
        status: HealthState::Starting,
        ready: false,
        message: "port 80: connection refused".to_owned(),
    });
    let reasons = vec!["web.1: not healthy yet on alpha: port 80: connection refused".to_owned()];
    assert_eq!(said(&starting), (0, 1, reasons));
}

#[test]
fn a_program_that_fails_is_reported_with_its_last_line() {
    let failed = task(1, 1, ObservedState::Failed, "exit code 1");
    let mut seen = Seen::default();
    let hint = "(its output: `swarm service logs web.1`)";
    assert_eq!(end(&failed, &seen).text, format!("web.1: failed: exit code 1 {hint}"));
    let key = Ended { name: "web.1".to_owned(), error: "exit code 1".to_owned() };
    seen.last_lines.insert(key, Some("address already in use".to_owned()));
    let told = end(&failed, &seen);
    let want = format!("web.1: failed: exit code 1: address already in use {hint}");
    assert_eq!((told.text, told.last_line.as_deref()), (want, Some("address already in use")));
}

#[test]
fn the_reason_that_holds_an_update_back_is_reported_once() {
    let held = |slot| TaskSummary {
        current: false,
        note: "its update waits for service db".into(),
        ..running(slot, u64::from(slot))
    };
    let tasks = [held(1), held(2), running(3, 3)];
    assert_eq!(texts(held_back(&tasks)), ["web: its update waits for service db"]);
}

#[test]
fn downloads_are_distinguished_from_other_preparations() {
    let preparing = |slot, message: &str| {
        let mut task = on_alpha(task(slot, u64::from(slot), ObservedState::Preparing, ""));
        task.task.status.message = message.to_owned();
        task
    };
    let pulls = format!("{PULLS}nginx: 3 of 70 MiB");
    let tasks = [preparing(1, &pulls), preparing(2, "preparing"), running(3, 3)];
    assert_eq!(texts(downloads(&tasks)), ["web.1: pulling nginx: 3 of 70 MiB on alpha"]);
}
