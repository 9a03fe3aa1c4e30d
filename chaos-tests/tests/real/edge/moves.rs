//! Moves of volumes between real nodes, while a writer counts the writes that its disk has acknowledged.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use swarm_chaos::real::{Cluster, Disk, Output, Partition, Stopwatch, Swarm, busybox, wait_until};
use swarm_native::types::TransferStatus;
use tokio::time::sleep;

use crate::support::{LONG, fails};
use crate::volumes::says;

/// Appends lines to the volume, and to a file outside the nodes once they are durable. Delays its end while the
/// file `hold` exists.
const WRITER: &str = "trap 'ends=1' TERM; run=$(cat /proc/sys/kernel/random/uuid); i=0
while [ -z \"$ends\" ] || [ -e /acks/hold ]; do
  i=$((i+1)); echo $run-$i | busybox dd conv=fsync >>/data/log 2>/dev/null && echo $run-$i >>/acks/log; sleep 0.05
done";

struct Site {
    cluster: Cluster,
    ids: Vec<String>,
    acks: PathBuf,
    /// The directory of the volume `data` in a node's directory.
    data: String,
}

impl Site {
    async fn on_disks() -> Result<Self> {
        Self::new(Cluster::start_on(3, 0, &[], |at| Disk::ext4(at, 1024).map(Some)).await?).await
    }

    async fn new(cluster: Cluster) -> Result<Self> {
        let ids = cluster.ids().await.iter().map(ToString::to_string).collect();
        let (image, acks) =
            (busybox(cluster.scratch(), "app", WRITER)?, cluster.scratch().join("acks"));
        fs::create_dir(&acks)?;
        let mounts = format!("-v data:/data -v wal:/wal -v {}:/acks", acks.display());
        let mut site = Self { cluster, ids, acks, data: String::new() };
        site.ok(&format!("image import {} app:1", image.display())).await?;
        site.ok(&format!(
            "service create --name db --stop-grace-period 5m {mounts} app:1 /bin/app"
        ))
        .await?;
        site.data = format!(
            "volumes/{}/data",
            site.ok("volume inspect --format {{.ID}} data").await?.trim()
        );
        site.verify().await?;
        Ok(site)
    }

    fn path(&self, node: usize, below: &str) -> PathBuf {
        self.cluster.nodes()[node].dir.join(below)
    }

    fn command(&self, node: usize, line: &str) -> Swarm {
        Swarm::at(&self.cluster.nodes()[node].dir, &Vec::from_iter(line.split(' ')))
    }

    async fn run(&self, line: &str) -> Result<Output> {
        self.command(0, line).run().await
    }

    async fn ok(&self, line: &str) -> Result<String> {
        self.run(line).await?.ok()
    }

    fn acked(&self) -> String {
        fs::read_to_string(self.acks.join("log")).unwrap_or_default()
    }

    /// Waits until one node has the volume, and the writer runs. Checks the data, and returns the node.
    async fn verify(&self) -> Result<usize> {
        let home = wait_until("one copy is left", LONG, async || {
            let is_busy = |at| {
                fs::read_dir(self.path(at, "volumes/transfers")).is_ok_and(|it| it.count() > 0)
            };
            let is_calm = !(0..self.ids.len()).any(is_busy);
            let holders = Vec::from_iter(
                (0..self.ids.len()).filter(|at| self.path(*at, &self.data).exists()),
            );
            (is_calm && holders.len() == 1).then(|| holders[0])
        })
        .await?;
        let before = self.acked().lines().count();
        let runs = wait_until("the writer runs", LONG, async || {
            (self.acked().lines().count() > before + 2).then_some(())
        })
        .await;
        runs.context(self.run("service ps --no-trunc db").await?.stdout)?;
        let (acked, log) =
            (self.acked(), fs::read_to_string(self.path(home, &self.data).join("log"))?);
        let stored: BTreeSet<_> = log.split(['\n', '\0']).collect();
        let lost = acked.lines().filter(|it| !stored.contains(it)).count();
        ensure!(lost == 0, "{lost} acknowledged writes are lost");
        Ok(home)
    }

    async fn begin(&self, to: usize) -> Result<String> {
        let line = format!("volume move -d data --to {}", self.ids[to]);
        Ok(wait_until("the move begins", LONG, async || self.ok(&line).await.ok())
            .await?
            .trim()
            .to_owned())
    }

    async fn state(&self, via: usize, id: &str) -> Option<String> {
        let found =
            self.cluster.client(via).get::<TransferStatus>(&format!("/v1/transfers/{id}")).await;
        found.ok().map(|it| it.state)
    }

    async fn end(&self, via: usize, id: &str) -> Result<String> {
        let has_ended = |it: &String| it == "complete" || it == "failed";
        wait_until("the move ends", LONG, async || self.state(via, id).await.filter(has_ended))
            .await
    }

    /// Returns as soon as a file exists on `node`, or the data have arrived on `to`.
    async fn reach(&self, node: usize, file: &str, to: usize) -> Result<()> {
        let watch = Stopwatch::start();
        while !self.path(node, file).exists() && !self.path(to, &self.data).exists() {
            ensure!(watch.elapsed() < LONG, "{file} did not appear");
            sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    fn hold(&self, holds: bool) -> Result<()> {
        let file = self.acks.join("hold");
        Ok(if holds { fs::write(file, "") } else { fs::remove_file(file) }?)
    }
}

#[test(needs(CONTAINERS))]
async fn volumes_move_together_and_a_cancelled_drain_leaves_them_in_service() -> Result<()> {
    let site = Site::new(Cluster::start(1, 1).await?).await?;
    let old = site.verify().await?;
    fails(&site.run(&format!("volume move data --to {}", site.ids[old])).await?, 4, "already on")?;
    let prefix = &site.data.trim_start_matches("volumes/")[..2];
    for verb in ["move", "snapshot"] {
        ensure!(site.run(&format!("volume {verb} {prefix}")).await?.code != 0);
    }
    fails(&site.run("volume move -n other data --dry-run").await?, 3, "not found")?;
    ensure!(site.ok("volume move data --dry-run").await?.contains("Would pause db.1"));

    site.hold(true)?;
    let drain = format!("node drain --move-volumes {}", site.ids[old]);
    let child = site.command(0, &drain).start()?;
    says(&site.path(0, ""), &["service", "ps", "db"], "Shutdown").await?;
    fails(&site.run("volume move wal").await?, 4, "is being moved")?;
    kill_process(
        Pid::from_raw(child.id().context("runs")?.try_into()?).context("pid")?,
        Signal::INT,
    )?;
    let said = String::from_utf8(child.wait_with_output().await?.stderr)?;
    ensure!(said.contains("is cancelled"), "{said}");
    site.hold(false)?;
    assert_eq!(site.verify().await?, old);

    ensure!(site.ok(&drain).await?.contains("Moved data, wal to"));
    assert_eq!(site.verify().await?, 1 - old);
    assert_eq!(fs::read_dir(site.path(old, "volumes/snapshots"))?.count(), 2);
    fails(&site.run("volume move data").await?, 4, "accepts no tasks")
}

#[test(needs(LONG, SITE, NFT, POWER_CUTS))]
async fn a_power_cut_of_any_node_at_any_step_loses_nothing() -> Result<()> {
    let mut site = Site::on_disks().await?;
    let (mut from, ballast) = (site.verify().await?, vec![7; 8 << 20]);
    fs::write(site.path(from, &site.data).join("ballast"), &ballast)?;
    rustix::fs::syncfs(fs::File::open(site.path(from, ""))?)?;
    for mark in ["0/ballast", "sealed", "complete", "installed"] {
        for victim in ["source", "target", "leader", "all"] {
            let leader = site.cluster.leader().await?;
            let to = (0..3).find(|it| ![from, leader].contains(it)).context("three nodes")?;
            let hit = match victim {
                "source" => vec![from],
                "target" => vec![to],
                "leader" => vec![leader],
                _ => vec![0, 1, 2],
            };
            let id = site.begin(to).await?;
            site.reach(
                if mark == "sealed" { from } else { to },
                &format!("volumes/transfers/{id}/{mark}"),
                to,
            )
            .await?;
            site.cluster.cut_power(&hit)?;
            site.cluster.power_on(&hit)?;
            site.cluster.settled().await?;
            let end = site.end(to, &id).await?;
            println!("{victim} at {mark}: {end}");
            from = if end == "complete" { to } else { from };
            assert_eq!(site.verify().await?, from);
            ensure!(fs::read(site.path(from, &site.data).join("ballast"))? == ballast);
        }
    }
    Ok(())
}

#[test(needs(LONG, SITE, NFT, POWER_CUTS))]
async fn a_lost_or_full_target_and_a_lone_source_leave_one_writer() -> Result<()> {
    let mut site = Site::on_disks().await?;
    let from = site.verify().await?;
    let (to, third) = ((from + 1) % 3, (from + 2) % 3);

    let large = [site.path(from, &site.data).join("large"), site.path(to, "large")];
    for file in &large {
        rustix::fs::fallocate(
            fs::File::create(file)?,
            rustix::fs::FallocateFlags::empty(),
            0,
            400 << 20,
        )?;
    }
    fails(
        &site.run(&format!("volume move data --to {}", site.ids[to])).await?,
        1,
        "does not fit: it needs 400",
    )?;
    large.iter().try_for_each(fs::remove_file)?;

    site.hold(true)?;
    let id = site.begin(to).await?;
    site.reach(from, &format!("volumes/transfers/{id}/sealed"), to).await?;
    site.cluster.cut_power(&[to])?;
    site.hold(false)?;
    assert_eq!((&*site.end(third, &id).await?, site.verify().await?), ("failed", from));
    site.cluster.power_on(&[to])?;
    site.cluster.settled().await?;

    let id = site.begin(to).await?;
    site.reach(to, &format!("volumes/transfers/{id}/complete"), to).await?;
    site.cluster.cut_power(&[from])?;
    let addr = |at: usize| site.cluster.nodes()[at].addr;
    let cut = Partition::between(&[addr(from)], &[addr(to), addr(third)])?;
    let end = site.end(third, &id).await?;
    site.cluster.power_on(&[from])?;
    site.cluster.node(from).serving().await?;
    // A writer on the old copy would acknowledge writes that the new copy lacks.
    sleep(Duration::from_secs(5)).await;
    drop(cut);
    assert_eq!(site.verify().await?, if end == "complete" { to } else { from });
    Ok(())
}

#[test(needs(LONG, SITE, NFT))]
async fn a_move_from_a_full_disk_fails_before_any_task_stops() -> Result<()> {
    let cluster = Cluster::start_on(1, 1, &[], |at| Disk::small(at, 400).map(Some)).await?;
    let mut site = Site::new(cluster).await?;
    if site.verify().await? == 0 {
        site.ok("volume move data").await?;
        site.verify().await?;
    }
    let tasks = site.ok("service ps -q db").await?;
    let _filler = site.cluster.disk(1).context("a disk")?.fill()?;
    fails(&site.run("volume move data").await?, 1, "needs 1 MiB")?;
    assert_eq!(site.ok("service ps -q db").await?, tasks);
    Ok(())
}

#[test(needs(LONG, SITE, NFT))]
async fn old_copies_expire_but_the_data_of_a_returning_node_are_kept() -> Result<()> {
    let mut site = Site::new(Cluster::start(3, 0).await?).await?;
    if site.verify().await? != 0 {
        site.ok(&format!("volume move data --to {}", site.ids[0])).await?;
    }
    site.ok(&format!("volume move data --to {}", site.ids[1])).await?;
    site.verify().await?;
    let snapshots = site.data.replace("volumes/", "volumes/snapshots/").replace("/data", "");
    let dirs = [0, 1].map(|node| site.path(node, &snapshots));
    let find = |node: usize, kind: &str| {
        let mut names =
            fs::read_dir(&dirs[node]).ok()?.flatten().flat_map(|it| it.file_name().into_string());
        names.find(|it| it.starts_with(kind))
    };
    let moved = find(0, "moved").context("the old copy")?;

    // The task outlives its daemon, and goes on writing.
    fs::write(site.path(1, &site.data).join("late"), "")?;
    site.cluster.node(1).kill()?;
    says(&site.path(0, ""), &["node", "ls"], "Down").await?;
    site.ok(&format!("volume restore data wal --from {moved} --node {}", site.ids[0])).await?;
    site.cluster.node(1).restart()?;
    let kept = wait_until("the data are put aside", LONG, async || {
        find(1, "diverged").filter(|it| dirs[1].join(it).join("data/late").exists())
    })
    .await?;
    ensure!(site.command(1, "doctor").run().await?.stdout.contains(&kept));
    fs::write(site.acks.join("log"), "")?;
    ensure!(site.verify().await? == 0 && !site.path(0, &site.data).join("late").exists());

    for (node, name) in [(1, &kept), (0, &moved)] {
        let file = dirs[node].join(name).join("snapshot.json");
        let mut about: serde_json::Value = serde_json::from_slice(&fs::read(&file)?)?;
        about["AgeSeconds"] = 86_400.into();
        fs::write(file, about.to_string())?;
    }
    // The end of a transfer makes its nodes check their snapshots.
    site.ok(&format!("volume move data --to {}", site.ids[1])).await?;
    wait_until("the old copy expires", LONG, async || {
        (!dirs[0].join(&moved).exists()).then_some(())
    })
    .await?;
    ensure!(site.verify().await? == 1 && dirs[1].join(kept).exists());
    site.ok("service rm db").await?;
    says(&site.path(0, ""), &["volume", "rm", "data"], "data").await?;
    wait_until("all copies are removed", LONG, async || find(0, "").is_none().then_some(())).await
}

const COMPOSE: &str = "services:
  web: {image: 'app:1', command: [sleep, '86400'], stop_grace_period: 0s, volumes: ['files:/data']}
  cron: {image: 'app:1', command: [sleep, '86400'], stop_grace_period: 0s, volumes: ['files:/data']}
volumes: {files: {}}";

const CLAIMS: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: set}
spec:
  replicas: 3
  selector: {matchLabels: {app: set}}
  template:
    metadata: {labels: {app: set}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: c, image: 'app:1', command: [sleep, '86400'],
        volumeMounts: [{name: d, mountPath: /data}]}]
  volumeClaimTemplates: [{metadata: {name: d},
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: pair}
spec:
  replicas: 2
  selector: {matchLabels: {app: pair}}
  template:
    metadata: {labels: {app: pair}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: c, image: 'app:1', command: [sleep, '86400'],
        volumeMounts: [{name: d, mountPath: /data}]}]
      volumes: [{name: d, persistentVolumeClaim: {claimName: shared}}]";

#[test(needs(LONG, SITE, NFT))]
async fn drains_move_the_volumes_of_stacks_slots_claims_and_tenants() -> Result<()> {
    let site = Site::new(Cluster::start(1, 2).await?).await?;
    let (dir, scratch) = (site.path(0, ""), site.cluster.scratch().display());
    fs::write(format!("{scratch}/compose.yaml"), COMPOSE)?;
    fs::write(format!("{scratch}/claims.yaml"), CLAIMS)?;
    site.ok("namespace create shop").await?;
    site.ok(&format!("-n shop image import {scratch}/app.tar app:1")).await?;
    site.ok(&format!("-n shop stack deploy -c {scratch}/compose.yaml shop")).await?;
    site.ok(&format!("apply -f {scratch}/claims.yaml")).await?;
    let slots = "--replicas 3 --stop-grace-period 0s --mount type=volume,source=own-{{.Task.Slot}},target=/data";
    site.ok(&format!("service create --name slots {slots} app:1 sleep 86400")).await?;
    let tasks =
        ["shop_web.1", "set.1", "set.2", "set.3", "pair.2", "slots.1", "slots.2", "slots.3"];
    let exec = async |task: &str, script: &str| {
        let namespace = if task.starts_with("shop") { "shop" } else { "default" };
        says(&dir, &["-n", namespace, "exec", task, "sh", "-c", script], task).await
    };
    for task in tasks {
        exec(task, &format!("echo {task} >/data/name; cat /data/name")).await?;
    }
    for node in &site.ids {
        let drained = site.run(&format!("node drain --move-volumes {node}")).await?;
        ensure!(drained.code == 0 && !drained.stderr.contains("warning"), "{drained:?}");
        site.ok(&format!("node update --availability active {node}")).await?;
    }
    for task in tasks {
        exec(task, "echo >>/data/name && cat /data/name").await?;
    }
    let home = &site.ids[site.verify().await?];
    site.ok(&format!(
        "service create --name pinned --constraint node.id=={home} -v wal:/wal app:1 sleep 86400"
    ))
    .await?;
    fails(&site.run("volume move data").await?, 4, "pinned.1")
}
