//! Task output of another node: both ends of [`Method::TaskLogs`].

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use serde::{Deserialize, Serialize};
use swarm_agent::output;
use swarm_gate::backend::{LogsError, TaskLine};
use swarm_model::id::{NodeId, TaskId};
use swarm_net::frame;
use swarm_net::rpc::{Method, RefusalCode};
use swarm_net::transport::{CallError, MessageStream, Transport};
use swarm_runtime::logs::LogQuery;

use super::local_logs::local_logs;
use super::log_search;
use crate::core::Core;
use crate::worker::Worker;

/// Time limit for the other node to start answering.
const OPEN_DEADLINE: Duration = Duration::from_secs(2);
/// Maximum number of lines in one message.
const LINES_PER_MESSAGE: usize = 256;

/// The request.
#[derive(Debug, Serialize, Deserialize)]
struct Ask {
    tasks: Vec<TaskId>,
    query: LogQuery,
}

/// One message of the response. The last message of the stream may be an error.
type Lines = Result<Vec<TaskLine>, String>;

/// Lines of `tasks` on `node`.
pub(crate) fn fetch(
    transport: Arc<dyn Transport>,
    node: NodeId,
    tasks: Vec<TaskId>,
    query: LogQuery,
) -> BoxStream<'static, Result<TaskLine, LogsError>> {
    let lines = async move {
        let hello = frame::encode(&Ask { tasks, query });
        match transport.open(node, Method::TaskLogs, hello, OPEN_DEADLINE).await {
            Ok(stream) => receive(stream),
            Err(error) => failed(reason(error)),
        }
    };
    stream::once(lines).flatten().boxed()
}

/// Lines of `tasks` on `node` that contain `text`. A node of an older version sends all its lines.
pub(crate) fn search(
    worker: Arc<Worker>,
    node: NodeId,
    tasks: Vec<TaskId>,
    query: LogQuery,
    text: String,
) -> log_search::Lines {
    let now = worker.clock.now();
    if node == worker.id {
        return log_search::matching(|query| own(&worker, &tasks, query), query, &text, now);
    }
    let lines = async move {
        let hello = frame::encode(&(Ask { tasks: tasks.clone(), query }, &text));
        match worker.transport.open(node, Method::LogSearch, hello, OPEN_DEADLINE).await {
            Ok(stream) => receive(stream),
            Err(CallError::Refused(refusal)) if refusal.code == RefusalCode::UnknownMethod => {
                let read = |query| fetch(worker.transport.clone(), node, tasks.clone(), query);
                log_search::matching(read, query, &text, now)
            }
            Err(error) => failed(reason(error)),
        }
    };
    stream::once(lines).flatten().boxed()
}

/// Lines of `tasks` on this node.
pub(crate) fn own(
    worker: &Worker,
    tasks: &[TaskId],
    query: LogQuery,
) -> BoxStream<'static, Result<TaskLine, LogsError>> {
    let (board, now) = (worker.board.get().cloned(), worker.clock.now());
    local_logs(tasks, |task| {
        super::pod_logs::lines(worker, task, query)
            .unwrap_or_else(|| output::lines(&worker.logs, board.clone(), task, (query, now)))
    })
}

/// Why another node does not answer, without repeating the node's name.
fn reason(error: CallError) -> String {
    match error {
        CallError::Unreachable { reason, .. } => format!("it cannot be reached: {reason}"),
        CallError::UnknownAddress { .. } => "its address is not known".to_owned(),
        error => error.to_string(),
    }
}

fn failed(reason: String) -> BoxStream<'static, Result<TaskLine, LogsError>> {
    stream::once(async { Err(LogsError { reason }) }).boxed()
}

fn receive(stream: MessageStream) -> BoxStream<'static, Result<TaskLine, LogsError>> {
    let (keep_open, receiver) = stream.split();
    let batches = stream::unfold((keep_open, receiver), |(keep_open, mut receiver)| async move {
        let batch = match receiver.recv().await {
            Ok(None) => return None,
            Ok(Some(bytes)) => {
                frame::decode::<Lines>(&bytes).unwrap_or_else(|e| Err(e.to_string()))
            }
            Err(error) => Err(error.to_string()),
        };
        Some((batch, (keep_open, receiver)))
    });
    let lines = batches.flat_map(|batch| match batch {
        Ok(lines) => stream::iter(lines).map(Ok).boxed(),
        Err(reason) => failed(reason),
    });
    // The stream ends after an error.
    let until_error = lines.scan(false, |failed, line| {
        let over = std::mem::replace(failed, line.is_err());
        std::future::ready((!over).then_some(line))
    });
    until_error.boxed()
}

/// Serves another node's request until that node disconnects.
pub(crate) async fn serve(worker: Arc<Worker>, hello: Bytes, stream: MessageStream) {
    let Ok(ask) = frame::decode::<Ask>(&hello) else { return };
    send_all(&worker, own(&worker, &ask.tasks, ask.query), stream).await;
}

/// Answers [`Method::LogSearch`].
pub(crate) async fn serve_search(worker: Arc<Worker>, hello: Bytes, stream: MessageStream) {
    let Ok((ask, text)) = frame::decode::<(Ask, String)>(&hello) else { return };
    send_all(&worker, search(worker.clone(), worker.id, ask.tasks, ask.query, text), stream).await;
}

async fn send_all(core: &Core, lines: log_search::Lines, stream: MessageStream) {
    let (mut sender, receiver) = stream.split();
    let send = async move {
        let mut batches = lines.ready_chunks(LINES_PER_MESSAGE);
        while let Some(batch) = batches.next().await {
            let mut good = Vec::new();
            let mut error = None;
            for line in batch {
                match line {
                    Ok(line) => good.push(line),
                    Err(failure) => error = Some(failure.reason),
                }
            }
            if sender.send(frame::encode::<Lines>(&Ok(good))).await.is_err() {
                return;
            }
            if let Some(reason) = error {
                drop(sender.send(frame::encode::<Lines>(&Err(reason))).await);
                return;
            }
        }
        sender.finish();
    };
    core.answer(receiver, send).await;
}
