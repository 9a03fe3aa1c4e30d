//! The requirements for every `TaskRuntime`. A new runtime implements [`Bench`] and calls [`conformance!`].

use std::sync::Arc;
use std::time::Duration;

use swarm_model::id::TaskId;
use swarm_model::probe::Check;
use swarm_model::runtime::Signal;
use swarm_runtime::Companion;
use swarm_runtime::{AdoptedState, Answer, Failure, HookEnd, Launch, TaskRuntime};

/// Time limit for each step of a test.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);
const GRACE: Duration = Duration::from_secs(10);
/// Grace period for programs that ignore the stop signal.
const SHORT_GRACE: Duration = Duration::from_millis(100);

/// One runtime with its own machine.
pub(crate) trait Bench {
    fn runtime(&self) -> Arc<dyn TaskRuntime>;
    /// Creates the runtime again, like a restarted daemon.
    fn restart(&mut self);
    /// The task id for `number`. Ids are unique to this test, and sort in the order of their numbers.
    fn task(&self, number: u128) -> TaskId;
    /// A `Launch` that runs `command` as the task with this `number`.
    fn launch(&self, number: u128, command: Vec<String>) -> Launch {
        Launch::new(self.task(number), command)
    }
    /// A program that runs until it gets its stop signal.
    fn runs(&self) -> Vec<String>;
    /// A program that exits with this code at once.
    fn exits(&self, code: i32) -> Vec<String>;
    /// A program that runs until it is killed.
    fn stubborn(&self) -> Vec<String>;
    /// Waits until a task with the `stubborn` program ignores all signals except SIGKILL.
    async fn until_stubborn(&self, task: TaskId);
    /// A program that this machine does not have.
    fn missing(&self) -> Vec<String>;
}

pub(crate) async fn within<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, work).await.expect("done before the deadline")
}

/// Prepares and starts a task.
pub(crate) async fn begin(runtime: &dyn TaskRuntime, launch: Launch) -> Arc<Launch> {
    let launch = Arc::new(launch);
    within(runtime.prepare(Arc::clone(&launch))).await.expect("prepared");
    within(runtime.start(Arc::clone(&launch))).await.expect("started");
    launch
}

pub(crate) async fn a_program_that_ends_tells_its_code_to_everyone_who_waits(bench: impl Bench) {
    let runtime = bench.runtime();
    for (number, code) in [(1, 0), (2, 3)] {
        let task = bench.task(number);
        begin(&*runtime, bench.launch(number, bench.exits(code))).await;
        let (first, second) =
            within(async { futures::future::join(runtime.wait(task), runtime.wait(task)).await })
                .await;
        assert_eq!((first.code, first.signal, first.oom_killed), (Some(code), None, false));
        assert_eq!(first, second);
        assert_eq!(within(runtime.wait(task)).await, first, "a later wait returns the same exit");
    }
}

pub(crate) async fn a_stopped_program_ends_by_the_signal_within_its_grace(bench: impl Bench) {
    let runtime = bench.runtime();
    begin(&*runtime, bench.launch(1, bench.runs())).await;
    let begun = tokio::time::Instant::now();
    within(runtime.stop(bench.task(1), Signal::TERM, GRACE)).await.expect("stopped");
    assert!(begun.elapsed() < GRACE, "the stop returns before the grace period ends");
    assert_eq!(within(runtime.wait(bench.task(1))).await.signal, Some(Signal::TERM.number()));
    within(runtime.stop(bench.task(1), Signal::TERM, GRACE)).await.expect("stopping again is fine");
    within(runtime.signal(bench.task(1), Signal::TERM)).await.expect("a late signal is fine");
}

pub(crate) async fn a_stubborn_program_is_killed_after_its_grace(bench: impl Bench) {
    let runtime = bench.runtime();
    begin(&*runtime, bench.launch(1, bench.stubborn())).await;
    bench.until_stubborn(bench.task(1)).await;
    within(runtime.stop(bench.task(1), Signal::TERM, SHORT_GRACE)).await.expect("killed");
    assert_eq!(within(runtime.wait(bench.task(1))).await.signal, Some(Signal::KILL.number()));
}

pub(crate) async fn a_task_runs_once(bench: impl Bench) {
    let runtime = bench.runtime();
    let launch = begin(&*runtime, bench.launch(1, bench.runs())).await;
    let started_again = |failure| matches!(failure, Err(Failure::AlreadyStarted { .. }));
    assert!(started_again(within(runtime.start(launch.clone())).await.map(drop)));
    assert!(started_again(within(runtime.prepare(launch.clone())).await));
    within(runtime.stop(bench.task(1), Signal::TERM, GRACE)).await.expect("stopped");
    assert!(started_again(within(runtime.start(launch.clone())).await.map(drop)));
    assert!(started_again(within(runtime.prepare(launch)).await));
}

pub(crate) async fn only_prepared_tasks_start_and_only_ended_ones_are_removed(bench: impl Bench) {
    let runtime = bench.runtime();
    let launch = Arc::new(bench.launch(1, bench.runs()));
    let unknown = |failure| matches!(failure, Err(Failure::UnknownTask { .. }));
    assert!(unknown(within(runtime.start(launch.clone())).await.map(drop)));
    assert!(unknown(within(runtime.stop(bench.task(1), Signal::TERM, GRACE)).await));
    within(runtime.remove(bench.task(1))).await.expect("removing an unknown task succeeds");
    begin(&*runtime, bench.launch(1, bench.runs())).await;
    let refused = within(runtime.remove(bench.task(1))).await;
    assert!(matches!(refused, Err(Failure::StillRunning { .. })), "{refused:?}");
    within(runtime.stop(bench.task(1), Signal::TERM, GRACE)).await.expect("stopped");
    within(runtime.remove(bench.task(1))).await.expect("removed");
    assert!(unknown(within(runtime.signal(bench.task(1), Signal::TERM)).await));
    assert!(within(runtime.wait(bench.task(1))).await.is_lost(), "a removed task counts as lost");
}

pub(crate) async fn a_missing_program_is_refused_for_good_and_leaves_nothing(
    mut bench: impl Bench,
) {
    let runtime = bench.runtime();
    let missing = Arc::new(bench.launch(1, bench.missing()));
    let mut refused = within(runtime.prepare(missing.clone())).await;
    if refused.is_ok() {
        // A container's program is looked up in the image only when the task starts.
        refused = within(runtime.start(missing)).await.map(drop);
        within(runtime.remove(bench.task(1))).await.expect("removed");
    }
    assert!(refused.as_ref().is_err_and(Failure::is_permanent), "{refused:?}");
    let none = Arc::new(bench.launch(2, Vec::<String>::new()));
    let refused = within(bench.runtime().prepare(none)).await;
    assert!(matches!(refused, Err(Failure::EmptyCommand)), "{refused:?}");
    bench.restart();
    assert_eq!(within(bench.runtime().adopt()).await.expect("adopted"), []);
}

pub(crate) async fn a_restarted_daemon_finds_what_runs_and_what_has_ended(mut bench: impl Bench) {
    let runtime = bench.runtime();
    begin(&*runtime, bench.launch(1, bench.runs())).await;
    begin(&*runtime, bench.launch(2, bench.exits(7))).await;
    let ended = within(runtime.wait(bench.task(2))).await;
    within(runtime.prepare(Arc::new(bench.launch(3, bench.runs())))).await.expect("prepared");
    bench.restart();
    let runtime = bench.runtime();
    let adopted = within(runtime.adopt()).await.expect("adopted");
    let tasks: Vec<_> = adopted.iter().map(|adopted| adopted.task).collect();
    assert_eq!(tasks, [bench.task(1), bench.task(2)], "only started tasks are adopted");
    assert!(matches!(adopted[0].state, AdoptedState::Running { .. }), "{adopted:?}");
    assert_eq!(adopted[1].state, AdoptedState::Exited(ended));
    within(runtime.stop(bench.task(1), Signal::TERM, GRACE)).await.expect("stopped");
    assert_eq!(within(runtime.wait(bench.task(1))).await.signal, Some(Signal::TERM.number()));
    for task in [bench.task(1), bench.task(2)] {
        within(runtime.remove(task)).await.expect("removed");
    }
    assert_eq!(within(runtime.adopt()).await.expect("adopted"), []);
}

pub(crate) async fn a_running_task_is_probed_even_after_a_restart_of_its_daemon(
    mut bench: impl Bench,
) {
    let runtime = bench.runtime();
    begin(&*runtime, bench.launch(1, bench.runs())).await;
    let check = Arc::new(Check::Command(bench.exits(0)));
    let answer = within(runtime.probe(bench.task(1), check.clone(), DEADLINE)).await;
    assert_eq!(answer, Answer::Passed);
    bench.restart();
    let runtime = bench.runtime();
    within(runtime.adopt()).await.expect("adopted");
    let both = futures::future::join(
        runtime.probe(bench.task(1), check.clone(), DEADLINE),
        runtime.probe(bench.task(1), check.clone(), DEADLINE),
    );
    assert_eq!(within(both).await, (Answer::Passed, Answer::Passed));
    within(runtime.stop(bench.task(1), Signal::TERM, GRACE)).await.expect("stopped");
    within(runtime.wait(bench.task(1))).await;
    within(runtime.remove(bench.task(1))).await.expect("removed");
    let answer = within(runtime.probe(bench.task(1), check, DEADLINE)).await;
    assert_ne!(answer, Answer::Passed, "the task has ended");
}

fn hook(command: Vec<String>) -> Option<Companion> {
    Some(Companion::hook(command, 60_000))
}

pub(crate) async fn a_program_starts_when_the_hook_before_it_has_ended_well(bench: impl Bench) {
    let runtime = bench.runtime();
    let launch = |number, code| {
        let pre = hook(bench.exits(code));
        Arc::new(Launch { pre, ..bench.launch(number, bench.runs()) })
    };
    let (good, bad) = (launch(1, 0), launch(2, 7));
    for launch in [&good, &bad] {
        within(runtime.prepare(launch.clone())).await.expect("prepared");
    }
    within(runtime.start(good)).await.expect("started");
    let failed = within(runtime.start(bad.clone())).await.expect_err("the pre hook fails");
    let end = HookEnd::Code(7);
    assert!(matches!(&failed, Failure::PreHook { end: it, .. } if *it == end), "{failed}");
    let again = within(runtime.start(bad)).await;
    assert!(matches!(again, Err(Failure::AlreadyStarted { .. })), "{again:?}");
    within(runtime.stop(bench.task(1), Signal::TERM, GRACE)).await.expect("stopped");
    for task in [bench.task(1), bench.task(2)] {
        within(runtime.remove(task)).await.expect("removed");
    }
}

pub(crate) async fn a_start_that_waits_for_its_hook_is_found_again_and_can_be_stopped(
    mut bench: impl Bench,
) {
    let launch = bench.launch(1, bench.exits(0));
    let launch = Arc::new(Launch { pre: hook(bench.runs()), ..launch });
    let runtime = bench.runtime();
    within(runtime.prepare(launch.clone())).await.expect("prepared");
    let start = runtime.start(launch);
    bench.restart();
    let next = bench.runtime();
    let meanwhile = async {
        loop {
            // Wait first, because `adopt` would discard a task whose start has not begun yet.
            tokio::time::sleep(Duration::from_millis(200)).await;
            let found = next.adopt().await.expect("adopted");
            if !found.is_empty() {
                assert_eq!(found[0].state, AdoptedState::Starting);
                let stop = next.stop(bench.task(1), Signal::TERM, GRACE);
                let both = futures::future::join(next.started(bench.task(1)), stop).await;
                both.1.expect("stopped");
                return both.0;
            }
        }
    };
    let (first, second) = within(futures::future::join(start, meanwhile)).await;
    assert!(first.is_err() && second.is_err(), "{first:?} {second:?}");
    within(next.remove(bench.task(1))).await.expect("removed");
}

pub(crate) async fn a_failed_post_hook_is_reported_with_the_exit(bench: impl Bench) {
    let runtime = bench.runtime();
    let launch = bench.launch(1, bench.exits(0));
    begin(&*runtime, Launch { post: hook(bench.exits(3)), ..launch }).await;
    let exit = within(runtime.wait(bench.task(1))).await;
    assert_eq!((exit.code, exit.post), (Some(0), Some(HookEnd::Code(3))));
}

/// Generates one test for each rule; `$bench` is an expression that creates a new [`Bench`].
#[macro_export]
macro_rules! conformance {
    ($bench:expr $(, $need:expr)*) => {
        $crate::conformance!(@ $bench; All(&[$($need),*]);
            a_program_that_ends_tells_its_code_to_everyone_who_waits
            a_stopped_program_ends_by_the_signal_within_its_grace
            a_stubborn_program_is_killed_after_its_grace
            a_task_runs_once
            only_prepared_tasks_start_and_only_ended_ones_are_removed
            a_missing_program_is_refused_for_good_and_leaves_nothing
            a_restarted_daemon_finds_what_runs_and_what_has_ended
            a_running_task_is_probed_even_after_a_restart_of_its_daemon
            a_program_starts_when_the_hook_before_it_has_ended_well
            a_start_that_waits_for_its_hook_is_found_again_and_can_be_stopped
            a_failed_post_hook_is_reported_with_the_exit
        );
    };
    (@ $bench:expr; $needs:expr; $($rule:ident)*) => {$(
        #[test(one_thread, needs($needs))]
        async fn $rule() {
            conformance::$rule($bench).await;
        }
    )*};
}
