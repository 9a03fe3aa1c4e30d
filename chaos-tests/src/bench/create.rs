//! Measures the time from `service create` until all replicas run. The baseline is fork and exec of the same
//! number of processes.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_native::types::{ServiceEntry, Written};
use tokio::time::{Instant, sleep};

use super::report::{Report, Row};
use super::samples::Samples;
use crate::real::{Cluster, Stopwatch, spec, wait_until};

/// The numbers of replicas to measure, each with the target time until all replicas run. Ten replicas have no
/// target.
const POINTS: [(u32, Option<Duration>); 3] =
    [(1, Some(Duration::from_millis(50))), (10, None), (100, Some(Duration::from_secs(2)))];
const PATIENCE: Duration = Duration::from_secs(60);

/// Measures each number of replicas `runs` times, and adds a row with each median to `report`.
pub(super) async fn run(runs: usize, report: &mut Report) -> Result<()> {
    let cluster = Cluster::start(3, 0).await?;
    for (replicas, target) in POINTS {
        let (mut raw, mut created) = (Samples::new(), Samples::new());
        for run in 0..runs {
            raw.push(bare(replicas)?);
            let name = format!("bench-{replicas}-{run}");
            created.push(once(&cluster, run % cluster.len(), &name, replicas).await?);
        }
        let limit = ("fork+exec", raw.median());
        let what = format!("create → Running, {replicas} process replicas");
        let mut row = Row::span(&what, created.median(), limit, target.unwrap_or(PATIENCE));
        if target.is_none() {
            (row.target, row.met) = (String::new(), None);
        }
        report.add(row);
    }
    Ok(())
}

/// Creates a service through one node, waits until that node reports all replicas as running, and removes the
/// service.
pub(super) async fn once(
    cluster: &Cluster,
    number: usize,
    name: &str,
    replicas: u32,
) -> Result<Duration> {
    of(cluster, number, &spec::service(name, replicas, &spec::STAYS)?).await
}

/// The same as [`once`] for any replicated service.
pub(super) async fn of(cluster: &Cluster, number: usize, spec: &ServiceSpec) -> Result<Duration> {
    let ServiceMode::Replicated { replicas } = spec.mode else {
        bail!("{} is not a replicated service", spec.name)
    };
    let (mut client, name) = (cluster.client(number), &spec.name);
    let target = format!("/v1/services/{name}?stale=true");
    // Polling also takes CPU time, so it is done less often for many replicas.
    let pause = Duration::from_millis(if replicas > 10 { 10 } else { 1 });
    let watch = Stopwatch::start();
    client.post::<Written>("/v1/services/create", spec).await?;
    let end = Instant::now() + PATIENCE;
    // Errors are ignored, because the node's copy of the state may not have the service yet.
    while client.get::<ServiceEntry>(&target).await.ok().map(|it| it.service_status.running_tasks)
        != Some(replicas)
    {
        if Instant::now() > end {
            bail!("{name} did not come up");
        }
        sleep(pause).await;
    }
    let elapsed = watch.elapsed();
    client.delete(&format!("/v1/services/{name}")).await?;
    gone(cluster).await?;
    Ok(elapsed)
}

/// Waits until no task process is left on any node.
pub(super) async fn gone(cluster: &Cluster) -> Result<()> {
    wait_until("all processes of the service have ended", PATIENCE, async || {
        let left = cluster.nodes().iter().map(|node| node.task_processes().map(|it| it.len()));
        (left.sum::<Result<usize>>().ok()? == 0).then_some(())
    })
    .await
}

/// Measures the time to start `count` processes directly, without a cluster.
fn bare(count: u32) -> Result<Duration> {
    let [program, argument] = spec::STAYS;
    let watch = Stopwatch::start();
    let start = || Command::new(program).arg(argument).stdin(Stdio::null()).spawn();
    let started: Vec<_> = (0..count).map(|_| start()).collect();
    let elapsed = watch.elapsed();
    for child in started {
        let mut child: Child = child.context("fork+exec")?;
        child.kill()?;
        child.wait()?;
    }
    Ok(elapsed)
}
