//! Ports and directories that are already in use.

use std::net::UdpSocket;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, spec};
use swarm_native::types::Written;

use crate::support::{alive, fails};

#[test]
async fn a_port_in_use_is_reported_and_no_files_are_left() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let place = cluster.add_place()?;
    let _taken = UdpSocket::bind(place.addr)?;
    let addr = place.addr.to_string();
    let init = ["init", "--listen-addr", &addr, "--advertise-addr", &addr];
    let output = Swarm::at(&place.dir, &init).run().await?;
    fails(&output, 4, &addr)?;
    ensure!(output.stderr.contains("in use"), "{}", output.stderr);
    ensure!(!place.dir.exists(), "a failed init left {}", place.dir.display());
    Ok(())
}

#[test]
async fn a_restart_fails_while_the_port_is_in_use() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    cluster.client(0).post::<Written>("/v1/configs/create", &spec::config("c", b"1")?).await?;
    let node = cluster.node(0);
    node.kill()?;
    let taken = UdpSocket::bind(node.addr)?;
    let output = Swarm::at(&node.dir, &["daemon"]).run().await?;
    ensure!(output.code != 0 && output.stderr.contains("in use"), "{output:?}");
    drop(taken);
    node.restart()?;
    node.serving().await?;
    cluster.settled().await?;
    alive::<serde_json::Value>(&mut cluster.client(0), "/v1/configs/c").await?;
    Ok(())
}

#[test]
async fn a_second_daemon_in_a_directory_does_not_start() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let output = Swarm::at(&dir, &["daemon"]).run().await?;
    ensure!(output.code != 0 && output.stderr.contains("in use"), "{output:?}");
    let addr = cluster.nodes()[0].addr.to_string();
    let output = Swarm::at(&dir, &["init", "--advertise-addr", &addr]).run().await?;
    ensure!(output.code != 0 && output.stderr.contains("already"), "{output:?}");
    let mut client = cluster.client(0);
    client.post::<Written>("/v1/configs/create", &spec::config("c", b"1")?).await?;
    alive::<serde_json::Value>(&mut client, "/v1/configs/c").await?;
    Ok(())
}
