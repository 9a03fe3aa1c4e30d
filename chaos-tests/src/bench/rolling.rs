//! The time of a rolling update, compared with the total time of its batches. A batch is a group of tasks that are
//! replaced together. The time of a batch is the time that its tasks need to start, plus the time for which the
//! update monitors them.

use std::time::Duration;

use anyhow::{Result, ensure};
use swarm_model::service::ServiceSpec;
use swarm_model::update::UpdatePolicy;
use swarm_native::types::{ServiceEntry, Written};

use super::create;
use super::report::{Report, Row};
use super::samples::Samples;
use crate::real::{Cluster, Stopwatch, spec, wait_until};

const REPLICAS: u32 = 100;
const PARALLELISM: u32 = 10;
const MONITOR: Duration = Duration::from_secs(1);
/// Maximum ratio of the update's time to the total time of its batches.
const MOST: u32 = 2;
const PATIENCE: Duration = Duration::from_secs(120);

/// Measures `runs` updates, and adds the result to `report` as one row.
pub(super) async fn run(runs: usize, report: &mut Report) -> Result<()> {
    let cluster = Cluster::start(3, 0).await?;
    let (mut starts, mut updates) = (Samples::new(), Samples::new());
    for run in 0..runs {
        starts.push(create::once(&cluster, 0, &format!("batch-{run}"), PARALLELISM).await?);
        updates.push(update(&cluster, &format!("rolling-{run}")).await?);
    }
    let batches = (starts.median() + MONITOR) * (REPLICAS / PARALLELISM);
    let what = format!("rolling update, {REPLICAS} process replicas, {PARALLELISM} at a time");
    let limit = ("its batches", batches);
    report.add(Row::span(&what, updates.median(), limit, batches * MOST));
    Ok(())
}

async fn update(cluster: &Cluster, name: &str) -> Result<Duration> {
    let mut spec = spec::service(name, REPLICAS, &spec::STAYS)?;
    spec.update = UpdatePolicy {
        parallelism: PARALLELISM,
        monitor_ms: u64::try_from(MONITOR.as_millis())?,
        ..UpdatePolicy::default()
    };
    of(cluster, spec).await
}

/// Creates a service, replaces all its tasks according to its update policy, and removes it. Returns the time of
/// the update.
pub(super) async fn of(cluster: &Cluster, mut spec: ServiceSpec) -> Result<Duration> {
    let (mut client, name) = (cluster.client(0), spec.name.to_string());
    let target = format!("/v1/services/{name}?stale=true");
    client.post::<Written>("/v1/services/create", &spec).await?;
    cluster.converged(0, &name, PATIENCE).await?;
    spec.task_template.force_update += 1;
    let watch = Stopwatch::start();
    client.post::<Written>(&format!("/v1/services/{name}/update"), &spec).await?;
    let mut state = String::new();
    wait_until("the update is complete", PATIENCE, async || {
        let entry: ServiceEntry = client.get(&target).await.ok()?;
        state = entry.update_status?.state;
        (state != "updating").then_some(())
    })
    .await?;
    let elapsed = watch.elapsed();
    ensure!(state == "completed", "{name}: {state}");
    client.delete(&format!("/v1/services/{name}")).await?;
    create::gone(cluster).await?;
    Ok(elapsed)
}
