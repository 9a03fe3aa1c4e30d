//! A full disk: removals and reads work, other writes are refused with the reason, and the node recovers
//! automatically.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use swarm_chaos::invariants::programs;
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{ClientError, Cluster, Disk, Swarm, busybox, processes, spec, wait_until};
use swarm_model::node::Role;
use swarm_native::types::{ServiceEntry, Written};
use tokio::net::TcpListener;

use crate::alerts::receiver::Receiver;
use crate::networks::run;
use crate::pages;
use crate::reboots::booted;
use crate::support::{SOON, create, fails};

/// A small file system. Dropping it unmounts it.
struct Small<'a>(&'a Path);

impl<'a> Small<'a> {
    fn mount(at: &'a Path, size: &str) -> Result<Self> {
        fs::create_dir_all(at)?;
        let options = format!("size={size}");
        let status = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "tmpfs"])
            .arg(at)
            .status()
            .context("mount")?;
        ensure!(status.success(), "mount: {status}");
        Ok(Self(at))
    }
}

impl Small<'_> {
    /// Remounts the disk read-only (`ro`) or writable (`rw`).
    fn remount(&self, how: &str) -> Result<()> {
        let mut mount = Command::new("mount");
        let status = mount.args(["-o", &format!("remount,{how}")]).arg(self.0).status()?;
        ensure!(status.success(), "mount: {status}");
        Ok(())
    }
}

impl Drop for Small<'_> {
    fn drop(&mut self) {
        // The unmount is lazy, since a process may still be writing its log to this file system.
        if let Err(error) = Command::new("umount").arg("-l").arg(self.0).status() {
            tracing::error!(at = %self.0.display(), %error, "may still be mounted");
        }
    }
}

/// Fills the disk of `dir` with a file, as another program might do. Returns the file's path.
fn fill(dir: &Path) -> Result<PathBuf> {
    let filler = dir.join("filler");
    let full = Command::new("dd")
        .args(["if=/dev/zero", "bs=4096", "status=none"])
        .arg(format!("of={}", filler.display()))
        .stderr(std::process::Stdio::null())
        .status()?;
    ensure!(!full.success(), "the disk is not full");
    Ok(filler)
}

#[test(needs(ROOT))]
async fn machine_that_boots_with_a_full_disk_runs_its_tasks_and_refuses_changes() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let dir = cluster.scratch().join("n0");
    let _small = Small::mount(&dir, "64m")?;
    cluster.init(&[]).await?;
    cluster.settled().await?;
    create(&cluster, &spec::service("web", 2, &spec::STAYS)?).await?;
    cluster.converged(0, "web", SOON).await?;
    let filler = fill(&dir)?;
    cluster.node(0).lose_machine()?;
    let id = cluster.scratch().join("boot_id");
    fs::write(&id, "5f2d4f2c-6f0e-4a63-9f0b-000000000004\n")?;
    cluster.node(0).wrap(booted(&id.display().to_string()));
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    wait_until("the node's tasks run", SOON, async || {
        (programs(&cluster, "web").ok()?.len() == 2).then_some(())
    })
    .await?;
    let scale = Swarm::at(&dir, &["service", "scale", "web=3"]);
    fails(&scale.run().await?, 5, "the disk of this node is full")?;

    fs::remove_file(filler)?;
    wait_until("changes are accepted again", SOON, async || scale.run().await.ok()?.ok().ok())
        .await?;
    cluster.converged(0, "web", SOON).await?;
    cluster.node(0).lose_machine()
}

#[test(needs(ROOT))]
async fn full_disk_refuses_writes_keeps_reads_and_recovers() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let dir = cluster.scratch().join("n0");
    let _small = Small::mount(&dir, "48m")?;
    cluster.init(&[]).await?;
    cluster.settled().await?;
    let mut client = cluster.client(0);
    client.post::<Written>("/v1/configs/create", &spec::config("before", b"1")?).await?;
    let filler = fill(&dir)?;

    let mut refusal = None;
    for number in 0..200 {
        let config = spec::config(&format!("c{number}"), &[0; 100_000])?;
        match client.post::<Written>("/v1/configs/create", &config).await {
            Ok(_written) => {}
            Err(error) => {
                refusal = Some(error);
                break;
            }
        }
    }
    let refusal = refusal.context("the disk never got full")?;
    ensure!(matches!(&refusal, ClientError::Refused(..)), "not refused: {refusal}");
    let told = refusal.to_string().to_lowercase();
    ensure!(
        told.contains("disk") || told.contains("space"),
        "the refusal does not name the disk: {refusal}"
    );
    client
        .get::<Value>("/v1/configs/before?stale=true")
        .await
        .context("reads fail while the disk is full")?;
    ensure!(cluster.node(0).is_running(), "the daemon ended");

    fs::remove_file(filler)?;
    let after = spec::config("after", b"1")?;
    wait_until("writes are accepted again", SOON, async || {
        match client.post::<Written>("/v1/configs/create", &after).await {
            Ok(_written) => Some(()),
            Err(error) => (error.code() == "name_taken").then_some(()),
        }
    })
    .await?;
    client.get::<Value>("/v1/configs/before").await?;
    cluster.node(0).kill()
}

#[test(needs(CONTAINERS))]
async fn a_volume_whose_disk_turns_read_only_is_a_problem() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let (dir, place) = (&cluster.nodes()[0].dir, cluster.scratch().join("disk"));
    let disk = Small::mount(&place, "1m")?;
    let script = format!(
        "swarm alert settings --group 1s; swarm image import {} app:1
        swarm volume create -o type=none -o o=bind -o device={} data
        swarm service create --name web --update-monitor 100ms --mount src=data,dst=/data app:1 /bin/app",
        busybox(cluster.scratch(), "one", "exec sleep 86400")?.display(),
        place.display()
    );
    pages::run(dir, &script).await?;
    for (how, is_listed) in [("ro", true), ("rw", false)] {
        disk.remount(how)?;
        let summary = format!("cannot write to {}", place.display());
        wait_until("the list follows the disk", SOON, async || {
            (run(dir, "alert ls").await.ok()?.contains(&summary) == is_listed).then_some(())
        })
        .await?;
    }
    Ok(())
}

#[test(needs(CONTAINERS))]
async fn containers_start_on_a_read_only_disk_and_the_node_recovers_when_it_is_writable()
-> Result<()> {
    let mut cluster = Cluster::empty()?;
    let dir = cluster.scratch().join("n0");
    let disk = Small::mount(&dir, "600m")?;
    cluster.init(&[]).await?;
    cluster.settled().await?;
    let run = async |words: &[&str]| Swarm::at(&dir, words).run().await;
    let files = busybox(cluster.scratch(), "one", "exec sleep 86400")?;
    let files = files.to_string_lossy();
    run(&["image", "import", &files, "app:one"]).await?.ok()?;
    run(&["service", "create", "--name", "web", "app:one", "/bin/app"]).await?.ok()?;
    let write = ["exec", "web.1", "sh", "-c", "echo written >/file && cat /file /version"];
    assert_eq!(run(&write).await?.ok()?, "written\none");

    let receiver = Receiver::serve(&cluster, TcpListener::bind("127.0.0.1:0").await?)?;
    let alerts = format!(
        "swarm alert settings --group 1s --resolve 1s; swarm alert rule set no-quorum --for 0s
        swarm alert channel add hook webhook {}/hook",
        receiver.url
    );
    pages::run(&dir, &alerts).await?;

    // After a power failure, the disk is read-only.
    cluster.node(0).lose_machine()?;
    disk.remount("ro")?;
    cluster.node(0).restart()?;
    wait_until("the container runs again", SOON, async || {
        (run(&write).await.ok()?.ok().ok()? == "written\none").then_some(())
    })
    .await
    .with_context(|| cluster.nodes()[0].log_end())?;
    let log = fs::read_to_string(cluster.nodes()[0].log_file())?;
    ensure!(log.contains("unnamed volumes are in memory"), "{log}");
    ensure!(run(&["image", "ls"]).await?.ok()?.contains("one"), "no image is listed");
    fails(&run(&["image", "tag", "app:one", "app:two"]).await?, 5, "is not writable")?;
    let told = receiver.got("/hook", 200, 1).await?;
    ensure!(told[0].body.contains("cannot write to its disk"), "{told:?}");

    disk.remount("rw")?;
    wait_until("images can be changed again", SOON, async || {
        run(&["image", "tag", "app:one", "app:two"]).await.ok()?.ok().ok()
    })
    .await?;
    wait_until("a message tells of the end", SOON, async || {
        let told = receiver.got("/hook", 200, 1).await.ok()?;
        let is_end =
            |body: &str| body.contains("resolved") && body.contains("cannot write to its disk");
        told.iter().any(|it| is_end(&it.body)).then_some(())
    })
    .await?;
    // The boot id is the same, so the node ends the remains of the lost run, and may replace the task.
    wait_until("the container can write files", SOON, async || {
        (run(&write).await.ok()?.ok().ok()? == "written\none").then_some(())
    })
    .await?;
    run(&["service", "rm", "web"]).await?.ok()?;
    wait_until("the container ends", SOON, async || {
        cluster.nodes()[0].task_processes().ok()?.is_empty().then_some(())
    })
    .await?;
    cluster.node(0).kill()
}

#[test(needs(ROOT))]
async fn the_manager_learns_that_a_worker_is_away_because_of_its_disk() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let dir = cluster.scratch().join("n1");
    let disk = Small::mount(&dir, "600m")?;
    let worker = cluster.join(Role::Worker).await?;
    cluster.settled().await?;
    cluster.node(worker).lose_machine()?;
    disk.remount("ro")?;
    cluster.node(worker).restart()?;
    let list = "swarm alert ls | grep 'node-down.*cannot write to its disk'";
    let manager = cluster.nodes()[0].dir.clone();
    wait_until("the cause is named", SOON, async || pages::run(&manager, list).await.ok()).await?;
    cluster.node(worker).lose_machine()
}

/// Linux 6.12 to 6.14 shut ext4 down after an error, as the request `EXT4_IOC_SHUTDOWN` does in all versions.
#[test(needs(CONTAINERS, POWER_CUTS))]
async fn a_volume_on_ext4_that_has_shut_down_is_a_problem() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let (dir, place) = (cluster.nodes()[0].dir.clone(), cluster.scratch().join("disk"));
    let _disk = Disk::ext4(&place, 32)?;
    let script = format!(
        "swarm alert settings --group 1s; swarm image import {} app:1
        swarm volume create -o type=none -o o=bind -o device={1} data
        swarm service create --name web --update-monitor 100ms --mount src=data,dst=/data app:1 /bin/app
        perl -e 'open(my $dir, \"<\", shift); my $flags = pack(\"L\", 0); ioctl($dir, 0x8004587D, $flags) or die' {1}",
        busybox(cluster.scratch(), "one", "exec sleep 86400")?.display(),
        place.display()
    );
    pages::run(&dir, &script).await?;
    let list = format!("swarm alert ls --no-trunc | grep 'cannot write to {}'", place.display());
    wait_until("the disk is listed", SOON, async || pages::run(&dir, &list).await.ok()).await?;
    cluster.node(0).lose_machine()
}

fn free_mib(dir: &Path) -> Result<u64> {
    let disk = rustix::fs::statvfs(dir)?;
    Ok((disk.f_bavail * disk.f_frsize) >> 20)
}

#[test(needs(CONTAINERS))]
async fn the_only_manager_frees_a_disk_that_a_task_keeps_full() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let dir = cluster.scratch().join("n0");
    let _small = Small::mount(&dir, "340m")?;
    cluster.init(&[]).await?;
    cluster.settled().await?;
    let run = async |line: &str| Swarm::at(&dir, &line.split(' ').collect::<Vec<_>>()).run().await;
    let fills = "while :; do busybox dd if=/dev/zero bs=1M >>/data/f 2>&-; sleep 0.01; done";
    for (name, script) in [("fill", fills), ("unused", "true")] {
        let files = busybox(cluster.scratch(), name, script)?;
        run(&format!("image import {} {name}:1", files.display())).await?.ok()?;
    }
    let mut idle = spec::service("idle", 0, &spec::STAYS)?;
    create(&cluster, &idle).await?;
    create(&cluster, &spec::service("web", 2, &spec::STAYS)?).await?;
    cluster.converged(0, "web", SOON).await?;
    run("service create -d --name fill --stop-grace-period 0s -v d:/data fill:1 /bin/app")
        .await?
        .ok()?;
    let is_full = async || (free_mib(&dir).ok()? == 0).then_some(());
    wait_until("the disk is full", SOON, is_full).await?;

    // These changes are larger than all reserved space, so the log has to use its files again.
    let mut client = cluster.client(0);
    for number in 0..250 {
        let filler = format!("{number:060000}");
        idle.task_template.runtime.program_mut().command = vec!["/bin/echo".to_owned(), filler];
        let version = client.get::<ServiceEntry>("/v1/services/idle").await?.service.meta.version;
        let target = format!("/v1/services/idle/update?version={version}");
        client.post::<Written>(&target, &idle).await.with_context(|| format!("write {number}"))?;
    }
    // The first restart gives the task the space that is reserved for a reboot.
    for _restart in 0..2 {
        cluster.node(0).kill()?;
        cluster.node(0).restart()?;
        cluster.node(0).serving().await?;
        wait_until("the disk is full", SOON, is_full).await?;
    }
    cluster.settled().await?;
    fails(&run("service scale web=3").await?, 5, "the disk of this node is full")?;
    for line in ["service scale web=1", "image rm unused:1", "service rm fill", "volume rm d"] {
        run(line)
            .await?
            .ok()
            .with_context(|| format!("{line}: {}", cluster.nodes()[0].log_end()))?;
    }
    let is_free = async || (free_mib(&dir).ok()? > 250).then_some(());
    wait_until("the space is free", SOON, is_free).await?;
    wait_until("tasks start again", SOON, async || {
        run("service scale web=3").await.ok()?.ok().ok()
    })
    .await?;
    cluster.node(0).lose_machine()
}

#[test(needs(SITE))]
async fn container_in_a_network_is_restarted_on_a_disk_that_a_task_keeps_full() -> Result<()> {
    let (site, mut cluster) = (Site::build(1)?, Cluster::empty()?);
    let dir = cluster.scratch().join("n0");
    let _small = Small::mount(&dir, "340m")?;
    site.start(&mut cluster, None).await?;
    cluster.settled().await?;
    let fills = "while :; do busybox dd if=/dev/zero bs=4k >>/data/f 2>&-; sleep 0.001; done";
    for (name, script) in
        [("fill", fills), ("web", "echo $RANDOM$RANDOM >/dev/shm/run; exec sleep 86400")]
    {
        let files = busybox(cluster.scratch(), name, script)?;
        run(&dir, &format!("image import {} {name}:1", files.display())).await?;
    }
    run(&dir, "network create shop").await?;
    run(&dir, "service create --name web --network shop --restart-delay 0s web:1 /bin/app").await?;
    let fill = "service create -d --name fill --network none --stop-grace-period 0s -v d:/data fill:1 /bin/app";
    run(&dir, fill).await?;
    wait_until("the disk is full", SOON, async || (free_mib(&dir).ok()? == 0).then_some(()))
        .await?;
    let mut last = String::new();
    for crashes in 0..4 {
        last =
            wait_until(&format!("a new run answers after {crashes} crashes"), SOON, async || {
                let seen = run(&dir, "exec web.1 cat /dev/shm/run").await.ok()?;
                (!seen.is_empty() && seen != last).then_some(seen)
            })
            .await
            .with_context(|| cluster.nodes()[0].log_end())?;
        let program = wait_until("the program sleeps", SOON, async || {
            let all = cluster.nodes()[0].task_processes().ok()?;
            all.iter().find(|it| it.command.starts_with("sleep 86400")).map(|it| it.pid)
        });
        processes::signal(program.await?, rustix::process::Signal::KILL)?;
    }
    cluster.node(0).lose_machine()
}
