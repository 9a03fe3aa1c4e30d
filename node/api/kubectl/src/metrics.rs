//! `metrics.k8s.io`: the CPU and memory use of pods and nodes, measured when a client asks.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarm_model::clock::Clock as _;
use swarm_model::node::Reachability;
use swarm_native::TopEntry;
use swarm_node::clock::SystemClock;

use crate::call::Call;
use crate::filter::Filter;
use crate::node::parse;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::snapshot::Snapshot;
use crate::{pods, show};

pub(crate) const VERSION: &str = "metrics.k8s.io/v1beta1";
/// The time over which the native API measures the CPU use.
const WINDOW: &str = "500ms";

/// Answers with the metrics of the pods or nodes that `target` refers to.
///
/// # Errors
/// When `target` names one object and that object has no metrics, or when the native API refuses a request.
pub(crate) async fn answer(call: &Call, target: &Target) -> Result<Reply, Error> {
    let (filter, kind) = (Filter::of(call, target)?, target.resource.kind);
    let top: Vec<TopEntry> = parse(&call.node.get("/v1/top").await?)?;
    let snapshot = Snapshot::read(&call.node).await?;
    let (tasks, now) = (pods::tasks(&snapshot), SystemClock.now().to_string());
    let by_task: BTreeMap<_, _> = top.iter().map(|it| (it.task, it)).collect();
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
            metrics["containers"] =
                json!([{"name": containers(object), "usage": usage(&[entry])?}]);
            return Some(metrics);
        }
        let node = &snapshot.nodes.iter().find(|it| it.node.id.to_string() == text("uid"))?.node;
        let entries: Vec<_> = top.iter().filter(|it| it.node_id == node.id).collect();
        metrics["usage"] =
            usage(&entries).filter(|_| node.status.reachability == Reachability::Ready)?;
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
    let warning = (kind == "Node").then(|| "only the tasks of each node are counted".to_owned());
    Ok(reply::warned(reply::ok(&answer), warning.as_slice()))
}

/// One name for all containers of a pod, like `web+proxy`, because the containers are measured together.
fn containers(pod: &Value) -> String {
    let list = |name: &str| pod["spec"][name].as_array().into_iter().flatten();
    let sidecars = list("initContainers").filter(|it| it["restartPolicy"] == "Always");
    let names = list("containers").chain(sidecars).filter_map(|it| it["name"].as_str());
    names.collect::<Vec<_>>().join("+")
}

/// The total usage of the tasks' processes; `None` if there are tasks, but none of them could be measured.
fn usage(entries: &[&TopEntry]) -> Option<Value> {
    let is_unknown = |it: &&TopEntry| it.error.is_some() && it.processes.is_empty();
    if !entries.is_empty() && entries.iter().all(is_unknown) {
        return None;
    }
    let processes = || entries.iter().flat_map(|it| &it.processes);
    let cpu: u64 = processes().map(|it| it.cpu_milli).sum();
    let memory: u64 = processes().map(|it| it.memory).sum();
    Some(json!({"cpu": format!("{cpu}m"), "memory": format!("{}Ki", memory >> 10)}))
}
