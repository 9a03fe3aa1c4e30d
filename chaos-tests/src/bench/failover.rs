//! The time from the loss of the leader's daemon or machine until a write is accepted again.

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::select_all;
use swarm_native::types::Written;

use super::report::{Report, Row};
use super::samples::Samples;
use crate::real::{Cluster, Stopwatch, spec};

const KILLS: usize = 20;
const MEDIAN_TARGET: Duration = Duration::from_millis(400);
const P99_TARGET: Duration = Duration::from_millis(1500);
/// Long enough that no writer gives up during a measurement.
const PATIENCE: Duration = Duration::from_secs(30);

/// What the cluster loses.
#[derive(Clone, Copy)]
enum Loss {
    /// The kernel tells the peers that the port is closed.
    Daemon,
    /// Nothing answers. A frozen daemon is as silent.
    Machine,
}

/// Adds the median and the 99th percentile of the outages to `report`.
pub(super) async fn run(runs: usize, report: &mut Report) -> Result<()> {
    measure(Loss::Daemon, runs, report).await?;
    measure(Loss::Machine, runs, report).await
}

async fn measure(loss: Loss, runs: usize, report: &mut Report) -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let (mut healthy, mut outages) = (Samples::new(), Samples::new());
    for kill in 0..runs.max(KILLS) {
        let leader = cluster.leader().await?;
        healthy.push(first_write(&cluster, leader, &format!("before-{kill}")).await?);
        match loss {
            Loss::Daemon => cluster.node(leader).kill()?,
            Loss::Machine => cluster.node(leader).freeze()?,
        }
        let outage = first_write(&cluster, leader, &format!("after-{kill}")).await?;
        report.note(&format!("kill {kill}: {} ms", outage.as_millis()));
        outages.push(outage);
        cluster.node(leader).kill()?;
        cluster.node(leader).restart()?;
        cluster.node(leader).serving().await?;
        cluster.settled().await?;
    }
    let limit = ("healthy write", healthy.median());
    let (what, median) = match loss {
        Loss::Daemon => ("daemon killed", MEDIAN_TARGET),
        Loss::Machine => ("machine lost", P99_TARGET),
    };
    let what = format!("leader's {what} → next accepted write, {} times", outages.len());
    report.add(Row::span(&format!("{what}: median"), outages.median(), limit, median));
    report.add(Row::span(&format!("{what}: p99"), outages.percentile(99), limit, P99_TARGET));
    Ok(())
}

/// Starts one writer at each node except `without`, and returns the time until the first write is acknowledged.
async fn first_write(cluster: &Cluster, without: usize, name: &str) -> Result<Duration> {
    let watch = Stopwatch::start();
    let others = (0..cluster.len()).filter(|number| *number != without);
    let writers = others.map(|number| Box::pin(write(cluster, number, format!("{name}-{number}"))));
    let (first, _number, _rest) = select_all(writers).await;
    first.map(|()| watch.elapsed())
}

async fn write(cluster: &Cluster, number: usize, name: String) -> Result<()> {
    let mut client = cluster.client(number).with_patience(PATIENCE);
    let spec = spec::config(&name, &[7; 256])?;
    let watch = Stopwatch::start();
    loop {
        match client.post::<Written>("/v1/configs/create", &spec).await {
            Ok(_written) => return Ok(()),
            Err(error) if watch.elapsed() > PATIENCE => return Err(error).context("no failover"),
            Err(_retried) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}
