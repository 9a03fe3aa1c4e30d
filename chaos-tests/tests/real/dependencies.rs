//! A service that depends on another service. The dependent service starts once its dependency is healthy, and
//! keeps running if the dependency goes away.

use std::fs;

use anyhow::{Result, ensure};
use rustix::process::Signal;
use swarm_chaos::invariants::{Program, programs};
use swarm_chaos::real::{Cluster, Output, Swarm, processes, wait_until};

use crate::support::{SOON, fails};

async fn swarm(cluster: &Cluster, line: &str) -> Result<Output> {
    let words: Vec<_> = line.split_whitespace().collect();
    Swarm::at(&cluster.nodes()[0].dir, &words).run().await
}

/// Waits until the output of `service ps web` contains `word`.
async fn says(cluster: &Cluster, word: &str) -> Result<()> {
    wait_until(word, SOON, async || {
        let said = swarm(cluster, "service ps --no-trunc web").await.ok()?.ok().ok()?;
        said.contains(word).then_some(())
    })
    .await
}

fn pids(programs: &[Program]) -> Vec<i32> {
    programs.iter().map(|program| program.pid).collect()
}

#[test]
async fn a_service_starts_once_the_one_it_depends_on_is_healthy_and_outlives_it() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let well = cluster.scratch().join("well");
    let create = "service create --name web --replicas 2 --depends-on db --update-monitor 200ms --timeout 2s \
                  --runtime process -- /bin/sleep 86400";
    let early = swarm(&cluster, create).await?;
    fails(&early, 124, "web.1: pending: waits for service db: db does not exist")?;
    let probe = format!(
        "--health-cmd cat<{} --health-interval 300ms --health-retries 1 --health-start-period 1h",
        well.display()
    );
    let create =
        format!("service create --name db {probe} -d --runtime process -- /bin/sleep 86400");
    swarm(&cluster, &create).await?.ok()?;
    says(&cluster, "waits for service db: none of its tasks is running").await?;
    ensure!(programs(&cluster, "db")?.len() == 1, "db did not start");
    ensure!(programs(&cluster, "web")?.is_empty(), "web did not wait until db is healthy");
    fs::write(&well, "")?;
    cluster.converged(0, "web", SOON).await?;
    let before = pids(&programs(&cluster, "web")?);
    ensure!(before.len() == 2, "{before:?}");

    fs::remove_file(&well)?;
    wait_until("db is unhealthy", SOON, async || {
        let said = swarm(&cluster, "service explain web").await.ok()?.ok().ok()?;
        said.contains("One more task of web waits for service db").then_some(())
    })
    .await?;
    let update = "service update --timeout 2s web -- /bin/sleep 86401";
    fails(&swarm(&cluster, update).await?, 124, "web: its update waits for service db: ")?;
    ensure!(
        pids(&programs(&cluster, "web")?) == before,
        "the waiting update changed the running tasks"
    );
    processes::signal(before[0], Signal::KILL)?;
    says(&cluster, "waits for service db: none of its tasks is running").await?;
    ensure!(
        pids(&programs(&cluster, "web")?) == before[1..],
        "the remaining task of web was changed"
    );

    fs::write(&well, "")?;
    wait_until("the update completes", SOON, async || {
        let said = swarm(&cluster, "service inspect web --format {{.UpdateStatus.State}}").await;
        (said.ok()?.ok().ok()?.trim() == "completed").then_some(())
    })
    .await?;
    cluster.converged(0, "web", SOON).await
}
