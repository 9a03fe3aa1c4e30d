//! Backups to a peer, without a leader, and after the loss of a node.

use std::fs;

use anyhow::{Result, ensure};
use swarm_chaos::real::site::{Site, ip};
use swarm_chaos::real::{Cluster, wait_until};
use swarm_model::node::Role;

use super::rig::{Rig, noise, restic, walk};
use crate::support::LONG;

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn peer_stores_ciphertext_within_its_quota_and_outlives_the_node() -> Result<()> {
    let mut rig = Rig::start(2).await?;
    rig.serve("").await?;
    rig.write("db", "confidential").await?;
    rig.protect("data", "--backup-to $0 --backup-quota 1m --backup-keep 1").await?;
    let repository = rig.dir.join("backups").join(rig.repository("data").await?);
    for file in walk(&repository) {
        ensure!(
            !String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).contains("confidential")
        );
    }
    rig.fails("leave", "stores the backups of volume data").await?;
    rig.ok(&noise("big", 3)).await?;
    rig.fails("volume backup data", "--backup-quota").await?;
    rig.says("alert ls", "backup of volume data has a problem").await?;

    rig.cluster.node(2).lose_machine()?;
    restic(&repository, "check --read-data").await?;
    rig.says("node ls", "Down").await?;
    rig.fails("volume restore data", "--node").await?;
    rig.ok("volume restore data --node $1").await?;
    rig.has("db", "confidential").await?;

    rig.write("db", "second").await?;
    rig.ok("volume update data --on-node-loss restore:1s").await?;
    rig.ok("volume backup data").await?;
    rig.cluster.node(1).lose_machine()?;
    // The kernel still answers at a loopback address.
    rig.says("alert ls", "swarm volume restore data --node NODE").await?;
    rig.ok("volume restore data --node $0").await?;
    rig.has("db", "second").await?;
    rig.fails("volume backup data --check", "same node as the data").await
}

#[test(needs(SITE))]
async fn failover_waits_until_the_machine_of_a_dead_daemon_is_silent() -> Result<()> {
    let site = Site::build(2)?;
    let mut cluster = Cluster::isolated()?;
    site.start(&mut cluster, None).await?;
    site.start(&mut cluster, Some(Role::Worker)).await?;
    let mut rig = Rig::on(cluster).await?;
    rig.serve("").await?;
    rig.protect("data", "--backup-to $0 --on-node-loss restore:1s").await?;

    rig.cluster.node(1).kill()?;
    rig.says("alert ls", "swarm volume restore data --node NODE").await?;
    ensure!(!rig.files("data", 0).await?.exists(), "the volume has a second copy");

    rig.cluster.node(1).lose_machine()?;
    ip(&format!("-n {} link set lan down", site.network("1")))?;
    rig.has("db", "first").await
}

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn worker_without_a_leader_makes_backups_but_removes_none() -> Result<()> {
    let mut rig = Rig::start(1).await?;
    rig.serve("").await?;
    rig.protect("data", "--backup-to $S/target --backup-keep 1").await?;
    let snapshots = rig.path("target").join(rig.repository("data").await?).join("snapshots");
    rig.ok("volume update data --backup-schedule '@every 3s'").await?;
    rig.ok("volume backup data").await?;
    rig.cluster.node(1).kill()?;
    rig.says("alert ls", "backup of volume data is overdue").await?;
    rig.says("volume ls", "(overdue)").await?;
    rig.cluster.node(0).kill()?;
    rig.cluster.node(1).restart()?;
    wait_until("backups pile up", LONG, async || (walk(&snapshots).len() >= 4).then_some(()))
        .await?;
    rig.cluster.node(0).restart()?;
    wait_until("they are pruned", LONG, async || (walk(&snapshots).len() == 1).then_some(())).await
}

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn slots_are_restored_one_by_one() -> Result<()> {
    let mut rig = Rig::start(1).await?;
    let mount = "--mount source=data,target=/data,volume-subpath={{.Task.Index}}";
    rig.ok(&format!("service create --name db --monitor 0s --replicas 4 {mount} app:1 /bin/app"))
        .await?;
    let tasks = ["db.1", "db.2", "db.3", "db.4"];
    for task in tasks {
        rig.write(task, task).await?;
    }
    rig.protect("data", "--backup-to $S/target").await?;
    for task in tasks {
        rig.write(task, "later").await?;
    }
    rig.fails("volume restore data", "--slot").await?;
    rig.ok("volume restore data --slot 2").await?;
    for task in tasks {
        rig.has(task, if task == "db.2" { task } else { "later" }).await?;
    }
    // The backup that follows a restore has the other slots of that node, too.
    for task in tasks {
        rig.write(task, task).await?;
    }
    rig.ok("volume backup data").await?;
    for task in tasks {
        rig.write(task, "later").await?;
    }
    let lost = rig.files("data", 1).await?;
    rig.cluster.node(1).lose_machine()?;
    rig.ok("node rm --force $1").await?;
    rig.ok("volume restore data").await?;
    for (index, task) in tasks.into_iter().enumerate() {
        rig.has(task, if lost.join(index.to_string()).exists() { task } else { "later" }).await?;
    }
    Ok(())
}

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn backups_of_a_former_node_expire_and_the_node_can_return() -> Result<()> {
    let rig = Rig::start(2).await?;
    rig.serve("").await?;
    rig.protect("data", "--backup-to $0 --backup-keep 3").await?;
    let former = rig.dir.join("backups").join(rig.repository("data").await?);
    rig.ok("volume move data --to $1").await?;
    rig.ok("volume backup data --check").await?;
    ensure!(!walk(&former.join("snapshots")).is_empty(), "the rule keeps three backups");

    for _ in 0..2 {
        rig.ok("volume backup data --check").await?;
    }
    for dir in ["snapshots", "data", "locks"] {
        ensure!(walk(&former.join(dir)).is_empty(), "{dir} has files");
    }

    rig.ok("volume move data --to $2").await?;
    rig.ok("volume backup data --check").await?;
    restic(&former, "check --read-data").await?;
    rig.ok("volume restore data").await?;
    rig.has("db", "first").await
}
