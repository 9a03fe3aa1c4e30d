//! Tests that the container options of `service create` take effect inside the container.

use std::fs;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Output, Registry, Swarm, busybox, wait_until};

use crate::support::SOON;

/// The command that creates a service, without a monitoring period or a stop grace period.
const CREATE: &str = "service create --monitor 0s --stop-grace-period 0s";

/// Each case has three parts: the options, a command to run in the container, and the expected words. The command
/// prints these words only if the options took effect.
const OPTIONS: [(&str, &str, &str); 17] = [
    ("--read-only", "cat /proc/mounts", "overlay / overlay ro,"),
    ("--init", "cat /proc/1/comm", "task-init"),
    ("--cap-drop ALL --cap-add CHOWN", "cat /proc/self/status", "CapBnd: 0000000000000001"),
    ("--security-opt no-new-privileges=false", "cat /proc/self/status", "NoNewPrivs: 0"),
    ("--security-opt seccomp=unconfined", "cat /proc/self/status", "Seccomp: 0"),
    ("--network none --sysctl net.core.somaxconn=777", "cat /proc/sys/net/core/somaxconn", "777"),
    ("--ulimit nofile=100:200", "cat /proc/self/limits", "Max open files 100 200"),
    ("--device /dev/zero:/dev/z", "busybox stat -c %t:%T /dev/z", "1:5"),
    ("--oom-score-adj 321", "cat /proc/self/oom_score_adj", "321"),
    ("--group 4711", "busybox id -G", "4711"),
    ("--hostname box-{{.Task.Slot}}", "hostname", "box-1"),
    ("--dns 127.0.0.9", "cat /etc/resolv.conf", "nameserver 127.0.0.9"),
    ("--add-host db:127.0.0.7", "cat /etc/hosts", "127.0.0.7 db"),
    ("--shm-size 8m", "busybox df -k /dev/shm", "tmpfs 8192"),
    ("--tmpfs /t:size=1m", "busybox df -k /t", "tmpfs 1024"),
    ("--mount type=tmpfs,target=/x1", "cat /proc/mounts", "tmpfs /x1 tmpfs"),
    (
        "--mount source=slots,target=/slot,volume-subpath={{.Task.Slot}}",
        "cat /proc/self/mountinfo",
        "/data/1 /slot",
    ),
];

/// Runs a command line on the first node. The arguments must not contain spaces.
async fn run(cluster: &Cluster, line: &str) -> Result<Output> {
    Swarm::at(&cluster.nodes()[0].dir, &line.split(' ').collect::<Vec<_>>()).run().await
}

/// Repeats a command until its output contains each of `texts`.
async fn shows(cluster: &Cluster, line: &str, texts: &[&str]) -> Result<()> {
    let mut last = String::new();
    wait_until(&format!("`{line}` shows {texts:?}"), SOON, async || {
        let output = run(cluster, line).await.ok()?;
        last = format!("{output:?}");
        texts.iter().all(|text| output.stdout.contains(text)).then_some(())
    })
    .await
    .map_err(|error| error.context(last))
}

/// Imports the image `app:NAME`, whose program `/bin/app` is `script`.
async fn import(cluster: &Cluster, name: &str, script: &str) -> Result<()> {
    let files = busybox(cluster.scratch(), name, script)?;
    let words = ["image", "import", &files.to_string_lossy(), &format!("app:{name}")];
    Swarm::at(&cluster.nodes()[0].dir, &words).run().await?.ok()?;
    Ok(())
}

#[test(needs(CONTAINERS))]
async fn the_options_of_a_service_reach_its_containers() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    import(&cluster, "main", "echo \"entered with $1\"; exec sleep 86400").await?;
    import(&cluster, "side", "echo image $(cat /version); exec sleep 86401").await?;
    let options = OPTIONS.map(|(options, _command, _words)| options).join(" ");
    let sidecar = "--sidecar helper=/bin/app --sidecar-image helper=app:side";
    let program = "--tty --entrypoint /bin/app app:main word";
    run(&cluster, &format!("{CREATE} --name web {options} {sidecar} {program}")).await?.ok()?;
    // The carriage return shows that `--tty` took effect, because only a terminal adds one to each line.
    let logged = ["entered with word\r\n", "[helper] image side"];
    shows(&cluster, "service logs --raw web", &logged).await?;
    let processes = ["web.1:sleep 86400", "web.1:sleep 86401"];
    shows(&cluster, "top web --format {{.Name}}:{{.Command}}", &processes).await?;
    for (options, command, words) in OPTIONS {
        let output = run(&cluster, &format!("exec web {command}")).await?.ok()?;
        let found = output.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(found.contains(words), "with {options}, `{command}` shows:\n{output}");
    }
    let copy = cluster.scratch().join("copy");
    run(&cluster, &format!("cp web.1:/version {}", copy.display())).await?.ok()?;
    assert_eq!(fs::read_to_string(copy)?, "main");

    let privileged = "--name free --privileged app:main busybox grep Seccomp: /proc/self/status";
    run(&cluster, &format!("{CREATE} --mode replicated-job {privileged}")).await?.ok()?;
    shows(&cluster, "service logs --raw free", &["Seccomp:\t0"]).await?;

    let job = "--name job --mode replicated-job --replicas 2 app:main busybox echo {{.Task.Slot}}!";
    run(&cluster, &format!("{CREATE} {job}")).await?.ok()?;
    shows(&cluster, "service logs --raw job", &["1!\n", "2!\n"]).await
}

#[test(needs(CONTAINERS))]
async fn the_first_create_warns_about_a_volume_of_an_image_that_no_node_has() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let registry = Registry::start()?;
    let (mut attempt, mut last) = (0, String::new());
    // Retry, because a busy node omits the warning if the registry takes too long. Each attempt uses a new service
    // and image.
    wait_until("the volume is named in a warning", SOON, async || {
        attempt += 1;
        let image = registry.hollow_image_with_volume(&format!("/data{attempt}"));
        let line = format!("service create -d --name db{attempt} --replicas 0 {image}");
        let output = run(&cluster, &line).await.ok()?;
        last = format!("{output:?}");
        let warning = format!("files in /data{attempt} are lost when a task is replaced");
        (output.code == 0 && output.stderr.contains(&warning)).then_some(())
    })
    .await
    .map_err(|error| error.context(last))
}

/// On a machine with hybrid cgroups, removing the `unified` mount leaves only cgroup v1. On other machines, the
/// test uses whichever cgroup version is available.
#[test(needs(CONTAINERS))]
async fn a_container_is_limited_and_stopped_without_the_unified_mount() -> Result<()> {
    const UNIFIED: &str = "/sys/fs/cgroup/unified";
    let mut cluster = Cluster::empty()?;
    let node = cluster.add_place()?;
    let unmount = format!("! mountpoint -q {UNIFIED} || umount {UNIFIED} && exec \"$@\"");
    node.wrap(["unshare", "--mount", "sh", "-c", &unmount, "sh"].map(str::to_owned).to_vec());
    let addr = node.addr.to_string();
    node.spawn(&["init", "--foreground", "--listen-addr", &addr, "--advertise-addr", &addr])?;
    node.serving().await?;
    let mounts = fs::read_to_string(format!("/proc/{}/mounts", node.pid().unwrap_or_default()))?;
    ensure!(!mounts.contains(UNIFIED), "the daemon sees {UNIFIED}");
    cluster.settled().await?;

    let limits = "cd /sys/fs/cgroup; cat memory/memory.limit_in_bytes pids/pids.max || \
                  cat memory.max pids.max";
    import(&cluster, "main", &format!("{limits}; sleep 86401 & exec sleep 86400")).await?;
    let service = "--name web --limit-memory 64m --limit-pids 50 app:main /bin/app";
    run(&cluster, &format!("{CREATE} {service}")).await?.ok()?;
    shows(&cluster, "service logs --raw web", &["67108864\n", "50\n"]).await?;
    shows(&cluster, "top web --format {{.Command}}", &["sleep 86400", "sleep 86401"]).await?;
    run(&cluster, "service rm web").await?.ok()?;
    wait_until("no process of the task is left", SOON, async || {
        cluster.nodes()[0].task_processes().ok()?.is_empty().then_some(())
    })
    .await
}
