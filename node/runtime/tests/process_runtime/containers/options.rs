//! Tests of the options of a container.

use std::fs;

use swarm_model::id::TaskId;
use swarm_model::units::Bytes;
use swarm_runtime::logs::LogStream;
use swarm_runtime::{
    Access, ConfigFile, Container, Content, Device, Failure, Launch, Mount, Network, Propagation,
    Seccomp, Source, Ulimit,
};
use swarm_testing::Need;

use super::super::hooks::refused;
use super::super::{ProcessBench, is_root};
use super::Image;

fn mount(target: &str, source: Source) -> Mount {
    Mount { target: target.to_owned(), source }
}

fn tmpfs(target: &str) -> Mount {
    mount(
        target,
        Source::Tmpfs { size: Some(Bytes(1 << 20)), mode: 0o1777, noexec: false, owner: (0, 0) },
    )
}

/// A file with the content `secret`.
pub(super) fn secret() -> Mount {
    let content = Content("secret".into());
    mount("/run/secret", Source::File { content, uid: 0, gid: 0, mode: 0o444 })
}

const MERGED_USR: Need = Need::Optional(&Need::Script("/lib as a link", "test -L /lib"));
/// The setting exists only in a kernel that runs 32-bit programs.
const IA32: Need = Need::Optional(&Need::File("/proc/sys/abi/vsyscall32"));

/// Runs `script` in a container, and returns the lines of its output. The callback `change` adjusts the
/// container's settings first.
async fn said(script: &str, change: impl FnOnce(&mut Container)) -> Vec<String> {
    let (bench, image) = (ProcessBench::new(), Image::new());
    bench.script(image.with(script, change)).await
}

#[test(one_thread, needs(CONTAINERS))]
async fn users_and_groups_are_those_of_the_image() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let check = async |user: &str, expect: &str| {
        let launch = image.shell("echo $(id -u) $(id -g) $(id -G) $HOME");
        let launch = Launch { user: Some(user.to_owned()), ..launch };
        assert_eq!(bench.script(launch).await, [expect], "{user}");
    };
    check("web", "33 34 34 44 /srv").await;
    check("web:video", "33 44 44 /srv").await;
    check("1234", "1234 0 0 /").await;
    // A number is always taken as a user id, even if the image has a user with that number as its name.
    image.write("etc/passwd", "77:x:0:0::/:\n4294967296:x:0:0::/:\nweb:x:33:34::/srv:/bin/sh\n");
    check("77", "77 0 0 /").await;
    for user in ["4294967295", "4294967296", "-1"] {
        let launch = Launch { user: Some(user.to_owned()), ..image.shell("id") };
        let failure = refused(&bench, launch).await;
        assert!(failure.to_line().contains(&format!("no user {user}")), "{failure}");
    }
    let unknown = Launch { user: Some("nobody-here".to_owned()), ..image.shell("") };
    let failure = refused(&bench, unknown).await;
    assert!(
        failure.to_line().contains("no user nobody-here") && failure.is_permanent(),
        "{failure}"
    );
    let caps = "grep -E '^Cap(Prm|Eff|Amb)' /proc/self/status | cut -f2 | sort -u";
    let launch = Launch { user: Some("web".to_owned()), ..image.shell(caps) };
    assert_eq!(bench.script(launch).await, ["0000000000000000"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_program_starts_without_ignored_signals() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    // A shell would ignore signals of its own.
    let command = ["grep", "-c", "^SigIgn:.0*$", "/proc/self/status"].map(str::to_owned).to_vec();
    assert_eq!(bench.script(Launch { command, ..image.shell("") }).await, ["1"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn capabilities_are_the_default_ones_with_changes() {
    let held = "grep CapEff /proc/self/status | cut -f2; grep -E 'NoNew|Seccomp:' /proc/self/status | cut -f2";
    assert_eq!(said(held, |_| ()).await, ["00000000a80425fb", "1", "2"]);
    let changed = said(held, |it| {
        it.capabilities.add = vec!["NET_ADMIN".to_owned()];
        it.capabilities.drop = vec!["ALL".to_owned()];
        it.no_new_privileges = false;
        it.seccomp = Seccomp::Unconfined;
    });
    assert_eq!(changed.await, ["0000000000001000", "0", "0"]);
    let all = said(held, |it| it.privileged = true).await;
    assert_eq!(all[2], "0");
    // Compare with the capabilities of the test process, because that process may itself lack some.
    let own = fs::read_to_string("/proc/self/status").unwrap();
    assert!(own.contains(&format!("CapEff:\t{}\n", all[0])), "{all:?} {own}");
}

#[test(one_thread, needs(CONTAINERS, X86_64, IA32))]
async fn a_32_bit_program_runs_but_creates_no_socket_through_socketcall() {
    // The header of an x86 ELF file, its one segment, and code for `exit(-socketcall(SYS_SOCKET, NULL))`.
    let header: [u32; 13] =
        [0x464C_457F, 0x1_0101, 0, 0, 0x3_0002, 1, 0x804_8054, 52, 0, 0, 0x20_0034, 1, 0];
    let segment: [u32; 8] = [1, 0, 0x804_8000, 0x804_8000, 109, 109, 5, 0x1000];
    let mut program: Vec<u8> =
        header.into_iter().chain(segment).flat_map(u32::to_le_bytes).collect();
    program.extend_from_slice(b"\xb8\x66\0\0\0\xbb\x01\0\0\0\x31\xc9\xcd\x80");
    program.extend_from_slice(b"\xf7\xd8\x89\xc3\xb8\x01\0\0\0\xcd\x80");
    let (bench, image) = (ProcessBench::new(), Image::new());
    let file = image.layer().join("old");
    swarm_testing::write_program(&file, program).unwrap();
    let (script, efault, enosys) = ("/old; echo $?", "14", "38");
    let unfiltered = bench.script(image.with(script, |it| it.seccomp = Seccomp::Unconfined)).await;
    assert_eq!(unfiltered, [efault]);
    assert_eq!(bench.script(image.shell(script)).await, [enosys]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn dev_allows_execution() {
    assert_eq!(said("cp /bin/busybox /dev/echo && /dev/echo ran", |_| ()).await, ["ran"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_custom_profile_decides_about_system_calls() {
    let profile = r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
        {"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 28}]}"#;
    let lines = said("mkdir /x 2>&1; unshare -m echo allowed", |it| {
        it.seccomp = Seccomp::Profile(profile.to_owned());
        it.capabilities.add = vec!["SYS_ADMIN".to_owned()];
    });
    let lines = lines.await;
    assert!(lines[0].contains("No space left") && lines[1] == "allowed", "{lines:?}");
}

#[test(one_thread, needs(CONTAINERS, MERGED_USR))]
async fn programs_with_threads_run_behind_the_default_filter() {
    // The test mounts this machine's /usr into the container, so it needs a machine that keeps all its binaries
    // and libraries in /usr.
    let (bench, image) = (ProcessBench::new(), Image::new());
    for name in ["lib", "lib64"] {
        std::os::unix::fs::symlink(format!("usr/{name}"), image.layer().join(name)).unwrap();
    }
    let (path, propagation) = ("/usr".into(), Propagation::Private);
    let usr = Source::Bind { path, subpath: None, read_only: true, propagation };
    let script = "seq 300000 | /usr/bin/sort --parallel=4 -S 64M -rn | head -n 1";
    let launch = image.with(script, |it| it.mounts = vec![mount("/usr", usr)]);
    assert_eq!(bench.script(launch).await, ["300000"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_read_only_root_is_writable_only_at_requested_mounts() {
    let script = "touch /x 2>&1; touch /etc/hosts 2>&1; touch /data/x /dev/shm/x && echo ok; \
        stat -c %a /data; df -k /dev/shm | tail -n 1 | tr -s ' ' | cut -d' ' -f2";
    let lines = said(script, |it| {
        it.read_only = true;
        it.mounts = vec![tmpfs("/data")];
        it.shm_size = Some(Bytes(2 << 20));
    });
    let lines = lines.await;
    assert!(lines[..2].iter().all(|line| line.contains("Read-only")), "{lines:?}");
    assert_eq!(lines[2..], ["ok", "1777", "2048"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_root_in_memory_leaves_nothing_on_the_disk_and_has_a_limit() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let script = "echo kept >/file; chmod 700 /etc; cat /file; stat -c %a / /etc; \
        dd if=/dev/zero of=/large bs=64k count=32 2>&1 | grep -o 'No space left'";
    let launch = image.with(script, |it| {
        it.memory = Some(Bytes(1 << 20));
        it.root = Some(Access { mode: 0o751, uid: 0, gid: 0 });
    });
    let layer = bench.home.path().join("tasks").join(launch.task.to_string()).join("upper");
    assert_eq!(bench.script(launch).await, ["kept", "751", "700", "No space left"]);
    assert!(!layer.exists());
}

#[test(one_thread, needs(CONTAINERS))]
async fn directories_of_the_host_are_mounted_as_requested() {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir_all(home.path().join("part")).unwrap();
    fs::write(home.path().join("part/file"), "from the host\n").unwrap();
    std::os::unix::fs::symlink("/etc", home.path().join("out")).unwrap();
    let bind = |target: &str, subpath: Option<&str>, read_only| {
        let (path, propagation) = (home.path().to_owned(), Propagation::Private);
        let subpath = subpath.map(Into::into);
        mount(target, Source::Bind { path, subpath, read_only, propagation })
    };
    let script = "cat /ro/part/file /part/file; touch /ro/x 2>&1; echo back >/part/back; cat /one";
    let lines = said(script, |it| {
        it.mounts = vec![
            // `/srv/deep/er` is deliberately listed before its parent `/srv`.
            bind("/srv/deep/er", None, true),
            tmpfs("/srv"),
            bind("/ro", None, true),
            bind("/part", Some("part"), false),
            bind("/one", Some("part/file"), true),
        ];
    });
    let lines = lines.await;
    assert_eq!((lines[0].as_str(), &lines[1]), ("from the host", &lines[0]));
    assert!(lines[2].contains("Read-only") && lines[3] == lines[0], "{lines:?}");
    assert_eq!(fs::read_to_string(home.path().join("part/back")).unwrap(), "back\n");
    let (bench, image) = (ProcessBench::new(), Image::new());
    let launch = image.with("ls /x", |it| it.mounts = vec![bind("/x", Some("out"), true)]);
    let failure = refused(&bench, launch).await;
    assert!(failure.to_line().contains("out at /x"), "{failure}");
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_new_volume_gets_the_files_of_the_image() {
    let (bench, image, home) = (ProcessBench::new(), Image::new(), tempfile::tempdir().unwrap());
    fs::create_dir_all(image.layer().join("data/sub")).unwrap();
    image.write("data/sub/file", "of the image\n");
    std::os::unix::fs::chown(image.layer().join("data"), Some(33), Some(34)).unwrap();
    let (path, subpath, read_only) = (home.path().join("data"), None, false);
    fs::create_dir(&path).unwrap();
    let volume = mount("/data", Source::Volume { path, subpath, read_only });
    let script = "cat /data/sub/file; stat -c %u:%g /data; echo changed >/data/sub/file";
    let launch = || image.with(script, |it| it.mounts = vec![volume.clone()]);
    assert_eq!(bench.script(launch()).await, ["of the image", "33:34"]);
    assert_eq!(bench.script(launch()).await, ["changed", "33:34"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_volume_below_another_mount_gets_the_files_of_the_image() {
    let (bench, image, home) = (ProcessBench::new(), Image::new(), tempfile::tempdir().unwrap());
    fs::create_dir_all(image.layer().join("app/modules")).unwrap();
    image.write("app/modules/of-image", "");
    fs::create_dir(home.path().join("modules")).unwrap();
    fs::write(home.path().join("modules/of-host"), "").unwrap();
    let (path, propagation) = (home.path().to_owned(), Propagation::Private);
    let host = Source::Bind { path, subpath: None, read_only: false, propagation };
    let mounts = vec![mount("/app", host), mount("/app/modules", Source::Own {})];
    let launch = image.with("ls /app/modules", |it| it.mounts = mounts);
    assert_eq!(bench.script(launch).await, ["of-image"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_link_in_the_image_does_not_fill_a_volume_from_another_file_system() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    std::os::unix::fs::symlink("/dev/pts", image.layer().join("linked")).unwrap();
    let mounts = vec![mount("/linked", Source::Own {})];
    let launch = image.with("ls /linked/; echo end", |it| it.mounts = mounts);
    assert_eq!(bench.script(launch).await, ["end"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn secrets_and_configs_are_files_in_memory_only() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let secret = "not for any disk";
    let source = Source::File { content: Content(secret.into()), uid: 33, gid: 34, mode: 0o400 };
    let script = "cat /run/secrets/key; echo; stat -c '%u %g %a' /run/secrets/key; \
        (echo x >/run/secrets/key) 2>&1; cmp /app/conf $SWARM_CONFIGS_DIR/app/conf && \
        cmp $SWARM_SECRETS_DIR/other /etc/other && cat /app/conf; sleep 1000";
    let mut launch = image.with(script, |it| it.mounts = vec![mount("/run/secrets/key", source)]);
    launch.configs = vec![ConfigFile {
        path: "app/conf".to_owned(),
        content: "a=1\n".into(),
        mode: 0o444,
        uid: None,
        gid: None,
    }];
    let other = |path: &str| ConfigFile { path: path.to_owned(), ..launch.configs[0].clone() };
    launch.secrets = vec![other("other"), other("/etc/other")];
    let task = launch.task;
    super::begin(&*bench.runtime, launch).await;
    let expect = [secret, "33 34 400", "Read-only", "a=1"];
    super::super::wait_until("the program has printed everything", || {
        let log = fs::read_to_string(log_file(&bench, task)).unwrap_or_default();
        log.lines().count() == 4 && log.lines().zip(expect).all(|(line, it)| line.contains(it))
    })
    .await;
    let run_dir = bench.home.path().join("tasks").join(task.to_string());
    let found = std::process::Command::new("grep").args(["-rl", secret]).arg(run_dir).output();
    assert_eq!(String::from_utf8(found.unwrap().stdout).unwrap(), "");
    super::super::probes::ends(&bench, task).await;
}

fn log_file(bench: &ProcessBench, task: TaskId) -> std::path::PathBuf {
    bench.home.path().join("logs").join(task.to_string()).join("00000001.log")
}

#[test(one_thread, needs(CONTAINERS))]
async fn names_limits_and_settings_are_as_requested() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let script = "hostname; cat /etc/hostname; echo $HOSTNAME; grep -E 'db|web' /etc/hosts; cat /etc/resolv.conf; \
        ulimit -Sn; ulimit -Hn; cat /proc/sys/kernel/shmmax; pwd; ls /sys/class/net; \
        ping -c 1 127.0.0.1 | grep -c '1 packets received'";
    let mut launch = image.with(script, |it| {
        it.hosts = vec![("db".to_owned(), "10.0.0.3".parse().unwrap())];
        it.dns.servers = vec!["10.0.0.4".parse().unwrap()];
        it.dns.search = vec!["lan".to_owned()];
        it.dns.options = vec!["ndots:1".to_owned()];
        it.ulimits = vec![Ulimit { name: "nofile".to_owned(), soft: Some(77), hard: Some(99) }];
        it.sysctls = [("kernel.shmmax".to_owned(), "12345".to_owned())].into();
        it.network = Network::None;
    });
    launch.hostname = Some("web-1".to_owned());
    launch.workdir = Some("/made/for/it".to_owned());
    let before = fs::read_to_string("/proc/sys/kernel/shmmax").unwrap();
    let expect = "web-1,web-1,web-1,127.0.1.1 web-1,10.0.0.3 db,nameserver 10.0.0.4,search lan,options ndots:1,\
        77,99,12345,/made/for/it,lo,1";
    assert_eq!(bench.script(launch).await.join(","), expect);
    assert_eq!(fs::read_to_string("/proc/sys/kernel/shmmax").unwrap(), before);
}

/// The kernel parameters that decide who may listen on low ports, and who may open ping sockets.
const PORTS_AND_PING: [&str; 2] =
    ["/proc/sys/net/ipv4/ip_unprivileged_port_start", "/proc/sys/net/ipv4/ping_group_range"];

#[test(one_thread, needs(CONTAINERS))]
async fn every_user_may_listen_on_low_ports_in_a_network_of_the_container_s_own() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let files = PORTS_AND_PING.join(" ");
    let script = format!("echo $(cat {files}); httpd -p 80 2>/dev/null && echo yes || echo no");
    let check = async |sysctls: &[(&str, &str)], expect: [&str; 2]| {
        let launch = image.with(&script, |it| {
            it.network = Network::None;
            it.sysctls = sysctls.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        });
        let launch = Launch { user: Some("web".to_owned()), ..launch };
        assert_eq!(bench.script(launch).await, expect, "{sysctls:?}");
    };
    check(&[], ["0 0 2147483647", "yes"]).await;
    check(&[("net.ipv4.ip_unprivileged_port_start", "81")], ["81 0 2147483647", "no"]).await;
    check(&[("net.ipv4.ping_group_range", "5 6")], ["0 5 6", "yes"]).await;
}

#[test(one_thread, needs(CONTAINERS))]
async fn the_network_defaults_of_containers_do_not_change_the_host() {
    let of_host = || PORTS_AND_PING.map(|path| fs::read_to_string(path).unwrap());
    let before = of_host();
    for network in [Network::Host, Network::None] {
        assert_eq!(said("echo ran", |it| it.network = network).await, ["ran"]);
        assert_eq!(of_host(), before, "{network:?}");
    }
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_requested_device_has_the_requested_access() {
    let device = |target: &str, permissions: &str| Device {
        path: "/dev/null".into(),
        target: target.to_owned(),
        permissions: permissions.to_owned(),
    };
    let script = "[ -c /dev/a/b ] && : >/dev/a/b && echo ok";
    assert_eq!(said(script, |it| it.devices = vec![device("/dev/a/b", "rwm")]).await, ["ok"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_program_can_tell_that_it_runs_in_a_container() {
    assert_eq!(said("test -f /.dockerenv && echo yes", |it| it.read_only = true).await, ["yes"]);
}

#[test(one_thread, needs(CONTAINERS))]
async fn a_terminal_is_the_program_s_own() {
    for init in [false, true] {
        let script =
            "test -t 0 && test -t 1 && test -t 2 && tty && stty size && echo $TERM >/dev/tty";
        let lines = said(script, |it| (it.tty, it.init) = (true, init)).await;
        let lines: Vec<_> = lines.iter().map(|line| line.trim_end()).collect();
        assert_eq!(lines, ["/dev/console", "24 80", "xterm"], "{init}");
    }
}

#[test(one_thread)]
async fn a_container_without_its_layer_or_root_is_refused() {
    let (bench, home) = (ProcessBench::new(), tempfile::tempdir().unwrap());
    let mut launch = Launch::new(super::draw(), ["true"]);
    launch.container = Some(Container::new([home.path().join("no-layer")]));
    let failure = bench.refusal(launch).await;
    let expect = if is_root() { "pull the image again" } else { "run the daemon as root" };
    assert!(matches!(failure, Failure::Container { .. }) && failure.is_permanent());
    assert!(failure.to_line().contains(expect), "{failure}");
}

#[test(one_thread, needs(CONTAINERS))]
async fn invalid_containers_are_refused_before_anything_is_created() {
    let (bench, image) = (ProcessBench::new(), Image::new());
    let mut launch = image.shell("true");
    launch.command = vec!["nowhere".to_owned()];
    let failure = refused(&bench, launch.clone()).await;
    assert!(matches!(failure, Failure::NotInImage { .. }) && failure.exec_code() == 127);
    assert_eq!(bench.output(launch.task, LogStream::Stderr).await, [""; 0]);
    let file = Source::File { content: Content::default(), uid: 0, gid: 0, mode: 0o444 };
    for (wrong, expect) in [
        (mount("/bin", file), "the source is a file"),
        (mount("/bin/sh", Source::Own {}), "a directory cannot be mounted"),
    ] {
        let failure = refused(&bench, image.with("true", |it| it.mounts.push(wrong))).await;
        assert!(failure.is_permanent() && failure.to_line().contains(expect), "{failure}");
    }
}

/// Only a kernel with `spec_store_bypass_disable=seccomp`, the default before Linux 5.16, can fail this test.
#[test(one_thread, needs(CONTAINERS))]
async fn the_filter_forces_no_mitigation_of_speculation() {
    let script = "grep Speculation /proc/self/status || true";
    let unfiltered = said(script, |it| it.seccomp = Seccomp::Unconfined).await;
    assert_eq!(said(script, |_| ()).await, unfiltered);
}
