//! The start of a standalone container waits for what passes by itself, and fails at once otherwise.

use std::fs;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, wait_until};
use swarm_runtime::process::DATA_PLANE;

use crate::docker_run::node;
use crate::support::SOON;

/// Waits until the task of `container` shows `words`.
async fn says(cluster: &Cluster, container: &str, words: &str) -> Result<()> {
    wait_until(words, SOON, async || {
        let list = Swarm::at(&cluster.nodes()[0].dir, &["service", "ps", "--no-trunc", container]);
        list.run().await.ok()?.stdout.contains(words).then_some(())
    })
    .await
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn a_start_waits_for_the_data_plane_but_not_for_a_paused_node() -> Result<()> {
    let (cluster, docker) = node().await?;
    docker.run("network create shop").await?;
    docker.run("run -d --network shop app:1 /bin/app").await?;

    let socket = cluster.nodes()[0].dir.join(DATA_PLANE).join("socket");
    let hidden = socket.with_extension("hidden");
    fs::rename(&socket, &hidden)?;
    let mend = async {
        let said = says(&cluster, "late", "does not answer yet").await;
        fs::rename(&hidden, &socket)?;
        said
    };
    let (started, mended) =
        tokio::join!(docker.run("run -d --name late --network shop app:1 /bin/app"), mend);
    started.and(mended)?;

    let pause = ["node", "update", "--availability", "pause", "self"];
    Swarm::at(&cluster.nodes()[0].dir, &pause).run().await?.ok()?;
    let refused = docker.try_run("run -d --network none app:1 /bin/app");
    // A passing obstacle would get 30 seconds.
    let refused = tokio::time::timeout(std::time::Duration::from_secs(20), refused).await??;
    ensure!(refused.code != 0 && refused.stderr.contains("paused"), "{refused:?}");
    Ok(())
}
