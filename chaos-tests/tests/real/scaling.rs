//! Autoscaling with real daemons, and programs whose CPU use the test controls.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, spec, wait_until};
use swarm_model::autoscale::Autoscale;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::units::MilliCpu;
use swarm_native::types::{ServiceEntry, Written};

use crate::support::{LONG, SOON, fails};

/// A service with up to three tasks. While `file` exists, each task uses CPU by starting many short processes.
fn worker(file: &Path) -> Result<ServiceSpec> {
    let work = "j=0; while [ $j -lt 50000 ]; do j=$((j+1)); done";
    let script = format!("while sleep 0.1; do test -e {} && sh -c '{work}'; done", file.display());
    let mut spec = spec::service("worker", 1, &["/bin/sh", "-c", &script])?;
    spec.task_template.resources.reservations.cpu = MilliCpu(100);
    spec.autoscale =
        Some(Autoscale { min: 1, max: 3, cpu_percent: 60, window_ms: 4000, rules: None });
    Ok(spec)
}

/// Waits until the service has `count` tasks and all of them run.
async fn until_tasks(cluster: &Cluster, count: u32) -> Result<ServiceEntry> {
    let mut client = cluster.client(0);
    let mode = ServiceMode::Replicated { replicas: count };
    wait_until(&format!("{count} tasks"), LONG, async || {
        let entry: ServiceEntry = client.get("/v1/services/worker").await.ok()?;
        let running = entry.service_status.running_tasks;
        (entry.service.spec.mode == mode && running == count).then_some(entry)
    })
    .await
}

#[test]
async fn load_adds_tasks_and_its_end_removes_them() -> Result<()> {
    let cluster = Cluster::start(2, 1).await?;
    let file = cluster.scratch().join("work");
    cluster.client(0).post::<Written>("/v1/services/create", &worker(&file)?).await?;
    cluster.converged(0, "worker", SOON).await?;
    fs::write(&file, "")?;
    let busy = until_tasks(&cluster, 3).await?;
    let reason = busy.service.scaling.context("the service was not scaled")?.reason;
    ensure!(reason.contains("the target is 60%"), "the reason is {reason}");
    let dir = cluster.nodes()[1].dir.clone();
    let run = async |line: &str| {
        let words: Vec<_> = line.split(' ').collect();
        Swarm::at(&dir, &words).run().await
    };
    fails(&run("service scale worker=5").await?, 2, "between 1 and 3 tasks")?;
    let explained = run("service explain worker").await?.ok()?;
    ensure!(explained.starts_with("scaling of worker: 3 tasks (1 to 3, "), "{explained}");
    fs::remove_file(&file)?;
    until_tasks(&cluster, 1).await?;
    let events = run("events --since 10m --until 0s --filter type=service --format json").await?;
    let events = events.ok()?;
    for told in ["the target is 60%", "no more than 1 needed in 4 s"] {
        ensure!(events.contains(told), "no event says {told}: {events}");
    }
    Ok(())
}
