//! Tasks with hooks: the statuses that the agent reports, and what happens when the task is stopped or the daemon
//! restarts.

use swarm_model::companion::CompanionSpec;
use swarm_model::lifecycle::PRE_RUNS;

use super::*;

const STARTING: Option<ObservedState> = Some(ObservedState::Starting);

fn hook(program: &str) -> Option<Vec<String>> {
    Some(vec![program.to_owned()])
}

/// An assignment of `web` with these hooks.
fn hooked(
    pre: Option<Vec<String>>,
    post: Option<Vec<String>>,
    desired: DesiredState,
) -> Assignment {
    let mut asked = assignment(1, "web", desired);
    let process = Arc::make_mut(&mut asked.template).runtime.program_mut();
    process.pre = pre.map(|it| CompanionSpec::pre(it, 60_000).into());
    process.post = post.map(|it| CompanionSpec::post(it, 60_000).into());
    asked
}

/// A machine on which the program `slow` succeeds after an hour, `fails` exits with code 3 at once, and `never`
/// runs until it is killed.
fn machine() -> Machine {
    let machine = Machine::new();
    let after = Duration::from_secs(3600);
    machine.runtime.program("slow", Behaviour::Exits { after, code: 0 });
    machine.runtime.program("fails", Behaviour::Exits { after: Duration::ZERO, code: 3 });
    machine.runtime.program("never", Behaviour::Stubborn);
    machine
}

#[test(paused)]
async fn a_task_counts_as_running_after_its_pre_hook_has_ended() {
    let machine = machine();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![hooked(hook("slow"), None, DesiredState::Running)]).await;
    let waits = daemon.until(1, STARTING).await.expect("a status");
    assert_eq!((waits.message.as_str(), machine.starts(1)), (PRE_RUNS, 0));
    let began = Instant::now();
    while machine.starts(1) == 0 {
        tokio::time::sleep(Duration::from_secs(60)).await;
    }
    assert!(began.elapsed() >= Duration::from_secs(3500), "{:?}", began.elapsed());
    daemon.until(1, RUNNING).await;
}

#[test(paused)]
async fn a_hook_that_fails_is_a_failed_start() {
    let machine = machine();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![hooked(hook("fails"), None, DesiredState::Running)]).await;
    let end = daemon.until(1, FAILED).await.expect("a status");
    assert_eq!(end.error, "pre hook \"fails\" failed: exit code 3");
    assert_eq!((machine.starts(1), end.exit), (0, None));
}

#[test(paused)]
async fn a_stop_does_not_wait_for_the_end_of_the_hook() {
    for (program, at_least) in [("slow", 0), ("never", 100)] {
        let machine = machine();
        let mut daemon = machine.boot().await;
        daemon.assign(vec![hooked(hook(program), None, DesiredState::Running)]).await;
        daemon.until(1, STARTING).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let asked = Instant::now();
        daemon.assign(vec![hooked(hook(program), None, DesiredState::Shutdown)]).await;
        let end = daemon.until(1, SHUTDOWN).await.expect("a status");
        assert_eq!((end.error.as_str(), machine.starts(1)), ("", 0), "{program}");
        let took = asked.elapsed().as_millis();
        assert!((at_least..at_least + 50).contains(&took), "{program} took {took} ms");
    }
}

#[test(paused)]
async fn a_restarted_daemon_waits_for_the_hook_or_stops_it() {
    for last in [DesiredState::Running, DesiredState::Shutdown] {
        let machine = machine();
        let mut daemon = machine.boot().await;
        daemon.assign(vec![hooked(hook("slow"), None, DesiredState::Running)]).await;
        daemon.until(1, STARTING).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        daemon.stop().await;
        let mut daemon = machine.boot().await;
        let waits = daemon.until(1, STARTING).await.expect("a status");
        assert_eq!((waits.message.as_str(), machine.starts(1)), (PRE_RUNS, 0));
        daemon.assign(vec![hooked(hook("slow"), None, last)]).await;
        if last == DesiredState::Shutdown {
            daemon.until(1, SHUTDOWN).await;
        }
        tokio::time::sleep(Duration::from_secs(4000)).await;
        let expect = usize::from(last == DesiredState::Running);
        assert_eq!((machine.starts(1), machine.runtime.running().len()), (expect, expect));
    }
}

#[test(paused)]
async fn a_hook_that_failed_without_a_daemon_is_reported_by_the_next_one() {
    let machine = machine();
    let after = Duration::from_secs(60);
    machine.runtime.program("later", Behaviour::Exits { after, code: 4 });
    let mut daemon = machine.boot().await;
    daemon.assign(vec![hooked(hook("later"), None, DesiredState::Running)]).await;
    daemon.until(1, STARTING).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    daemon.stop().await;
    tokio::time::sleep(after * 2).await;
    let daemon = machine.boot().await;
    let end = daemon.until(1, FAILED).await.expect("a status");
    assert!(end.error.ends_with("failed: exit code 4"), "{}", end.error);
    assert_eq!(machine.starts(1), 0);
}

#[test(paused)]
async fn a_failed_post_hook_is_reported_and_does_not_change_the_result() {
    let machine = machine();
    let after = Duration::from_secs(1);
    machine.runtime.program("web", Behaviour::Exits { after, code: 0 });
    let mut daemon = machine.boot().await;
    daemon.assign(vec![hooked(None, hook("fails"), DesiredState::Running)]).await;
    let end = daemon.until(1, Some(ObservedState::Complete)).await.expect("a status");
    assert_eq!(end.message, "ended by itself; its post hook failed: exit code 3");
    assert_eq!(end.error, "");
}

#[test(paused)]
async fn a_task_whose_program_has_ended_does_not_count_as_running() {
    let machine = machine();
    let after = Duration::from_secs(1);
    machine.runtime.program("web", Behaviour::Exits { after, code: 1 });
    let mut daemon = machine.boot().await;
    daemon.assign(vec![hooked(None, hook("slow"), DesiredState::Running)]).await;
    let runs = daemon.until(1, RUNNING).await.expect("a status");
    assert!(runs.is_ready());
    tokio::time::sleep(after * 2).await;
    for life in ["first", "second"] {
        let over = daemon.until(1, RUNNING).await.expect("a status");
        assert!(over.outlives_program() && !over.is_ready(), "{life}: {over:?}");
        assert_eq!((over.error.as_str(), over.since), ("exit code 1", runs.since.after(after)));
        daemon.stop().await;
        daemon = machine.boot().await;
        daemon.assign(vec![hooked(None, hook("slow"), DesiredState::Running)]).await;
    }
    tokio::time::sleep(Duration::from_secs(3600)).await;
    let end = daemon.until(1, FAILED).await.expect("a status");
    assert_eq!((end.error.as_str(), end.since), ("exit code 1", runs.since.after(after)));
}

#[test(paused)]
async fn a_stop_after_the_end_does_not_change_the_result() {
    let machine = machine();
    let after = Duration::from_secs(1);
    machine.runtime.program("web", Behaviour::Exits { after, code: 0 });
    let mut daemon = machine.boot().await;
    daemon.assign(vec![hooked(None, hook("slow"), DesiredState::Running)]).await;
    daemon.until(1, RUNNING).await;
    tokio::time::sleep(after * 2).await;
    daemon.assign(vec![hooked(None, hook("slow"), DesiredState::Shutdown)]).await;
    tokio::time::sleep(Duration::from_secs(3600)).await;
    let end = daemon.until(1, Some(ObservedState::Complete)).await.expect("a status");
    assert_eq!(end.message, "ended by itself");
}
