//! Restarts in place on a node without a leader.

use swarm_model::fuzz::assigned;
use swarm_model::probe::{Check, Probe};
use swarm_model::restart::{RestartCondition, RestartPolicy};
use swarm_runtime::Condition;
use tokio::time::sleep;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn with(policy: RestartPolicy) -> Assignment {
    let mut made = assignment(1, "web", DesiredState::Running);
    Arc::make_mut(&mut made.template).restart_policy = policy;
    made
}

/// A machine that runs task 1 and has just lost its link.
async fn cut_off(task: Assignment) -> (Machine, Daemon) {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![task]).await;
    daemon.until(1, RUNNING).await;
    machine.link.is_cut.store(true, Ordering::Relaxed);
    (machine, daemon)
}

fn status(daemon: &Daemon) -> TaskStatus {
    daemon.board.status(id(1)).expect("a status")
}

fn count(daemon: &Daemon) -> u32 {
    status(daemon).restarts.map_or(0, |it| it.count)
}

/// Puts task 1 into the replica as running, with `attempts` used up by earlier tasks.
fn record_running(machine: &Machine, attempts: u32) {
    let mut task = assigned::task(1, "web");
    (task.status.state, task.desired) = (ObservedState::Running, DesiredState::Running);
    task.restart.attempts = attempts;
    machine.views.send_modify(|view| Arc::make_mut(view).put_task(task));
}

#[test(paused)]
async fn a_crashed_program_runs_again_within_a_second_and_stays_when_the_leader_returns() {
    let (machine, mut daemon) = cut_off(with(RestartPolicy::default())).await;
    machine.runtime.crash(id(1), 3);
    sleep(SECOND).await;
    assert!(status(&daemon).is_ready(), "{:?}", status(&daemon));
    assert_eq!((machine.starts(1), count(&daemon)), (2, 1));
    machine.link.is_cut.store(false, Ordering::Relaxed);
    daemon.full(&[1]).await;
    daemon.assign(vec![with(RestartPolicy::default())]).await;
    sleep(SECOND * 10).await;
    assert!(status(&daemon).is_ready() && machine.starts(1) == 2);
    machine.runtime.crash(id(1), 3);
    let end = daemon.until(1, FAILED).await.expect("a status");
    assert_eq!(end.restarts.map(|it| (it.count, it.record.attempts)), Some((1, 1)));
}

#[test(paused)]
async fn during_its_delay_a_task_does_not_count_as_running_even_for_a_new_daemon() {
    let policy = RestartPolicy { delay_ms: Some(20_000), ..RestartPolicy::default() };
    let (machine, daemon) = cut_off(with(policy)).await;
    record_running(&machine, 0);
    machine.runtime.crash(id(1), 3);
    sleep(SECOND * 5).await;
    let seen = daemon.board.overlay(&machine.views.borrow());
    let waits = &seen.tasks[&id(1)].status;
    assert!(waits.is_restarting() && !waits.runs() && waits.error == "exit code 3", "{waits:?}");
    let for_older = waits.clone().without_restarts();
    assert!(for_older.state == ObservedState::Running && !for_older.runs());
    daemon.stop().await;
    let daemon = machine.boot().await;
    sleep(SECOND * 14).await;
    assert_eq!((machine.starts(1), status(&daemon).is_restarting()), (1, true));
    sleep(SECOND * 5).await;
    assert_eq!((machine.starts(1), count(&daemon), status(&daemon).runs()), (2, 1, true));
}

#[test(paused)]
async fn a_stop_ends_the_delay_without_another_start() {
    let policy = RestartPolicy { delay_ms: Some(600_000), ..RestartPolicy::default() };
    let (machine, mut daemon) = cut_off(with(policy)).await;
    machine.runtime.crash(id(1), 3);
    sleep(SECOND).await;
    daemon.assign(vec![Assignment { desired: DesiredState::Shutdown, ..with(policy) }]).await;
    daemon.until(1, SHUTDOWN).await;
    assert_eq!(machine.starts(1), 1);
}

#[test(paused)]
async fn a_crash_loop_backs_off() {
    let (machine, daemon) = cut_off(with(RestartPolicy::default())).await;
    machine.runtime.program("web", Behaviour::Exits { after: Duration::ZERO, code: 1 });
    machine.runtime.crash(id(1), 1);
    sleep(SECOND * 120).await;
    assert!((10..=15).contains(&count(&daemon)), "{} restarts", count(&daemon));
}

#[test(paused)]
async fn the_attempts_of_earlier_tasks_count_and_the_leader_learns_of_the_rest() {
    let policy = RestartPolicy { max_attempts: Some(3), ..RestartPolicy::default() };
    let (machine, daemon) = cut_off(with(policy)).await;
    record_running(&machine, 1);
    machine.runtime.program("web", Behaviour::Exits { after: SECOND, code: 1 });
    machine.runtime.crash(id(1), 1);
    daemon.until(1, FAILED).await;
    assert_eq!(machine.starts(1), 3);
    let seen = daemon.board.overlay(&machine.views.borrow());
    assert_eq!(seen.tasks[&id(1)].restart.attempts, 3);
}

#[test(paused)]
async fn attempts_outside_the_window_do_not_count() {
    let policy =
        RestartPolicy { max_attempts: Some(1), window_ms: Some(5000), ..RestartPolicy::default() };
    let (machine, daemon) = cut_off(with(policy)).await;
    for _crash in 0..3 {
        machine.runtime.crash(id(1), 1);
        sleep(SECOND * 6).await;
    }
    assert_eq!((count(&daemon), status(&daemon).runs()), (3, true));
}

#[test(paused)]
async fn the_condition_decides_and_a_completed_job_never_runs_again() {
    let job = Slot::Job { run: 1, index: 1 };
    for (condition, slot, code, starts) in [
        (RestartCondition::Any, Slot::Replica(1), 0, 2),
        (RestartCondition::OnFailure, Slot::Replica(1), 0, 1),
        (RestartCondition::OnFailure, Slot::Replica(1), 1, 2),
        (RestartCondition::None, Slot::Replica(1), 1, 1),
        (RestartCondition::Any, job, 0, 1),
        (RestartCondition::Any, job, 1, 2),
    ] {
        let task = with(RestartPolicy { condition, ..RestartPolicy::default() });
        let (machine, daemon) = cut_off(Assignment { slot, ..task }).await;
        machine.runtime.crash(id(1), code);
        sleep(SECOND).await;
        daemon.stop().await;
        let _daemon = machine.boot().await;
        sleep(LEADER_PATIENCE * 2).await;
        assert_eq!(machine.starts(1), starts, "{condition} {slot} {code}");
    }
}

#[test(paused)]
async fn an_unhealthy_program_is_restarted_and_gets_no_traffic_until_it_is_healthy() {
    let mut task = with(RestartPolicy::default());
    let probe = Probe { interval_ms: 1000, timeout_ms: 500, ..Probe::new(Check::Tcp { port: 80 }) };
    Arc::make_mut(&mut task.template).health = Some(probe);
    let (machine, daemon) = cut_off(task).await;
    machine.runtime.condition("web", Condition::Ill);
    sleep(SECOND * 20).await;
    assert!(machine.starts(1) > 1 && !status(&daemon).runs(), "{:?}", status(&daemon));
    machine.runtime.condition("web", Condition::Well);
    sleep(SECOND * 20).await;
    assert!(status(&daemon).is_ready(), "{:?}", status(&daemon));
}

#[test(paused)]
async fn a_crash_without_a_daemon_and_a_failed_start_after_a_reboot_are_mended_locally() {
    let (machine, daemon) = cut_off(with(RestartPolicy::default())).await;
    daemon.stop().await;
    machine.runtime.crash(id(1), 3);
    let daemon = machine.boot().await;
    daemon.until(1, RUNNING).await;
    daemon.stop().await;
    machine.runtime.lose_power();
    let unmounted = Failure::NoSuchWorkdir { path: "/mnt/usb".to_owned() };
    machine.runtime.program("web", Behaviour::FailsToStart(unmounted));
    let daemon = machine.boot().await;
    sleep(SECOND * 10).await;
    assert!(status(&daemon).is_restarting(), "{:?}", status(&daemon));
    machine.runtime.program("web", Behaviour::Runs);
    daemon.until(1, RUNNING).await;
    assert_eq!(machine.starts(1), 3);
}

#[test(paused)]
async fn the_node_ends_the_delay_of_a_replacement_only_if_no_leader_answers() {
    for (is_cut, has_delay, starts) in [(true, true, 1), (false, true, 0), (true, false, 0)] {
        let machine = Machine::new();
        let mut task = assigned::task(1, "web");
        (task.status.state, task.desired) = (ObservedState::Assigned, DesiredState::Ready);
        task.not_before = has_delay.then(|| machine.clock.now().after(SECOND * 20));
        machine.views.send_modify(|view| Arc::make_mut(view).put_task(task));
        let mut daemon = machine.boot().await;
        daemon.assign(vec![assignment(1, "web", DesiredState::Ready)]).await;
        machine.link.is_cut.store(is_cut, Ordering::Relaxed);
        sleep(SECOND * 19).await;
        assert_eq!(machine.starts(1), 0);
        sleep(SECOND * 2).await;
        let seen = daemon.board.overlay(&machine.views.borrow());
        assert_eq!((machine.starts(1), seen.tasks[&id(1)].takes_work()), (starts, starts == 1));
        machine.runtime.crash(id(1), 1);
        sleep(SECOND).await;
        assert_eq!(machine.starts(1), starts * 2);
    }
}

#[test(paused)]
async fn a_task_that_has_run_is_restarted_although_its_stored_assignment_only_prepares_it() {
    let (machine, mut daemon) = cut_off(with(RestartPolicy::default())).await;
    // This is the stored assignment if the disk has refused the order to run.
    daemon.assign(vec![assignment(1, "web", DesiredState::Ready)]).await;
    sleep(SECOND).await;
    daemon.stop().await;
    machine.runtime.lose_power();
    let daemon = machine.boot().await;
    daemon.until(1, RUNNING).await;
    machine.runtime.crash(id(1), 1);
    sleep(SECOND).await;
    assert_eq!(machine.starts(1), 3, "{:?}", status(&daemon));
}
