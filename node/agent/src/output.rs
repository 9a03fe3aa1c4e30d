//! Follows the output of a task across its restarts in place. The log of each run ends with that run.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use swarm_model::id::TaskId;
use swarm_model::task::TaskStatus;
use swarm_model::units::Timestamp;
use swarm_runtime::logs::{Error, LogLine, LogQuery, LogStore};

use crate::status_table::StatusTable;

type Lines = BoxStream<'static, Result<LogLine, Error>>;

/// A reader of one task's output.
struct Follower {
    store: LogStore,
    board: Arc<StatusTable>,
    task: TaskId,
    /// The query for the next run.
    query: LogQuery,
    /// The lines of the current run.
    lines: Lines,
    /// The task's status when `lines` was opened.
    opened: Option<TaskStatus>,
}

/// The lines of `task`. With `query.follow`, the stream only ends with the task's last run.
pub fn lines(
    store: &LogStore,
    board: Option<Arc<StatusTable>>,
    task: TaskId,
    (query, now): (LogQuery, Timestamp),
) -> Lines {
    let opened = board.as_ref().and_then(|board| board.status(task));
    let lines = store.query(task, query);
    let Some(board) = board.filter(|_board| query.follow && query.until.is_none()) else {
        return lines;
    };
    let query = LogQuery { since: query.since.max(Some(now)), tail: None, ..query };
    let follower = Follower { store: store.clone(), board, task, query, lines, opened };
    stream::unfold(follower, |mut it| async move { Some((it.next().await?, it)) }).boxed()
}

impl Follower {
    async fn next(&mut self) -> Option<Result<LogLine, Error>> {
        loop {
            if let Some(line) = self.lines.next().await {
                if let Ok(line) = &line {
                    self.query.since = Some(line.at.after(Duration::from_millis(1)));
                }
                return Some(line);
            }
            self.opened = Some(self.next_run().await?);
            self.lines = self.store.query(self.task, self.query);
        }
    }

    /// Waits until a later run has started. `None` if the task has ended without one.
    async fn next_run(&mut self) -> Option<TaskStatus> {
        let run = |status: &TaskStatus| status.restarts.map_or(0, |it| it.count);
        let opened = self.opened.as_ref().filter(|status| !status.state.is_terminal())?;
        // A run that was pending when the log was opened has not been read.
        let was_pending = opened.is_restarting() && opened.pid.is_none();
        let mut posts = self.board.posts();
        loop {
            let status = self.board.status(self.task)?;
            // A restart after a hold is not counted.
            let has_other_process = status.pid.zip(opened.pid).is_some_and(|(new, old)| new != old);
            let is_later = was_pending || has_other_process || run(&status) > run(opened);
            if status.state.is_terminal() || is_later && status.pid.is_some() {
                return is_later.then_some(status);
            }
            posts.changed().await.ok()?;
        }
    }
}
