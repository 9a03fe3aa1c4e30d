//! Daemons that are killed together or stopped one after the other, and start again.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use swarm_chaos::invariants::programs;
use swarm_chaos::real::{Cluster, spec, wait_until};
use swarm_model::id::TaskId;
use swarm_native::types::Written;
use tokio::time::Instant;

use crate::support::{LONG, Run, SOON};

#[test]
async fn all_daemons_killed_and_restarted_lose_no_write_and_no_task() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let web = spec::service("web", 6, &spec::STAYS)?;
    cluster.client(1).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(1, "web", SOON).await?;
    let before = sorted(programs(&cluster, "web")?);
    let run = Run::start(&cluster);
    run.goes_on(20).await?;
    for number in 0..3 {
        cluster.node(number).kill()?;
    }
    // The starts are staggered, so the first daemon has to wait for a majority.
    for number in [2, 0, 1] {
        cluster.node(number).restart()?;
    }
    for number in 0..3 {
        cluster.node(number).serving().await?;
    }
    run.goes_on(20).await?;
    run.verify(&cluster, &["web"]).await?;
    assert_eq!(sorted(programs(&cluster, "web")?), before, "processes were replaced");
    Ok(())
}

/// Time limit for a daemon to stop. Stopping takes up to 0.2 s on an idle machine. A daemon that wrongly waited
/// for responses from stopped nodes would take 5 s and exceed this limit.
const STOPS_WITHIN: Duration = Duration::from_secs(4);

#[test]
async fn daemons_restarted_one_by_one_under_writing_clients_keep_their_tasks() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let web = spec::service("web", 6, &spec::STAYS)?;
    cluster.client(1).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(1, "web", SOON).await?;
    let before = task_ids(&cluster).await?;
    let run = Run::start(&cluster);
    for number in 0..3 {
        run.goes_on(20).await?;
        let began = Instant::now();
        cluster.node(number).stop().await?;
        let took = began.elapsed();
        cluster.node(number).restart()?;
        ensure!(took < STOPS_WITHIN, "node {number} stopped after {took:?}");
        cluster.node(number).serving().await?;
        cluster.settled().await?;
    }
    run.verify(&cluster, &["web"]).await?;
    assert_eq!(task_ids(&cluster).await?, before, "a task was replaced");
    Ok(())
}

/// Longer than the time after which a node is considered lost.
const SLOW_START: Duration = Duration::from_secs(5);

#[test]
async fn a_daemon_that_restarts_slowly_keeps_its_tasks() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let web = spec::service("web", 6, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", SOON).await?;
    let before = task_ids(&cluster).await?;
    let leader = cluster.leader().await?;
    // Two nodes are stopped in turn, the leader first. The next leader must know that the previous leader was
    // stopped rather than lost.
    for number in [leader, (leader + 1) % 3] {
        cluster.node(number).stop().await?;
        let off = Instant::now();
        wait_until("the daemon is off for a while", LONG, async || {
            (off.elapsed() > SLOW_START).then_some(())
        })
        .await?;
        cluster.node(number).restart()?;
        cluster.node(number).serving().await?;
        cluster.settled().await?;
    }
    assert_eq!(task_ids(&cluster).await?, before, "a task was replaced");
    Ok(())
}

async fn task_ids(cluster: &Cluster) -> Result<BTreeSet<TaskId>> {
    let tasks = cluster.wanted_tasks(1, "web").await?;
    Ok(tasks.into_iter().map(|entry| entry.task.id).collect())
}

fn sorted(programs: Vec<swarm_chaos::invariants::Program>) -> Vec<(usize, i32)> {
    let mut all: Vec<_> = programs.into_iter().map(|it| (it.node, it.pid)).collect();
    all.sort_unstable();
    all
}
