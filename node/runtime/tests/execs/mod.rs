//! Tests of additional programs that `exec` starts in a task without a container. The tests check what these
//! programs share with the task's main program, and that the programs leave nothing behind.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use swarm_model::id::TaskId;
use swarm_model::runtime::Namespace;
use swarm_runtime::chunk::{Chunk, Ended};
use swarm_runtime::{ExecRequest, ExecSession, TaskRuntime};

use bytes::Bytes;
use swarm_runtime::archive::{Naming, Owners, Transfer, pack};

use super::conformance::within;
use super::probes::{ends, long_sleep, sleepers, stays};
use super::{ProcessBench, draw, groups, isolation, wait_until};

/// Runs a script in the task. Returns its result and the beginning of its output.
pub(super) async fn told(bench: &ProcessBench, task: TaskId, script: &str) -> (Ended, String) {
    let asked = ExecRequest::run(["/bin/sh", "-c", script]);
    let session = within(bench.runtime.exec(task, asked)).await.unwrap();
    let ExecSession { input: _held, mut output } = session;
    let mut said = Vec::new();
    let ended = async {
        loop {
            match output.next().await.unwrap().expect("the last chunk has the result") {
                Chunk::Ended(ended) => return ended,
                Chunk::Output(data) if said.len() < 4096 => said.extend_from_slice(&data),
                _ => {}
            }
        }
    };
    let ended = within(ended).await;
    (ended, String::from_utf8(said).unwrap())
}

pub(super) fn well() -> Ended {
    Ended { code: 0, message: String::new() }
}

/// The names of the cgroups that execs and probes have inside the task's cgroup.
fn parts(task: TaskId) -> Vec<String> {
    let within = groups("swarm-test", task).into_iter().flat_map(fs::read_dir).flatten().flatten();
    let names = within.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.filter(|name| name.starts_with("exec-") || name.starts_with("probe-")).collect()
}

async fn leaves_nothing(bench: ProcessBench, namespaces: &[Namespace]) {
    let task = stays(&bench, namespaces).await;
    let seconds = long_sleep();
    let leaves = format!("(sleep {seconds} &); setsid sleep {seconds} >/dev/null 2>&1 & exit 0");
    assert_eq!(told(&bench, task, &leaves).await.0, well());
    assert_eq!(sleepers(&seconds), 0, "background processes end with the program");
    // A background process that keeps writing does not delay the end of the session.
    assert_eq!(told(&bench, task, "(yes &); exit 0").await.0, well());
    assert_eq!(parts(task), [""; 0]);
    // The task itself is still running.
    assert_eq!(told(&bench, task, "echo on").await, (well(), "on\n".to_owned()));
    ends(&bench, task).await;
}

#[test(one_thread)]
async fn processes_that_a_program_leaves_end_with_it() {
    leaves_nothing(ProcessBench::new(), &[]).await;
    leaves_nothing(ProcessBench::without_cgroup(), &[]).await;
}

#[test(one_thread, needs(ROOT))]
async fn processes_that_a_program_leaves_in_a_private_pid_namespace_end_with_it() {
    leaves_nothing(ProcessBench::new(), &[Namespace::Pid]).await;
}

#[test(one_thread, needs(ROOT))]
async fn without_a_cgroup_a_detached_process_in_a_pid_namespace_does_not_delay_the_end() {
    let bench = ProcessBench::without_cgroup();
    let task = stays(&bench, &[Namespace::Pid]).await;
    assert_eq!(told(&bench, task, "(setsid yes &); exit 0").await.0, well());
    ends(&bench, task).await;
}

#[test(one_thread, needs(ROOT))]
async fn an_additional_program_has_the_namespaces_of_the_task() {
    let bench = ProcessBench::new();
    let (task, own) = isolation::alone(&bench).await;
    assert_eq!(told(&bench, task, isolation::KINDS).await, (well(), own));
    ends(&bench, task).await;
}

/// Unpacks `archive` into the task's directory. Returns the result and the error output.
pub(super) async fn copied(bench: &ProcessBench, task: TaskId, archive: &[u8]) -> (Ended, String) {
    let transfer = Transfer::Unpack { path: "/".to_owned(), naming: Naming::Kept };
    transferred(bench, task, transfer, archive).await
}

async fn transferred(
    bench: &ProcessBench,
    task: TaskId,
    transfer: Transfer,
    archive: &[u8],
) -> (Ended, String) {
    let session = within(bench.runtime.exec(task, ExecRequest::copy(transfer))).await.unwrap();
    let ExecSession { mut input, mut output } = session;
    for part in archive.chunks(4096) {
        input.send(&Chunk::Input(Bytes::copy_from_slice(part))).await.unwrap();
    }
    input.send(&Chunk::InputEnd).await.unwrap();
    let mut said = Vec::new();
    let ended = async {
        loop {
            match output.next().await.unwrap().expect("the last chunk has the result") {
                Chunk::Ended(ended) => return ended,
                Chunk::Errors(text) => said.extend_from_slice(&text),
                _ => {}
            }
        }
    };
    let ended = within(ended).await;
    (ended, String::from_utf8(said).unwrap())
}

#[test(one_thread)]
async fn owners_and_links_are_not_restored_on_the_host() {
    let bench = ProcessBench::new();
    let task = stays(&bench, &[]).await;
    let transfer = Transfer::Restore { path: "/".to_owned(), owners: Owners::Preferred };
    let (ended, said) = transferred(&bench, task, transfer, &[0; 1024]).await;
    assert!(ended.code == 1 && said.contains("only copies into containers"), "{said}");
    ends(&bench, task).await;
}

#[test(one_thread)]
async fn an_archive_that_ends_early_is_reported_at_once() {
    let bench = ProcessBench::new();
    let task = stays(&bench, &[]).await;
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("file"), vec![7; 9000]).unwrap();
    let mut archive = Vec::new();
    pack(fs::File::open(home.path()).unwrap(), "file", &mut archive).unwrap();
    for cut in [0, 2000] {
        let (ended, said) = copied(&bench, task, &archive[..cut]).await;
        assert_eq!(ended.code, 1, "{said}");
        assert!(said.contains("the archive cannot be read"), "{cut}: {said}");
    }
    assert_eq!(copied(&bench, task, &archive).await, (well(), String::new()));
    assert_eq!(fs::read(bench.work(task).join("file")).unwrap().len(), 9000);
    ends(&bench, task).await;
}

/// Waits until `command` runs in a task, and returns its process id.
async fn process(bench: &ProcessBench, task: TaskId, command: &str) -> u32 {
    within(async {
        loop {
            let mut all = bench.runtime.processes(vec![task]).await;
            let all = all.remove(&task).expect("the task is known").expect("the task runs");
            if let Some(found) = all.iter().find(|it| it.command.contains(command)) {
                return found.pid;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
}

#[test(one_thread)]
async fn additional_programs_are_listed_as_processes_of_the_task() {
    for bench in [ProcessBench::new(), ProcessBench::without_cgroup()] {
        let task = stays(&bench, &[]).await;
        let seconds = long_sleep();
        let asked = ExecRequest::run(["sleep", &seconds]);
        let session = within(bench.runtime.exec(task, asked)).await.unwrap();
        process(&bench, task, &format!("sleep {seconds}")).await;
        drop(session);
        let known = within(bench.runtime.processes(vec![draw(), task])).await;
        assert_eq!(
            known.into_keys().collect::<Vec<_>>(),
            [task],
            "a task that the runtime does not know is left out"
        );
        ends(&bench, task).await;
    }
}

/// The test finds the process through the cgroup of the task.
#[test(one_thread, needs(ROOT))]
async fn the_copying_process_has_no_descriptor_of_its_keeper() {
    let bench = ProcessBench::new();
    let task = stays(&bench, &[]).await;
    let transfer = Transfer::Unpack { path: "/".to_owned(), naming: Naming::Kept };
    let session = within(bench.runtime.exec(task, ExecRequest::copy(transfer))).await.unwrap();
    let fds = format!("/proc/{}/fd", process(&bench, task, "task-exec").await);
    let work = bench.work(task);
    let open = || {
        let entries = fs::read_dir(&fds).into_iter().flatten().flatten();
        entries.flat_map(|entry| fs::read_link(entry.path())).collect::<BTreeSet<_>>()
    };
    wait_until("the program has three pipes and the directory", || {
        let open = open();
        let pipes = open.iter().filter(|it| it.to_string_lossy().starts_with("pipe:"));
        pipes.count() == 3 && open.len() == 4 && open.contains(&work)
    })
    .await;
    drop(session);
    ends(&bench, task).await;
}
