//! Attacks by malicious images and programs. These attacks have worked against other container runtimes. The
//! attacks touch only the test's own files.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::Path;
use std::sync::Arc;

use conformance::{Bench as _, begin, within};
use swarm_model::id::TaskId;
use swarm_model::runtime::Signal;
use swarm_runtime::{
    Content, ExecRequest, Launch, Mount, ProcessConfig, ProcessRuntime, Source, TaskRuntime,
};

use super::super::execs::told;
use super::super::hooks::{pid_of, refused};
use super::super::{
    GRACE, ProcessBench, config, conformance, draw, is_alive, kill, supervisor, wait_until,
};
use super::Image;

fn entries(dir: &Path) -> usize {
    fs::read_dir(dir).unwrap().count()
}

#[test(one_thread, needs(CONTAINERS))]
async fn an_image_whose_own_directories_are_links_does_not_start() {
    let bench = ProcessBench::new();
    for name in ["proc", "dev", "sys"] {
        let (image, victim) = (Image::new(), tempfile::tempdir().unwrap());
        symlink(victim.path(), image.layer().join(name)).unwrap();
        let failure = refused(&bench, image.shell("echo no")).await;
        assert!(failure.to_line().contains(&format!("/{name}")), "{failure}");
        // A link to a directory inside the image is refused as well.
        fs::remove_file(image.layer().join(name)).unwrap();
        symlink("etc", image.layer().join(name)).unwrap();
        refused(&bench, image.shell("echo no")).await;
        assert_eq!(entries(victim.path()), 0);
    }
}

#[test(one_thread, needs(CONTAINERS))]
async fn links_in_mount_targets_lead_to_places_in_the_container() {
    let (bench, image, victim) = (ProcessBench::new(), Image::new(), tempfile::tempdir().unwrap());
    let out = Path::new("../../../../../../../..").join(victim.path().strip_prefix("/").unwrap());
    for (name, to) in [("absolute", victim.path()), ("relative", &out)] {
        symlink(to, image.layer().join(name)).unwrap();
        symlink(to.join("file"), image.layer().join("etc").join(name)).unwrap();
    }
    symlink(victim.path().join("hosts"), image.layer().join("etc/hosts")).unwrap();
    let file = |target: &str| Mount {
        target: target.to_owned(),
        source: Source::File { content: Content("in\n".into()), uid: 0, gid: 0, mode: 0o444 },
    };
    let targets = ["/absolute/a", "/relative/b", "/etc/absolute"];
    let script = format!("cat {} && grep -c localhost /etc/hosts", targets.join(" "));
    let launch = image.with(&script, |it| it.mounts = targets.map(file).to_vec());
    assert_eq!(bench.script(launch).await[..3], ["in", "in", "in"]);
    assert_eq!(entries(victim.path()), 0, "no file may be created on the host");
}

#[test(one_thread, needs(CONTAINERS))]
async fn users_of_the_host_cannot_enter_directories_that_a_container_writes_to() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let own = Mount { target: "/data".to_owned(), source: Source::Own {} };
    let script = "cp /bin/sh /data/root && chmod 4755 /data/root && echo made";
    let launch = image.with(script, |it| it.mounts.push(own));
    let work = bench.work(launch.task);
    assert_eq!(bench.script(launch).await, ["made"]);
    let run_dir = fs::metadata(work.parent().unwrap()).unwrap();
    assert_eq!(run_dir.mode() & 0o077, 0, "other users must not enter the run directory");
}

#[test(one_thread, needs(CONTAINERS))]
async fn no_link_moves_a_mount_to_where_proc_will_be() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    symlink("/proc", image.layer().join("data")).unwrap();
    let tmpfs = |target: &str| Mount {
        target: target.to_owned(),
        source: Source::Tmpfs { size: None, mode: 0o755, noexec: false, owner: (0, 0) },
    };
    for target in ["/data", "/data/sub"] {
        let launch = image.with("true", |it| it.mounts = vec![tmpfs(target)]);
        let failure = refused(&bench, launch).await;
        assert!(failure.to_line().contains(&format!("tmpfs at {target}")), "{failure}");
    }
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_program_is_a_file_of_the_image() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    symlink("/proc/self/exe", image.layer().join("bin/own")).unwrap();
    for program in ["/proc/self/exe", "own", "/bin/own"] {
        let mut launch = image.shell("");
        launch.command = vec![program.to_owned()];
        let failure = refused(&bench, launch).await;
        assert!(failure.to_line().contains("not a file in the image"), "{failure}");
        assert!(failure.is_permanent());
    }
}

#[test(one_thread, needs(CONTAINERS))]
async fn nobody_can_write_to_the_binary_that_starts_containers() {
    let (mut bench, image) = (ProcessBench::new(), Image::new());
    // Use a copy that no other process executes, because the kernel refuses writes to a program while it is being
    // executed.
    let own = bench.home.path().join("supervisor");
    swarm_testing::write_program(&own, fs::read(supervisor()).unwrap()).unwrap();
    let config = config(bench.home.path(), &bench.logs, bench.cgroup);
    let config = ProcessConfig { supervisor: own, ..config };
    bench.runtime = Arc::new(ProcessRuntime::new(config));
    let launch = image.shell("sleep 1000");
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    let supervisor = pid_of(&bench, task, "supervisor");
    let held = File::open(format!("/proc/{supervisor}/exe")).unwrap();
    within(bench.runtime.stop(task, Signal::KILL, GRACE)).await.unwrap();
    // The runtime keeps a process of this binary running for further tasks. A restart ends that process.
    bench.restart();
    wait_until("no process runs the binary", || !is_alive(&supervisor)).await;
    let again = format!("/proc/self/fd/{}", held.as_raw_fd());
    let refused = File::options().write(true).open(again).unwrap_err();
    assert_eq!(refused.kind(), std::io::ErrorKind::ReadOnlyFilesystem);
}

#[test(one_thread, needs(CONTAINERS))]
async fn no_working_directory_leads_to_open_files_of_the_host() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    symlink("/proc/self/fd", image.layer().join("open")).unwrap();
    for fd in 0..12 {
        let workdir = Some(format!("/proc/self/fd/{fd}"));
        refused(&bench, Launch { workdir, ..image.shell("pwd") }).await;
        let workdir = Some(format!("/open/{fd}/../../.."));
        refused(&bench, Launch { workdir, ..image.shell("pwd") }).await;
    }
    // A missing directory is created in the container.
    let victim = tempfile::tempdir().unwrap();
    symlink(victim.path(), image.layer().join("made")).unwrap();
    let launch = Launch { workdir: Some("/made/new".to_owned()), ..image.shell("pwd") };
    let expect = victim.path().join("new").display().to_string();
    assert_eq!((bench.script(launch).await, entries(victim.path())), (vec![expect], 0));
    let launch = image.shell("exec sleep 1000");
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    for fd in 3..12 {
        let workdir = Some(format!("/proc/self/fd/{fd}"));
        let asked = ExecRequest { workdir, ..ExecRequest::run(["pwd"]) };
        let mut session = within(bench.runtime.exec(task, asked)).await.unwrap();
        let last = within(session.output.next()).await.unwrap();
        let text = format!("{last:?}");
        assert!(text.contains("Ended") && text.contains("working directory"), "{text}");
    }
    within(bench.runtime.stop(task, Signal::KILL, GRACE)).await.unwrap();
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_program_has_no_open_files_of_the_host() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let list = "ls -l /proc/$$/fd >/tmp/open; \
        sed -n '/->/{s/.* -> //; s/:.*//; p}' /tmp/open | grep -v /tmp/open | sort -u";
    assert_eq!(bench.script(image.shell(list)).await, ["/dev/null", "pipe"]);
    let launch = image.shell("exec sleep 1000");
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    let (_, said) = told(&bench, task, list).await;
    assert_eq!(said, "/dev/null\npipe\n");
    within(bench.runtime.stop(task, Signal::KILL, GRACE)).await.unwrap();
}

#[test(one_thread, needs(CONTAINERS))]
async fn files_that_reveal_or_change_the_host_are_not_accessible() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let script = "cat /proc/kcore /proc/timer_list /proc/interrupts | wc -c; ls /sys/firmware | wc -l; \
        grep -cE '^proc /proc/(sys|irq) proc ro' /proc/mounts; \
        mkdir /sys/fs/cgroup/x 2>&1; mount -t tmpfs x /root 2>&1; unshare -m true 2>&1; \
        chroot / true && cat /proc/self/cgroup | grep ^0::; ls /proc | grep -c '^[0-9]'";
    let said = bench.script(image.shell(script)).await;
    assert_eq!(said[..2], ["0", "0"]);
    assert!(said[2] == "2" && said[3].contains("Read-only file system"), "{said:?}");
    let denied = |line: &String| line.contains("denied") || line.contains("not permitted");
    assert!(said[4..6].iter().all(denied), "{said:?}");
    assert_eq!(said[6], "0::/");
    assert!(said[7].parse::<u32>().unwrap() < 5, "{said:?}");
}

#[test(one_thread, needs(CONTAINERS))]
async fn device_nodes_that_a_container_creates_cannot_be_opened() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    // 10 and 200 are the device numbers of /dev/net/tun, which is harmless.
    let script = "mknod /dev/x c 10 200 && cat /dev/x; mknod /etc/x c 10 200 && cat /etc/x; \
        echo >/dev/null && head -c 1 /dev/urandom | wc -c";
    let launch = image.shell(script);
    let task = launch.task;
    assert_eq!(bench.run(launch).await.code, Some(0));
    let errors = bench.output(task, swarm_runtime::logs::LogStream::Stderr).await;
    let denied = |line: &String| line.contains("denied") || line.contains("not permitted");
    assert!(errors.len() == 2 && errors.iter().all(denied), "{errors:?}");
}

#[test(one_thread, needs(CONTAINERS))]
async fn endless_lists_of_users_do_not_block_a_start() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let passwd = image.layer().join("etc/passwd");
    fs::remove_file(&passwd).unwrap();
    let made = std::process::Command::new("mkfifo").arg(&passwd).status().unwrap();
    assert!(made.success());
    assert_eq!(bench.script(image.shell("echo up")).await, ["up"]);
}

/// The pid of the task's supervisor. This function searches the command lines of all processes, so it works even
/// before the supervisor has recorded the task's start.
fn starting(task: TaskId) -> Option<String> {
    let all = fs::read_dir("/proc").unwrap().flatten();
    let pids = all.filter_map(|entry| entry.file_name().into_string().ok());
    pids.filter(|pid| pid.parse::<u32>().is_ok()).find(|pid| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line).into_owned();
        line.contains("task-supervisor") && line.contains(&task.to_string())
    })
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_start_that_is_killed_at_any_moment_leaves_no_process() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    for moment in 0..24 {
        let launch = image.with("exec sleep 1000", |it| it.init = moment % 2 == 0);
        let (task, launch) = (launch.task, Arc::new(launch));
        within(bench.runtime.prepare(launch.clone())).await.unwrap();
        let killer = std::thread::spawn(move || {
            let supervisor = loop {
                if let Some(pid) = starting(task) {
                    break pid;
                }
            };
            // Kill the supervisor right at its start, then a little later in each round.
            for _spin in 0..moment * 20_000 {
                std::hint::spin_loop();
            }
            kill(&supervisor, Signal::KILL);
        });
        within(bench.runtime.start(launch)).await.ok();
        killer.join().unwrap();
        within(bench.runtime.wait(task)).await;
        // This also checks that no process is left, because only empty cgroups can be removed.
        within(bench.runtime.remove(task)).await.unwrap();
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        assert!(!mounts.contains(&task.to_string()), "{mounts}");
    }
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_killed_supervisor_leaves_no_mount_and_no_process() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    for init in [false, true] {
        let name = draw();
        let launch = image
            .with(&format!("setsid env x={name} sleep 1000 & echo up; sleep 1000"), |it| {
                it.init = init
            });
        let task = launch.task;
        begin(&*bench.runtime, launch).await;
        assert_eq!(bench.first_line(task).await, "up");
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        assert!(!mounts.contains(&task.to_string()), "{mounts}");
        let program = pid_of(&bench, task, "program");
        kill(&pid_of(&bench, task, "supervisor"), Signal::KILL);
        wait_until("the program ends with its supervisor", || !is_alive(&program)).await;
        let mark = format!("x={name}\0");
        let runs = || {
            let all = fs::read_dir("/proc").unwrap().flatten();
            let environments = all.flat_map(|it| fs::read(it.path().join("environ")));
            environments.filter(|it| String::from_utf8_lossy(it).contains(&mark)).count()
        };
        wait_until("the processes that the program started have ended", || runs() == 0).await;
        assert!(within(bench.runtime.wait(task)).await.is_lost());
        within(bench.runtime.remove(task)).await.unwrap();
    }
    assert_eq!(entries(&bench.home.path().join("tasks")), 0);
}
