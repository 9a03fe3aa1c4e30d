//! Two of three daemons are dead. Reads still work and are marked as stale, and writes fail quickly with a
//! reason.

use std::time::Duration;

use anyhow::{Result, ensure};
use http::Method;
use swarm_chaos::real::{Cluster, Stopwatch, Swarm, busybox, spec, wait_until};
use swarm_native::types::Written;

use crate::docker::Docker;
use crate::support::{SOON, fails, refused};

/// Maximum time for a write to fail without a quorum.
const FAILS_WITHIN: Duration = Duration::from_secs(10);

#[test]
async fn without_quorum_tasks_keep_running_reads_are_stale_and_writes_fail() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let web = spec::service("web", 3, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", SOON).await?;
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;

    let mut client = cluster.client(0);
    let watch = Stopwatch::start();
    let write = client.post::<Written>("/v1/configs/create", &spec::config("c", b"1")?).await;
    refused(write, "no_quorum", "swarm recover")?;
    ensure!(watch.elapsed() <= FAILS_WITHIN, "refused after {:?}", watch.elapsed());

    let watch = Stopwatch::start();
    let read = client.send(Method::GET, "/v1/services/web", Vec::new()).await?;
    ensure!(read.status.is_success() && read.is_stale(), "{read:?}");
    ensure!(
        read.headers.contains_key("swarm-leader-silent-ms"),
        "the answer does not say how old its data may be"
    );
    ensure!(watch.elapsed() < Duration::from_secs(4), "read took {:?}", watch.elapsed());
    // Even "not found" is marked as stale, because the object may exist by now.
    let missing = client.send(Method::GET, "/v1/configs/nowhere", Vec::new()).await?;
    ensure!(missing.status == 404 && missing.is_stale(), "{missing:?}");

    let dir = cluster.nodes()[0].dir.clone();
    let watch = Stopwatch::start();
    let scale = Swarm::at(&dir, &["service", "scale", "web=9"]).run().await?;
    fails(&scale, 5, "quorum")?;
    fails(&scale, 5, "swarm recover")?;
    ensure!(watch.elapsed() <= FAILS_WITHIN, "scale took {:?}", watch.elapsed());
    let shown = Swarm::at(&dir, &["node", "ls"]).run().await?.ok()?;
    let dead = shown.matches("Unknown").count();
    ensure!(dead == 2 && !shown.contains("Leader"), "node ls shows {shown}");
    let shown = Swarm::at(&dir, &["status"]).run().await?.ok()?;
    ensure!(shown.contains("1 ready, 0 down, 2 unknown"), "status shows {shown}");
    ensure!(
        swarm_chaos::invariants::programs(&cluster, "web")?.len() == 3,
        "a task ended while there was no quorum"
    );

    cluster.node(1).restart()?;
    cluster.node(2).restart()?;
    cluster.node(1).serving().await?;
    cluster.node(2).serving().await?;
    cluster.settled().await?;
    client.post::<Written>("/v1/configs/create", &spec::config("d", b"1")?).await?;
    Ok(())
}

#[test(needs(CONTAINERS, DOCKER))]
async fn without_quorum_a_container_can_be_killed_or_paused() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let docker = Docker::of(&cluster.nodes()[0].dir, cluster.scratch()).await?;
    let image = busybox(cluster.scratch(), "app", "exec busybox sleep 600")?;
    docker.run(&format!("import {} app:1", image.display())).await?;
    let start = "run --detach --network none --stop-timeout 0 --name";
    docker.run(&format!("{start} once app:1 /bin/app")).await?;
    docker.run(&format!("{start} always --restart always app:1 /bin/app")).await?;
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;

    docker.run("exec once busybox true").await?;
    docker.run("kill once").await?;
    wait_until("the container has exited", SOON, async || {
        let shown = docker.run("inspect --format {{.State.Status}} once").await.ok()?;
        shown.contains("exited").then_some(())
    })
    .await?;
    ensure!(docker.run("kill always").await.is_err(), "the node would restart the container");
    docker.run("pause always").await?;
    docker.run("unpause always").await?;
    Ok(())
}
