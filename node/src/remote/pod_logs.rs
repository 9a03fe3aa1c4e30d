//! The output of a pod on this node. Each container has its own log.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use swarm_agent::status_table::StatusTable;
use swarm_model::container_status::{CONTAINERS_MAX, ContainerStatus};
use swarm_model::id::TaskId;
use swarm_model::units::Timestamp;
use swarm_net::views::Views;
use swarm_runtime::logs::{Error, LogLine, LogQuery, LogStore, merge_by_time};

use crate::worker::Worker;

type Lines = BoxStream<'static, Result<LogLine, Error>>;

/// How long a silent container holds back the lines of the others, and how often a follower looks for a new run.
const PAUSE: Duration = Duration::from_millis(150);

/// The lines of a pod; `None` for other tasks. Unless the query names a container, the lines of all containers but
/// the first begin with the container's name.
pub(super) fn lines(worker: &Worker, task: TaskId, query: LogQuery) -> Option<Lines> {
    if let Some(position) = query.container {
        return Some(worker.logs.query(task.container(position), query));
    }
    let known =
        worker.consensus.view().tasks.get(&task).filter(|it| it.template.pod().is_some())?.clone();
    let guests = known.amendment.iter().flat_map(|it| it.guests.clone());
    let containers = (0..CONTAINERS_MAX).zip(known.template.containers().into_iter().chain(guests));
    let lanes = containers.map(|(position, container)| {
        let (store, board, views) =
            (worker.logs.clone(), worker.board.get().cloned(), worker.consensus.views());
        let lines = match query.follow {
            true => Follower { store, board, views, task, position, query, run: None }
                .lines(worker.clock.now()),
            false => store.query(task.container(position), query),
        };
        let mark = if position == 0 { String::new() } else { format!("[{}] ", container.name) };
        lines
            .map_ok(move |line| LogLine {
                text: [mark.as_bytes(), &line.text].concat().into(),
                ..line
            })
            .boxed()
    });
    Some(merge_by_time(lanes.collect(), PAUSE, |line: &Result<LogLine, Error>| {
        line.as_ref().map(|it| it.at).unwrap_or_default()
    }))
}

/// Follows one container across its restarts. The log of each run ends with that run.
struct Follower {
    store: LogStore,
    board: Option<Arc<StatusTable>>,
    views: Views,
    task: TaskId,
    position: u8,
    query: LogQuery,
    /// The start of the newest run that was opened.
    run: Option<Timestamp>,
}

impl Follower {
    fn lines(self, now: Timestamp) -> Lines {
        let none: Lines = stream::empty().boxed();
        let next = move |(mut it, mut lines): (Self, Lines)| async move {
            loop {
                if let Some(line) = lines.next().await {
                    let behind =
                        line.as_ref().ok().map(|line| line.at.after(Duration::from_millis(1)));
                    it.query.since = it.query.since.max(behind);
                    return Some((line, (it, lines)));
                }
                it.run = Some(it.next_run().await?);
                lines = it.store.query(it.task.container(it.position), it.query);
                it.query =
                    LogQuery { since: it.query.since.max(Some(now)), tail: None, ..it.query };
            }
        };
        stream::unfold((self, none), next).boxed()
    }

    /// Waits for a run that was not opened yet; `None` if the pod ends first.
    async fn next_run(&self) -> Option<Timestamp> {
        loop {
            let recorded = || self.views.peek().tasks.get(&self.task).map(|it| it.status.clone());
            let status =
                self.board.as_ref().and_then(|it| it.status(self.task)).or_else(recorded)?;
            let run = status
                .containers
                .get(usize::from(self.position))
                .and_then(ContainerStatus::newest_start)
                .filter(|it| Some(*it) != self.run);
            if run.is_some() || status.state.is_terminal() {
                return run;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
