//! Forwards the output of a `RUN` instruction to the build's caller while the command is running.

use futures::StreamExt as _;
use swarm_model::id::TaskId;
use swarm_model::units::Timestamp;
use swarm_runtime::logs::{LogQuery, LogStream};

use super::executor::Executor;
use crate::event::Event;

/// The output of one container, and how much of it was sent.
pub(super) struct Output<'a> {
    executor: &'a Executor<'a>,
    task: TaskId,
    number: usize,
    /// The timestamp of the last line that was sent, and the number of lines sent with that timestamp.
    sent: Option<(Timestamp, usize)>,
}

impl<'a> Output<'a> {
    /// The output of `task`, which performs the step `number`.
    pub(super) fn new(executor: &'a Executor<'a>, task: TaskId, number: usize) -> Self {
        Self { executor, task, number, sent: None }
    }

    /// Sends the lines that were not sent yet. With `follow`, keeps sending new lines as they appear.
    ///
    /// # Cancel safety
    /// Safe: the next call continues with the next line.
    pub(super) async fn forward(&mut self, follow: bool) {
        let query = LogQuery { since: self.sent.map(|(at, _)| at), follow, ..LogQuery::default() };
        let known = self.sent.map_or(0, |(_, count)| count);
        let mut lines = self.executor.shared.logs.query(self.task, query).skip(known);
        while let Some(Ok(line)) = lines.next().await {
            let text = String::from_utf8_lossy(&line.text).into_owned();
            let is_stderr = line.stream == LogStream::Stderr;
            self.executor.send(Event::Output { number: self.number, text, is_stderr }).await;
            let same = self.sent.filter(|(at, _)| *at == line.at).map_or(0, |(_, count)| count);
            self.sent = Some((line.at, same + 1));
            if self.executor.caller.cancel.is_cancelled() {
                return;
            }
        }
    }
}
