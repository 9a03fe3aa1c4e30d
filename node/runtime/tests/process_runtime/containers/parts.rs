//! Programs that run beside a container's main program: probes, programs of `exec`, hooks and sidecars. Also tests
//! copying files from and to a container.

use std::fs;
use std::sync::Arc;

use conformance::{DEADLINE, begin, within};
use swarm_model::probe::Check;
use swarm_model::resources::Limits;
use swarm_model::runtime::Signal;
use swarm_model::units::Bytes;
use swarm_runtime::archive::{Transfer, pack};
use swarm_runtime::chunk::{Chunk, Size};
use swarm_runtime::logs::LogStream;
use swarm_runtime::process::containers;
use swarm_runtime::{
    Answer, Companion, CompanionContainer, ConfigFile, ExecRequest, ExecSession, Launch, Mount,
    Source, TaskRuntime,
};

use super::super::execs::{copied, told, well};
use super::super::hooks::refused;
use super::super::probes::ends;
use super::super::{GRACE, ProcessBench, conformance};
use super::Image;

/// A script that prints how it is isolated: its ids, capabilities, cgroup, limits and namespaces.
pub(super) const WALLS: &str = "grep -E '^(Uid|Gid|Groups|Cap|NoNew|Seccomp)' /proc/self/status; \
    grep ^0:: /proc/self/cgroup; umask; ulimit -Sn; \
    for kind in mnt pid net ipc uts; do readlink /proc/self/ns/$kind; done; echo $HOME";

#[test(one_thread, needs(CONTAINERS))]
async fn programs_and_probes_have_the_isolation_of_the_container() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    for init in [false, true] {
        let script = format!("({WALLS}) >/srv/new; mv /srv/new /srv/walls; exec sleep 1000");
        let mut launch = image.with(&script, |it| it.init = init);
        launch.workdir = Some("/srv".to_owned());
        let task = launch.task;
        begin(&*bench.runtime, launch).await;
        let same = format!("while [ ! -e walls ]; do :; done; ({WALLS}) | diff walls - 2>&1");
        assert_eq!(told(&bench, task, &same).await, (well(), String::new()), "{init}");
        let words = ["sh", "-c", &same].map(str::to_owned).to_vec();
        let answer = within(bench.runtime.probe(task, Arc::new(Check::Command(words)), DEADLINE));
        assert_eq!(answer.await, Answer::Passed, "{init}");
        ends(&bench, task).await;
    }
}

/// Runs a request in the task, and returns its exit code and its output.
async fn exec(bench: &ProcessBench, launch: &Launch, asked: ExecRequest) -> (u8, String) {
    result(within(bench.runtime.exec(launch.task, asked)).await.unwrap()).await
}

/// Reads a session to its end. Returns the exit code, and the remaining output followed by the final message.
pub(super) async fn result(mut session: ExecSession) -> (u8, String) {
    let mut said = String::new();
    loop {
        match within(session.output.next()).await.unwrap().expect("the last chunk has the result") {
            Chunk::Output(data) => said += &String::from_utf8_lossy(&data),
            Chunk::Ended(ended) => return (ended.code, said + &ended.message),
            _ => {}
        }
    }
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_program_beside_the_container_s_own_may_have_another_user_and_a_terminal() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let launch = begin(&*bench.runtime, image.shell("exec sleep 1000")).await;
    let script = "echo $(id -u) $HOME $TERM $(pwd); test -t 0 && echo terminal >/dev/tty; exit 4";
    let asked = ExecRequest {
        user: Some("web".to_owned()),
        workdir: Some("/etc".to_owned()),
        terminal: Some(Size { rows: 5, columns: 50 }),
        ..ExecRequest::run(["sh", "-c", script])
    };
    let expect = "33 /srv xterm /etc\r\nterminal\r\n".to_owned();
    assert_eq!(exec(&bench, &launch, asked).await, (4, expect));
    let (code, why) = exec(&bench, &launch, ExecRequest::run(["nowhere"])).await;
    assert!(code == 127 && why.contains("not in the image"), "{why}");
    let asked = ExecRequest { user: Some("else".to_owned()), ..ExecRequest::run(["true"]) };
    let (code, why) = exec(&bench, &launch, asked).await;
    assert!(code == 126 && why.contains("no user else"), "{why}");
    ends(&bench, launch.task).await;
}

#[test(one_thread, needs(CONTAINERS))]
async fn files_are_copied_from_and_to_anywhere_in_the_container() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let launch = begin(&*bench.runtime, image.shell("exec sleep 1000")).await;
    let asked = ExecRequest::copy(Transfer::Pack { path: "/etc/passwd".to_owned() });
    let (code, archive) = exec(&bench, &launch, asked).await;
    assert!(code == 0 && archive.contains("web:x:33:34"), "{archive}");
    let mut archive = Vec::new();
    pack(fs::File::open(image.layer()).unwrap(), "etc/group", &mut archive).unwrap();
    assert_eq!(copied(&bench, launch.task, &archive).await, (well(), String::new()));
    assert_eq!(told(&bench, launch.task, "cmp /group /etc/group").await.0, well());
    ends(&bench, launch.task).await;
}

fn words(script: &str) -> Vec<String> {
    ["sh", "-c", script].map(str::to_owned).to_vec()
}

#[test(one_thread, needs(CONTAINERS))]
async fn hooks_and_sidecars_share_files_network_and_memory_of_the_container() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let tell = "echo $$ $(readlink /proc/self/ns/net) $(readlink /proc/self/ns/ipc)";
    let hook = |script: String| Some(Companion::hook(words(&script), 20_000));
    let beside = format!("{tell} >/dev/shm/beside; exec sleep 1000");
    let launch = Launch {
        pre: hook(format!("{tell} >/made; cp /bin/busybox /bin/new")),
        post: hook("cat /made /last; cat /dev/shm/beside".to_owned()),
        sidecars: vec![Companion::new("side", words(&beside))],
        ..image.shell(&format!("while [ ! -s /dev/shm/beside ]; do :; done; {tell} >/last"))
    };
    let task = launch.task;
    let exit = bench.run(launch).await;
    assert_eq!((exit.code, exit.post), (Some(0), None));
    let said = bench.output(task, LogStream::Stdout).await;
    assert_eq!(said.len(), 3, "{said:?}");
    assert!(said[0].starts_with("1 net:") && said.iter().all(|line| *line == said[0]), "{said:?}");
    within(bench.runtime.remove(task)).await.unwrap();
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_failed_init_container_is_not_called_a_hook() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let companion =
        CompanionContainer { layers: vec![image.layer()], ..CompanionContainer::default() };
    let name: swarm_model::name::Name = "first".parse().unwrap();
    let launch = Launch {
        inits: vec![Companion::new(name.as_str(), words("exit 3")).inside(companion)],
        ..image.with("true", |_container| {})
    };
    let line = refused(&bench, launch).await.to_line();
    assert!(line.starts_with("init container ") && line.ends_with("exit code 3"), "{line}");
}

#[test(one_thread, needs(CONTAINERS))]
async fn hooks_and_sidecars_with_an_image_of_their_own_share_network_memory_and_volumes() {
    let (bench, image, other) = (ProcessBench::new(), Image::new(), Image::new());
    other.write("other", "of the other");
    let shared = tempfile::tempdir().unwrap();
    let companion =
        || CompanionContainer { layers: vec![other.layer()], ..CompanionContainer::default() };
    let tell = "echo $(cat /other) $$ $(readlink /proc/self/ns/net) $(readlink /proc/self/ns/ipc)";
    // A restart gives the sidecar a new root, without the files that it has created.
    let beside = format!("[ ! -e /again ] && touch /again && {tell} >>/shared/said; exit 7");
    let hook = Companion::hook(words(&format!("{tell} >>/shared/said")), 20_000);
    let side: swarm_model::name::Name = "side".parse().unwrap();
    let script = "while [ $(wc -l </shared/said) -lt 3 ]; do :; done; ls / | grep -c other; \
        readlink /proc/self/ns/net; readlink /proc/self/ns/ipc";
    let launch = Launch {
        pre: Some(hook.clone().inside(companion())),
        post: Some(hook.inside(companion())),
        sidecars: vec![Companion::new(side.as_str(), words(&beside)).inside(companion())],
        ..image.with(script, |it| {
            let source = Source::Bind {
                path: shared.path().to_owned(),
                subpath: None,
                read_only: false,
                propagation: Default::default(),
            };
            it.mounts = vec![Mount { target: "/shared".to_owned(), source }];
        })
    };
    let task = launch.task;
    let exit = bench.run(launch).await;
    assert_eq!((exit.code, exit.post), (Some(0), None));
    let own = bench.output(task, LogStream::Stdout).await;
    let said = fs::read_to_string(shared.path().join("said")).unwrap();
    let expect = format!("of the other 1 {} {}", own[1], own[2]);
    assert!(said.lines().count() >= 4 && said.lines().all(|line| line == expect), "{said} {own:?}");
    assert_eq!(own[0], "0", "the task has a root of its own");
    let layers = containers(bench.home.path()).unwrap().into_iter().flat_map(|it| it.layers);
    let layers: Vec<_> = layers.collect();
    assert_eq!(layers, [image.layer(), other.layer(), other.layer(), other.layer()]);
    within(bench.runtime.remove(task)).await.unwrap();
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_hook_with_its_own_image_shares_unnamed_volumes_and_shared_memory_but_no_tmpfs() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let mount = |target: &str, source| Mount { target: target.to_owned(), source };
    let memory = Source::Tmpfs { size: None, mode: 0o1777, noexec: false, owner: (0, 0) };
    for (target, expect) in [("/cache", "a b"), ("/dev/shm", "a")] {
        let mounts = vec![mount("/data", Source::Own {}), mount(target, memory.clone())];
        let (layers, unnamed_volumes) = (vec![image.layer()], vec!["/data".to_owned()]);
        let companion =
            CompanionContainer { layers, unnamed_volumes, ..CompanionContainer::default() };
        let launch = Launch {
            pre: Some(Companion::hook(words("touch /data/a /dev/shm/b"), 20_000).inside(companion)),
            ..image.with("echo $(ls /data) $(ls /dev/shm)", |it| it.mounts = mounts)
        };
        assert_eq!(bench.script(launch).await, [expect], "{target}");
    }
}

/// The cgroup of a privileged task allows all devices, so its unprivileged containers must not have `CAP_MKNOD`.
#[test(one_thread, needs(CONTAINERS))]
async fn an_unprivileged_container_in_a_privileged_task_cannot_create_devices() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let own = Some(Box::new(swarm_runtime::Container::new([image.layer()])));
    let companion =
        CompanionContainer { layers: vec![image.layer()], own, ..CompanionContainer::default() };
    let name: swarm_model::name::Name = "first".parse().unwrap();
    // Bit 27 is CAP_MKNOD.
    let may = "$((0x$(grep CapBnd /proc/self/status | cut -f2) >> 27 & 1))";
    let launch = Launch {
        inits: vec![
            Companion::new(name.as_str(), words(&format!("[ {may} = 0 ]"))).inside(companion),
        ],
        ..image.with(&format!("[ {may} = 1 ]"), |it| it.privileged = true)
    };
    let exit = bench.run(launch).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
}

#[test(one_thread, needs(CONTAINERS))]
async fn hooks_and_sidecars_with_an_image_of_their_own_have_the_task_s_configs_and_secrets() {
    let (bench, image, other) = (ProcessBench::new(), Image::new(), Image::new());
    let file = |path: &str, uid| ConfigFile {
        path: path.to_owned(),
        content: format!("{path}\n").into(),
        mode: 0o440,
        uid: Some(uid),
        gid: None,
    };
    let tell = words("cat /etc/app /run/secrets/key; stat -c '%u %g %a' /etc/app /run/secrets/key");
    let side: swarm_model::name::Name = "side".parse().unwrap();
    let companion =
        || CompanionContainer { layers: vec![other.layer()], ..CompanionContainer::default() };
    let launch = Launch {
        pre: Some(Companion::hook(tell.clone(), 20_000).inside(companion())),
        post: Some(Companion::hook(tell.clone(), 20_000).inside(companion())),
        sidecars: vec![
            Companion::new(side.as_str(), words(&format!("{}; sleep 1000", tell[2])))
                .inside(companion()),
        ],
        configs: vec![file("etc/app", 33)],
        secrets: vec![file("key", 7)],
        ..image.shell("sleep 1")
    };
    let task = launch.task;
    assert_eq!(bench.run(launch).await.code, Some(0));
    let own = ["etc/app", "key", "33 0 440", "7 0 440"];
    let beside = own.map(|line| format!("[side] {line}"));
    let expect: Vec<&str> = [own, beside.each_ref().map(String::as_str), own].concat();
    assert_eq!(bench.output(task, LogStream::Stdout).await, expect);
    within(bench.runtime.remove(task)).await.unwrap();
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_container_sees_its_memory_limit_and_is_ended_by_it() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let limits = Limits { memory: Some(Bytes(32 << 20)), ..Limits::default() };
    // The files in which programs look for their memory limit, with cgroup v2 and with v1.
    let script = "cd /sys/fs/cgroup; cat memory.max memory/memory.limit_in_bytes 2>/dev/null; \
        exec tail /dev/zero";
    let launch = Launch { limits, ..image.shell(script) };
    let task = launch.task;
    let exit = bench.run(launch).await;
    assert_eq!(exit.describe(&limits).as_deref(), Some("out of memory: limit 32MiB"));
    assert_eq!(bench.output(task, LogStream::Stdout).await, ["33554432"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_container_with_a_memory_limit_sees_the_controllers_that_java_needs() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let limits = Limits { memory: Some(Bytes(32 << 20)), ..Limits::default() };
    let script = "cd /sys/fs/cgroup; ls cpu.max memory.max || \
        ls cpu/cpu.shares cpuacct/cpuacct.usage cpuset/cpuset.cpus memory/memory.limit_in_bytes";
    assert!(bench.script(Launch { limits, ..image.shell(script) }).await.len() >= 2);
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_container_keeps_running_when_its_daemon_is_restarted() {
    use conformance::Bench as _;
    let (mut bench, image) = (ProcessBench::new(), Image::new());
    let launch = image.with("trap 'echo bye; exit 0' TERM; while :; do sleep 0.01; done", |it| {
        it.mounts = vec![super::options::secret()];
    });
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    bench.restart();
    let adopted = within(bench.runtime.adopt()).await.unwrap();
    assert_eq!(adopted.len(), 1);
    assert_eq!(told(&bench, task, "cat /run/secret").await, (well(), "secret".to_owned()));
    within(bench.runtime.stop(task, Signal::TERM, GRACE)).await.unwrap();
    assert_eq!(bench.output(task, LogStream::Stdout).await, ["bye"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn run_directories_name_the_layers_and_an_interrupted_removal_can_be_repeated() {
    use conformance::Bench as _;
    let (mut bench, image) = (ProcessBench::new(), Image::new());
    let tasks = bench.home.path().join("tasks");
    let mut removed = 0;
    loop {
        let launch = image.with("echo x >/file", |it| it.image = Some("one".to_owned()));
        let dir = tasks.join(launch.task.to_string());
        assert_eq!(bench.run(launch).await.code, Some(0));
        let known = containers(bench.home.path()).unwrap();
        assert_eq!((known.len(), known[0].image.as_deref()), (1, Some("one")));
        assert_eq!(known[0].layers, [image.layer()]);
        // Simulate an interrupted removal of the task's directory. Each round removes one more file than the last,
        // in the order in which the directory lists them.
        let names: Vec<_> = fs::read_dir(&dir).unwrap().map(|it| it.unwrap().path()).collect();
        for path in &names[..removed] {
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.unwrap();
        }
        bench.restart();
        for adopted in within(bench.runtime.adopt()).await.unwrap() {
            within(bench.runtime.remove(adopted.task)).await.unwrap();
        }
        assert_eq!(fs::read_dir(&tasks).unwrap().count(), 0, "{names:?} without {removed}");
        removed += 1;
        if removed > names.len() {
            return;
        }
    }
}
