//! Tasks with private namespaces.

use std::fs;
use std::sync::Arc;

use conformance::{begin, within};
use swarm_model::id::TaskId;
use swarm_model::runtime::{Namespace, Signal};
use swarm_runtime::logs::LogStream;
use swarm_runtime::{Failure, Launch, TaskRuntime};

use super::{GRACE, ProcessBench, conformance, is_alive, kill, shell, wait_until};

pub(super) fn apart(namespaces: impl IntoIterator<Item = Namespace>, script: &str) -> Launch {
    Launch { namespaces: namespaces.into_iter().collect(), ..shell(script) }
}

fn own(kind: &str) -> String {
    fs::read_link(format!("/proc/self/ns/{kind}")).unwrap().display().to_string()
}

/// Prints the namespaces of a program, one per line.
pub(super) const KINDS: &str = "for kind in mnt pid net ipc; do readlink /proc/self/ns/$kind; done";

/// Starts a task with all private namespaces. Returns the names of the namespaces. The task also writes these
/// names to its file `ns`.
pub(super) async fn alone(bench: &ProcessBench) -> (TaskId, String) {
    let script = format!("({KINDS}) > ns; exec sleep 1000");
    let launch = apart(Namespace::ALL, &script);
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    let file = bench.work(task).join("ns");
    let own = || fs::read_to_string(&file).unwrap_or_default();
    wait_until("the program has printed its namespaces", || own().lines().count() == 4).await;
    (task, own())
}

#[test(one_thread, needs(ROOT))]
async fn a_task_has_exactly_the_requested_private_namespaces() {
    let bench = ProcessBench::new();
    let shared = ["mnt", "pid", "net", "ipc"].map(own);
    assert_eq!(bench.script(shell(KINDS)).await, shared);
    let all = bench.script(apart(Namespace::ALL, KINDS)).await;
    assert!(all.iter().zip(&shared).all(|(seen, shared)| seen != shared), "{all:?}");
    let net = bench.script(apart([Namespace::Net], KINDS)).await;
    assert_eq!((&net[..2], &net[3], net[2] != shared[2]), (&shared[..2], &shared[3], true));
}

#[test(one_thread, needs(ROOT))]
async fn a_private_network_has_a_working_loopback_interface() {
    let bench = ProcessBench::new();
    let script =
        "grep -c : /proc/self/net/dev; grep -q 127.0.0.1 /proc/self/net/fib_trie && echo up";
    assert_eq!(bench.script(apart([Namespace::Net], script)).await, ["1", "up"]);
}

#[test(one_thread, needs(ROOT))]
async fn mounts_in_a_task_do_not_appear_on_the_machine() {
    let bench = ProcessBench::new();
    // The script first checks that it has its own mount namespace, so that it can never mount anything on the
    // machine.
    let script = format!(
        "[ $(readlink /proc/self/ns/mnt) != {} ] && mount -t tmpfs mine . && \
         grep -c ^mine /proc/self/mounts; grep -c ^mine /proc/$PPID/mounts",
        own("mnt")
    );
    let launch = apart([Namespace::Mount], &script);
    let task = launch.task;
    bench.run(launch).await;
    assert_eq!(bench.output(task, LogStream::Stdout).await, ["1", "0"]);
}

#[test(one_thread, needs(ROOT))]
async fn a_task_in_a_private_pid_namespace_sees_only_its_processes_and_gets_signals() {
    let bench = ProcessBench::new();
    let few = "ls /proc | grep -c '^[0-9]'; cat /proc/1/comm; kill -0 $$ && echo self";
    let lines = bench.script(apart([Namespace::Pid], few)).await;
    assert!(lines[0].parse::<u32>().unwrap() < 8, "{lines:?}");
    assert_eq!(lines[1..], ["task-init", "self"]);
    // `sleep` has no handler for SIGTERM, so it would not get the signal if it were the first process of the
    // namespace.
    let launch = apart([Namespace::Pid], "echo up; exec sleep 1000");
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    bench.first_line(task).await;
    within(bench.runtime.stop(task, Signal::TERM, GRACE)).await.unwrap();
    assert_eq!(within(bench.runtime.wait(task)).await.signal, Some(Signal::TERM.number()));
}

/// The host's pid of the `sleep` with this argument.
fn asleep(argument: &str) -> Option<String> {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    let mut pids = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let command = format!("sleep\0{argument}\0");
    pids.find(|pid| {
        fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line == command.as_bytes())
    })
}

#[test(one_thread, needs(ROOT))]
async fn all_processes_of_a_private_namespace_end_with_its_program_or_its_supervisor() {
    for (number, bench) in
        [ProcessBench::new(), ProcessBench::without_cgroup()].into_iter().enumerate()
    {
        // The background process has an empty environment and its own session, so only its namespace shows that it
        // belongs to the task.
        let (left, killed) =
            (format!("{}.{number}1", base(&bench)), format!("{}.{number}2", base(&bench)));
        let hide = |name: &str| format!("env -i setsid sleep {name} >/dev/null 2>&1 & sleep 0.1");
        assert_eq!(bench.run(apart([Namespace::Pid], &hide(&left))).await.code, Some(0));
        assert_eq!(asleep(&left), None);
        let script = format!("{}; echo up; sleep 1000", hide(&killed));
        let launch = apart([Namespace::Pid], &script);
        let task = launch.task;
        begin(&*bench.runtime, launch).await;
        bench.first_line(task).await;
        let hidden = asleep(&killed).expect("the background process runs");
        kill(&supervisor_of(&bench, task), Signal::KILL);
        wait_until("the background process ends with the supervisor", || !is_alive(&hidden)).await;
        assert!(within(bench.runtime.wait(task)).await.is_lost());
    }
}

/// Distinguishes the `sleep` processes of one test from those of other tests.
fn base(bench: &ProcessBench) -> String {
    format!("{}", 1_000_000 + bench.base % 1_000_000)
}

fn supervisor_of(bench: &ProcessBench, task: TaskId) -> String {
    let start = bench.home.path().join("tasks").join(task.to_string()).join("start");
    let text = fs::read_to_string(start).unwrap();
    let (_, after) = text.split_once("\"supervisor\":{\"pid\":").unwrap();
    after.chars().take_while(char::is_ascii_digit).collect()
}

#[test(one_thread, needs(NOT_ROOT))]
async fn without_root_a_pid_namespace_is_refused_with_the_reason() {
    let bench = ProcessBench::new();
    let launch = Arc::new(apart([Namespace::Pid], "true"));
    let failure = within(bench.runtime.prepare(launch)).await.unwrap_err();
    assert!(matches!(failure, Failure::NotIsolated { .. }) && failure.is_permanent(), "{failure}");
}
