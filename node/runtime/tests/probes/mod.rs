//! Tests of probes in a process task. Only the task's own sockets answer network probes. Commands run as part of
//! the task, and leave nothing behind.

use std::fs;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use swarm_model::id::TaskId;
use swarm_model::probe::{Check, PROBE_TEXT_MAX};
use swarm_model::runtime::{Namespace, Signal};
use swarm_runtime::{Answer, Launch, TaskRuntime};
use tokio::time::Instant;

use super::conformance::{DEADLINE, begin, within};
use super::{GRACE, ProcessBench, draw, is_root, isolation, shell, wait_until};

/// Starts a task that keeps running, and returns its id.
pub(super) async fn stays(bench: &ProcessBench, namespaces: &[Namespace]) -> TaskId {
    started(bench, isolation::apart(namespaces.iter().copied(), "exec sleep 1000")).await
}

pub(super) async fn started(bench: &ProcessBench, launch: Launch) -> TaskId {
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    task
}

fn script(text: &str) -> Arc<Check> {
    Arc::new(Check::Command(vec!["/bin/sh".to_owned(), "-c".to_owned(), text.to_owned()]))
}

async fn asked(bench: &ProcessBench, task: TaskId, text: &str) -> Answer {
    within(bench.runtime.probe(task, script(text), DEADLINE)).await
}

fn failed(answer: Answer) -> String {
    match answer {
        Answer::Failed(why) => why,
        other => unreachable!("the probe did not fail: {other:?}"),
    }
}

pub(super) async fn ends(bench: &ProcessBench, task: TaskId) {
    within(bench.runtime.stop(task, Signal::KILL, GRACE)).await.unwrap();
    within(bench.runtime.wait(task)).await;
    within(bench.runtime.remove(task)).await.unwrap();
}

/// A unique number of seconds to pass to `sleep`, so that a test can find its own processes by this argument.
pub(super) fn long_sleep() -> String {
    (1_000_000_000 + draw().raw() % 1_000_000_000).to_string()
}

/// The number of processes that run `sleep` with this argument.
pub(super) fn sleepers(seconds: &str) -> usize {
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let command = |entry: fs::DirEntry| fs::read(entry.path().join("cmdline")).unwrap_or_default();
    let expect = format!("sleep\0{seconds}\0");
    processes
        .filter(|entry| entry.file_name().to_string_lossy().parse::<u32>().is_ok())
        .map(command)
        .filter(|line| line.ends_with(expect.as_bytes()))
        .count()
}

/// A script that hangs after it has started processes that are easy to leave behind: children, grandchildren, and
/// a process in its own session.
fn hanging(seconds: &str) -> String {
    format!(
        "(sleep {seconds} & sleep {seconds}) & setsid sleep {seconds} & \
         trap '' TERM; echo stuck; sleep {seconds}; true"
    )
}

/// A server whose socket is open only in a child process. The server prints its port.
const SERVER: &str = r#"use IO::Socket::INET; $| = 1; $SIG{PIPE} = "IGNORE";
    my $l = IO::Socket::INET->new(LocalAddr => "127.0.0.1", Listen => 9) or die $!;
    if (fork) { close $l; sleep 1000 } print $l->sockport, "\n";
    while (my $c = $l->accept) { sysread $c, my $asked, 4096; syswrite $c, "HTTP/1.1 200 OK\r\n\r\n" }"#;

async fn answers_for_itself(bench: ProcessBench, namespaces: &[Namespace]) {
    let mut launch = Launch::new(draw(), ["/usr/bin/perl", "-e", SERVER]);
    launch.namespaces = namespaces.iter().copied().collect();
    let task = started(&bench, launch).await;
    let port = bench.first_line(task).await.parse().unwrap();
    let asked = |check| within(bench.runtime.probe(task, Arc::new(check), DEADLINE));
    assert_eq!(asked(Check::Tcp { port }).await, Answer::Passed);
    let path = || "/".to_owned();
    assert_eq!(asked(Check::Http { path: path(), port }).await, Answer::Passed);
    // This port belongs to the test process itself, not to the task.
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = other.local_addr().unwrap().port();
    let silence = format!("the task does not listen on port {taken}, only on {port}");
    assert_eq!(failed(asked(Check::Tcp { port: taken }).await), silence);
    assert_eq!(failed(asked(Check::Http { path: path(), port: taken }).await), silence);
    ends(&bench, task).await;
    let answer = asked(Check::Tcp { port }).await;
    assert!(matches!(answer, Answer::Unknown(_)), "{answer:?}");
}

#[test(one_thread, needs(PERL))]
async fn network_probes_only_reach_sockets_of_the_task_itself() {
    answers_for_itself(ProcessBench::new(), &[]).await;
    answers_for_itself(ProcessBench::without_cgroup(), &[]).await;
}

#[test(one_thread, needs(ROOT, PERL))]
async fn a_task_with_a_private_network_is_probed_there() {
    answers_for_itself(ProcessBench::new(), &[Namespace::Net]).await;
}

#[test(one_thread)]
async fn a_command_probe_reports_its_exit_code_and_the_start_of_its_output() {
    let bench = ProcessBench::new();
    let task = stays(&bench, &[]).await;
    assert_eq!(asked(&bench, task, "echo fine").await, Answer::Passed);
    let why = failed(asked(&bench, task, "echo cannot; echo connect >&2; exit 7").await);
    assert_eq!(why, "exit code 7: cannot connect");
    assert_eq!(failed(asked(&bench, task, "kill -9 $$").await), "ended by SIGKILL");
    let flood = "head -c 10000000 /dev/zero | tr '\\0' x; exit 1";
    let why = failed(asked(&bench, task, flood).await);
    assert!(why.len() <= PROBE_TEXT_MAX && why.starts_with("exit code 1: xxx"), "{why}");
    let closed = "exec >&- 2>&-; sleep 0.2; exit 4";
    assert_eq!(failed(asked(&bench, task, closed).await), "exit code 4");
    let missing = Arc::new(Check::Command(vec!["no-such-probe-here".to_owned()]));
    let why = failed(within(bench.runtime.probe(task, missing, DEADLINE)).await);
    assert!(why.contains("no-such-probe-here not found"), "{why}");
    ends(&bench, task).await;
}

#[test(one_thread)]
async fn a_command_runs_as_a_part_of_its_task() {
    let bench = ProcessBench::new();
    let mut launch = shell("touch here; exec sleep 1000");
    launch.env = vec![("COLOUR".to_owned(), "blue".to_owned())];
    if is_root() {
        launch.user = Some("1234:1234".to_owned());
    }
    let task = started(&bench, launch).await;
    let here = bench.work(task).join("here");
    wait_until("the task has created its file", || here.exists()).await;
    assert_eq!(asked(&bench, task, "test -e here && test $COLOUR = blue").await, Answer::Passed);
    if is_root() {
        assert_eq!(asked(&bench, task, "test $(id -u) = 1234").await, Answer::Passed);
        let group = format!("grep -q {task} /proc/self/cgroup");
        assert_eq!(asked(&bench, task, &group).await, Answer::Passed);
    }
    ends(&bench, task).await;
}

async fn leaves_nothing(bench: ProcessBench, namespaces: &[Namespace]) {
    let task = stays(&bench, namespaces).await;
    let seconds = long_sleep();
    let short = Duration::from_millis(300);
    let began = Instant::now();
    let answer = within(bench.runtime.probe(task, script(&hanging(&seconds)), short)).await;
    assert_eq!(failed(answer), "no answer within 300ms: stuck");
    assert!(began.elapsed() >= short);
    assert_eq!(sleepers(&seconds), 0, "child processes outlived the timeout of the probe");
    // Only the probe was killed.
    assert_eq!(asked(&bench, task, "exit 0").await, Answer::Passed);
    // Processes that a successful command leaves behind must not stay in the task either.
    let leaves = format!("setsid sleep {seconds} >/dev/null 2>&1 & exit 0");
    assert_eq!(asked(&bench, task, &leaves).await, Answer::Passed);
    assert_eq!(sleepers(&seconds), 0, "a background process outlived the probe");
    ends(&bench, task).await;
}

#[test(one_thread)]
async fn a_command_that_hangs_is_killed_with_all_that_it_started() {
    leaves_nothing(ProcessBench::new(), &[]).await;
}

#[test(one_thread)]
async fn a_command_that_hangs_is_killed_without_cgroups() {
    leaves_nothing(ProcessBench::without_cgroup(), &[]).await;
}

#[test(one_thread, needs(ROOT))]
async fn a_command_that_hangs_is_killed_in_a_private_pid_namespace() {
    leaves_nothing(ProcessBench::new(), &[Namespace::Pid]).await;
}

#[test(one_thread, needs(ROOT))]
async fn a_command_joins_the_namespaces_of_its_task() {
    let bench = ProcessBench::new();
    let (task, _own) = isolation::alone(&bench).await;
    let same = format!("[ \"$({})\" = \"$(cat ns)\" ]", isolation::KINDS);
    assert_eq!(asked(&bench, task, &same).await, Answer::Passed);
    ends(&bench, task).await;
}

#[test(one_thread)]
async fn a_cancelled_probe_ends_and_does_not_delay_the_end_of_the_task() {
    for bench in [ProcessBench::new(), ProcessBench::without_cgroup()] {
        let task = stays(&bench, &[]).await;
        let seconds = long_sleep();
        let probe = bench.runtime.probe(task, script(&hanging(&seconds)), DEADLINE);
        tokio::select! {
            answer = probe => unreachable!("the probe should hang, but answered {answer:?}"),
            () = wait_until("the probe hangs", || sleepers(&seconds) == 4) => {}
        }
        ends(&bench, task).await;
        wait_until("the processes of the probe have ended", || sleepers(&seconds) == 0).await;
    }
}

#[test(one_thread)]
async fn a_probe_ends_with_its_task() {
    ends_with_its_task(ProcessBench::new()).await;
    ends_with_its_task(ProcessBench::without_cgroup()).await;
}

async fn ends_with_its_task(bench: ProcessBench) {
    let task = stays(&bench, &[]).await;
    let seconds = long_sleep();
    let probe = bench.runtime.probe(task, script(&hanging(&seconds)), DEADLINE);
    let stop = async {
        wait_until("the probe hangs", || sleepers(&seconds) == 4).await;
        within(bench.runtime.stop(task, Signal::KILL, GRACE)).await.unwrap();
    };
    let (answer, ()) = within(futures::future::join(probe, stop)).await;
    // With a cgroup, the command may be killed before the prober sees the task's end.
    if answer != Answer::Unknown("its program has ended".to_owned()) {
        assert_eq!(failed(answer), "ended by SIGKILL: stuck");
    }
    wait_until("the processes of the probe have ended", || sleepers(&seconds) == 0).await;
    within(bench.runtime.wait(task)).await;
    within(bench.runtime.remove(task)).await.unwrap();
    let answer = asked(&bench, task, "true").await;
    assert!(matches!(answer, Answer::Unknown(_)), "{answer:?}");
}

/// Starts a task that listens on a free port as `user`, and returns the task and the port.
async fn listens_as(bench: &ProcessBench, user: &str) -> (TaskId, u16) {
    let server = r#"use IO::Socket::INET; $| = 1;
        my $l = IO::Socket::INET->new(LocalAddr => "127.0.0.1", Listen => 9) or die $!;
        print $l->sockport, "\n"; sleep 1000"#;
    let launch = Launch::new(draw(), ["/usr/bin/perl", "-e", server]);
    let task = started(bench, Launch { user: Some(user.to_owned()), ..launch }).await;
    (task, bench.first_line(task).await.parse().unwrap())
}

#[test(needs(ROOT, PERL))]
fn a_daemon_that_cannot_see_into_a_task_accepts_no_foreign_listener() {
    use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

    let check = async || {
        let bench = ProcessBench::new();
        let (older, of_older) = listens_as(&bench, "1234:1234").await;
        let (task, own) = listens_as(&bench, "1234:1234").await;
        let (stranger, of_stranger) = listens_as(&bench, "4321:4321").await;
        let visible = TcpListener::bind("127.0.0.1:0").unwrap();
        let answer = |port| within(bench.runtime.probe(task, Arc::new(Check::Tcp { port }), GRACE));
        assert_eq!(answer(own).await, Answer::Passed);
        for port in [of_older, of_stranger, visible.local_addr().unwrap().port()] {
            assert_eq!(
                failed(answer(port).await),
                format!("the task does not listen on port {port}")
            );
        }
        for task in [older, task, stranger] {
            ends(&bench, task).await;
        }
    };
    // Each thread has its own capabilities, and passes them on to the threads that it starts.
    let without_tracing = || {
        let mut all = capabilities(None).unwrap();
        all.effective.remove(CapabilitySet::SYS_PTRACE);
        set_capabilities(None, all).unwrap();
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
            .block_on(check());
    };
    std::thread::scope(|scope| scope.spawn(without_tracing).join().unwrap());
}
