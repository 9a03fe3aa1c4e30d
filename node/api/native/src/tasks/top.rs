//! `/v1/top`, `/v1/services/{ref}/top`, `/v1/tasks/{ref}/top`: resource usage of the processes of running tasks.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use swarm_control::node_names::NodeNames;
use swarm_control::task_name;
use swarm_gate::remote::top::{Busy, TASKS_MAX, TaskTop};
use swarm_model::id::{NodeId, TaskId};
use swarm_model::ordering::{IntoMap as _, OrderBy as _};
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;

use super::session;
use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::serving::filters::Filters;
use crate::serving::resolve;
use crate::state::Api;
use crate::tasks;

/// The processes of one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct TopEntry {
    /// The task.
    #[serde(rename = "ID")]
    #[cfg_attr(test, schema(value_type = String))]
    pub task: TaskId,
    /// The task's name, like `web.1`.
    pub name: String,
    /// Its node's name.
    pub node: String,
    /// Its node's id.
    #[serde(rename = "NodeID")]
    #[cfg_attr(test, schema(value_type = String))]
    pub node_id: NodeId,
    /// Why the task's processes are unknown or incomplete.
    #[serde(default)]
    pub error: Option<String>,
    /// The task's processes, sorted by process id.
    pub processes: Vec<TopProcess>,
}

/// One process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct TopProcess {
    /// The process id on the task's node.
    #[serde(rename = "PID")]
    pub pid: u32,
    /// The process id of its parent.
    #[serde(rename = "ParentPID")]
    pub parent: u32,
    /// The user that runs the process.
    pub user: String,
    /// CPU use over the last half second, in thousandths of one CPU.
    #[serde(rename = "CPUMilli")]
    pub cpu_milli: u64,
    /// CPU time since its start, in milliseconds.
    #[serde(rename = "CPUTimeMs")]
    pub cpu_time_ms: u64,
    /// Resident memory, in bytes.
    pub memory: u64,
    /// Time since its start, in milliseconds.
    pub age_ms: u64,
    /// Its command line.
    pub command: String,
}

impl From<Busy> for TopProcess {
    fn from(Busy { process, cpu_milli }: Busy) -> Self {
        Self {
            pid: process.pid,
            parent: process.parent,
            user: process.user,
            cpu_milli,
            cpu_time_ms: process.cpu_us / 1000,
            memory: process.memory,
            age_ms: process.age_ms,
            command: process.command,
        }
    }
}

/// Shows the processes of all running tasks.
#[cfg_attr(test, utoipa::path(get, path = "/v1/top", tag = "tasks",
    params(("filters" = Option<String>, Query, description = "keys: node, service"),
        ("processes" = Option<bool>, Query, description = "false lists only the tasks"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "sorted by service and slot; an incomplete entry has the field Error",
            body = [TopEntry]))))]
pub(crate) async fn of_all(
    api: &Call,
    filters: Option<&str>,
    with_processes: bool,
) -> Result<Vec<TopEntry>, ApiError> {
    let read = api.read().await?;
    let filters = Filters::parse(filters, &["node", "service"])?;
    let (view, this) = (&read.view, api.backend.node_id());
    let services = read.found(tasks::services(view, &filters))?;
    let mut nodes = BTreeSet::new();
    for reference in filters.values("node") {
        nodes.extend(read.found(resolve::nodes(view, reference, this))?);
    }
    let wanted = |task: &&Task| {
        (services.is_empty() || services.contains(&task.service))
            && (nodes.is_empty() || task.node.is_some_and(|node| nodes.contains(&node)))
    };
    let running = running(view.tasks.values().map(AsRef::as_ref).filter(wanted));
    entries(api, with_processes, &read.view, running).await
}

/// Shows the processes of the running tasks of a service.
#[cfg_attr(test, utoipa::path(get, path = "/v1/services/{ref}/top", tag = "tasks",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("processes" = Option<bool>, Query, description = "false lists only the tasks"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "sorted by slot; an incomplete entry has the field Error",
            body = [TopEntry]))))]
pub(crate) async fn of_service(
    api: &Call,
    reference: &str,
    with_processes: bool,
) -> Result<Vec<TopEntry>, ApiError> {
    let read = api.read().await?;
    let service = read.found(resolve::service(&read.view, reference))?;
    let running = running(read.view.tasks_of(service.id).map(AsRef::as_ref));
    entries(api, with_processes, &read.view, running).await
}

/// Shows the processes of one running task.
#[cfg_attr(test, utoipa::path(get, path = "/v1/tasks/{ref}/top", tag = "tasks",
    params(("ref" = String, Path,
            description = "id, unique prefix of the id, or name like web.1"),
        ("processes" = Option<bool>, Query, description = "false lists only the tasks"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "a single entry", body = [TopEntry]))))]
pub(crate) async fn of_task(
    api: &Call,
    reference: &str,
    with_processes: bool,
) -> Result<Vec<TopEntry>, ApiError> {
    let read = api.read().await?;
    let task = read.found(resolve::task(&read.view, reference))?;
    let task = session::running(api, &read.view, task)?;
    entries(api, with_processes, &read.view, vec![task]).await
}

fn running<'a>(tasks: impl Iterator<Item = &'a Task>) -> Vec<&'a Task> {
    tasks.filter(|task| task.status.state == ObservedState::Running).collect()
}

/// The processes of `tasks`, sorted by service and slot. Their nodes are queried concurrently.
async fn entries(
    api: &Api,
    with_processes: bool,
    view: &View,
    tasks: Vec<&Task>,
) -> Result<Vec<TopEntry>, ApiError> {
    if tasks.len() > TASKS_MAX {
        let many = format!(
            "there are {} tasks, but at most {TASKS_MAX} can be shown at once",
            tasks.len()
        );
        return Err(ApiError::invalid(format!("{many}: ask for one service")));
    }
    let mut by_node: BTreeMap<NodeId, Vec<&Task>> = BTreeMap::new();
    for task in tasks {
        if let Some(node) = task.node {
            by_node.entry(node).or_default().push(task);
        }
    }

    let node_names = NodeNames::of(view);
    let asked = by_node
        .into_iter()
        .map(|(node, tasks)| of_node(api, view, &node_names, node, tasks, with_processes));
    let mut all = join_all(asked).await.concat();
    all.order_by_key(|entry| place_of(view, entry));
    Ok(all)
}

/// The position of an entry in the list: by service, then by slot.
fn place_of(view: &View, entry: &TopEntry) -> (String, Option<Slot>, TaskId) {
    let service = entry.name.rsplit_once('.').map_or(&*entry.name, |(service, _)| service);
    (service.to_owned(), view.tasks.get(&entry.task).map(|task| task.slot), entry.task)
}

/// Asks `node` for the processes of `tasks`. If that fails, each entry has the error.
async fn of_node(
    api: &Api,
    view: &View,
    node_names: &NodeNames<'_>,
    node: NodeId,
    tasks: Vec<&Task>,
    with_processes: bool,
) -> Vec<TopEntry> {
    let at = node_names.get(node).to_string();
    let ids = tasks.iter().map(|task| task.id).collect();
    let answer = if with_processes { api.backend.top(node, ids).await } else { Ok(Vec::new()) };
    let (told, lost) = match answer {
        Ok(told) => (told, "its node has no such task".to_owned()),
        Err(error) => (Vec::new(), error.to_string()),
    };
    let mut told = told.into_iter().map(|top| (top.task, top)).into_map();
    let entry = |task: &Task| {
        let (processes, error) = match told.remove(&task.id) {
            Some(TaskTop { processes, error, .. }) => (processes, error),
            None => (Vec::new(), with_processes.then(|| lost.clone())),
        };
        TopEntry {
            task: task.id,
            name: task_name(view, task),
            node: at.clone(),
            node_id: node,
            error,
            processes: processes.into_iter().map(TopProcess::from).collect(),
        }
    };
    tasks.into_iter().map(entry).collect()
}
