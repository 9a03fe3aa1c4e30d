//! The output of a pod's container.
//!
//! The native API returns the log of each container of a pod. A task from before 0.10.0 has one log for all
//! its containers, which is read twice: first to find where the response begins, then to send the lines.

mod index;

use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use http::StatusCode;
use swarm_model::clock::Clock as _;
use swarm_model::id::TaskId;
use swarm_model::node::Reachability;
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_native::types::LogEntry;
use swarm_net::clock::SystemClock;
use swarm_runtime::logs::LogQuery;
use tokio::time::sleep;

use self::index::{Index, Marks, Window};
use crate::call::Call;
use crate::node::Node;
use crate::pods::{Container, Located};
use crate::reply::{self, Error, Reply};
use crate::resource::Target;

/// While a client follows an init container's log, the node checks at this interval whether the pod has started.
/// After the start, the node waits one more interval for the last lines.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The lines that a client asks for.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Query {
    pub(crate) follow: bool,
    /// Whether the client asks for the previous run instead of the current run.
    pub(crate) previous: bool,
    pub(crate) since: Option<Timestamp>,
    pub(crate) tail: Option<usize>,
}

/// A line of a container.
#[derive(Debug)]
pub(crate) struct Line {
    at: Timestamp,
    pub(crate) is_stderr: bool,
    /// The text. It ends with a line feed, unless the next text continues a long line.
    pub(crate) text: Vec<u8>,
}

pub(crate) type Lines = BoxStream<'static, Line>;

/// Streams the lines of one container.
///
/// # Errors
/// When the pod or the container does not exist, or a parameter is invalid.
pub(crate) async fn of_pod(call: &Call, target: &Target) -> Result<Reply, Error> {
    let pod = Located::require(&call.node, target).await?;
    let container = pod.container(call.get("container"))?;
    let number = |it: &str| it.parse::<usize>().ok();
    let ago = |it: &str| {
        let millis = it.parse::<u64>().ok()?.saturating_mul(1000);
        Some(Timestamp::from_millis(SystemClock.now().as_millis().saturating_sub(millis)))
    };
    let time = parameter(call, "sinceTime", |it| Timestamp::parse_rfc3339(it).ok())?;
    let query = Query {
        follow: call.is("follow"),
        previous: call.is("previous"),
        since: parameter(call, "sinceSeconds", ago)?.or(time),
        tail: parameter(call, "tailLines", number)?,
    };
    let (limit, has_times) = (parameter(call, "limitBytes", number)?, call.is("timestamps"));
    let lines = read(&call.node, &pod, &container, query).await?;
    let state = (lines, limit.unwrap_or(usize::MAX), true);
    let pieces = futures::stream::unfold(state, move |(mut lines, left, is_start)| async move {
        let line = if left > 0 { lines.next().await? } else { return None };
        let is_end = line.text.ends_with(b"\n");
        let time = (has_times && is_start).then(|| format!("{} ", line.at));
        let mut text = [time.unwrap_or_default().into_bytes(), line.text].concat();
        text.truncate(left);
        let left = left - text.len();
        Some((Bytes::from(text), (lines, left, is_end)))
    });
    match swarm_native::websocket::lists(&call.head.headers, "upgrade", "websocket") {
        true => crate::streams::output(call, pieces.boxed()),
        false => Ok(reply::stream("text/plain", pieces)),
    }
}

fn parameter<T>(
    call: &Call,
    name: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, Error> {
    let text = Some(call.get(name)).filter(|it| !it.is_empty());
    let invalid = |text| Error::bad(format!("{text:?} is not a valid value of {name}"));
    text.map(|text| parse(text).ok_or_else(|| invalid(text))).transpose()
}

/// The lines of one container.
///
/// # Errors
/// When the container has no previous run, the pod's node cannot be reached, or this node refuses.
pub(crate) async fn read(
    node: &Node,
    pod: &Located,
    container: &Container,
    mut query: Query,
) -> Result<Lines, Error> {
    if pod.task.template.pod().is_some() {
        return of_container(node, pod, container.name().unwrap_or(pod.first_name()), query)
            .boxed()
            .await;
    }
    let (marks, state) = (Marks::new(container, &pod.others()), pod.task.status.state);
    // While a pod waits for its restart, show the log of the run that has failed.
    let mut task = pod.previous.filter(|_| state < ObservedState::Starting).unwrap_or(pod.task.id);
    let is_init = matches!(container, Container::Init(_));
    query.follow &= !(query.previous || is_init && state >= ObservedState::Running);
    // A sidecar can also restart within its task, so its previous run may be in the current task's log.
    let mut index = None;
    if query.previous && matches!(container, Container::Sidecar(_)) {
        index = Some(scan(node, task, &marks).await?).filter(Index::has_restarts);
    }
    if query.previous && index.is_none() {
        task = pod.previous.ok_or_else(|| Error::bad("the container has no previous run"))?;
        query.previous = false;
    }
    if index.is_none() && !marks.is_alone() {
        index = Some(scan(node, task, &marks).await?);
    }
    let mut window = Window { since: query.since, skip: 0, count: usize::MAX };
    if let Some(index) = index {
        window = index.window(query.previous, query.since, query.tail.take());
    }
    let query = Query { since: window.since, previous: false, ..query };
    let all = if query.follow {
        // The first line may never come, so the response cannot wait for it.
        check_node(&node.0.backend().view(), task)?;
        entries(node, task, None, query).await?
    } else {
        let all = entries(node, task, None, query).await?;
        check_first(all).await?
    };
    let own = all.filter_map(move |it| ready(line(&marks, it)));
    let own = own.skip(window.skip).take(if query.follow { usize::MAX } else { window.count });
    Ok(match is_init && query.follow {
        true => own.take_until(has_started(node.clone(), task).boxed()).boxed(),
        false => own.boxed(),
    })
}

/// The lines of a container that has a log of its own.
async fn of_container(
    node: &Node,
    pod: &Located,
    name: &str,
    query: Query,
) -> Result<Lines, Error> {
    let task = pod.task.id;
    if pod.task.node.is_none() {
        return Ok(futures::stream::empty().boxed());
    }
    check_node(&node.0.backend().view(), task)?;
    let (all, marks) =
        (entries(node, task, Some(name), query).await?, Marks::new(&Container::First, &[]));
    let all = if query.follow { all } else { check_first(all).await? };
    Ok(all.filter_map(move |it| ready(line(&marks, it))).boxed())
}

async fn entries(
    node: &Node,
    task: TaskId,
    container: Option<&str>,
    query: Query,
) -> Result<BoxStream<'static, LogEntry>, Error> {
    let Query { follow, previous, since, tail } = query;
    let wanted = LogQuery { follow, since, tail, ..LogQuery::default() };
    let lines = node.ask().task_logs(&task.to_string(), wanted, container, previous, None).await?;
    Ok(lines.0.filter_map(|line| ready(line.ok())).boxed())
}

/// Fails if the node of `task` is down.
fn check_node(view: &View, task: TaskId) -> Result<(), Error> {
    let host = view.tasks.get(&task).and_then(|it| view.nodes.get(&it.node?));
    let down = host.filter(|it| it.status.reachability == Reachability::Down);
    down.map_or(Ok(()), |it| Err(unreadable(&it.description.hostname, "it is down")))
}

/// Fails if the first entry is an error. Once the response has begun, its status cannot report an error.
async fn check_first(
    mut all: BoxStream<'static, LogEntry>,
) -> Result<BoxStream<'static, LogEntry>, Error> {
    let Some(first) = all.next().await else { return Ok(futures::stream::empty().boxed()) };
    if let Some(error) = &first.error {
        return Err(unreadable(&first.node_hostname, error));
    }
    Ok(futures::stream::iter([first]).chain(all).boxed())
}

fn unreadable(host: &str, reason: &str) -> Error {
    let message = format!("cannot read the log from node {host}: {reason}");
    Error::new(StatusCode::SERVICE_UNAVAILABLE, message)
}

/// The line of a log entry; `None` if the entry belongs to another container.
fn line(marks: &Marks, entry: LogEntry) -> Option<Line> {
    if let Some(error) = entry.error {
        let text = format!("[swarm] {error}\n").into_bytes();
        return Some(Line { at: entry.at, is_stderr: true, text });
    }
    let whole = entry.raw.as_ref().map_or(entry.line.as_bytes(), |raw| raw.as_slice());
    let mut text = marks.own(whole)?.to_vec();
    // In a shared log, the rest of a long line has no mark.
    text.extend((!entry.partial || !marks.is_alone()).then_some(b'\n'));
    Some(Line { at: entry.at, is_stderr: entry.stream == "stderr", text })
}

async fn scan(node: &Node, task: TaskId, marks: &Marks) -> Result<Index, Error> {
    let mut entries = entries(node, task, None, Query::default()).await?;
    let mut index = Index::default();
    while let Some(entry) = entries.next().await {
        if let Some(error) = entry.error {
            return Err(unreadable(&entry.node_hostname, &error));
        }
        index.push(marks, entry.at, entry.line.as_bytes());
    }
    Ok(index)
}

/// Waits until the init containers of a task have exited, and their lines have arrived.
async fn has_started(node: Node, task: TaskId) {
    loop {
        let entry = node.ask().task(&task.to_string()).await.ok();
        sleep(POLL_INTERVAL).await;
        if entry.is_none_or(|it| it.task.status.state >= ObservedState::Running) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::id::NodeId;
    use swarm_model::service::ServiceMode;

    use super::*;
    use crate::snapshot::testing::with_down_node;

    fn log(errors: &[Option<&str>]) -> BoxStream<'static, LogEntry> {
        let entry = |error: &Option<&str>| LogEntry {
            at: Timestamp::default(),
            task: None,
            task_name: String::new(),
            node: NodeId::default(),
            node_hostname: "n1".to_owned(),
            node_hostname_shared: false,
            stream: String::new(),
            line: String::new(),
            raw: None,
            partial: false,
            error: error.map(str::to_owned),
            missing_tasks: 0,
            node_removed: false,
        };
        let all: Vec<LogEntry> = errors.iter().map(entry).collect();
        futures::stream::iter(all).boxed()
    }

    #[tokio::test]
    async fn a_log_that_begins_with_an_error_is_refused() {
        let Err(error) = check_first(log(&[Some("it cannot be reached")])).await else {
            panic!("the log is served")
        };
        assert_eq!(error.code, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(error.message, "cannot read the log from node n1: it cannot be reached");
        for errors in [vec![], vec![None, Some("later")]] {
            let all = check_first(log(&errors)).await.expect("the log is served");
            assert_eq!(all.count().await, errors.len());
        }
    }

    #[test]
    fn a_log_on_a_down_node_cannot_be_followed() {
        let snapshot = with_down_node("DaemonSet", ServiceMode::Global {});
        assert!(check_node(&snapshot.view, snapshot.tasks[0].task.id).is_err());
        assert!(check_node(&snapshot.view, snapshot.tasks[1].task.id).is_ok());
    }
}
