//! Tests two daemons that run as the same node. A clone that finds its original does not start. Otherwise, only
//! the process that started later continues.

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, wait_until};

use crate::support::{LONG, Run, copy_dir, fails};

#[test]
async fn a_clone_that_finds_its_original_does_not_start() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let copy = cluster.add_place()?.dir.clone();
    cluster.node(0).stop().await?;
    copy_dir(&dir, &copy)?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;

    // No interface lists the node's loopback address, so the copy has lost it, like a clone after DHCP.
    std::fs::write(copy.join("address.json"), r#"{"Interface": "gone0"}"#)?;
    fails(&Swarm::at(&copy, &["daemon"]).run().await?, 1, "this data directory is a copy")?;
    ensure!(cluster.nodes()[0].info().await?.quarantine.is_none(), "the original has stopped");
    cluster.node(0).stop().await?;
    fails(&Swarm::at(&copy, &["daemon"]).run().await?, 1, "this data directory is a copy")
}

#[test]
async fn the_earlier_of_two_processes_of_one_node_stops() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let load = Run::start(&cluster);
    load.goes_on(10).await?;
    cluster.node(1).kill()?;
    let dir = cluster.nodes()[1].dir.clone();
    let copy = cluster.add_place()?.dir.clone();
    copy_dir(&dir, &copy)?;
    cluster.node(1).restart()?;
    cluster.node(1).serving().await?;
    load.goes_on(10).await?;

    gives_way(&mut cluster, 1, load).await
}

#[test]
async fn a_leader_stops_if_a_later_process_of_its_node_appears() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let load = Run::start(&cluster);
    load.goes_on(10).await?;
    let leader = cluster.leader().await?;
    let dir = cluster.nodes()[leader].dir.clone();
    let copy = cluster.add_place()?.dir.clone();
    // The daemon is frozen briefly during the copy, so that the copy is like a disk snapshot. The pause is too
    // short for the other nodes to notice.
    cluster.nodes()[leader].freeze()?;
    let copied = copy_dir(&dir, &copy);
    cluster.nodes()[leader].thaw()?;
    copied?;
    gives_way(&mut cluster, leader, load).await
}

/// The later process has an old copy of the disk, so it needs a new replica of the cluster's state. Only a leader
/// can provide that replica, so the earlier process has to hand over its leadership.
#[test]
async fn a_leader_hands_over_if_a_later_process_of_its_node_needs_a_replica() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let load = Run::start(&cluster);
    load.goes_on(10).await?;
    cluster.node(1).kill()?;
    let dir = cluster.nodes()[1].dir.clone();
    let copy = cluster.add_place()?.dir.clone();
    copy_dir(&dir, &copy)?;
    cluster.node(1).restart()?;
    cluster.node(1).serving().await?;
    while cluster.leader().await? != 1 {
        // Node 2 stops first, so that node 0 can hand over the leadership only to node 1.
        for number in [2, 0] {
            cluster.node(number).stop().await?;
        }
        for number in [2, 0] {
            cluster.node(number).restart()?;
            cluster.node(number).serving().await?;
        }
    }
    load.goes_on(10).await?;
    gives_way(&mut cluster, 1, load).await
}

/// Starts a daemon on machine 3, which has a copy of the data directory of node `earlier`. The original daemon of
/// that node must then exit.
async fn gives_way(cluster: &mut Cluster, earlier: usize, load: Run) -> Result<()> {
    let dir = cluster.nodes()[earlier].dir.clone();
    cluster.move_node(3, 3)?;
    cluster.node(3).restart()?;
    cluster.node(3).serving().await?;
    let process = cluster.node(earlier);
    // This can take long, because the later process may first have to restart and get a new replica.
    wait_until("the earlier process ends", LONG, async || (!process.is_running()).then_some(()))
        .await?;
    let log = cluster.nodes()[earlier].log_end();
    ensure!(log.contains("another process runs as this node"), "the log has no reason: {log}");
    ensure!(dir.join("quarantine.json").exists(), "the earlier process is not quarantined");
    cluster.take(earlier).lose_machine()?;
    cluster.settled().await?;
    load.goes_on(10).await?;
    load.verify(cluster, &[]).await
}
