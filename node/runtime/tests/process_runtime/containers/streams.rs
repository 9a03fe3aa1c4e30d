//! Tests that programs of any user can open their standard streams by name.

use std::sync::Arc;

use conformance::{DEADLINE, begin, within};
use swarm_model::probe::Check;
use swarm_runtime::chunk::Size;
use swarm_runtime::logs::LogStream;
use swarm_runtime::{Answer, ExecRequest, Launch, TaskRuntime};

use super::super::probes::ends;
use super::super::{ProcessBench, conformance, shell};
use super::Image;
use super::parts::result;

const REOPEN: &str = "cat /dev/stdin && echo out >/dev/stdout && echo err >/proc/self/fd/2";

#[test(one_thread, needs(CONTAINERS))]
async fn a_program_of_another_user_opens_its_streams_by_name() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    for launch in [image.shell(REOPEN), image.with(REOPEN, |it| it.init = true), shell(REOPEN)] {
        let launch = Launch { user: Some("1234:1234".to_owned()), ..launch };
        let task = launch.task;
        assert_eq!(bench.run(launch).await.code, Some(0));
        assert_eq!(bench.output(task, LogStream::Stdout).await, ["out"]);
        assert_eq!(bench.output(task, LogStream::Stderr).await, ["err"]);
        within(bench.runtime.remove(task)).await.unwrap();
    }
}

#[test(one_thread, needs(CONTAINERS))]
async fn the_streams_of_an_init_process_lead_to_the_log() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let write = "exec >/dev/null; echo out >/proc/1/fd/1 && echo err >>/proc/1/fd/2";
    let is_hidden = "! cat /proc/1/exe 2>&1 && ! touch /proc/1/fd/3 2>&1";
    for (user, privileged, then) in [
        ("0", false, is_hidden),
        ("web", false, is_hidden),
        ("web", true, "unshare -Urpfm mount -t proc proc /tmp"),
    ] {
        let script = format!("{write} && {then}");
        let launch = image.with(&script, |it| (it.init, it.privileged) = (true, privileged));
        let launch = Launch { user: Some(user.to_owned()), ..launch };
        let task = launch.task;
        let code = bench.run(launch).await.code;
        assert_eq!(bench.output(task, LogStream::Stderr).await, ["err"], "{user}: {then}");
        assert_eq!(bench.output(task, LogStream::Stdout).await, ["out"], "{user}: {then}");
        assert_eq!(code, Some(0), "{user}: {then}");
        within(bench.runtime.remove(task)).await.unwrap();
    }
}

#[test(one_thread, needs(CONTAINERS))]
async fn probes_and_programs_of_exec_own_their_pipes_and_nothing_else() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let launch = Launch { user: Some("web".to_owned()), ..image.shell("exec sleep 1000") };
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    let script = "stat -L -c %u /dev/stdin /dev/stderr >/dev/stdout";
    let asked =
        ExecRequest { user: Some("1234".to_owned()), ..ExecRequest::run(["sh", "-c", script]) };
    let session = within(bench.runtime.exec(task, asked)).await.unwrap();
    // The input is the host's `/dev/null`, which keeps its owner.
    assert_eq!(result(session).await, (0, "0\n1234\n".to_owned()));
    // The main program's pipe still belongs to the container's user.
    let script = format!("{REOPEN} && echo log >/proc/1/fd/1");
    let words = ["sh", "-c", &script].map(str::to_owned).to_vec();
    let answer = within(bench.runtime.probe(task, Arc::new(Check::Command(words)), DEADLINE));
    assert_eq!(answer.await, Answer::Passed);
    ends(&bench, task).await;
}

#[test(one_thread, needs(CONTAINERS))]
async fn the_terminal_of_exec_has_a_name_in_the_container() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    for init in [false, true] {
        let launch = image.with("exec sleep 1000", |it| it.init = init);
        let task = begin(&*bench.runtime, launch).await.task;
        let asked = ExecRequest {
            user: Some("web".to_owned()),
            terminal: Some(Size { rows: 5, columns: 50 }),
            ..ExecRequest::run(["sh", "-c", "name=$(tty) && echo $name >$name"])
        };
        let session = within(bench.runtime.exec(task, asked)).await.unwrap();
        assert_eq!(result(session).await, (0, "/dev/pts/0\r\n".to_owned()), "{init}");
        ends(&bench, task).await;
    }
}
