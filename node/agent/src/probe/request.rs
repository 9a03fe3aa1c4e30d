//! Runs one check. This module connects the requests that need TLS or another host, and the runtime does the rest.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use swarm_model::id::TaskId;
use swarm_model::probe::{Check, ProbeRequest, ProbeScheme};
use swarm_net::port::{Connector, Duplex};
use swarm_runtime::{Answer, TaskRuntime, probe_over};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Runs `check` for a task, within a time limit. A failure does not count if a snapshot has frozen the task.
pub(crate) fn ask(
    runtime: &Arc<dyn TaskRuntime>,
    task: TaskId,
    check: Arc<Check>,
    within: Duration,
) -> BoxFuture<'static, Answer> {
    let was_frozen = swarm_runtime::Freeze::watch(task);
    let excuse = move |answer| match answer {
        Answer::Failed(_) if was_frozen() => {
            Answer::Unknown("it was frozen for a snapshot".to_owned())
        }
        answer => answer,
    };
    run(runtime, task, check, within).map(excuse).boxed()
}

fn run(
    runtime: &Arc<dyn TaskRuntime>,
    task: TaskId,
    check: Arc<Check>,
    within: Duration,
) -> BoxFuture<'static, Answer> {
    let Check::Request(request) = &*check else { return runtime.probe(task, check, within) };
    let (runtime, request) = (runtime.clone(), request.clone());
    async move {
        match timeout(within, send(&*runtime, task, &request)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) => Answer::Failed(format!("port {}: {error}", request.port)),
            Err(_late) => Answer::Failed(format!("no answer within {within:?}")),
        }
    }
    .boxed()
}

async fn send(
    runtime: &dyn TaskRuntime,
    task: TaskId,
    request: &ProbeRequest,
) -> io::Result<Answer> {
    let stream = match request.other_host() {
        // Only the level privileged permits a host.
        Some(host) => TcpStream::connect((host, request.port)).await?,
        None => runtime
            .connect(task, request.port)
            .await
            .map_err(|it| io::Error::other(it.to_line()))?,
    };
    let address = stream.peer_addr()?;
    let mut stream: Box<dyn Duplex> = Box::new(stream);
    if request.scheme == ProbeScheme::Https {
        stream = Connector::for_probes().map_err(io::Error::other)?.connect(stream).await?;
    }
    Ok(probe_over(&mut stream, address, request).await)
}
