//! New configs and secrets for running tasks.

use std::sync::Arc;
use std::time::Duration;

use conformance::{Bench as _, DEADLINE, begin, within};
use swarm_model::id::TaskId;
use swarm_model::runtime::{Namespace, Signal};
use swarm_runtime::logs::LogStream;
use swarm_runtime::{
    Companion, CompanionContainer, ConfigFile, Launch, Mount, Propagation, Source, TaskRuntime,
};

use super::containers::Image;
use super::execs::{told, well};
use super::{GRACE, ProcessBench, conformance, is_root, isolation, shell};

/// A script that prints the files whenever it gets SIGHUP. The script exits if a file is ever missing, empty or
/// truncated.
const SERVER: &str = "trap 'cat $CONF $KEY' HUP; echo up; while :; do \
    for file in $CONF $KEY; do case \"$(cat $file)\" in *.) ;; *) echo damaged; exit 9 ;; esac; done; done";

fn file(path: &str, version: u32) -> ConfigFile {
    ConfigFile {
        path: path.to_owned(),
        content: format!("{path} {version}.\n").into(),
        mode: 0o440,
        uid: None,
        gid: None,
    }
}

/// The launch with files of this version.
fn with_files(launch: &Launch, version: u32) -> Launch {
    let (configs, secrets) = (vec![file("conf", version)], vec![file("key", version)]);
    Launch { configs, secrets, files_version: version.to_string(), ..launch.clone() }
}

async fn renew(bench: &ProcessBench, launch: &Launch, version: u32) {
    let launch = Arc::new(with_files(launch, version));
    within(bench.runtime.renew(launch, Signal::HUP)).await.unwrap();
}

/// Waits until the task's whole output equals `expect`.
async fn says(bench: &ProcessBench, task: TaskId, expect: &[&str]) {
    let until = tokio::time::Instant::now() + DEADLINE;
    loop {
        let said = bench.output(task, LogStream::Stdout).await;
        if said == expect {
            return;
        }
        assert!(tokio::time::Instant::now() < until, "{said:?} instead of {expect:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn follows(bench: &mut ProcessBench, launch: Launch, read: &str) {
    let task = launch.task;
    begin(&*bench.runtime, with_files(&launch, 1)).await;
    says(bench, task, &["up"]).await;
    renew(bench, &launch, 1).await;
    renew(bench, &launch, 2).await;
    says(bench, task, &["up", "conf 2.", "key 2."]).await;
    // A restarted daemon can still replace the files.
    bench.restart();
    within(bench.runtime.adopt()).await.unwrap();
    renew(bench, &launch, 2).await;
    renew(bench, &launch, 3).await;
    says(bench, task, &["up", "conf 2.", "key 2.", "conf 3.", "key 3."]).await;
    assert_eq!(told(bench, task, read).await, (well(), "conf 3.\nkey 3.\n".to_owned()));
    for version in 4..40 {
        renew(bench, &launch, version).await;
    }
    assert_eq!(told(bench, task, read).await, (well(), "conf 39.\nkey 39.\n".to_owned()));
    super::probes::ends(bench, task).await;
}

#[test(one_thread)]
async fn a_running_program_gets_new_files_and_then_a_signal() {
    let read = "cat $SWARM_CONFIGS_DIR/conf $SWARM_SECRETS_DIR/key";
    let script = format!("CONF=$SWARM_CONFIGS_DIR/conf KEY=$SWARM_SECRETS_DIR/key; {SERVER}");
    let user = is_root().then(|| "65534".to_owned());
    follows(&mut ProcessBench::new(), Launch { user, ..shell(&script) }, read).await;
    if is_root() {
        let alone = isolation::apart(Namespace::ALL, &script);
        follows(&mut ProcessBench::new(), alone, read).await;
    }
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_running_container_gets_new_files_and_then_a_signal() {
    let (read, image) = ("cat /conf /run/secrets/key", Image::new());
    let script = format!("CONF=/conf KEY=/run/secrets/key; {SERVER}");
    follows(&mut ProcessBench::new(), image.shell(&script), read).await;
}

#[test(one_thread, needs(CONTAINERS))]
async fn an_executable_config_stays_executable_when_it_is_replaced() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let launch = image.shell("trap /tool HUP; /tool; while :; do sleep 0.01; done");
    let with_tool = |version: u32| {
        let content = format!("#!/bin/sh\necho {version}\n").into();
        let configs = vec![ConfigFile { content, mode: 0o555, ..file("tool", version) }];
        Launch { configs, files_version: version.to_string(), ..launch.clone() }
    };
    begin(&*bench.runtime, with_tool(1)).await;
    says(&bench, launch.task, &["1"]).await;
    within(bench.runtime.renew(Arc::new(with_tool(2)), Signal::HUP)).await.unwrap();
    says(&bench, launch.task, &["1", "2"]).await;
    super::probes::ends(&bench, launch.task).await;
}

#[test(one_thread, needs(CONTAINERS))]
async fn hooks_and_sidecars_with_an_image_of_their_own_have_the_same_files() {
    let (bench, image, other) = (ProcessBench::new(), Image::new(), Image::new());
    let tell = "cat /conf /run/secrets/key; stat -c '%u %g %a' /conf /run/secrets/key | sort -u";
    let words = |script: &str| ["sh", "-c", script].map(str::to_owned).to_vec();
    let name: swarm_model::name::Name = "side".parse().unwrap();
    // The sidecar exits when it sees the second version, and is started again.
    let beside = format!(
        "{tell}; [ $(cut -c 5 /run/secrets/key) = 2 ] && exec sleep 1000; \
         while grep -q 1 /run/secrets/key; do sleep 0.01; done; {tell}; exit 7"
    );
    let companion =
        || CompanionContainer { layers: vec![other.layer()], ..CompanionContainer::default() };
    let launch = Launch {
        pre: Some(Companion::hook(words(tell), 20_000).inside(companion())),
        post: Some(Companion::hook(words(tell), 20_000).inside(companion())),
        sidecars: vec![Companion::new(name.as_str(), words(&beside)).inside(companion())],
        ..image.shell("trap '' HUP; while :; do sleep 1; done")
    };
    let task = launch.task;
    begin(&*bench.runtime, with_files(&launch, 1)).await;
    let (own, side) = (["conf 1.", "key 1.", "0 0 440"], ["[side] conf 1.", "[side] key 1."]);
    let last = "[side] 0 0 440";
    let mut expect = [&own[..], &side, &[last]].concat();
    says(&bench, task, &expect).await;
    renew(&bench, &launch, 2).await;
    for _run in 0..2 {
        expect.extend(["[side] conf 2.", "[side] key 2.", last]);
    }
    says(&bench, task, &expect).await;
    within(bench.runtime.stop(task, Signal::KILL, GRACE)).await.unwrap();
    expect.extend(["conf 2.", "key 2.", "0 0 440"]);
    says(&bench, task, &expect).await;
    within(bench.runtime.remove(task)).await.unwrap();
}

/// A sidecar that exits once `/shared/go` exists, and is then restarted. The second run waits until the secret has
/// been replaced, and prints it.
const RESTARTED: &str = "[ -e /shared/go ] || { until [ -e /shared/go ]; do sleep 0.01; done; exit; }; \
    until [ -e /shared/replaced ]; do sleep 0.01; done; cat /run/secrets/key; exec sleep 1000";

#[test(one_thread, needs(CONTAINERS))]
async fn a_sidecar_that_starts_while_files_are_replaced_has_the_new_ones() {
    // Number of mounts that precede the secret's mount. A starting sidecar first looks up the secret's file, then
    // makes these mounts, and then mounts the file. The delay lets the test replace the secret in between.
    const MOUNTS: usize = 1_500;
    let (bench, image, other) = (ProcessBench::new(), Image::new(), Image::new());
    let shared = tempfile::tempdir().unwrap();
    let name: swarm_model::name::Name = "side".parse().unwrap();
    let mut launch = image.shell("trap '' HUP; while :; do sleep 1; done");
    let words = ["sh", "-c", RESTARTED].map(str::to_owned).to_vec();
    let companion =
        CompanionContainer { layers: vec![other.layer()], ..CompanionContainer::default() };
    launch.sidecars = vec![Companion::new(name.as_str(), words).inside(companion)];
    let mount = |target: &str| {
        let (path, propagation) = (shared.path().to_owned(), Propagation::Private);
        let source = Source::Bind { path, subpath: None, read_only: false, propagation };
        Mount { target: target.to_owned(), source }
    };
    let mounts = [mount("/shared")].into_iter().chain((0..MOUNTS).map(|_again| mount("/many")));
    launch.container.as_mut().unwrap().mounts.extend(mounts);
    begin(&*bench.runtime, with_files(&launch, 1)).await;
    std::fs::write(shared.path().join("go"), "").unwrap();
    renew(&bench, &launch, 2).await;
    std::fs::write(shared.path().join("replaced"), "").unwrap();
    says(&bench, launch.task, &["[side] key 2."]).await;
    super::probes::ends(&bench, launch.task).await;
}
