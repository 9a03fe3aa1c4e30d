//! Tests of the hooks before and after a task's program, including cases in which one of the processes is killed.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conformance::{begin, within};
use swarm_model::id::TaskId;
use swarm_model::runtime::{Namespace, Signal};
use swarm_runtime::Companion;
use swarm_runtime::logs::LogStream;
use swarm_runtime::{
    AdoptedState, Exit, Failure, HookEnd, Launch, ProcessRuntime, Started, TaskRuntime,
};
use tokio::time::Instant;

use super::probes::{long_sleep, sleepers};
use super::{
    GRACE, ProcessBench, config, conformance, is_root, isolation, kill, shell, wait_until,
};

/// A time limit that is long enough for every hook that ends by itself.
const LONG: Duration = Duration::from_secs(60);

pub(super) fn hook(script: &str, timeout: Duration) -> Option<Companion> {
    let command = ["/bin/sh", "-c", script].map(str::to_owned).to_vec();
    Some(Companion::hook(command, u64::try_from(timeout.as_millis()).unwrap()))
}

/// Prepares a task whose start is expected to fail, starts and removes it, and returns the failure.
pub(super) async fn refused(bench: &ProcessBench, launch: Launch) -> Failure {
    let launch = Arc::new(launch);
    within(bench.runtime.prepare(launch.clone())).await.unwrap();
    let failure = within(bench.runtime.start(launch.clone())).await.unwrap_err();
    within(bench.runtime.remove(launch.task)).await.unwrap();
    failure
}

/// Starts a task in the background, because a start waits for the pre hook. The returned handle yields the result
/// of the start.
#[expect(clippy::disallowed_methods, reason = "the test waits for the task")]
fn starts(
    bench: &ProcessBench,
    launch: Launch,
) -> tokio::task::JoinHandle<Result<Started, Failure>> {
    let runtime = bench.runtime.clone();
    tokio::spawn(async move {
        let launch = Arc::new(launch);
        runtime.prepare(launch.clone()).await?;
        runtime.start(launch).await
    })
}

/// Reads a pid from the record that the supervisor writes to the task's file `start`. `role` is `supervisor` or
/// `program`. Empty if there is no record yet.
pub(super) fn pid_of(bench: &ProcessBench, task: TaskId, role: &str) -> String {
    let start = bench.home.path().join("tasks").join(task.to_string()).join("start");
    let text = fs::read_to_string(start).unwrap_or_default();
    let after = text.split_once(&format!("\"{role}\":{{\"pid\":")).map_or("", |(_, after)| after);
    after.chars().take_while(char::is_ascii_digit).collect()
}

/// A task whose pre hook, program and post hook each run the script `say` and then print their name.
fn told(say: &str) -> Launch {
    let mut launch = shell(&format!("{say}; echo program; exit 3"));
    launch.pre = hook(&format!("{say}; echo pre"), LONG);
    launch.post = hook(&format!("{say}; echo post $SWARM_EXIT_CODE,$SWARM_EXIT_SIGNAL"), LONG);
    launch
}

#[test(one_thread)]
async fn hooks_run_before_and_after_the_program_as_parts_of_the_task() {
    let bench = ProcessBench::new();
    let mut launch = told("echo $COLOUR $(id -u) $(basename $PWD); ls");
    launch.env = vec![("COLOUR".to_owned(), "blue".to_owned())];
    launch.user = is_root().then(|| "1234:1234".to_owned());
    launch.pre.as_mut().unwrap().command[2].push_str("; touch made; echo oops >&2");
    let task = launch.task;
    let exit = bench.run(launch).await;
    assert_eq!((exit.code, exit.post), (Some(3), None));
    let own =
        format!("blue {} work", if is_root() { 1234 } else { rustix::process::getuid().as_raw() });
    let lines = bench.output(task, LogStream::Stdout).await;
    assert_eq!(lines, [&own, "pre", &own, "made", "program", &own, "made", "post 3,"]);
    assert_eq!(bench.output(task, LogStream::Stderr).await, ["oops"]);
    within(bench.runtime.remove(task)).await.unwrap();
}

#[test(one_thread, needs(ROOT))]
async fn hooks_share_the_cgroup_and_the_private_namespaces_of_the_task() {
    let bench = ProcessBench::new();
    for namespaces in [&Namespace::ALL[..], &[Namespace::Net], &[]] {
        let say = format!("{}; grep -c $SWARM_TASK_ID /proc/self/cgroup", isolation::KINDS);
        let mut launch = told(&format!("({say}; cat /proc/sys/kernel/hostname) | md5sum"));
        launch.namespaces = namespaces.iter().copied().collect();
        launch.hostname = Some("box".to_owned());
        let task = launch.task;
        assert_eq!(bench.run(launch).await.code, Some(3));
        let lines = bench.output(task, LogStream::Stdout).await;
        assert_eq!(lines.len(), 6);
        assert_eq!((&lines[0], &lines[2]), (&lines[2], &lines[4]), "{namespaces:?}");
        let alone =
            bench.script(isolation::apart([], &format!("({say}; echo box) | md5sum"))).await;
        assert_eq!(alone[0] == lines[0], namespaces.is_empty(), "the namespaces are private");
    }
}

#[test(one_thread)]
async fn a_hook_that_fails_ends_the_start_and_is_named() {
    let bench = ProcessBench::new();
    for (script, timeout, end) in [
        ("exit 7", LONG, HookEnd::Code(7)),
        ("kill -9 $$", LONG, HookEnd::Signal(9)),
        ("trap '' TERM; while :; do sleep 1; done", Duration::from_millis(300), HookEnd::Late(300)),
    ] {
        let mut launch = shell("echo never");
        launch.pre = hook(script, timeout);
        launch.post = hook("echo never, either", LONG);
        let task = launch.task;
        let failure = refused(&bench, launch).await;
        assert!(!failure.is_permanent());
        let line = failure.to_line();
        assert_eq!(line, format!("pre hook \"/bin/sh -c {script}\" failed: {end}"));
        assert_eq!(bench.output(task, LogStream::Stdout).await, [""; 0]);
    }
}

#[test(one_thread)]
async fn a_missing_hook_is_refused_permanently() {
    let bench = ProcessBench::new();
    let missing = || Some(Companion::hook(vec!["/no/such/hook".to_owned()], 1000));
    for (pre, post) in [(missing(), None), (None, missing())] {
        let failure = bench.refusal(Launch { pre, post, ..shell("true") }).await;
        assert!(failure.is_permanent() && failure.to_line().contains("/no/such/hook"), "{failure}");
    }
    let orphan = script(&bench, "orphan", "#!/no/such/interpreter\n");
    let pre = Some(Companion::hook(vec![orphan.display().to_string()], 1000));
    let failure = refused(&bench, Launch { pre, ..shell("true") }).await;
    let line = failure.to_line();
    assert!(failure.is_permanent() && line.contains("orphan") && line.contains("interpreter"));
}

fn script(bench: &ProcessBench, name: &str, text: &str) -> PathBuf {
    let path = bench.home.path().join(name);
    swarm_testing::write_program(&path, text).unwrap();
    path
}

#[test(one_thread)]
async fn the_pre_hook_may_create_the_program() {
    let bench = ProcessBench::new();
    let make = "echo '#!/bin/sh\necho made' > app; chmod +x app";
    let app = |pre: &str| Launch { pre: hook(pre, LONG), ..Launch::new(super::draw(), ["./app"]) };
    assert_eq!(bench.script(app(make)).await, ["made"]);
    let failure = refused(&bench, app("true")).await;
    assert!(failure.is_permanent() && failure.to_line().contains("./app not found"), "{failure}");
}

#[test(one_thread, needs(ROOT))]
async fn the_pre_hook_may_create_the_program_where_only_the_task_sees_it() {
    let bench = ProcessBench::new();
    let make = "mkdir own; mount -t tmpfs own own; echo '#!/bin/sh\necho made' > own/app; chmod +x own/app";
    let app = |pre: &str| Launch {
        pre: hook(pre, LONG),
        namespaces: [Namespace::Mount].into(),
        ..Launch::new(super::draw(), ["./own/app"])
    };
    assert_eq!(bench.script(app(make)).await, ["made"]);
    let failure = refused(&bench, app("true")).await;
    assert!(failure.to_line().contains("./own/app not found"), "{failure}");
}

#[test(one_thread)]
async fn a_stop_ends_the_hook_and_no_program_follows() {
    let bench = ProcessBench::new();
    for (script, grace, at_least) in [
        // The hook succeeds in spite of its stop signal: the program still does not start.
        ("trap 'exit 0' TERM; echo up; while :; do sleep 0.05; done", GRACE, Duration::ZERO),
        (
            "trap '' TERM; echo up; sleep 1000",
            Duration::from_millis(300),
            Duration::from_millis(300),
        ),
    ] {
        let mut launch = shell("echo never");
        launch.pre = hook(script, LONG);
        launch.post = hook("echo never, either", LONG);
        let task = launch.task;
        let start = starts(&bench, launch);
        assert_eq!(bench.first_line(task).await, "up");
        let asked = Instant::now();
        within(bench.runtime.stop(task, Signal::TERM, grace)).await.unwrap();
        assert!(asked.elapsed() >= at_least && asked.elapsed() < GRACE, "{:?}", asked.elapsed());
        let failure = within(start).await.unwrap().unwrap_err();
        assert!(matches!(failure, Failure::StoppedEarly { .. }), "{failure}");
        assert_eq!(bench.output(task, LogStream::Stdout).await, ["up"]);
        within(bench.runtime.remove(task)).await.unwrap();
    }
}

#[test(one_thread)]
async fn a_post_hook_gets_the_result_of_the_program_and_does_not_change_it() {
    let bench = ProcessBench::new();
    let mut launch = shell("echo up; exec sleep 1000");
    launch.post = hook("echo [$SWARM_EXIT_CODE] [$SWARM_EXIT_SIGNAL]; sleep 0.5; exit 9", LONG);
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    bench.first_line(task).await;
    // The post hook has its own time limit, independent of the program's grace period.
    within(bench.runtime.stop(task, Signal::TERM, Duration::from_millis(100))).await.unwrap();
    let exit = within(bench.runtime.wait(task)).await;
    assert_eq!((exit.signal, exit.post), (Some(15), Some(HookEnd::Code(9))));
    assert_eq!(bench.output(task, LogStream::Stdout).await, ["up", "[] [15]"]);
    let launch = Launch { post: hook("sleep 1000", Duration::from_millis(200)), ..shell("exit 0") };
    let exit = bench.run(launch).await;
    assert_eq!((exit.code, exit.post), (Some(0), Some(HookEnd::Late(200))));
}

#[test(one_thread)]
async fn no_stage_leaves_a_process() {
    for bench in [ProcessBench::new(), ProcessBench::without_cgroup()] {
        for namespaces in [&[][..], &[Namespace::Pid]] {
            if !is_root() && !namespaces.is_empty() {
                continue;
            }
            let all = [long_sleep(), long_sleep(), long_sleep()];
            let leave = |at: usize| {
                format!("(setsid sleep {0} & sleep {0} &) >/dev/null 2>&1; sleep 0.1", all[at])
            };
            // The machine's own list of processes shows whether a `sleep` is left.
            let mut launch = isolation::apart(namespaces.iter().copied(), &leave(1));
            launch.pre = hook(&leave(0), LONG);
            let signs = tempfile::tempdir().unwrap();
            let go = signs.path().join("go");
            let wait = format!("until [ -e {} ]; do sleep 0.02; done", go.display());
            launch.post = hook(&format!("{}; {wait}", leave(2)), LONG);
            let task = launch.task;
            begin(&*bench.runtime, launch).await;
            assert_eq!(sleepers(&all[0]), 0, "no process of the pre hook is left");
            wait_until("the post hook runs", || sleepers(&all[2]) == 2).await;
            assert_eq!(sleepers(&all[1]), 0, "no process of the program is left");
            fs::write(&go, "").unwrap();
            assert_eq!(within(bench.runtime.wait(task)).await.code, Some(0));
            assert_eq!(sleepers(&all[2]), 0, "no process of the post hook is left");
            within(bench.runtime.remove(task)).await.unwrap();
        }
    }
}

/// A task that starts children and hangs at `stage`: 0 is the pre hook, 1 the program, 2 the post hook. Also
/// returns the number of its `sleep` processes.
fn hangs(stage: usize, seconds: &str) -> (Launch, usize) {
    let hang = format!("(setsid sleep {seconds} & sleep {seconds}) & echo up; sleep {seconds}");
    let at = |own: usize| if own == stage { hang.as_str() } else { "true" };
    let mut launch = shell(at(1));
    (launch.pre, launch.post) = (hook(at(0), LONG), hook(at(2), LONG));
    (launch, 3)
}

#[test(one_thread)]
async fn a_supervisor_that_is_killed_at_any_stage_leaves_no_process() {
    for bench in [ProcessBench::new(), ProcessBench::without_cgroup()] {
        for stage in 0..3 {
            let seconds = long_sleep();
            let (launch, count) = hangs(stage, &seconds);
            let task = launch.task;
            let start = starts(&bench, launch);
            wait_until("the program hangs", || sleepers(&seconds) == count).await;
            // The task's processes may be visible before its record is written.
            wait_until("the supervisor has recorded its process", || {
                !pid_of(&bench, task, "supervisor").is_empty()
            })
            .await;
            kill(&pid_of(&bench, task, "supervisor"), Signal::KILL);
            let started = within(start).await.unwrap();
            let exit = within(bench.runtime.wait(task)).await;
            match stage {
                0 => {
                    let failure = started.unwrap_err();
                    assert!(failure.to_line().contains("lost with the task's supervisor"));
                }
                1 => assert!(exit.is_lost() && started.is_ok()),
                // The program's result was recorded before the supervisor was killed.
                _ => assert_eq!((exit.code, exit.post), (Some(0), Some(HookEnd::Lost))),
            }
            wait_until("no process is left", || sleepers(&seconds) == 0).await;
            within(bench.runtime.remove(task)).await.unwrap();
        }
    }
}

#[test(one_thread)]
async fn a_restarted_daemon_completes_a_start() {
    let bench = ProcessBench::new();
    let again = || ProcessRuntime::new(config(bench.home.path(), &bench.logs, bench.cgroup));
    let go = bench.home.path().join("go");
    let until_go = format!("echo up; while ! [ -e {} ]; do sleep 0.02; done", go.display());
    for (end, goes_well) in [("", true), ("; exit 4", false)] {
        let mut launch = shell("exec sleep 1000");
        launch.pre = hook(&format!("{until_go}{end}"), LONG);
        let task = launch.task;
        let start = starts(&bench, launch);
        bench.first_line(task).await;
        // Stop waiting for the start.
        start.abort();
        let next = again();
        let adopted = within(next.adopt()).await.unwrap();
        assert_eq!(adopted.iter().map(|it| it.state).collect::<Vec<_>>(), [AdoptedState::Starting]);
        fs::write(&go, "").unwrap();
        let started = within(next.started(task)).await;
        fs::remove_file(&go).unwrap();
        assert_eq!(started.is_ok(), goes_well, "{started:?}");
        // Restart the daemon once more, and read the state that it finds.
        let adopted = within(again().adopt()).await.unwrap()[0].state;
        match goes_well {
            true => assert!(matches!(adopted, AdoptedState::Running { .. }), "{adopted:?}"),
            false => assert_eq!(adopted, AdoptedState::Starting),
        }
        let failure = within(next.started(task)).await.err().map(|it| it.to_line());
        assert_eq!(failure.is_some_and(|line| line.contains("exit code 4")), !goes_well);
        within(next.stop(task, Signal::TERM, GRACE)).await.unwrap();
        within(next.remove(task)).await.unwrap();
    }
}

#[test(one_thread)]
async fn the_result_of_the_program_is_known_while_its_post_hook_runs() {
    let bench = ProcessBench::new();
    let go = bench.home.path().join("go");
    let until_go = format!("while ! [ -e {} ]; do sleep 0.02; done", go.display());
    let launch = Launch { post: hook(&until_go, LONG), ..shell("exit 5") };
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    let end = within(bench.runtime.program_end(task)).await;
    assert_eq!(end.code, Some(5));
    // The state that the next daemon finds.
    let next = ProcessRuntime::new(config(bench.home.path(), &bench.logs, bench.cgroup));
    let adopted = within(next.adopt()).await.unwrap();
    assert_eq!(
        adopted.iter().map(|it| it.state).collect::<Vec<_>>(),
        [AdoptedState::Outlives(end)]
    );
    assert_eq!(within(next.program_end(task)).await, end);
    let mut whole = next.wait(task);
    assert!(futures::poll!(&mut whole).is_pending());
    let early = tokio::time::timeout(Duration::from_millis(300), &mut whole).await;
    assert!(early.is_err(), "the task does not end during its post hook: {early:?}");
    fs::write(&go, "").unwrap();
    let exit = within(whole).await;
    assert_eq!((exit.code, exit.post), (Some(5), None));
    within(next.remove(task)).await.unwrap();
}

#[test(one_thread)]
async fn slow_hooks_do_not_delay_other_starts() {
    let bench = ProcessBench::new();
    let slow = |_| Launch { pre: hook("exec sleep 1000", LONG), ..shell("true") };
    let slow: Vec<_> = (0..20).map(slow).collect();
    let tasks: Vec<_> = slow.iter().map(|launch| launch.task).collect();
    let starts: Vec<_> = slow.into_iter().map(|launch| starts(&bench, launch)).collect();
    wait_until("all pre hooks run", || {
        tasks.iter().all(|task| !pid_of(&bench, *task, "program").is_empty())
    })
    .await;
    assert_eq!(bench.run(shell("exit 5")).await.code, Some(5));
    for task in tasks {
        within(bench.runtime.stop(task, Signal::TERM, GRACE)).await.unwrap();
    }
    for start in starts {
        assert!(within(start).await.unwrap().is_err());
    }
}

#[test(one_thread, needs(NOT_ROOT, File("/proc/self/ns/user")))]
async fn hooks_share_private_namespaces_without_root_too() {
    // Skip the test for root, which another test covers, and on machines without user namespaces. Sandboxes may
    // forbid them.
    let bench = ProcessBench::new();
    let mut launch = told(&format!("({}) | md5sum", isolation::KINDS));
    launch.namespaces = [Namespace::Mount, Namespace::Net, Namespace::Ipc].into();
    let task = launch.task;
    let Exit { code, .. } = bench.run(launch).await;
    let lines = bench.output(task, LogStream::Stdout).await;
    assert_eq!((code, &lines[0], &lines[2]), (Some(3), &lines[2], &lines[4]));
}
