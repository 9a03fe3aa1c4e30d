//! Selects the log lines that contain a text, in any case.

use std::collections::VecDeque;
use std::future::ready;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use swarm_gate::backend::{LogsError, TaskLine};
use swarm_model::units::Timestamp;
use swarm_runtime::logs::LogQuery;

/// Maximum memory for the newest matches. Older ones are left out.
const KEPT_BYTES_MAX: usize = 1 << 20;

pub(super) type Lines = BoxStream<'static, Result<TaskLine, LogsError>>;

/// The lines of `read` that contain `text`. `query.tail` counts the matches of all tasks together.
pub(super) fn matching(
    read: impl Fn(LogQuery) -> Lines,
    query: LogQuery,
    text: &str,
    now: Timestamp,
) -> Lines {
    let matches = |query| {
        let text = text.to_lowercase();
        read(LogQuery { tail: None, ..query }).try_filter(move |it| {
            ready(String::from_utf8_lossy(&it.line.text).to_lowercase().contains(&text))
        })
    };
    let Some(tail) = query.tail else { return matches(query).boxed() };
    let until = if query.follow { Some(now) } else { query.until };
    let past = newest(matches(LogQuery { until, follow: false, ..query }).boxed(), tail);
    let since = query.since.max(Some(now.after(Duration::from_millis(1))));
    let later = query.follow.then(|| matches(LogQuery { since, ..query }));
    stream::once(past).flatten().chain(stream::iter(later).flatten()).boxed()
}

async fn newest(mut lines: Lines, count: usize) -> Lines {
    let size = |it: &TaskLine| size_of::<TaskLine>() + it.line.text.len();
    let (mut kept, mut bytes) = (VecDeque::new(), 0);
    let error = loop {
        let mut line = match lines.next().await {
            Some(Ok(line)) => line,
            end => break end,
        };
        // A line may share the buffer of a whole file.
        line.line.text = line.line.text.to_vec().into();
        bytes += size(&line);
        kept.push_back(line);
        while kept.len() > count || bytes > KEPT_BYTES_MAX {
            bytes -= kept.pop_front().as_ref().map_or(0, size);
        }
    };
    stream::iter(kept.into_iter().map(Ok).chain(error)).boxed()
}
