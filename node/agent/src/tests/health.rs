//! Tasks with probes: when a task counts as running, what happens to an unhealthy task, and how a task is drained.
//!
//! A task is *drained* before it stops: it is reported as not ready, and gets its stop signal only after a delay.
//! A task is *adopted* when a restarted daemon finds it still running and takes it over.

use swarm_model::meta::Version;
use swarm_model::probe::{Check, HealthState, Probe};
use swarm_model::task::Task;

use super::*;
use swarm_runtime::Condition;

const STARTING: Option<ObservedState> = Some(ObservedState::Starting);

fn probe() -> Probe {
    let probe = Probe::new(Check::Tcp { port: 80 });
    Probe { interval_ms: 1000, timeout_ms: 500, ..probe }
}

/// An assignment with a changed template.
fn with(program: &str, change: impl FnOnce(&mut TaskTemplate)) -> Assignment {
    let mut asked = assignment(1, program, DesiredState::Running);
    change(Arc::make_mut(&mut asked.template));
    asked
}

fn watched(program: &str) -> Assignment {
    with(program, |template| template.health = Some(probe()))
}

fn wanted(mut assignment: Assignment, desired: DesiredState) -> Assignment {
    assignment.desired = desired;
    assignment
}

impl Daemon {
    fn health(&self) -> Option<(HealthState, bool)> {
        let status = self.board.status(id(1))?;
        status.health.map(|health| (health.status, health.ready))
    }

    /// Waits until the task's status satisfies the condition.
    async fn sees(&self, what: &str, like: impl Fn(&TaskStatus) -> bool) -> TaskStatus {
        let seen = async {
            loop {
                if let Some(status) = self.board.status(id(1)).filter(&like) {
                    return status;
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let seen = tokio::time::timeout(Duration::from_secs(600), seen).await;
        seen.unwrap_or_else(|_| panic!("the task is not {what}: {:?}", self.board.status(id(1))))
    }
}

fn signals(machine: &Machine) -> usize {
    let is_signal =
        |event: &&swarm_runtime::MockEvent| matches!(event.what, MockEventKind::Signalled(_));
    machine.runtime.events().iter().filter(is_signal).count()
}

#[test(paused)]
async fn a_task_counts_as_running_after_its_first_successful_probe() {
    let machine = Machine::new();
    machine.runtime.condition("web", Condition::WellAfter(Duration::from_secs(2)));
    let mut daemon = machine.boot().await;
    let began = Instant::now();
    daemon.assign(vec![watched("web")]).await;
    daemon.until(1, STARTING).await;
    let waits = daemon.sees("failing its probe", |it| {
        it.health.as_ref().is_some_and(|health| !health.message.is_empty())
    });
    let waits = waits.await.health.expect("a health status");
    assert_eq!((waits.status, waits.ready), (HealthState::Starting, false));
    assert_eq!(waits.message, "the task is not up yet");
    let running = daemon.until(1, RUNNING).await.expect("a status");
    assert!((2000..3100).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
    assert_eq!(daemon.health(), Some((HealthState::Healthy, true)));
    assert!(running.since >= Timestamp::default().after(Duration::from_secs(2)));
}

#[test(paused)]
async fn a_task_that_never_becomes_healthy_fails_and_is_stopped() {
    let machine = Machine::new();
    machine.runtime.condition("web", Condition::Ill);
    let mut daemon = machine.boot().await;
    let began = Instant::now();
    daemon.assign(vec![watched("web")]).await;
    let end = daemon.until(1, FAILED).await.expect("a status");
    assert_eq!(end.error, "unhealthy: the probe failed (3 times in a row)");
    assert_eq!(end.health.map(|health| health.status), Some(HealthState::Unhealthy));
    assert!((3000..6000).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
    assert!(machine.runtime.running().is_empty(), "the unhealthy task is stopped");
}

#[test(paused)]
async fn a_program_that_succeeds_before_its_first_probe_does_is_complete() {
    let machine = Machine::new();
    let half_a_second = Duration::from_millis(500);
    machine.runtime.program("job", Behaviour::Exits { after: half_a_second, code: 0 });
    machine.runtime.condition("job", Condition::Ill);
    let mut daemon = machine.boot().await;
    daemon.assign(vec![watched("job")]).await;
    let end = daemon.until(1, Some(ObservedState::Complete)).await.expect("a status");
    assert_eq!((end.error.as_str(), end.health), ("", None));
}

#[test(paused)]
async fn with_dockers_timing_the_first_probe_waits_for_one_interval() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    let began = Instant::now();
    let health = Probe { interval_ms: 10_000, docker_timing: true, ..probe() };
    daemon.assign(vec![with("web", |template| template.health = Some(health))]).await;
    daemon.until(1, RUNNING).await;
    assert!((10_000..12_000).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
    assert_eq!(machine.runtime.probes(id(1)), 1);
}

#[test(paused)]
async fn with_dockers_timing_the_interval_counts_from_the_end_of_a_probe() {
    let machine = Machine::new();
    machine.runtime.condition("web", Condition::Hangs);
    let mut daemon = machine.boot().await;
    let began = Instant::now();
    let health = Probe { timeout_ms: 3000, docker_timing: true, ..probe() };
    daemon.assign(vec![with("web", |template| template.health = Some(health))]).await;
    daemon.until(1, FAILED).await;
    // Each of the three probes takes 3 s and follows a pause of 1 s.
    assert!((12_000..15_000).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
    assert_eq!(machine.runtime.probes(id(1)), 3);
}

#[test(paused)]
async fn failures_in_the_start_period_do_not_count() {
    let machine = Machine::new();
    machine.runtime.condition("web", Condition::WellAfter(Duration::from_secs(50)));
    let mut daemon = machine.boot().await;
    let patient = |template: &mut TaskTemplate| {
        template.health = Some(Probe { start_period_ms: 60_000, ..probe() });
    };
    daemon.assign(vec![with("web", patient)]).await;
    daemon.until(1, RUNNING).await;
}

#[test(paused)]
async fn an_unhealthy_task_is_stopped_and_killed_after_its_grace_period() {
    let machine = Machine::new();
    machine.runtime.program("web", Behaviour::Stubborn);
    machine.runtime.condition("web", Condition::WellFor(Duration::from_secs(30)));
    let mut daemon = machine.boot().await;
    daemon.assign(vec![watched("web")]).await;
    daemon.until(1, RUNNING).await;
    let ill = daemon.sees("unhealthy", |it| {
        it.health.as_ref().is_some_and(|health| health.status == HealthState::Unhealthy)
    });
    let ill = ill.await;
    assert_eq!((ill.state, ill.is_ready()), (ObservedState::Running, false));
    daemon.until(1, FAILED).await;
    assert_eq!(signals(&machine), 2, "the stop signal, and a kill after the grace period");
}

#[test(paused)]
async fn a_probe_that_hangs_counts_as_a_failure_and_one_that_cannot_run_does_not() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![watched("web")]).await;
    daemon.until(1, RUNNING).await;
    machine.runtime.condition("web", Condition::Unknown);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(daemon.health(), Some((HealthState::Healthy, true)));
    machine.runtime.condition("web", Condition::Hangs);
    let end = daemon.until(1, FAILED).await.expect("a status");
    assert_eq!(end.error, "unhealthy: no answer within 500ms (3 times in a row)");
}

#[test(paused)]
async fn readiness_only_affects_traffic() {
    let machine = Machine::new();
    machine.runtime.condition("web", Condition::Ill);
    let mut daemon = machine.boot().await;
    daemon.assign(vec![with("web", |template| template.ready = Some(probe()))]).await;
    daemon.until(1, RUNNING).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let status = daemon.board.status(id(1)).expect("known");
    let said = status.health.clone().expect("has a probe");
    assert_eq!((status.state, said.ready), (ObservedState::Running, false));
    assert_eq!((said.status, said.message.as_str()), (HealthState::None, "the probe failed"));
    machine.runtime.condition("web", Condition::Well);
    daemon.sees("ready", TaskStatus::is_ready).await;
    machine.runtime.condition("web", Condition::Ill);
    let turned = Instant::now();
    daemon.sees("not ready", |it| !it.is_ready()).await;
    assert!(turned.elapsed() >= Duration::from_secs(2), "three failures, a second apart");
    assert_eq!(machine.starts(1), 1);
}

#[test(paused)]
async fn task_that_waits_for_readiness_runs_from_its_first_success_on() {
    let machine = Machine::new();
    machine.runtime.condition("web", Condition::Ill);
    let mut daemon = machine.boot().await;
    let waits = |template: &mut TaskTemplate| {
        (template.ready, template.wait_for_ready) = (Some(probe()), true);
    };
    daemon.assign(vec![with("web", waits)]).await;
    tokio::time::sleep(Duration::from_secs(600)).await;
    let status = daemon.board.status(id(1)).expect("known");
    assert_eq!(Some(status.state), STARTING);
    assert_eq!(status.message, "started, its readiness probe has not succeeded yet");
    machine.runtime.condition("web", Condition::Well);
    daemon.sees("ready", TaskStatus::is_ready).await;
    machine.runtime.condition("web", Condition::Ill);
    assert!(daemon.sees("not ready", |it| !it.is_ready()).await.runs());
    assert_eq!(machine.starts(1), 1);
}

#[test(paused)]
async fn only_a_ready_task_is_drained_before_its_stop_signal() {
    let drained = |template: &mut TaskTemplate| template.drain_delay_ms = 5000;
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![with("web", drained)]).await;
    daemon.until(1, RUNNING).await;
    assert_eq!(daemon.health(), None, "a task without probes has no health");
    let began = Instant::now();
    daemon.assign(vec![wanted(with("web", drained), DesiredState::Shutdown)]).await;
    daemon.sees("drained", |it| !it.is_ready()).await;
    assert_eq!((signals(&machine), machine.runtime.running().len()), (0, 1));
    daemon.until(1, SHUTDOWN).await;
    assert!((5000..5100).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());

    let machine = Machine::new();
    machine.runtime.condition("web", Condition::Ill);
    let mut daemon = machine.boot().await;
    let unready = |template: &mut TaskTemplate| {
        template.drain_delay_ms = 5000;
        template.ready = Some(probe());
    };
    daemon.assign(vec![with("web", unready)]).await;
    daemon.until(1, RUNNING).await;
    let began = Instant::now();
    daemon.assign(vec![wanted(with("web", unready), DesiredState::Shutdown)]).await;
    daemon.until(1, SHUTDOWN).await;
    assert!(began.elapsed() < Duration::from_secs(1), "a task that is not ready stops at once");
}

#[test(paused)]
async fn an_unhealthy_task_is_drained_before_its_stop_signal() {
    for is_adopted in [false, true] {
        let drained = |template: &mut TaskTemplate| {
            (template.health, template.drain_delay_ms) = (Some(probe()), 5000);
        };
        let machine = Machine::new();
        let mut daemon = machine.boot().await;
        daemon.assign(vec![with("web", drained)]).await;
        let task = on_record(daemon.sees("ready", TaskStatus::is_ready).await);
        machine.views.send_modify(|view| Arc::make_mut(view).put_task(task));
        machine.runtime.condition("web", Condition::Ill);
        if is_adopted {
            daemon.stop().await;
            daemon = machine.boot().await;
        }
        daemon.sees("drained", |it| it.runs() && !it.is_ready()).await;
        tokio::time::sleep(Duration::from_millis(4900)).await;
        assert_eq!(signals(&machine), 0, "adopted: {is_adopted}");
        let end = daemon.until(1, FAILED).await.expect("a status");
        assert!(end.error.starts_with("unhealthy: "), "{}", end.error);
    }
}

#[test(paused)]
async fn the_drain_delay_counts_from_the_last_moment_of_readiness() {
    let drained = |template: &mut TaskTemplate| {
        (template.ready, template.drain_delay_ms) = (Some(probe()), 5000);
    };
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![with("web", drained)]).await;
    daemon.sees("ready", TaskStatus::is_ready).await;
    machine.runtime.condition("web", Condition::Ill);
    daemon.sees("not ready", |it| !it.is_ready()).await;
    let began = Instant::now();
    tokio::time::sleep(Duration::from_secs(2)).await;
    daemon.assign(vec![wanted(with("web", drained), DesiredState::Shutdown)]).await;
    daemon.until(1, SHUTDOWN).await;
    assert!((4900..5200).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
}

#[test(paused)]
async fn a_crash_during_the_drain_delay_is_reported_at_once() {
    let drained = |template: &mut TaskTemplate| template.drain_delay_ms = 60_000;
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![with("web", drained)]).await;
    daemon.until(1, RUNNING).await;
    daemon.assign(vec![wanted(with("web", drained), DesiredState::Shutdown)]).await;
    daemon.sees("drained", |it| !it.is_ready()).await;
    let began = Instant::now();
    machine.runtime.crash(id(1), 3);
    daemon.until(1, FAILED).await;
    assert!(began.elapsed() < Duration::from_secs(1));
}

#[test(paused)]
async fn a_stop_does_not_wait_for_a_probe_nor_for_a_first_success() {
    let machine = Machine::new();
    machine.runtime.condition("web", Condition::Hangs);
    let mut daemon = machine.boot().await;
    daemon.assign(vec![watched("web")]).await;
    daemon.until(1, STARTING).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(machine.runtime.probes(id(1)), 1);
    let began = Instant::now();
    daemon.assign(vec![wanted(watched("web"), DesiredState::Shutdown)]).await;
    daemon.until(1, SHUTDOWN).await;
    assert!(began.elapsed() < Duration::from_millis(100), "{:?}", began.elapsed());
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(machine.runtime.probes(id(1)), 1, "an ended task is not probed");
}

#[test(paused)]
async fn a_crash_during_a_probe_does_not_count_as_unhealthy() {
    let machine = Machine::new();
    machine.runtime.condition("web", Condition::Hangs);
    let mut daemon = machine.boot().await;
    daemon.assign(vec![watched("web")]).await;
    daemon.until(1, STARTING).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    machine.runtime.crash(id(1), 7);
    let end = daemon.until(1, FAILED).await.expect("a status");
    assert_eq!((end.error.as_str(), end.health), ("exit code 7", None));
}

#[test(paused)]
async fn an_adopted_task_is_probed_again_with_a_new_start_period() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![watched("web")]).await;
    daemon.until(1, RUNNING).await;
    daemon.stop().await;
    machine.runtime.condition("web", Condition::Ill);
    tokio::time::sleep(Duration::from_secs(3600)).await;
    let began = Instant::now();
    let daemon = machine.boot().await;
    daemon.until(1, STARTING).await;
    daemon.until(1, FAILED).await;
    assert!((3000..6000).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
    assert_eq!(machine.starts(1), 1);
    // A healthy task is ready again at once.
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![watched("web")]).await;
    daemon.until(1, RUNNING).await;
    daemon.stop().await;
    let daemon = machine.boot().await;
    let began = Instant::now();
    let adopted = daemon.until(1, RUNNING).await.expect("a status");
    assert_eq!((adopted.message.as_str(), machine.starts(1)), ("adopted", 1));
    assert!(began.elapsed() < Duration::from_millis(200), "{:?}", began.elapsed());
}

/// The task in the replicated state.
fn on_record(status: TaskStatus) -> Task {
    let Assignment { task, service, slot, template, desired, .. } = watched("web");
    Task {
        id: task,
        meta: Default::default(),
        service,
        slot,
        node: Some(NodeId::from_raw(1)),
        template_version: Version(1),
        template,
        desired,
        status,
        not_before: None,
        restart: Default::default(),
        eviction: None,
        update: None,
        ran_at: None,
        amendment: None,
    }
}

#[test(paused)]
async fn an_adopted_task_keeps_the_time_since_which_it_runs() {
    for is_on_record in [true, false] {
        let machine = Machine::new();
        machine.runtime.condition("web", Condition::WellAfter(Duration::from_secs(2)));
        let mut daemon = machine.boot().await;
        daemon.assign(vec![watched("web")]).await;
        let before = daemon.until(1, RUNNING).await.expect("a status");
        daemon.stop().await;
        if is_on_record {
            let task = on_record(before.clone());
            machine.views.send_modify(|view| Arc::make_mut(view).put_task(task));
        }
        tokio::time::sleep(Duration::from_secs(3600)).await;
        let adopted = machine.boot().await.until(1, RUNNING).await.expect("a status");
        assert_eq!(adopted.message, "adopted");
        if is_on_record {
            assert_eq!(adopted.since, before.since);
        } else {
            assert!(
                adopted.since < before.since,
                "if the view lacks the task, `since` is the time at which the program started"
            );
        }
    }
}

/// A restarted daemon that has adopted a ready task.
async fn started_again(machine: &Machine, change: impl Fn(&mut TaskTemplate)) -> Daemon {
    let mut daemon = machine.boot().await;
    daemon.assign(vec![with("web", change)]).await;
    daemon.sees("ready", TaskStatus::is_ready).await;
    daemon.stop().await;
    machine.boot().await
}

#[test(paused)]
async fn an_adopted_task_stays_ready_until_its_first_probe() {
    let ready_only = |template: &mut TaskTemplate| template.ready = Some(probe());
    let both = |template: &mut TaskTemplate| {
        template.health = Some(probe());
        template.ready = Some(Probe { start_interval_ms: 1000, ..probe() });
    };
    let machine = Machine::new();
    let daemon = started_again(&machine, ready_only).await;
    let first = daemon.sees("adopted", |_any| true).await;
    assert_eq!((first.state, first.is_ready()), (ObservedState::Running, true));
    let machine = Machine::new();
    let daemon = started_again(&machine, both).await;
    let first = daemon.sees("adopted", |it| it.state == ObservedState::Running).await;
    assert!(first.is_ready(), "{first:?}");
    // The result of the first probe decides whether the task is ready, regardless of its state before the restart.
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![with("web", ready_only)]).await;
    daemon.sees("ready", TaskStatus::is_ready).await;
    daemon.stop().await;
    machine.runtime.condition("web", Condition::Ill);
    let daemon = machine.boot().await;
    let first = daemon.sees("adopted", |_any| true).await;
    assert_eq!((first.state, first.is_ready()), (ObservedState::Running, false));
}

#[test(paused)]
async fn an_adopted_task_is_drained_even_before_its_first_probe() {
    let drained = |template: &mut TaskTemplate| {
        template.ready = Some(probe());
        template.drain_delay_ms = 5000;
    };
    let machine = Machine::new();
    let mut daemon = started_again(&machine, drained).await;
    let began = Instant::now();
    daemon.assign(vec![wanted(with("web", drained), DesiredState::Shutdown)]).await;
    daemon.until(1, SHUTDOWN).await;
    assert!(began.elapsed() >= Duration::from_secs(5), "{:?}", began.elapsed());
}

#[test(paused)]
async fn repeated_answers_cause_no_new_status() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![watched("web")]).await;
    daemon.until(1, RUNNING).await;
    daemon.board.take(10);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(machine.runtime.probes(id(1)) >= 60);
    assert!(daemon.board.take(10).is_empty(), "an unchanged status is not reported again");
}
