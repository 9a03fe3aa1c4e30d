//! `logs`, `attach` and `resize`: the standard streams of a container's main process.

use futures::{StreamExt as _, future, stream};
use http::StatusCode;
use http_body_util::BodyExt as _;
use swarm_native::types::ContainerEntry;
use swarm_runtime::chunk::{Chunk, Size};
use swarm_runtime::standalone_options::StandaloneOptions;
use tokio::sync::watch;

use super::{find, has_terminal, running};
use crate::call::Call;
use crate::detach::DetachKeys;
use crate::error::Error;
use crate::logs;
use crate::reply::{self, Reply};
use crate::session::{self, InputRelay, Streams};

/// How long the `attach` connection that carries a resize stays open.
const LINGER: std::time::Duration = std::time::Duration::from_secs(1);

async fn logs_of(call: &Call, entry: &ContainerEntry) -> Result<Reply, Error> {
    let lines = call.node.ask().container_logs(&entry.id, logs::query(&call.query)?).await?;
    Ok(logs::stream(call, lines, entry.service, has_terminal(entry)))
}

/// Streams the log of a container.
pub(crate) async fn logs(call: &Call, container: &str) -> Result<Reply, Error> {
    let entry = find(&call.node, container).await?;
    if StandaloneOptions::of(&entry.task_template).log.is_some_and(|it| it.is_off()) {
        // Clients match on Docker's text and status.
        let error = Error::invalid("configured logging driver does not support reading");
        return Err(Error { status: StatusCode::NOT_IMPLEMENTED, ..error });
    }
    logs_of(call, &entry).await
}

/// Attaches a client to the main process of a container. The container need not be running, because clients attach
/// before they start it.
pub(crate) async fn attach(call: &mut Call, container: &str) -> Result<Reply, Error> {
    let entry = find(&call.node, container).await?;
    let [stdin, stdout, stderr, past, live] =
        ["stdin", "stdout", "stderr", "logs", "stream"].map(|name| call.query.flag(name));
    let has_terminal = has_terminal(&entry);
    let streams = Streams { stdin, stdout, stderr, has_terminal, has_frames: !has_terminal };
    let (mut input, mut output) = (None, stream::empty().boxed());
    if live {
        let keys = DetachKeys::parse(call.query.text("detachKeys").unwrap_or_default())?;
        let session = call.node.ask().attach_to_container(&entry.id).await?.connect()?;
        let sizes = watch::channel(Size::default()).1;
        input = Some(InputRelay { to: session.0, sizes, keys, outlasts_client: false });
        output = streams.output(session.1, Box::new(drop));
    }
    if past && (stdout || stderr) && entry.task.is_some() {
        let lines = logs_of(call, &entry).await?.into_body().into_data_stream();
        output = lines.filter_map(|piece| future::ready(piece.ok())).chain(output).boxed();
    }
    Ok(streams.connect(call, input, output))
}

/// Changes the size of a container's terminal.
pub(crate) async fn resize(call: &Call, container: &str) -> Result<Reply, Error> {
    let (size, entry) = (call.query.size()?, find(&call.node, container).await?);
    running(&entry)?;
    let (mut input, mut output) =
        call.node.ask().attach_to_container(&entry.id).await?.connect()?;
    let sent = input.send(&Chunk::Resize(size)).await;
    sent.map_err(|error| Error::internal(error.to_string()))?;
    // A resize is not acknowledged, and closing the connection at once could lose it.
    let linger =
        async move { while !matches!(session::next(&mut output).await, Chunk::Ended(_)) {} };
    call.node.0.spawn(
        "docker resize",
        Box::pin(async move {
            let _late = tokio::time::timeout(LINGER, linger).await;
        }),
    );
    Ok(reply::empty(StatusCode::OK))
}
