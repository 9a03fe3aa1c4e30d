//! `metrics.k8s.io`: the CPU and memory use of pods and nodes, from the nodes' newest samples.

use serde_json::{Value, json};
use swarm_model::clock::Clock as _;
use swarm_model::id::NodeId;
use swarm_model::node::Reachability;
use swarm_model::ordering::IntoMap as _;
use swarm_native::types::UsageReport;
use swarm_net::clock::SystemClock;

use crate::call::Call;
use crate::filter::Filter;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::snapshot::Snapshot;
use crate::{pods, show};

pub(crate) const VERSION: &str = "metrics.k8s.io/v1beta1";
/// The time over which the native API measures the CPU use.
const WINDOW: &str = "10s";

/// Answers with the metrics of the pods or nodes that `target` refers to.
///
/// # Errors
/// When `target` names one object and that object has no metrics, or when the native API refuses a request.
pub(crate) async fn answer(call: &Call, target: &Target) -> Result<Reply, Error> {
    let (filter, kind) = (Filter::of(call, target)?, target.resource.kind());
    let used = call.node.ask().usage().await?;
    let snapshot = Snapshot::within(&call.node, &target.namespace).await?;
    let (tasks, now) = (pods::tasks(&snapshot), SystemClock.now().to_string());
    let by_task = used.tasks.iter().map(|it| (it.task, it)).into_map();
    let metrics = |object: &Value| {
        let text = |name: &str| object["metadata"][name].as_str().unwrap_or_default().to_owned();
        let mut metrics = json!({
            "kind": format!("{kind}Metrics"), "apiVersion": VERSION, "timestamp": now, "window": WINDOW,
            "metadata": {
                "name": text("name"), "namespace": text("namespace"), "labels": object["metadata"]["labels"],
                "creationTimestamp": now,
            },
        });
        if kind == "Pod" {
            let entry = by_task.get(tasks.get(&(text("namespace"), text("name")))?)?;
            let one = |name: &str, cpu, memory| json!({"name": name, "usage": usage(cpu, memory)});
            metrics["containers"] = match &entry.containers[..] {
                [] => json!([one(&containers(object), entry.cpu_milli, entry.memory)]),
                all => all.iter().map(|it| one(&it.name, it.cpu_milli, it.memory)).collect(),
            };
            return Some(metrics);
        }
        let node = &snapshot.nodes.iter().find(|it| it.node.id.to_string() == text("uid"))?.node;
        metrics["usage"] =
            of_node(&used, node.id).filter(|_| node.status.reachability == Reachability::Ready)?;
        Some(metrics)
    };
    let objects = show::objects(&snapshot, kind);
    let items: Vec<Value> =
        objects.iter().filter(|it| filter.allows(it)).filter_map(metrics).collect();
    let answer = match target.name.is_empty() {
        true => json!({
            "kind": format!("{kind}MetricsList"), "apiVersion": VERSION, "metadata": {}, "items": items,
        }),
        false => items.into_iter().next().ok_or_else(|| target.not_found())?,
    };
    Ok(reply::ok(&answer))
}

/// One name for all containers of a task that is measured only as a whole, like `web+proxy`.
fn containers(pod: &Value) -> String {
    let list = |name: &str| pod["spec"][name].as_array().into_iter().flatten();
    let sidecars = list("initContainers").filter(|it| it["restartPolicy"] == "Always");
    let names = list("containers").chain(sidecars).filter_map(|it| it["name"].as_str());
    names.collect::<Vec<_>>().join("+")
}

/// The use of a whole machine. If the node is older or the caller may not see that, the sum of the node's tasks.
fn of_node(used: &UsageReport, node: NodeId) -> Option<Value> {
    let machine = used.nodes.iter().find(|it| it.node == node);
    if let Some((cpu, memory)) = machine.and_then(|it| it.cpu_milli.zip(it.memory)) {
        return Some(usage(cpu, memory));
    }
    let tasks = || used.tasks.iter().filter(|it| it.node == node);
    let is_known = tasks().next().is_some() || used.missing.iter().all(|it| it.node != node);
    is_known.then(|| usage(tasks().map(|it| it.cpu_milli).sum(), tasks().map(|it| it.memory).sum()))
}

fn usage(cpu_milli: u64, memory: u64) -> Value {
    json!({"cpu": format!("{cpu_milli}m"), "memory": format!("{}Ki", memory >> 10)})
}
