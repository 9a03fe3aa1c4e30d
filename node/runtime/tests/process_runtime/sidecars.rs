//! Tests that sidecars are restarted when they exit, and never outlive their task.

use std::fs;
use std::time::Duration;

use conformance::{begin, within};
use futures::StreamExt;
use swarm_model::id::TaskId;
use swarm_model::resources::Limits;
use swarm_model::runtime::{Namespace, Signal};
use swarm_model::units::Bytes;
use swarm_runtime::Companion;
use swarm_runtime::logs::{LogQuery, LogStream};
use swarm_runtime::{Launch, TaskRuntime};
use tokio::time::Instant;

use super::hooks::{hook, pid_of};
use super::probes::{long_sleep, sleepers};
use super::{
    GRACE, ProcessBench, conformance, is_alive, is_root, isolation, kill, shell, wait_until,
};

fn sidecar(name: &str, script: &str) -> Companion {
    let command = ["/bin/sh", "-c", script].map(str::to_owned).to_vec();
    Companion::new(name, command)
}

/// A task that runs the shell script `program`. Each of `sidecars` is a name and a shell script.
fn beside(program: &str, sidecars: &[(&str, &str)]) -> Launch {
    let sidecars = sidecars.iter().map(|(name, script)| sidecar(name, script)).collect();
    Launch { sidecars, ..shell(program) }
}

/// Waits until the task has written these lines, in any order, and returns all lines.
async fn writes(bench: &ProcessBench, task: TaskId, expect: &[&str]) -> Vec<String> {
    let query = LogQuery { follow: true, ..LogQuery::default() };
    let mut lines = bench.logs.query(task, query);
    let mut seen: Vec<String> = Vec::new();
    let all = async {
        while !expect.iter().all(|line| seen.iter().any(|it| it == line)) {
            let line = lines.next().await.expect("the log has more lines").unwrap();
            seen.push(String::from_utf8(line.text.to_vec()).unwrap());
        }
    };
    within(all).await;
    seen
}

#[test(one_thread)]
async fn a_sidecar_is_a_part_of_its_task_and_its_lines_are_marked() {
    let bench = ProcessBench::new();
    let say =
        "echo $COLOUR $SWARM_SIDECAR $(id -u) $(basename $PWD); echo oops >&2; exec sleep 1000";
    let mut launch =
        beside("echo program $SWARM_SIDECAR; exec sleep 1000", &[("a", say), ("b", say)]);
    launch.env = vec![("COLOUR".to_owned(), "blue".to_owned())];
    launch.user = is_root().then(|| "1234:1234".to_owned());
    let uid = if is_root() { 1234 } else { rustix::process::getuid().as_raw() };
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    let [a, b] = ["a", "b"].map(|name| format!("[{name}] blue {name} {uid} work"));
    writes(&bench, task, &[&a, &b, "[a] oops", "[b] oops", "program"]).await;
    if is_root() {
        let used = within(bench.runtime.processes(vec![task])).await;
        assert_eq!(
            used[&task].as_ref().unwrap().len(),
            3,
            "all programs of the task are shown: {used:?}"
        );
    }
    within(bench.runtime.stop(task, Signal::TERM, GRACE)).await.unwrap();
    assert_eq!(within(bench.runtime.wait(task)).await.signal, Some(Signal::TERM.number()));
    let errors = bench.output(task, LogStream::Stderr).await;
    assert_eq!(errors.len(), 2, "{errors:?}");
    within(bench.runtime.remove(task)).await.unwrap();
}

#[test(one_thread, needs(ROOT))]
async fn a_sidecar_shares_private_namespaces_also_when_it_is_started_again() {
    let bench = ProcessBench::new();
    let say = format!("({}; cat /proc/sys/kernel/hostname) | md5sum", isolation::KINDS);
    for namespaces in [&Namespace::ALL[..], &[Namespace::Net], &[]] {
        // The sidecar exits immediately on its first run, and keeps running on its second.
        let twice = format!("{say}; [ -e again ] && exec sleep 1000; touch again");
        let mut launch = beside(&format!("{say}; exec sleep 1000"), &[("s", &twice)]);
        launch.namespaces = namespaces.iter().copied().collect();
        launch.hostname = Some("box".to_owned());
        let task = launch.task;
        begin(&*bench.runtime, launch).await;
        wait_until("the sidecar was started again", || bench.work(task).join("again").exists())
            .await;
        let mut lines = Vec::new();
        let deadline = Instant::now() + conformance::DEADLINE;
        while lines.len() < 3 && Instant::now() < deadline {
            lines = bench.output(task, LogStream::Stdout).await;
        }
        let (marked, own): (Vec<_>, Vec<_>) =
            lines.iter().partition(|line| line.starts_with("[s] "));
        assert_eq!((marked.len(), own.len()), (2, 1), "{lines:?}");
        assert!(marked.iter().all(|line| line[4..] == *own[0]), "{namespaces:?}: {lines:?}");
        within(bench.runtime.stop(task, Signal::TERM, GRACE)).await.unwrap();
        within(bench.runtime.remove(task)).await.unwrap();
    }
}

#[test(one_thread)]
async fn a_sidecar_that_crashes_for_ever_is_started_later_and_later_and_is_seen_in_the_log() {
    let bench = ProcessBench::new();
    let mut launch = beside("exec sleep 1000", &[("bad", "printf dying; exit 3")]);
    let missing = Companion::new("none", vec!["./none".to_owned()]);
    launch.sidecars.push(missing);
    // A missing program is accepted only if a pre hook could create it.
    launch.pre = hook("true", Duration::from_secs(10));
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    let line = |when: &str| {
        format!("[swarm] sidecar bad ended with exit code 3; it is started again {when}")
    };
    let (first, second, third) = (line("at once"), line("in 100ms"), line("in 200ms"));
    let seen = writes(&bench, task, &[&first, &second, &third]).await;
    assert!(
        seen.iter().any(|line| line == "[bad] dying"),
        "each run has lines of its own: {seen:?}"
    );
    assert!(seen.iter().any(|line| line.contains("sidecar none was not started")), "{seen:?}");
    tokio::time::sleep(Duration::from_secs(2)).await;
    let runs = bench.output(task, LogStream::Stdout).await.len();
    // The sidecar starts after 0, 0, 0.1, 0.3, 0.7, 1.5 and 3.1 s.
    assert!((4..=7).contains(&runs), "{runs} runs");
    within(bench.runtime.stop(task, Signal::TERM, GRACE)).await.unwrap();
}

#[test(one_thread)]
async fn programs_that_a_sidecar_leaves_behind_do_not_accumulate() {
    for bench in [ProcessBench::new(), ProcessBench::without_cgroup()] {
        let seconds = long_sleep();
        let leaves = format!("(setsid sleep {seconds} &) >/dev/null 2>&1; sleep 0.1; echo run");
        let launch = beside("exec sleep 1000", &[("s", &leaves)]);
        let task = launch.task;
        begin(&*bench.runtime, launch).await;
        let third = "[swarm] sidecar s ended with exit code 0; it is started again in 400ms";
        writes(&bench, task, &[third]).await;
        wait_until("the sidecar's background processes have ended", || sleepers(&seconds) == 0)
            .await;
        within(bench.runtime.stop(task, Signal::TERM, GRACE)).await.unwrap();
        assert_eq!(sleepers(&seconds), 0);
    }
}

#[test(one_thread)]
async fn sidecars_end_after_the_program_and_the_task_ends_with_them() {
    for bench in [ProcessBench::new(), ProcessBench::without_cgroup()] {
        let polite = "trap 'echo told; exit 0' TERM; echo up; while :; do sleep 0.05; done";
        let mut launch = beside("while ! [ -e go ]; do sleep 0.05; done; exit 4", &[("s", polite)]);
        launch.post = hook("echo last", Duration::from_secs(10));
        let task = launch.task;
        begin(&*bench.runtime, launch).await;
        writes(&bench, task, &["[s] up"]).await;
        fs::write(bench.work(task).join("go"), "").unwrap();
        assert_eq!(within(bench.runtime.wait(task)).await.code, Some(4));
        assert_eq!(bench.output(task, LogStream::Stdout).await, ["[s] up", "[s] told", "last"]);
        // A sidecar that ignores the signal is killed.
        let launch = beside("sleep 0.3", &[("s", "trap '' TERM; while :; do sleep 1; done")]);
        let began = Instant::now();
        assert_eq!(bench.run(launch).await.code, Some(0));
        assert!(began.elapsed() < Duration::from_secs(15), "{:?}", began.elapsed());
    }
}

#[test(one_thread)]
async fn no_sidecar_outlives_its_task_whichever_process_is_killed() {
    for bench in [ProcessBench::new(), ProcessBench::without_cgroup()] {
        for namespaces in [&[][..], &[Namespace::Pid]] {
            if !is_root() && !namespaces.is_empty() {
                continue;
            }
            for role in ["supervisor", "program"] {
                let seconds = long_sleep();
                let spread = format!("setsid sleep {seconds} & sleep {seconds}; true");
                let mut launch = beside("exec sleep 1000", &[("a", &spread), ("b", &spread)]);
                launch.namespaces = namespaces.iter().copied().collect();
                let task = launch.task;
                begin(&*bench.runtime, launch).await;
                wait_until("all programs run", || sleepers(&seconds) == 4).await;
                kill(&pid_of(&bench, task, role), Signal::KILL);
                let exit = within(bench.runtime.wait(task)).await;
                assert_eq!(exit.is_lost(), role == "supervisor", "{exit:?}");
                wait_until("no process is left", || sleepers(&seconds) == 0).await;
                within(bench.runtime.remove(task)).await.unwrap();
            }
        }
    }
}

#[test(one_thread)]
async fn a_killed_sidecar_is_started_again_and_the_program_never_notices() {
    let bench = ProcessBench::new();
    let launch = beside("exec sleep 1000", &[("s", "echo $$; exec sleep 1000")]);
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    let program = pid_of(&bench, task, "program");
    let pid = async |run: usize| {
        let deadline = Instant::now() + conformance::DEADLINE;
        loop {
            let lines = bench.output(task, LogStream::Stdout).await;
            if let Some(line) = lines.get(run) {
                return line.trim_start_matches("[s] ").to_owned();
            }
            assert!(
                Instant::now() < deadline,
                "run {run} of the sidecar starts in time: {lines:?}"
            );
        }
    };
    for run in 0..3 {
        let pid = pid(run).await;
        assert!(is_alive(&pid));
        kill(&pid, Signal::KILL);
    }
    pid(3).await;
    assert!(is_alive(&program));
    within(bench.runtime.stop(task, Signal::TERM, GRACE)).await.unwrap();
}

#[test(one_thread, needs(ROOT))]
async fn sidecars_count_towards_the_limits_of_their_task() {
    let bench = ProcessBench::new();
    let fork = "for i in $(seq 50); do sleep 5 & done; wait";
    let mut launch = beside("sleep 1", &[("s", fork)]);
    launch.limits = Limits { pids: Some(10), ..Limits::default() };
    let task = launch.task;
    bench.run(launch).await;
    let errors = bench.output(task, LogStream::Stderr).await;
    assert!(
        errors.iter().any(|line| line.contains("fork")),
        "the limit refuses a fork: {errors:?}"
    );
}

#[test(one_thread, needs(ROOT))]
async fn a_sidecar_killed_for_its_memory_does_not_change_the_program_s_result() {
    let bench = ProcessBench::new();
    // The kernel kills a process of the sidecar for lack of memory, and counts that kill in the task's cgroups.
    // Only then does the task's program exit by itself.
    let greedy = "[ -e once ] || { touch once; tail /dev/zero; touch over; }; exec sleep 1000";
    let mut launch = beside("while ! [ -e over ]; do sleep 0.05; done; exit 3", &[("s", greedy)]);
    launch.limits = Limits { memory: Some(Bytes(32 << 20)), ..Limits::default() };
    let exit = bench.run(launch).await;
    assert_eq!((exit.code, exit.oom_killed), (Some(3), false), "{exit:?}");
}

/// The process that writes the task's log.
fn writer(bench: &ProcessBench, task: TaskId) -> Option<String> {
    let supervisor = pid_of(bench, task, "supervisor");
    let children = fs::read_dir("/proc").unwrap().flatten().filter(|entry| {
        let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        let fields = stat.split_once("(task-output) ").map_or("", |(_, fields)| fields);
        fields.split(' ').nth(1) == Some(&supervisor)
    });
    children.map(|entry| entry.file_name().into_string().unwrap()).next()
}

async fn goes_on_without_its_writer(bench: ProcessBench, namespaces: &[Namespace]) {
    let count = "i=0; while :; do i=$((i + 1)); echo $i || exit 9; sleep 0.01; done";
    let mut launch = beside(count, &[("s", "exec sleep 1000")]);
    launch.namespaces = namespaces.iter().copied().collect();
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    writes(&bench, task, &["1"]).await;
    for _ in 0..2 {
        let killed = writer(&bench, task).unwrap();
        kill(&killed, Signal::KILL);
        wait_until("another output process writes", || {
            writer(&bench, task).is_some_and(|it| it != killed)
        })
        .await;
        let before = bench.output(task, LogStream::Stdout).await.len();
        let query = LogQuery { follow: true, ..LogQuery::default() };
        within(bench.logs.query(task, query).take(before + 20).collect::<Vec<_>>()).await;
    }
    let notes = bench.output(task, LogStream::Stderr).await;
    let note = "[swarm] the process that writes this log was killed: lines may be missing here";
    assert_eq!(notes, [note, note]);
    let asked = Instant::now();
    within(bench.runtime.stop(task, Signal::TERM, GRACE)).await.unwrap();
    assert!(
        asked.elapsed() < Duration::from_secs(2),
        "the stop does not wait for an output process that has ended"
    );
    assert_eq!(within(bench.runtime.wait(task)).await.signal, Some(15));
}

#[test(one_thread)]
async fn a_task_continues_if_the_process_that_writes_its_log_is_killed() {
    goes_on_without_its_writer(ProcessBench::new(), &[]).await;
    if is_root() {
        goes_on_without_its_writer(ProcessBench::new(), &[Namespace::Pid]).await;
    }
}
