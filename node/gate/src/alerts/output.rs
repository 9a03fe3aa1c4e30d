//! Reads the last error line of the task that a problem names.

use futures::StreamExt;
use futures::stream::BoxStream;
use swarm_alerts::last_line::{LINES_READ, LastLine};
use swarm_model::alert::AlertProblem;
use swarm_model::id::{NodeId, TaskId};
use swarm_model::view::View;
use swarm_runtime::logs::{LogQuery, LogStream};

use crate::backend::{LogsError, TaskLine};

/// The lines that are searched.
pub const QUERY: LogQuery =
    LogQuery { since: None, until: None, tail: Some(LINES_READ), follow: false, container: None };

/// The node, the task and the number of its restarts in place, if the problem is about a program that has ended.
pub fn source(view: &View, problem: &AlertProblem) -> Option<(NodeId, TaskId, u32)> {
    let task = view.tasks.get(&problem.exit_code.and(problem.task)?)?;
    Some((task.node?, task.id, task.status.restarts.map_or(0, |it| it.count)))
}

/// The line that best explains a failure.
pub async fn last_line(
    mut lines: BoxStream<'static, Result<TaskLine, LogsError>>,
) -> Option<String> {
    let mut last = LastLine::default();
    while let Some(Ok(TaskLine { line, .. })) = lines.next().await {
        last.push(line.at, line.stream == LogStream::Stderr, &String::from_utf8_lossy(&line.text));
    }
    last.into_text().as_deref().map(swarm_alerts::one_line)
}
