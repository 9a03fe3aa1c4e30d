//! Tests tasks in containers: their root file system and their isolation. Also tests that containers have all the
//! features of tasks that run as plain processes.

#[path = "containers/entering.rs"]
mod entering;
#[path = "containers/full_disk.rs"]
mod full_disk;
#[path = "containers/options.rs"]
mod options;
#[path = "containers/parts.rs"]
mod parts;
#[path = "containers/streams.rs"]
mod streams;
#[path = "containers/traps.rs"]
mod traps;

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::PathBuf;
use std::sync::Arc;

use conformance::{Bench, begin, within};
use swarm_model::id::TaskId;
use swarm_model::runtime::Signal;
use swarm_runtime::logs::LogStream;
use swarm_runtime::{Container, Launch, TaskRuntime};

use super::{GRACE, ProcessBench, conformance, draw};

const BUSYBOX: &str = "/bin/busybox";

/// An image with one layer: busybox under all its names, and the lists of users and groups.
pub(super) struct Image {
    home: tempfile::TempDir,
}

impl Image {
    pub(super) fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let image = Self { home };
        let bin = image.layer().join("bin");
        for dir in [&bin, &image.layer().join("etc"), &image.layer().join("root")] {
            fs::create_dir_all(dir).unwrap();
        }
        fs::create_dir(image.layer().join("tmp")).unwrap();
        fs::set_permissions(image.layer(), fs::Permissions::from_mode(0o755)).unwrap();
        swarm_testing::write_program(bin.join("busybox"), fs::read(BUSYBOX).unwrap()).unwrap();
        let names = std::process::Command::new(BUSYBOX).arg("--list").output().unwrap();
        for name in String::from_utf8(names.stdout).unwrap().lines() {
            symlink("busybox", bin.join(name)).ok();
        }
        image.write("etc/passwd", "root:x:0:0:root:/root:/bin/sh\nweb:x:33:34::/srv:/bin/sh\n");
        image.write("etc/group", "root:x:0:\nwww:x:34:\nvideo:x:44:web\n");
        image
    }

    pub(super) fn layer(&self) -> PathBuf {
        self.home.path().join("layer")
    }

    fn write(&self, path: &str, text: &str) {
        fs::write(self.layer().join(path), text).unwrap();
    }

    fn spec(&self) -> Container {
        Container::new([self.layer()])
    }

    /// A `Launch` for a shell script in a container. The function `change` adjusts the container's settings.
    fn with(&self, script: &str, change: impl FnOnce(&mut Container)) -> Launch {
        let mut launch = self.shell(script);
        launch.container.as_mut().map(change);
        launch
    }

    /// A `Launch` for a shell script in a container with the default settings.
    pub(super) fn shell(&self, script: &str) -> Launch {
        let container = Some(self.spec());
        Launch { container, ..Launch::new(draw(), ["sh", "-c", script]) }
    }
}

/// The test setup that runs the conformance suite with containers. That suite has the tests that every runtime
/// must pass.
struct Contained {
    processes: ProcessBench,
    image: Image,
}

impl Bench for Contained {
    fn runtime(&self) -> Arc<dyn TaskRuntime> {
        self.processes.runtime()
    }
    fn restart(&mut self) {
        self.processes.restart();
    }
    fn task(&self, number: u128) -> TaskId {
        self.processes.task(number)
    }
    fn launch(&self, number: u128, command: Vec<String>) -> Launch {
        // Without `init`, the program would be process 1, which ignores signals for which it has no handler.
        let container = Some(Container { init: true, ..self.image.spec() });
        Launch { container, ..Launch::new(self.task(number), command) }
    }
    fn runs(&self) -> Vec<String> {
        self.processes.runs()
    }
    fn exits(&self, code: i32) -> Vec<String> {
        self.processes.exits(code)
    }
    fn stubborn(&self) -> Vec<String> {
        self.processes.stubborn()
    }
    async fn until_stubborn(&self, task: TaskId) {
        self.processes.until_stubborn(task).await;
    }
    fn missing(&self) -> Vec<String> {
        self.processes.missing()
    }
}

mod rules {
    use super::super::conformance;
    use super::*;

    conformance!(Contained { processes: ProcessBench::new(), image: Image::new() }, CONTAINERS);
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_program_runs_in_its_image_with_its_output_and_exit_code() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let launch = image.shell("echo $$ $(pwd) $(id -u) $HOME; ls -d /*; exit 3");
    let task = launch.task;
    let exit = bench.run(launch).await;
    let said = bench.output(task, LogStream::Stdout).await;
    assert_eq!((exit.code, said[0].as_str()), (Some(3), "1 / 0 /root"));
    assert_eq!(said[1..], ["/bin", "/dev", "/etc", "/proc", "/root", "/sys", "/tmp"]);
    within(bench.runtime.remove(task)).await.unwrap();
    assert_eq!(fs::read_dir(bench.home.path().join("tasks")).unwrap().count(), 0);
}

#[test(one_thread, needs(CONTAINERS))]
async fn the_first_process_hears_the_signals_that_it_handles_and_is_killed_otherwise() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let launch = image.shell("trap 'exit 5' TERM; echo up; while :; do sleep 0.01; done");
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    assert_eq!(bench.first_line(task).await, "up");
    within(bench.runtime.stop(task, Signal::TERM, GRACE)).await.unwrap();
    assert_eq!(within(bench.runtime.wait(task)).await.code, Some(5));
}

#[test(one_thread, needs(CONTAINERS))]
async fn resolv_conf_follows_the_host_unless_the_container_has_edited_it() {
    let (mut bench, image) = (ProcessBench::new(), Image::new());
    let show = "trap 'cat /etc/resolv.conf; exit' TERM; echo up; while :; do sleep 0.01; done";
    let edit = format!("echo nameserver 192.0.2.7 >/etc/resolv.conf; {show}");
    let cases = [
        (image.with(show, |it| it.read_only = true), "up,nameserver 192.0.2.53,search lan"),
        (image.with(show, |it| it.init = true), "up,nameserver 192.0.2.53,search lan"),
        (
            image.with(show, |it| it.dns.search = vec!["own".to_owned()]),
            "up,nameserver 192.0.2.53,search own",
        ),
        (image.shell(&edit), "up,nameserver 192.0.2.7"),
    ];
    let mut tasks = Vec::new();
    for (launch, expect) in cases {
        let task = launch.task;
        begin(&*bench.runtime, launch).await;
        assert_eq!(bench.first_line(task).await, "up");
        tasks.push((task, expect));
    }
    let first = "nameserver 192.0.2.1\nnameserver 192.0.2.2\nsearch example.test\n";
    within(bench.runtime.update_resolvers(first.to_owned())).await.unwrap();
    bench.restart();
    within(bench.runtime.adopt()).await.unwrap();
    let second = "nameserver 192.0.2.53\nsearch lan\n";
    within(bench.runtime.update_resolvers(second.to_owned())).await.unwrap();
    for (task, expect) in tasks {
        within(bench.runtime.stop(task, Signal::TERM, GRACE)).await.unwrap();
        within(bench.runtime.wait(task)).await;
        assert_eq!(bench.output(task, LogStream::Stdout).await.join(","), expect);
    }
}
