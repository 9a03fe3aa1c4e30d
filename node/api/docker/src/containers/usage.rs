//! `top` and `stats`: the processes of a container, and their total resource usage.

use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use serde_json::{Value, json};
use swarm_model::clock::Clock as _;
use swarm_model::units::Timestamp;
use swarm_native::TopProcess;
use swarm_native::types::ContainerEntry;
use swarm_net::clock::SystemClock;

use super::{find, running};
use crate::call::Call;
use crate::error::Error;
use crate::node::Node;
use crate::reply::{self, Reply};

/// The window over which the node measures CPU usage.
const WINDOW_MS: u64 = 500;
/// Nanoseconds in a millisecond.
const NANOS: u64 = 1_000_000;

async fn processes(node: &Node, entry: &ContainerEntry) -> Result<Vec<TopProcess>, Error> {
    let found = node.ask().task_top(&running(entry)?.to_string(), true).await?;
    Ok(found.into_iter().flat_map(|task| task.processes).collect())
}

/// Lists the processes of a container.
pub(crate) async fn top(call: &Call, container: &str) -> Result<Reply, Error> {
    if call.query.text("ps_args").is_some_and(|arguments| arguments != "-ef") {
        return Err(Error::unsupported("top with options of ps", ": leave them out"));
    }
    let clock = |millis: u64| {
        format!("{:02}:{:02}:{:02}", millis / 3_600_000, millis / 60_000 % 60, millis / 1000 % 60)
    };
    let row = |it: TopProcess| {
        let [pid, parent, percent] =
            [it.pid.into(), it.parent.into(), it.cpu_milli / 10].map(|it: u64| it.to_string());
        [it.user, pid, parent, percent, clock(it.age_ms), clock(it.cpu_time_ms), it.command]
    };
    let rows = processes(&call.node, &find(&call.node, container).await?).await?;
    let rows: Vec<_> = rows.into_iter().map(row).collect();
    reply::ok(
        &json!({ "Titles": ["UID", "PID", "PPID", "C", "ELAPSED", "TIME", "CMD"], "Processes": rows }),
    )
}

/// One sample of `stats`. Clients compute CPU usage from two samples: they divide the increase in the container's
/// CPU time by the increase in the machine's CPU time.
pub(super) fn sample(
    entry: &ContainerEntry,
    processes: &[TopProcess],
    (cpus, memory): (u64, u64),
    now: Timestamp,
) -> Value {
    let sum = |part: fn(&TopProcess) -> u64| processes.iter().map(part).sum::<u64>();
    let recent = sum(|it| it.cpu_milli) * WINDOW_MS * NANOS / 1000;
    let total = (sum(|it| it.cpu_time_ms) * NANOS).max(recent);
    let age = now.as_millis().saturating_sub(entry.created_at.as_millis());
    let cpu = |total: u64, millis: u64| {
        json!({
            "cpu_usage": { "total_usage": total },
            "system_cpu_usage": millis.saturating_mul(cpus * NANOS),
            "online_cpus": cpus,
        })
    };
    let limits = entry.task_template.resources.limits;
    json!({
        "id": entry.id,
        "name": format!("/{}", entry.name),
        "read": now,
        "preread": Timestamp::from_millis(now.as_millis().saturating_sub(WINDOW_MS)),
        "cpu_stats": cpu(total, age + WINDOW_MS),
        "precpu_stats": cpu(total - recent, age),
        "memory_stats": {
            "usage": sum(|it| it.memory),
            "limit": limits.memory.map_or(memory, |it| it.0),
            "stats": {},
        },
        "pids_stats": { "current": processes.len() },
        "blkio_stats": {},
        "networks": {},
    })
}

async fn measure(node: &Node, id: &str, machine: (u64, u64)) -> Result<Bytes, Error> {
    let mut entry = find(node, id).await?;
    let view = node.reading().await.view().clone();
    let service = view.services.get(&entry.service);
    if let Some(record) = service.and_then(|it| view.namespaces.get(&it.spec.namespace)) {
        let resources = &mut entry.task_template.resources;
        resources.limits = resources.limits_or(record.limits());
    }
    // A container that does not run uses nothing.
    let processes = match processes(node, &entry).await {
        Err(error) if error.status == http::StatusCode::CONFLICT => Vec::new(),
        other => other?,
    };
    Ok(format!("{}\n", sample(&entry, &processes, machine, SystemClock.now())).into())
}

/// Sends one sample, or one per second until the container is removed.
pub(crate) async fn stats(call: &Call, container: &str) -> Result<Reply, Error> {
    let (node, id) = (call.node.clone(), find(&call.node, container).await?.id);
    let here = node.ask().node("self").await?;
    let resources = here.node.description.resources;
    let machine = (resources.cpu.0.div_ceil(1000), resources.memory.0);
    if call.query.text("stream").is_some() && !call.query.flag("stream") {
        let sample = measure(&node, &id, machine).await?;
        return Ok(reply::with_body(http::StatusCode::OK, "application/json", sample));
    }
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let samples = stream::unfold((node, id, ticks), move |(node, id, mut ticks)| async move {
        ticks.tick().await;
        let sample = Box::pin(measure(&node, &id, machine)).await.ok()?;
        Some((Ok(sample), (node, id, ticks)))
    });
    Ok(reply::stream("application/json", samples))
}
