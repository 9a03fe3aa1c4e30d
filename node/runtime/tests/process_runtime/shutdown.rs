//! How tasks end when their machine shuts down and their supervisors have to stop them without the daemon.

use std::time::Duration;

use conformance::{Bench as _, begin, within};
use swarm_model::id::TaskId;
use swarm_model::runtime::Signal;
use swarm_runtime::logs::LogStream;
use swarm_runtime::{AdoptedState, Launch, TaskRuntime as _};

use super::hooks::{hook, pid_of};
use super::{ProcessBench, conformance, is_alive, kill, shell, wait_until};

/// Sends signals to all `pids`, as the last step of systemd's shutdown does.
fn shut_down(pids: &[&str]) {
    let signals = ["STOP", "TERM", "CONT"].map(|name| name.parse::<Signal>().unwrap());
    for signal in signals {
        pids.iter().for_each(|pid| kill(pid, signal));
    }
}

/// Starts a task and waits until it prints `up`. Returns the task's id, and the pids of its supervisor and its
/// program.
async fn start(bench: &ProcessBench, launch: Launch) -> (TaskId, String, String) {
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    assert_eq!(bench.first_line(task).await, "up");
    (task, pid_of(bench, task, "supervisor"), pid_of(bench, task, "program"))
}

/// Waits until the supervisor has ended, and returns the task's output without its first line.
async fn last_lines(bench: &ProcessBench, task: TaskId, supervisor: &str) -> Vec<String> {
    wait_until("the supervisor has ended", || !is_alive(supervisor)).await;
    bench.output(task, LogStream::Stdout).await.split_off(1)
}

#[test(one_thread)]
async fn a_shutdown_gives_a_program_its_stop_signal_grace_period_and_post_hook() {
    let mut bench = ProcessBench::new();
    // Behaves like a database: on SIGTERM it waits for its clients, and on SIGINT it does not.
    let script = "trap : TERM; trap 'sleep 0.2; echo saved; exit 0' INT; echo up; \
                  while :; do sleep 0.01; done";
    for post in [None, hook("echo after $SWARM_EXIT_CODE", Duration::from_secs(60))] {
        let expect = if post.is_some() { &["saved", "after 0"][..] } else { &["saved"] };
        let launch = Launch { stop_signal: "INT".parse().unwrap(), post, ..shell(script) };
        let (task, supervisor, program) = start(&bench, launch).await;
        shut_down(&[&supervisor, &program]);
        assert_eq!(last_lines(&bench, task, &supervisor).await, expect);
        bench.restart();
        let adopted = within(bench.runtime.adopt()).await.unwrap();
        assert_eq!(
            adopted[0].state,
            AdoptedState::Lost { rebooted: true },
            "the shutdown counts as a reboot"
        );
        within(bench.runtime.remove(task)).await.unwrap();
    }
}

#[test(one_thread)]
async fn a_task_without_an_assignment_is_stopped_with_its_own_signal() {
    let mut bench = ProcessBench::new();
    let script = "trap 'echo saved; exit 0' INT; echo up; while :; do sleep 0.01; done";
    let launch = Launch { stop_signal: "INT".parse().unwrap(), ..shell(script) };
    let (task, supervisor, _program) = start(&bench, launch).await;
    bench.restart();
    within(bench.runtime.end(task)).await.unwrap();
    assert_eq!(last_lines(&bench, task, &supervisor).await, ["saved"]);
}

#[test(one_thread)]
async fn a_supervisor_stops_its_task_before_it_ends() {
    let bench = ProcessBench::new();
    let launch = shell("trap 'echo asked; exit 0' TERM; echo up; while :; do sleep 0.01; done");
    let (task, supervisor, _program) = start(&bench, launch).await;
    kill(&supervisor, Signal::TERM);
    assert_eq!(last_lines(&bench, task, &supervisor).await, ["asked"]);
}

#[test(one_thread)]
async fn a_program_that_ignores_the_shutdown_is_killed_after_its_grace_period() {
    let bench = ProcessBench::new();
    let script = "trap '' TERM; echo up; while :; do sleep 0.01; done";
    for post in [None, hook("echo after $SWARM_EXIT_SIGNAL", Duration::from_secs(60))] {
        let expect = if post.is_some() { &["after 9"][..] } else { &[] };
        let launch = Launch { stop_grace: Duration::from_millis(100), post, ..shell(script) };
        let (task, supervisor, program) = start(&bench, launch).await;
        shut_down(&[&supervisor, &program]);
        assert_eq!(last_lines(&bench, task, &supervisor).await, expect);
    }
}

#[test(one_thread)]
async fn a_shutdown_during_the_first_hook_keeps_the_program_from_starting() {
    let mut bench = ProcessBench::new();
    let pre = hook("echo up; while :; do sleep 0.01; done", Duration::from_secs(60));
    let launch = std::sync::Arc::new(Launch { pre, ..shell("echo never") });
    let task = launch.task;
    within(bench.runtime.prepare(launch.clone())).await.unwrap();
    let (starts, up) = (bench.runtime.start(launch), bench.first_line(task));
    tokio::select! {
        started = starts => unreachable!("{started:?}"),
        line = up => assert_eq!(line, "up"),
    }
    let [supervisor, hook] = ["supervisor", "program"].map(|role| pid_of(&bench, task, role));
    shut_down(&[&supervisor, &hook]);
    assert!(last_lines(&bench, task, &supervisor).await.is_empty());
    bench.restart();
    let adopted = within(bench.runtime.adopt()).await.unwrap();
    assert_eq!(adopted[0].state, AdoptedState::Lost { rebooted: true });
}
