//! A folder of a Compose file holds its slot on a node, like a volume.

use std::fs;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, busybox};

use crate::networks::run;
use crate::support::fails;
use crate::volumes::says;

const DB: &str = "
services:
  db: {image: 'app:1', command: sleep 86400, stop_grace_period: 0s, volumes: ['./data:/data']}
";

#[test(needs(CONTAINERS, NETWORKS))]
async fn task_with_a_folder_outlives_a_drain_and_an_update_without_an_image() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let image = busybox(cluster.scratch(), "app", "true")?;
    run(&dir, &format!("image import {} app:1", image.display())).await?;
    let file = cluster.scratch().join("compose.yaml");
    fs::write(&file, DB)?;
    run(&dir, &format!("stack deploy -c {} shop", file.display())).await?;
    let running = async || -> Result<Vec<_>> {
        let tasks = cluster.wanted_tasks(0, "shop_db").await?;
        Ok(tasks.iter().filter(|it| it.task.status.runs()).map(|it| it.task.id).collect())
    };
    let before = running().await?;
    ensure!(before.len() == 1, "{before:?}");

    let missing = format!("127.0.0.1:1/app@sha256:{:064}", 0);
    let update =
        ["service", "update", "--update-start-timeout", "3s", "--image", &missing, "shop_db"];
    fails(&Swarm::at(&dir, &update).run().await?, 1, "rolled back")?;
    ensure!(running().await? == before, "the update stopped the old task");

    let drained = Swarm::at(&dir, &["node", "drain", "--timeout", "10s", "self"]).run().await?;
    fails(&drained, 4, "shop_db.1 (folder ")?;
    ensure!(running().await? == before, "the drain stopped the task");
    let said = run(&dir, "node drain --deadline 0s --timeout 20s self").await?;
    ensure!(said.contains("Drained"), "{said}");
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS))]
async fn task_waits_for_a_vanished_folder_until_the_loss_is_accepted() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let image = busybox(cluster.scratch(), "app", "true")?;
    run(&dir, &format!("image import {} app:1", image.display())).await?;
    let (file, data) = (cluster.scratch().join("compose.yaml"), cluster.scratch().join("data"));
    fs::write(&file, DB)?;
    run(&dir, &format!("stack deploy -c {} shop", file.display())).await?;
    cluster.node(0).lose_machine()?;
    fs::remove_dir_all(&data)?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    says(&dir, &["status"], "shop_db.1 waits for the lost data of folder").await?;
    ensure!(!data.exists(), "the task has got an empty folder");
    run(&dir, "service accept-loss shop_db").await?;
    says(&dir, &["exec", "shop_db.1", "cat", "/proc/self/mounts"], " /data ").await
}
