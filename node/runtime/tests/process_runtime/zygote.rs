//! The zygote is the process that forks a supervisor for each task. These tests check what supervisors inherit
//! from the zygote, and that tasks still run if the zygote fails.

use std::fs;
use std::path::PathBuf;

use conformance::{Bench as _, begin, within};
use swarm_model::runtime::Signal;
use swarm_runtime::{AdoptedState, TaskRuntime as _};

use super::hooks::pid_of;
use super::{GRACE, ProcessBench, conformance, is_alive, kill, shell, wait_until};

const SLEEP: &str = "exec sleep 1000";

/// The pid of this bench's zygote, if one is running.
fn zygote(bench: &ProcessBench) -> Option<String> {
    let tasks = bench.home.path().join("tasks");
    let start = format!("swarm\0task-zygote\0{}\0", tasks.display());
    let all = fs::read_dir("/proc").unwrap().flatten();
    let mut pids = all.filter_map(|entry| entry.file_name().into_string().ok());
    pids.find(|pid| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.starts_with(start.as_bytes()) && is_alive(pid)
    })
}

/// The files that a process has open, by descriptor.
fn open_files(pid: &str) -> Vec<(String, PathBuf)> {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).unwrap().flatten();
    let name = |file: &fs::DirEntry| file.file_name().into_string().unwrap();
    let mut files: Vec<_> =
        files.map(|file| (name(&file), fs::read_link(file.path()).unwrap())).collect();
    files.sort();
    files
}

/// A field of `/proc/PID/stat`. Field 0 is the process state, which follows the command name.
fn stat(pid: &str, field: usize) -> String {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    stat.rsplit_once(") ").unwrap().1.split(' ').nth(field).unwrap().to_owned()
}

#[test(one_thread)]
async fn a_forked_supervisor_is_like_an_executed_one() {
    let bench = ProcessBench::new();
    let tasks = [shell(SLEEP), shell(SLEEP)].map(|launch| (launch.task, launch));
    for (task, launch) in tasks {
        begin(&*bench.runtime, launch).await;
        let (dir, supervisor) = (
            bench.home.path().join("tasks").join(task.to_string()),
            pid_of(&bench, task, "supervisor"),
        );
        let shown = fs::read_to_string(format!("/proc/{supervisor}/cmdline")).unwrap();
        assert_eq!(shown, format!("swarm\0task-supervisor\0{}\0", dir.display()));
        assert_eq!(fs::read(format!("/proc/{supervisor}/environ")).unwrap(), b"");
        assert_eq!(stat(&supervisor, 1), std::process::id().to_string(), "the parent is the test");
        assert_eq!(stat(&supervisor, 3), supervisor, "the supervisor leads its own session");
        let open = open_files(&supervisor);
        assert_eq!(open[0].1, dir.join("lock"));
        // No open file belongs to the zygote or to the other task.
        let is_own = |file: &PathBuf| {
            let text = file.display().to_string();
            let is_pipe = text.starts_with("pipe:") || text == "/dev/null";
            is_pipe || text.contains(&task.to_string())
        };
        assert!(open.iter().all(|(_, file)| is_own(file)), "{open:?}");
    }
    let open = open_files(&zygote(&bench).unwrap());
    let null = PathBuf::from("/dev/null");
    assert!(open.len() == 3 && open[0].1.display().to_string().starts_with("socket:"), "{open:?}");
    assert!(open[1].1 == null && open[2].1 == null, "{open:?}");
}

#[test(one_thread)]
async fn a_program_gets_no_open_files_and_no_blocked_signals() {
    let bench = ProcessBench::new();
    let files = "ls -l /proc/$$/fd | sed -n 's/.* -> //p' | cut -d: -f1 | sort -u";
    assert_eq!(bench.script(shell(files)).await, ["/dev/null", "pipe"]);
    let signals = "grep -E '^Sig(Blk|Ign)' /proc/self/status | cut -f2";
    let masks = bench.script(shell(signals)).await;
    let mask = |text: &String| u64::from_str_radix(text, 16).unwrap();
    // Some C libraries ignore their internal signals 32 and 33 in every program that they start.
    let usual = masks.iter().map(|text| mask(text) & !(3 << 31));
    assert_eq!(usual.collect::<Vec<_>>(), [0, 0], "{masks:?}");
}

#[test(one_thread)]
async fn a_killed_zygote_ends_no_task_and_prevents_no_start() {
    let bench = ProcessBench::new();
    let launch = shell(SLEEP);
    let before = launch.task;
    begin(&*bench.runtime, launch).await;
    let killed = zygote(&bench).unwrap();
    kill(&killed, Signal::KILL);
    wait_until("the zygote has ended", || !is_alive(&killed)).await;
    // The daemon executes the first supervisor itself, because there is no zygote. A new zygote forks the second
    // supervisor.
    for _start in 0..2 {
        assert_eq!(bench.script(shell("echo up")).await, ["up"]);
    }
    assert_ne!(zygote(&bench).unwrap(), killed);
    assert!(is_alive(&pid_of(&bench, before, "program")));
    within(bench.runtime.stop(before, Signal::TERM, GRACE)).await.unwrap();
    let exit = within(bench.runtime.wait(before)).await;
    assert_eq!(exit.signal, Some(Signal::TERM.number()), "its supervisor has recorded the end");
}

#[test(one_thread)]
async fn a_stopped_zygote_prevents_no_start() {
    let bench = ProcessBench::new();
    assert_eq!(bench.script(shell("echo up")).await, ["up"]);
    let stopped = zygote(&bench).unwrap();
    kill(&stopped, "STOP".parse().unwrap());
    let starts = (0..4).map(|_| bench.script(shell("echo up")));
    for said in futures::future::join_all(starts).await {
        assert_eq!(said, ["up"], "each task ran once");
    }
    assert!(!is_alive(&stopped));
}

#[test(one_thread)]
async fn supervisors_outlive_the_zygote_of_their_daemon() {
    let mut bench = ProcessBench::new();
    let launch = shell(SLEEP);
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    let first = zygote(&bench).unwrap();
    bench.restart();
    wait_until("the zygote ends with its daemon", || !is_alive(&first)).await;
    let adopted = within(bench.runtime.adopt()).await.unwrap();
    assert!(matches!(adopted[0].state, AdoptedState::Running { .. }), "{adopted:?}");
    assert!(zygote(&bench).is_none(), "no zygote runs until a task is started");
    within(bench.runtime.stop(task, Signal::KILL, GRACE)).await.unwrap();
    assert!(!within(bench.runtime.wait(task)).await.is_lost());
}
