//! A node with a damaged, lost or outdated replica recovers automatically. In a single-node cluster, the node
//! cannot recover, so it refuses to start.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::invariants::programs;
use swarm_chaos::real::{Cluster, spec, wait_until};
use swarm_native::types::{ClusterStatus, Info, NodeEntry, Written};

use crate::support::{Run, SOON, copy_dir};

/// Flips a bit in a stored record that contains a run of `marker` bytes. Returns the path of the damaged file.
fn flip(dir: &Path, marker: u8) -> Result<PathBuf> {
    for entry in fs::read_dir(dir.join("store/log"))? {
        let path = entry?.path();
        let mut bytes = fs::read(&path)?;
        if let Some(at) = bytes.windows(64).position(|window| window == [marker; 64]) {
            bytes[at + 32] ^= 1;
            fs::write(&path, bytes)?;
            return Ok(path);
        }
    }
    anyhow::bail!("no record contains the marker in {}", dir.display())
}

/// Waits until the node with this `number` votes again and no node is in quarantine. A node is in quarantine while
/// its replica cannot be trusted.
async fn back(cluster: &Cluster, number: usize) -> Result<()> {
    let client = || cluster.client(number);
    wait_until("the node votes again", SOON, async || {
        let status: ClusterStatus = client().get("/v1/status").await.ok()?;
        let well = status.info.voter && status.info.quarantine.is_none();
        (well && status.quarantined.is_empty() && status.voters == 3).then_some(())
    })
    .await
}

#[test]
async fn a_node_recovers_from_a_flipped_byte_without_restarting_tasks() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let load = Run::start(&cluster);
    let config = spec::config("marker", &[b'x'; 2000])?;
    cluster.client(0).post::<Written>("/v1/configs/create", &config).await?;
    let web = spec::service("web", 6, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", SOON).await?;
    load.goes_on(5).await?;
    let before = programs(&cluster, "web")?;

    // Kill the daemon. A graceful stop would wait for open connections, and the cluster would move the node's
    // tasks during that wait.
    cluster.node(2).kill()?;
    let dir = cluster.nodes()[2].dir.clone();
    let file = flip(&dir, b'x')?;
    cluster.node(2).restart()?;
    cluster.node(2).serving().await?;
    back(&cluster, 2).await?;
    let log = fs::read_to_string(cluster.nodes()[2].log_file())?;
    let name = file.display().to_string();
    ensure!(log.contains(&name) && log.contains("damaged"), "the damage is not logged: {log}");
    ensure!(dir.join("store/replica.damaged").is_dir(), "no copy was kept");
    ensure!(!dir.join("quarantine.json").exists(), "the quarantine file was not removed");
    let mut after = programs(&cluster, "web")?;
    let mut before = before;
    before.sort_unstable_by_key(|it| it.pid);
    after.sort_unstable_by_key(|it| it.pid);
    assert_eq!(before, after, "the same programs still run");
    load.verify(&cluster, &["web"]).await
}

#[test]
async fn a_node_with_an_emptied_store_is_not_a_new_node_and_recovers() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let load = Run::start(&cluster);
    load.goes_on(10).await?;
    cluster.node(0).kill()?;
    fs::remove_dir_all(cluster.nodes()[0].dir.join("store"))?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    back(&cluster, 0).await?;
    load.goes_on(5).await?;
    load.verify(&cluster, &[]).await
}

#[test]
async fn a_damaged_node_waits_for_a_majority_and_reports_it() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let config = spec::config("marker", &[b'x'; 2000])?;
    cluster.client(0).post::<Written>("/v1/configs/create", &config).await?;
    cluster.settled().await?;
    for number in [1, 2] {
        cluster.node(number).stop().await?;
    }
    flip(&cluster.nodes()[2].dir, b'x')?;
    cluster.node(2).restart()?;
    cluster.node(2).serving().await?;
    wait_until("the node says why it waits", SOON, async || {
        let info: Info = cluster.nodes()[2].info().await.ok()?;
        info.quarantine.filter(|why| why.contains("damaged") && why.contains("swarm recover"))
    })
    .await?;
    let client = || cluster.client(0);
    wait_until("another node reports the quarantine", SOON, async || {
        let nodes: Vec<NodeEntry> = client().get("/v1/nodes?stale=true").await.ok()?;
        nodes.iter().any(|node| node.quarantine.is_some()).then_some(())
    })
    .await?;
    cluster.node(1).restart()?;
    back(&cluster, 2).await
}

#[test]
async fn a_node_detects_that_its_data_directory_is_an_old_copy() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let load = Run::start(&cluster);
    load.goes_on(10).await?;
    cluster.node(1).stop().await?;
    let dir = cluster.nodes()[1].dir.clone();
    let copy = cluster.scratch().join("copy");
    copy_dir(&dir, &copy)?;
    cluster.node(1).restart()?;
    cluster.node(1).serving().await?;
    load.goes_on(20).await?;
    cluster.node(1).kill()?;
    fs::remove_dir_all(&dir)?;
    copy_dir(&copy, &dir)?;
    cluster.node(1).restart()?;
    back(&cluster, 1).await?;
    let log = fs::read_to_string(cluster.nodes()[1].log_file())?;
    ensure!(log.contains("old copy"), "the node did not detect the old copy: {log}");
    load.verify(&cluster, &[]).await
}

#[test]
async fn a_daemon_with_a_wiped_disk_exits_and_suggests_a_join() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    cluster.node(2).lose_machine()?;
    let dir = cluster.nodes()[2].dir.clone();
    fs::remove_dir_all(&dir)?;
    fs::create_dir(&dir)?;
    let output = swarm_chaos::real::Swarm::at(&dir, &["daemon"]).run().await?;
    crate::support::fails(&output, 1, "swarm join")?;
    let nodes: Vec<NodeEntry> = cluster.client(0).get("/v1/nodes").await?;
    nodes.get(2).map(|_| ()).context("the lost node is not in the list")
}

#[test]
async fn a_start_number_that_went_back_heals() -> Result<()> {
    for (managers, workers) in [(1, 1), (3, 0)] {
        let mut cluster = Cluster::start(managers, workers).await?;
        let number = managers - 1;
        // The replica then records a start number that is higher than the first one.
        for count in [None, Some("0")] {
            cluster.node(number).stop().await?;
            if let Some(count) = count {
                fs::write(cluster.nodes()[number].dir.join("boot.json"), count)?;
            }
            cluster.node(number).restart()?;
            let target = "/v1/nodes/self?stale=false";
            let least = if count.is_some() { 3 } else { 2 };
            wait_until("the cluster records the new start", SOON, async || {
                let own: NodeEntry = cluster.client(number).get(target).await.ok()?;
                (own.node.status.incarnation.boot() >= least).then_some(())
            })
            .await?;
            cluster.settled().await?;
        }
    }
    Ok(())
}
