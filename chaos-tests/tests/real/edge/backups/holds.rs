//! The node stops and starts the users of a volume by itself: for a backup, and as the fence of a failover.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use swarm_chaos::real::site::{Site, ip};
use swarm_chaos::real::{Cluster, wait_until};
use swarm_model::node::Role;

use super::rig::{Rig, restic};
use crate::support::LONG;

const POD: &str = "
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: files},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {restartPolicy: POLICY,
  volumes: [{name: v, persistentVolumeClaim: {claimName: files}}],
  containers: [{name: app, image: 'app:1', command: [/bin/app], volumeMounts: [{name: v, mountPath: /data}]}]}}";

/// Waits until the starts and stops of the task begin with `expected`.
async fn logged(files: &Path, expected: &str) -> Result<()> {
    wait_until(expected, LONG, async || {
        let log = fs::read_to_string(files.join("log")).ok()?;
        log.replace('\n', " ").starts_with(expected).then_some(())
    })
    .await
}

#[test(needs(CONTAINERS))]
async fn a_backup_stops_and_starts_a_task_without_a_leader() -> Result<()> {
    let mut rig = Rig::start(1).await?;
    rig.serve("--restart-condition none").await?;
    let (files, task) = (rig.files("data", 1).await?, rig.ok("service ps -q db").await?);
    rig.protect("data", "--backup-to $S/target --backup-stop").await?;
    logged(&files, "start stop start").await?;
    ensure!(rig.ok("service ps -q db").await? == task);

    rig.ok("volume update data --backup-schedule '@every 3s'").await?;
    rig.ok("volume backup data").await?;
    rig.cluster.node(0).kill()?;
    let runs = fs::read_to_string(files.join("log"))?.matches("stop").count() + 1;
    logged(&files, &("start stop ".repeat(runs) + "start")).await
}

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn a_pod_runs_again_after_a_backup_has_stopped_it() -> Result<()> {
    for policy in ["Always", "Never"] {
        let rig = Rig::start(0).await?;
        fs::write(rig.path("pod.yaml"), POD.replace("POLICY", policy))?;
        rig.ok("apply --detach -f $S/pod.yaml").await?;
        let files = rig.files("files", 0).await?;
        logged(&files, "start").await?;
        rig.protect("files", "--backup-to $S/target --backup-stop").await?;
        logged(&files, "start stop start").await?;
        rig.ok("volume backup files").await?;
        logged(&files, "start stop start stop start").await?;
        let repository = rig.path("target").join(rig.repository("files").await?);
        ensure!(restic(&repository, "dump latest /data/log").await?.ends_with("stop\n"));
    }
    Ok(())
}

#[test(needs(LONG, SITE))]
async fn a_node_behind_a_cut_link_stops_writing_before_its_volume_fails_over() -> Result<()> {
    let site = Site::build(2)?;
    let mut cluster = Cluster::isolated()?;
    site.start(&mut cluster, None).await?;
    site.start(&mut cluster, Some(Role::Worker)).await?;
    let mut rig = Rig::on(cluster).await?;
    // The task ignores its stop signal.
    rig.serve("--stop-signal CONT --stop-grace-period 10m").await?;
    rig.protect("data", "--backup-to $0 --on-node-loss restore:1s").await?;
    let (old, new) = (rig.files("data", 1).await?, rig.files("data", 0).await?);
    rig.write("db", "unsaved").await?;

    ip(&format!("-n {} link set lan down", site.network("1")))?;
    wait_until("the volume is restored", LONG, async || new.exists().then_some(())).await?;
    let left = rig.cluster.node(1).task_processes()?;
    ensure!(left.iter().all(|it| !it.command.contains("/bin/app")), "the volume has two writers");
    rig.has("db", "first").await?;

    rig.cluster.node(1).kill()?;
    rig.cluster.node(1).restart()?;
    ip(&format!("-n {} link set lan up", site.network("1")))?;
    rig.says("status", "may have writes that volume data lacks").await?;
    ensure!(!old.exists());
    let kept = super::rig::walk(&rig.cluster.nodes()[1].dir.join("volumes/snapshots"));
    let kept = Vec::from_iter(kept.iter().flat_map(fs::read_to_string));
    ensure!(
        ["start\n", "unsaved\n"].iter().all(|text| kept.iter().any(|it| it == text)),
        "{kept:?}"
    );
    Ok(())
}

#[test(needs(LONG, SITE))]
async fn without_a_daemon_a_task_runs_only_while_the_leader_reaches_its_machine() -> Result<()> {
    let site = Site::build(2)?;
    let mut cluster = Cluster::isolated()?;
    site.start(&mut cluster, None).await?;
    site.start(&mut cluster, Some(Role::Worker)).await?;
    let mut rig = Rig::on(cluster).await?;
    rig.serve("-p 8080:80").await?;
    rig.protect("data", "--backup-to $0 --on-node-loss restore:1s").await?;
    let new = rig.files("data", 0).await?;
    let runs = |rig: &mut Rig| -> Result<bool> {
        Ok(rig.cluster.node(1).task_processes()?.iter().any(|it| it.command.contains("/bin/app")))
    };

    rig.cluster.node(1).kill()?;
    rig.says("alert ls", "--on-node-loss waits").await?;
    rig.fails("volume restore data --node $0", "only the daemon").await?;
    // The lease lasts for 12.5 s.
    tokio::time::sleep(std::time::Duration::from_secs(15)).await;
    ensure!(runs(&mut rig)?, "the task was killed without need");

    ip(&format!("-n {} link set lan down", site.network("1")))?;
    wait_until("the volume is restored", LONG, async || new.exists().then_some(())).await?;
    ensure!(!runs(&mut rig)?, "the volume has two writers");
    rig.has("db", "first").await
}

#[test(needs(LONG, CONTAINERS))]
async fn a_fenced_task_goes_on_with_its_data_when_the_managers_return() -> Result<()> {
    let mut rig = Rig::start(1).await?;
    rig.serve("").await?;
    rig.protect("data", "--backup-to $0 --on-node-loss restore:1s").await?;
    let files = rig.files("data", 1).await?;
    rig.write("db", "unsaved").await?;
    rig.cluster.node(0).kill()?;
    logged(&files, "start stop").await?;
    rig.cluster.node(0).restart()?;
    rig.has("db", "unsaved").await
}
