//! Sessions that enter the other containers of a task, or attach to the input of the task's own program.

use std::time::Duration;

use conformance::{begin, within};
use swarm_model::id::TaskId;
use swarm_model::name::Name;
use swarm_model::runtime::Signal;
use swarm_model::standalone::Input;
use swarm_runtime::chunk::Chunk;
use swarm_runtime::logs::LogStream;
use swarm_runtime::{
    Capabilities, Companion, CompanionContainer, Container, Entrance, ExecRequest, Launch, Seccomp,
    TaskRuntime,
};

use super::super::execs::told;
use super::super::probes::ends;
use super::super::{ProcessBench, conformance};
use super::Image;
use super::parts::{WALLS, result};

/// The result of a script in a companion, or the reason why it was not started.
async fn inside(
    bench: &ProcessBench,
    task: TaskId,
    name: &str,
    script: &str,
) -> Result<(u8, String), String> {
    let (name, request) = (name.to_owned(), ExecRequest::run(["sh", "-c", script]));
    let session = within(bench.runtime.enter(task, Entrance::Companion { name, request })).await;
    Ok(result(session.map_err(|failure| failure.to_line())?).await)
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_program_in_a_companion_has_the_isolation_of_that_companion() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let name: Name = "side".parse().unwrap();
    let script =
        format!("({WALLS}) >/dev/shm/new; mv /dev/shm/new /dev/shm/walls; exec sleep 1000");
    let capabilities = Capabilities { add: Vec::new(), drop: vec!["ALL".to_owned()] };
    let companion = CompanionContainer {
        layers: vec![image.layer()],
        user: Some("web".to_owned()),
        own: Some(Box::new(Container { capabilities, read_only: true, ..image.spec() })),
        ..CompanionContainer::default()
    };
    let launch = Launch {
        sidecars: vec![
            Companion::new(name.as_str(), vec!["sh".into(), "-c".into(), script]).inside(companion),
        ],
        stop_grace: Duration::ZERO,
        ..image.with("exec sleep 1000", |it| it.seccomp = Seccomp::Unconfined)
    };
    let task = begin(&*bench.runtime, launch).await.task;
    let same = format!(
        "cd /dev/shm; while [ ! -e walls ]; do :; done; ({WALLS}) >again; diff walls again 2>&1 && id -u"
    );
    assert_eq!(inside(&bench, task, "side", &same).await, Ok((0, "33\n".to_owned())));
    assert_eq!(told(&bench, task, "id -u").await.1, "0\n");
    let unknown = inside(&bench, task, "../other", "true").await;
    assert!(unknown.as_ref().is_err_and(|why| why.ends_with("it has side")), "{unknown:?}");
    let closed = within(bench.runtime.enter(task, Entrance::Console)).await;
    assert!(closed.is_err_and(|it| it.to_line().contains("open input")));
    ends(&bench, task).await;
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_companion_has_the_grace_period_of_its_task() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let (name, grace): (Name, _) = ("side".parse().unwrap(), Duration::from_secs(60));
    // The companion needs more time than a plain sidecar has.
    let script = "trap 'sleep 6; echo flushed; exit' TERM; : >/dev/shm/up; sleep 1000 & wait";
    let companion = CompanionContainer {
        layers: vec![image.layer()],
        own: Some(Box::new(image.spec())),
        ..CompanionContainer::default()
    };
    let launch = Launch {
        sidecars: vec![
            Companion::new(name.as_str(), vec!["sh".into(), "-c".into(), script.into()])
                .inside(companion),
        ],
        stop_grace: grace,
        ..image.shell("exec sleep 1000")
    };
    let task = begin(&*bench.runtime, launch).await.task;
    let up = inside(&bench, task, "side", "while [ ! -e /dev/shm/up ]; do :; done").await;
    assert_eq!(up, Ok((0, String::new())));
    within(bench.runtime.stop(task, Signal::KILL, grace)).await.unwrap();
    within(bench.runtime.wait(task)).await;
    let said = bench.output(task, LogStream::Stdout).await.concat();
    assert!(said.contains("flushed"), "{said}");
    within(bench.runtime.remove(task)).await.unwrap();
}

#[test(one_thread, needs(CONTAINERS))]
async fn the_first_client_gets_the_early_output_and_ends_the_input() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    // Test with and without an init process, because the supervisor uses different code (`process/staged/`) for a
    // task with an init process.
    for (init, says_end) in [(false, true), (true, true), (false, false)] {
        let script = "echo early; touch /begun; cat; echo late";
        let launch = Launch { input: Input::Once, ..image.with(script, |it| it.init = init) };
        let task = begin(&*bench.runtime, launch).await.task;
        told(&bench, task, "while [ ! -e /begun ]; do :; done").await;
        let mut session = within(bench.runtime.enter(task, Entrance::Console)).await.unwrap();
        session.input.send(&Chunk::Input("typed\n".into())).await.unwrap();
        if says_end {
            session.input.send(&Chunk::InputEnd).await.unwrap();
            assert_eq!(result(session).await, (0, "early\ntyped\nlate\n".to_owned()));
        } else {
            drop(session);
        }
        assert_eq!(within(bench.runtime.wait(task)).await.code, Some(0));
    }
}
