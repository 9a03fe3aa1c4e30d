//! `/v1/tasks`: the tasks of services, including tasks that have ended.

pub(crate) mod exec;
pub(crate) mod files;
pub(crate) mod forward;
pub(crate) mod logs;
pub(crate) mod node_log_stream;
pub(crate) mod replace;
pub(crate) mod session;
pub(crate) mod task_removal;
pub(crate) mod terminal;
pub(crate) mod top;
pub(crate) mod upgrade;
mod websocket_chunks;

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_control::{Summaries, TaskSummary, task_name};
use swarm_model::address::Holder;
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::labels::Labelled as _;
use swarm_model::ordering::OrderBy as _;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::serving::consistency::Read;
use crate::serving::filters::{Filters, Words};
use crate::serving::resolve;
use crate::state::Api;
use crate::types::{Outlook, TaskEntry};

/// Filters of the list; `name` and `id` match prefixes. `service` and `node` take a name, an id, or a prefix of an
/// id. If `node` matches several nodes, all of them are selected.
const FILTERS: &[&str] = &["desired-state", "id", "label", "name", "node", "service"];

/// The result of a task as text; empty if the task has not ended, or if its result is unknown.
pub(super) fn end(task: &Task) -> String {
    if !task.status.error.is_empty() {
        return task.status.error.clone();
    }
    match task.status.exit.map(|exit| (exit.code, exit.signal)) {
        Some((Some(code), _)) => format!("exit code {code}"),
        Some((None, Some(signal))) => format!("ended by signal {signal}"),
        Some((None, None)) | None => String::new(),
    }
}

pub(super) fn entry(view: &View, summary: TaskSummary) -> TaskEntry {
    let networks = summary.task.template.runtime.program().networks.iter().map(|it| it.network);
    let addresses = view.addresses_of(Holder::Task(summary.task.id), networks);
    let addresses = addresses.map(|(_network, address)| address).collect();
    let (outlook, next_attempt_at) = match summary.outlook {
        swarm_control::Outlook::Open => (Outlook::Open, None),
        swarm_control::Outlook::Waits { until, .. } => (Outlook::Waits, Some(until)),
        swarm_control::Outlook::Done => (Outlook::Done, None),
        swarm_control::Outlook::GivenUp { .. } => (Outlook::GivenUp, None),
    };
    let place = summary.place.map(|place| (place.hostname, place.hostname_shared));
    let (node_hostname, node_hostname_shared) = place.unwrap_or_default();
    TaskEntry {
        task: summary.task,
        name: summary.name,
        service_name: summary.service_name,
        node_hostname,
        node_hostname_shared,
        outlook,
        note: summary.note,
        next_attempt_at,
        current: summary.current,
        rejected_everywhere: summary.rejected_everywhere,
        addresses,
    }
}

/// Parses a value of the `desired-state` filter.
fn desired(word: &str) -> Result<DesiredState, ApiError> {
    match word.to_ascii_lowercase().as_str() {
        "ready" => Ok(DesiredState::Ready),
        "running" => Ok(DesiredState::Running),
        "shutdown" => Ok(DesiredState::Shutdown),
        "remove" => Ok(DesiredState::Remove),
        _ => Err(ApiError::invalid(format!(
            "filter desired-state: \"{word}\" is not one of: ready, running, shutdown, remove"
        ))),
    }
}

/// The services that the filters refer to. A service that is being removed is found only by its complete id.
pub(super) fn services(view: &View, filters: &Filters) -> Result<BTreeSet<ServiceId>, ApiError> {
    let find = |reference: &String| {
        let known = reference.parse().ok().filter(|id| view.services.contains_key(id));
        known.map_or_else(|| resolve::service(view, reference).map(|service| service.id), Ok)
    };
    filters.values("service").iter().map(find).collect()
}

/// Lists tasks.
#[cfg_attr(test, utoipa::path(get, path = "/v1/tasks", tag = "tasks",
    params(("filters" = Option<String>, Query,
            description = "keys: desired-state, id, label, name, node, service"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the tasks, sorted by service and slot, newest first",
            body = [TaskEntry]))))]
pub(super) async fn list(api: &Call, filters: Option<&str>) -> Result<Vec<TaskEntry>, ApiError> {
    let read = api.read().await?;
    matching(api, &read, filters)
}

/// The tasks that match `filters`, in the order of the list.
pub(super) fn matching(
    api: &Api,
    read: &Read,
    filters: Option<&str>,
) -> Result<Vec<TaskEntry>, ApiError> {
    let filters = Filters::parse(filters, FILTERS)?;
    let view = &read.view;
    let this = api.backend.node_id();
    let states: Words<DesiredState> = filters
        .values("desired-state")
        .iter()
        .map(|word| desired(word))
        .collect::<Result<_, _>>()?;
    let mut nodes = Vec::new();
    for reference in filters.values("node") {
        nodes.extend(resolve::nodes(view, reference, this)?.into_iter().map(Some));
    }
    let nodes: Words<Option<NodeId>> = nodes.into_iter().collect();
    let services = read.found(services(view, &filters))?;
    let candidates: Vec<&Arc<Task>> = if services.is_empty() {
        view.tasks.values().collect()
    } else {
        services.iter().flat_map(|id| view.tasks_of(*id)).collect()
    };
    let wanted = |task: &&&Arc<Task>| {
        nodes.admit(&task.node)
            && filters.any("id", |prefix| task.id.to_string().starts_with(prefix))
            && (filters.values("name").is_empty() || filters.prefix("name", &task_name(view, task)))
            && (filters.values("label").is_empty() || labelled(view, &filters, task))
    };
    let mut summaries = Summaries::new(view, api.backend.now());
    let found = candidates.iter().filter(wanted);
    let found = found.map(|task| entry(view, summaries.of(task)));
    let mut found: Vec<_> = found.filter(|entry| states.admit(&entry.task.desired)).collect();
    found.order_by(|a, b| {
        let place = |entry: &TaskEntry| (entry.task.service, entry.task.slot);
        let age = |entry: &TaskEntry| (entry.task.meta.created_at, entry.task.id);
        let by_name = a.service_name.cmp(&b.service_name);
        by_name.then(place(a).cmp(&place(b))).then(age(b).cmp(&age(a)))
    });
    Ok(found)
}

fn labelled(view: &View, filters: &Filters, task: &Task) -> bool {
    let service = view.services.get(&task.service);
    service.is_some_and(|service| filters.labels("label", &[&service.spec.all_labels()]))
}

/// Shows one task.
#[cfg_attr(test, utoipa::path(get, path = "/v1/tasks/{ref}", tag = "tasks",
    params(("ref" = String, Path,
            description = "id, unique prefix of the id, or name like web.1"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the task", body = TaskEntry))))]
pub(super) async fn inspect(api: &Call, reference: &str) -> Result<TaskEntry, ApiError> {
    let read = api.read().await?;
    find(api, &read, reference)
}

/// The task that `reference` refers to.
pub(super) fn find(api: &Api, read: &Read, reference: &str) -> Result<TaskEntry, ApiError> {
    let task = read.found(resolve::task(&read.view, reference))?;
    Ok(entry(&read.view, Summaries::new(&read.view, api.backend.now()).of(task)))
}
