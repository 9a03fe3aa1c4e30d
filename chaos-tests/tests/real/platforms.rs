//! A cluster of different machines: tasks are placed where their image can run.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, busybox, wait_until};
use swarm_native::types::NodeEntry;

use crate::support::{IDLE, SOON};

#[test(needs(CONTAINERS, X86_64))]
async fn a_node_without_an_image_for_its_platform_gets_no_task() -> Result<()> {
    let mut cluster = Cluster::start(2, 0).await?;
    // On this node, the kernel reports the architecture i686.
    let other = cluster.node(1);
    other.stop().await?;
    other.wrap(["setarch", "i686"].map(str::to_owned).to_vec());
    other.restart()?;
    other.serving().await?;
    let dir = cluster.nodes()[0].dir.clone();
    let run = async |words: &[&str]| Swarm::at(&dir, words).run().await?.ok();
    wait_until("the cluster knows the node's architecture", SOON, async || {
        let nodes: Vec<NodeEntry> = cluster.client(0).get("/v1/nodes").await.ok()?;
        nodes.iter().any(|it| it.node.description.arch == "i686").then_some(())
    })
    .await?;

    let files = busybox(cluster.scratch(), "one", IDLE)?;
    run(&["image", "import", &files.to_string_lossy(), "app:1"]).await?;
    run(&["service", "create", "--name", "web", "--replicas", "4", "app:1", "/bin/app"]).await?;
    let shown = run(&["service", "ps", "web", "--format", "{{.Node}} {{.CurrentState}}"]).await?;
    let places: BTreeSet<_> = shown.lines().filter_map(|line| line.split(' ').next()).collect();
    ensure!(shown.lines().count() == 4 && places.len() == 1, "{shown}");
    let explained = run(&["service", "explain", "web"]).await?;
    ensure!(explained.contains("no image for linux/386"), "{explained}");

    let there = "node.platform.arch==i686";
    let create = ["service", "create", "-d", "--name", "lost", "--constraint", there, "app:1"];
    run(&create).await?;
    let mut last = String::new();
    let told = wait_until("the reason is shown", SOON, async || {
        last = run(&["service", "ps", "--no-trunc", "lost"]).await.ok()?;
        last.contains("no image for linux/386").then_some(())
    });
    told.await.with_context(|| last)
}
