//! The bridge networks of Docker's client, which behave like those of dockerd on one node.

use anyhow::{Context as _, Result, ensure};

use crate::docker_run::{NEEDS, node};
use crate::support::skip;

#[tokio::test(flavor = "multi_thread")]
async fn published_ports_answer_at_the_gateway() -> Result<()> {
    let Some((_cluster, docker)) = node().await? else { return skip(NEEDS) };
    docker.run("network create other").await?;
    docker.run("run -d --name web -p 80 app:1 busybox httpd -f -p 80 -h /").await?;
    let port = docker.run("port web 80").await?;
    let port = port.trim().rsplit(':').next().context("no port")?;
    let gateway = docker.run("inspect --format {{.NetworkSettings.Gateway}} web").await?;
    for network in ["bridge", "other"] {
        let format = "{{(index\t.IPAM.Config\t0).Gateway}}";
        let shown = docker.run(&format!("network inspect --format {format} {network}")).await?;
        ensure!(shown == gateway, "{network}: {shown} is not {gateway}");
        let ask = format!("busybox wget -qO- http://{}:{port}/version", gateway.trim());
        docker.shows(&format!("run --rm --network {network} app:1 {ask}"), &["app"]).await?;
    }
    Ok(())
}
