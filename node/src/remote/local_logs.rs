//! This node's part of a logs request: the lines of several local tasks as one stream.
//!
//! This module serves both the local API and calls from other nodes. It does not know about services.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use swarm_gate::backend::{LogsError, TaskLine};
use swarm_model::id::TaskId;
use swarm_runtime::logs::{Error, LogLine, merge_by_time};

/// How long one silent task may delay the lines of the other tasks. This time is longer than the interval at which
/// a task's log is polled.
const WINDOW: Duration = Duration::from_millis(150);

/// The lines that `lines_of` returns for each of `tasks`, merged by time.
pub fn local_logs(
    tasks: &[TaskId],
    lines_of: impl Fn(TaskId) -> BoxStream<'static, Result<LogLine, Error>>,
) -> BoxStream<'static, Result<TaskLine, LogsError>> {
    let lanes = tasks.iter().map(|task| {
        let task = *task;
        lines_of(task)
            .map(move |line| match line {
                Ok(line) => Ok(TaskLine { task, line }),
                Err(error) => Err(LogsError { reason: describe(&error) }),
            })
            .boxed()
    });
    // Errors get the earliest timestamp, so they are reported first.
    merge_by_time(lanes.collect(), WINDOW, |line: &Result<TaskLine, LogsError>| {
        line.as_ref()
            .map_or_else(|_error| swarm_model::units::Timestamp::default(), |line| line.line.at)
    })
}

/// An error and its causes in one line.
fn describe(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}
