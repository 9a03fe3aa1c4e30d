//! Daemons that start before their machine is ready, and daemons that start with a long log file.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, NodeProcess, wait_until};

use crate::support::SOON;

/// Waits until the daemon reports that it will retry its start.
async fn waits(node: &NodeProcess) -> Result<()> {
    wait_until("the daemon waits", SOON, async || {
        node.log_end().contains("the node does not run yet").then_some(())
    })
    .await
    .with_context(|| node.log_end())
}

#[test(needs(ROOT, Program("ip")))]
async fn a_daemon_waits_for_its_address() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let node = cluster.node(0);
    node.stop().await?;
    // The daemon restarts in a new network namespace. That namespace has an address, but it lacks the node's
    // address, because the loopback interface is down.
    let script = "ip link add name v0 type veth && ip address add 192.0.2.1/32 dev v0 && \
                  ip link set dev v0 up && exec \"$@\"";
    node.wrap(["unshare", "--net", "sh", "-c", script, "sh"].map(str::to_owned).to_vec());
    node.restart()?;
    waits(node).await?;
    let pid = node.pid().context("the daemon does not run")?.to_string();
    let up = ["--net", "--target", &pid, "ip", "link", "set", "lo", "up"];
    ensure!(Command::new("nsenter").args(up).status()?.success(), "the interface stays down");
    node.serving().await
}

#[test]
async fn a_daemon_waits_for_its_data_directory() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let disk = cluster.scratch().join("disk");
    let node = cluster.node(0);
    let id = node.info().await?.node_id;
    node.stop().await?;
    // An empty directory is what a mount point looks like before its file system is mounted.
    fs::rename(&node.dir, &disk)?;
    fs::create_dir(&node.dir)?;
    node.restart()?;
    waits(node).await?;
    fs::rename(&disk, &node.dir)?;
    node.serving().await?;
    ensure!(node.info().await?.node_id == id, "the node id has changed");
    Ok(())
}

#[test]
async fn a_daemon_drops_the_oldest_lines_of_a_long_log() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let node = cluster.node(0);
    node.stop().await?;
    let log = node.dir.join("daemon.log");
    fs::write(&log, format!("first\n{}last\n", "between\n".repeat(9 << 17)))?;
    node.restart()?;
    wait_until("the log has lost its start and kept its end", SOON, async || {
        let text = fs::read_to_string(&log).ok()?;
        let is_cut = text.len() < 8 << 20 && text.starts_with("between\n");
        (is_cut && text.contains("last\n")).then_some(())
    })
    .await
}
