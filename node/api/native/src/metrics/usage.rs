//! `/v1/usage`: the newest sample of each node and task.

use std::collections::BTreeMap;

use futures::future::join_all;
use swarm_gate::remote::metrics::{Answer, Question, TaskUse};
use swarm_metrics::{Gauges, Space};
use swarm_model::encoding::Format;
use swarm_model::id::{NodeId, TaskId};
use swarm_model::ordering::OrderBy as _;
use swarm_model::view::View;

use super::survey;
use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::state::Api;
use crate::types::{ContainerUsage, NodeUsage, TaskUsage, UsageReport};

/// What the nodes and the running tasks used during the last 10 seconds.
#[cfg_attr(test, utoipa::path(get, path = "/v1/usage", tag = "metrics",
    responses((status = 200, description = "also if nodes are missing", body = UsageReport))))]
pub(crate) async fn usage(api: &Call) -> Result<UsageReport, ApiError> {
    let (view, mut nodes, mut tasks) = (api.backend.view(), Vec::new(), Vec::new());
    let take = |node, answer| {
        if let Answer::Sample(sample) = answer {
            nodes.extend(sample.machine.map(|it| of_node(node, it)));
            tasks.extend(
                sample.tasks.keys().filter_map(|task| of_task(&view, node, *task, &sample.tasks)),
            );
        }
    };
    let all = view.nodes.keys().copied().collect();
    let missing = survey::ask(api, &view, all, &Question::Sample, take).await;
    let older: Vec<_> = missing.iter().map(|it| of_older_node(api, &view, it.node)).collect();
    tasks.extend(join_all(older).await.concat());
    nodes.order_by_key(|it| it.node);
    tasks.order_by_key(|it| it.task);
    Ok(UsageReport { nodes, tasks, missing })
}

fn of_node(node: NodeId, it: Gauges) -> NodeUsage {
    NodeUsage {
        node,
        cpu_milli: it.cpu_milli,
        cpu_total_milli: it.cores.map(|cores| cores.saturating_mul(1000)),
        memory: it.memory.map(Space::used),
        memory_total: it.memory.map(|space| space.total),
        disk: it.disk.map(Space::used),
        disk_total: it.disk.map(|space| space.total),
        celsius: it.celsius,
    }
}

fn of_task(
    view: &View,
    node: NodeId,
    task: TaskId,
    all: &BTreeMap<TaskId, TaskUse>,
) -> Option<TaskUsage> {
    let known = view.tasks.get(&task).filter(|it| it.node == Some(node) && it.holds_node())?;
    let running =
        Vec::from_iter(task.relatives().zip(&known.status.containers).filter(|it| it.1.runs()));
    let containers = running.iter().filter_map(|(id, status)| {
        let TaskUse { cpu_milli, memory } =
            *all.get(if running.len() == 1 { &task } else { id })?;
        Some(ContainerUsage { name: status.name.clone(), cpu_milli, memory })
    });
    let TaskUse { cpu_milli, memory } = *all.get(&task)?;
    Some(TaskUsage {
        task,
        service: known.service,
        node,
        cpu_milli,
        memory,
        containers: containers.collect(),
    })
}

/// A node before version 0.9.0 takes no samples, but lists its processes.
async fn of_older_node(api: &Api, view: &View, node: NodeId) -> Vec<TaskUsage> {
    let is_older = view.nodes.get(&node).is_some_and(|it| it.description.predates(Format::Tenth));
    if !is_older || !api.backend.heard().contains(&node) {
        return Vec::new();
    }
    let running = view.tasks_on(node).filter(|it| it.status.runs()).map(|it| it.id).collect();
    let all = api.backend.top(node, running).await.unwrap_or_default();
    let sums = all.iter().filter(|it| !it.processes.is_empty()).filter_map(|top| {
        let cpu_milli = top.processes.iter().map(|it| it.cpu_milli).sum();
        let memory = top.processes.iter().map(|it| it.process.memory).sum();
        of_task(view, node, top.task, &[(top.task, TaskUse { cpu_milli, memory })].into())
    });
    sums.collect()
}
