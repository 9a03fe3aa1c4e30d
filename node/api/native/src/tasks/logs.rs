//! `/v1/services/{ref}/logs` and `/v1/tasks/{ref}/logs`: output of tasks, merged from all nodes.
//!
//! Each node has its own stream (see [`super::node_log_stream`]). Clients in follow mode also get the lines of
//! tasks that start later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream, SelectAll};
use swarm_gate::{Pass, Views};
use swarm_model::container_status::ContainerPhase;
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::task::Task;
use swarm_model::units::Timestamp;
use swarm_runtime::logs::{LogQuery, merge_by_time};
use tokio::time::sleep;

use super::node_log_stream::NodeLogStream;
use crate::errors::ApiError;
use crate::serving::answer::Lines;
use crate::serving::call::Call;
use crate::serving::consistency::Read;
use crate::serving::request::Params;
use crate::serving::resolve;
use crate::types::LogEntry;

/// Maximum number of services in one stream.
const SERVICES_MAX: usize = 200;
const SEARCH_MAX: usize = 1024;
/// How long a silent node may delay the lines of the other nodes.
const WINDOW: Duration = Duration::from_millis(300);
/// How long a line may take to reach the client. When following, new lines are read every 100 ms and then merged.
const ON_ITS_WAY: Duration = Duration::from_millis(500);

/// The lines that a request asks for.
pub(crate) fn query(params: &Params) -> Result<LogQuery, ApiError> {
    let (since, until) = (params.time("since")?, params.time("until")?);
    Ok(LogQuery {
        since,
        until,
        tail: params.tail()?,
        container: None,
        follow: params.flag("follow")?,
    })
}

/// The text that a request looks for.
pub(crate) fn search(params: &Params) -> Result<Option<&str>, ApiError> {
    match params.text("search") {
        Some(text) if text.len() > SEARCH_MAX => Err(ApiError::invalid(format!(
            "parameter search: the text is longer than {SEARCH_MAX} bytes"
        ))),
        text => Ok(text),
    }
}

/// A query whose end has passed does not follow.
pub(crate) fn as_of(query: LogQuery, now: Timestamp) -> LogQuery {
    LogQuery { follow: query.follow && query.until.is_none_or(|until| until > now), ..query }
}

/// In follow mode, ends `lines` at the time `until`.
pub(crate) fn in_time(
    lines: BoxStream<'static, LogEntry>,
    query: LogQuery,
    now: Timestamp,
) -> BoxStream<'static, LogEntry> {
    match query.until.filter(|_| query.follow) {
        Some(until) => lines.take_until(sleep(until.since(now) + ON_ITS_WAY)).boxed(),
        None => lines,
    }
}

/// Streams the output of a service's tasks, including earlier tasks.
#[cfg_attr(test, utoipa::path(get, path = "/v1/services/{ref}/logs", tag = "logs",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("follow" = Option<bool>, Query,
            description = "continue until `until`, including tasks that start later"),
        ("since" = Option<String>, Query, description = "a time"),
        ("until" = Option<String>, Query, description = "a time"),
        ("tail" = Option<String>, Query, description = "number of last lines of each task, or `all`"),
        ("search" = Option<String>, Query, description = "only lines that contain this text, in any case"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "one entry per line, plus one for each unreadable node",
            body = LogEntry, content_type = "application/x-ndjson"))))]
pub(crate) async fn of_service(
    api: &Call,
    reference: &str,
    wanted: LogQuery,
    search: Option<&str>,
) -> Result<Lines<LogEntry>, ApiError> {
    let read = api.read().await?;
    let service = read.found(resolve::service(&read.view, reference))?.id;
    Ok(stream_of(api, &read, [service].into(), wanted, search))
}

/// Streams the output of several services, such as those of a stack.
#[cfg_attr(test, utoipa::path(get, path = "/v1/logs", tag = "logs",
    params(("service" = Vec<String>, Query, description = "id, name, or unique prefix of the id"),
        ("follow" = Option<bool>, Query), ("since" = Option<String>, Query), ("until" = Option<String>, Query),
        ("tail" = Option<String>, Query), ("search" = Option<String>, Query), ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "as for one service", body = LogEntry,
            content_type = "application/x-ndjson"))))]
pub(crate) async fn of_services(
    api: &Call,
    named: Vec<&str>,
    wanted: LogQuery,
    search: Option<&str>,
) -> Result<Lines<LogEntry>, ApiError> {
    let read = api.read().await?;
    if !(1..=SERVICES_MAX).contains(&named.len()) {
        return Err(ApiError::invalid(format!(
            "parameter service: name 1 to {SERVICES_MAX} services"
        )));
    }
    let services = named.into_iter().map(|it| Ok(resolve::service(&read.view, it)?.id));
    Ok(stream_of(api, &read, read.found(services.collect())?, wanted, search))
}

fn stream_of(
    api: &Call,
    read: &Read,
    services: BTreeSet<ServiceId>,
    query: LogQuery,
    search: Option<&str>,
) -> Lines<LogEntry> {
    let query = as_of(query, api.backend.now());
    let tasks = services.iter().flat_map(|it| read.view.tasks_of(*it));
    let placed = tasks.filter_map(|task| Some((task.id, task.node?)));
    let placed: Vec<_> = placed.collect();
    let known: BTreeSet<TaskId> = placed.iter().map(|(task, _)| *task).collect();
    let merged = merged(&api.backend, placed, query, search);
    let lines = if query.follow {
        let newer = Newer {
            backend: api.backend.clone(),
            views: api.backend.views(),
            services,
            search: search.map(str::to_owned),
            known,
            query: LogQuery { tail: None, ..query },
        };
        newer.follow(merged)
    } else {
        merged
    };
    api.lines(in_time(lines, query, api.backend.now()).map(Ok))
}

/// Streams the output of one task.
#[cfg_attr(test, utoipa::path(get, path = "/v1/tasks/{ref}/logs", tag = "logs",
    params(("ref" = String, Path,
            description = "id, unique prefix of the id, or name like web.1"),
        ("container" = Option<String>, Query, description = "a container of a pod"),
        ("previous" = Option<bool>, Query, description = "the previous run of that container"),
        ("follow" = Option<bool>, Query, description = "continue until `until`, or until the task has ended"),
        ("since" = Option<String>, Query, description = "a time"),
        ("until" = Option<String>, Query, description = "a time"),
        ("tail" = Option<String>, Query, description = "number of last lines, or `all`"),
        ("search" = Option<String>, Query, description = "only lines that contain this text, in any case"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "one entry per line", body = LogEntry,
            content_type = "application/x-ndjson"))))]
pub(crate) async fn of_task(
    api: &Call,
    reference: &str,
    wanted: LogQuery,
    container: Option<&str>,
    previous: bool,
    search: Option<&str>,
) -> Result<Lines<LogEntry>, ApiError> {
    let read = api.read().await?;
    let now = api.backend.now();
    let mut query = as_of(wanted, now);
    let task = read.found(resolve::task(&read.view, reference))?;
    match (container, previous) {
        (Some(name), previous) => query = of_run(task, name, previous, query)?,
        (None, true) => {
            return Err(ApiError::invalid("parameter previous needs the parameter container"));
        }
        (None, false) => {}
    }
    let placed = task.node.map(|node| (task.id, node)).into_iter().collect();
    let lines = merged(&api.backend, placed, query, search);
    Ok(api.lines(in_time(lines, query, now).map(Ok)))
}

/// Merges the log lines of the tasks in `placed` in chronological order.
fn merged(
    backend: &Arc<Pass>,
    placed: Vec<(TaskId, NodeId)>,
    query: LogQuery,
    search: Option<&str>,
) -> BoxStream<'static, LogEntry> {
    let mut by_node: BTreeMap<NodeId, Vec<TaskId>> = BTreeMap::new();
    for (task, node) in placed {
        by_node.entry(node).or_default().push(task);
    }
    let lane = |(node, tasks)| {
        NodeLogStream::new(backend.clone(), node, tasks, query).matching(search).entries()
    };
    merge_by_time(by_node.into_iter().map(lane).collect(), WINDOW, |entry: &LogEntry| entry.at)
}

/// Detects the tasks of a service that get assigned to a node after the stream has begun.
struct Newer {
    backend: Arc<Pass>,
    views: Views,
    services: BTreeSet<ServiceId>,
    search: Option<String>,
    known: BTreeSet<TaskId>,
    query: LogQuery,
}

impl Newer {
    /// Merges the lines of all later tasks into `first`. The stream ends when the service has been removed and all
    /// its logs have ended.
    fn follow(self, first: BoxStream<'static, LogEntry>) -> BoxStream<'static, LogEntry> {
        let mut lanes = SelectAll::new();
        lanes.push(first);
        let state = (self, lanes, true);
        stream::unfold(state, |(mut newer, mut lanes, mut lives)| async move {
            loop {
                tokio::select! {
                    biased;
                    entry = lanes.next(), if !lanes.is_empty() => {
                        if let Some(entry) = entry {
                            return Some((entry, (newer, lanes, lives)));
                        }
                    }
                    more = newer.next(), if lives => match more {
                        Some(more) => lanes.push(more),
                        None => lives = false,
                    },
                    else => return None,
                }
            }
        })
        .boxed()
    }

    /// The lines of the next new tasks; `None` when the service is removed or the daemon ends.
    ///
    /// # Cancel safety
    /// Safe: no task is skipped.
    async fn next(&mut self) -> Option<BoxStream<'static, LogEntry>> {
        loop {
            let view = self.views.newest();
            let placed = self
                .services
                .iter()
                .flat_map(|it| view.tasks_of(*it))
                .filter_map(|it| Some((it.id, it.node?)));
            let fresh: Vec<_> = placed.filter(|(task, _)| !self.known.contains(task)).collect();
            if !fresh.is_empty() {
                self.known.extend(fresh.iter().map(|(task, _)| *task));
                return Some(merged(&self.backend, fresh, self.query, self.search.as_deref()));
            }
            if !self.services.iter().any(|it| view.services.contains_key(it)) {
                return None;
            }
            drop(view);
            self.views.changed().await.ok()?;
        }
    }
}

/// Narrows `query` to the newest run of a pod's container, or to the newest run that has ended with a restart.
fn of_run(
    task: &Task,
    name: &str,
    previous: bool,
    mut query: LogQuery,
) -> Result<LogQuery, ApiError> {
    let waits = || ApiError::invalid(format!("container {name:?} is waiting to start"));
    let Some((position, own)) = task.status.container(name) else {
        let declared =
            (0..u8::MAX).zip(task.template.containers()).find(|(_, it)| it.name.as_str() == name);
        return match declared {
            // The leader has ended the task, and knows no runs.
            Some((position, _)) if task.status.state.is_terminal() => {
                Ok(LogQuery { container: Some(position), follow: false, ..query })
            }
            Some(_) => Err(waits()),
            None => Err(ApiError::invalid(format!("the task is no pod with a container {name:?}"))),
        };
    };
    let mut start = own.newest_start().ok_or_else(waits)?;
    if previous && !matches!(own.state, ContainerPhase::Waiting(_)) {
        let missing =
            || ApiError::invalid(format!("previous terminated container {name:?} not found"));
        let end = Timestamp::from_millis(start.as_millis().saturating_sub(1));
        query.until = Some(query.until.map_or(end, |it| it.min(end)));
        start = own.last.as_ref().ok_or_else(missing)?.started_at;
    }
    let follow = query.follow && own.runs() && !previous;
    Ok(LogQuery { since: query.since.max(Some(start)), follow, container: Some(position), ..query })
}
