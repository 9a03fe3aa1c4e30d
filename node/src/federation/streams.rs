//! Byte streams between the nodes of this cluster: both ends of [`Method::Federation`].

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::view::View;
use swarm_net::rpc::Method;
use swarm_net::transport::MessageStream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use crate::core::Core;
use crate::federation::part::Streams;

const PATIENCE: Duration = Duration::from_secs(5);
/// The bytes of one message, and of the buffer in each direction.
const PART: usize = 32 << 10;

fn role(view: &View, node: NodeId) -> Option<Role> {
    view.nodes.get(&node).map(|it| it.spec.role)
}

/// Hands one end of a new stream to the listener of `topic`, and returns the other end.
async fn enter(streams: &Streams, from: NodeId, topic: &str) -> Option<DuplexStream> {
    let queue = streams.topics.queue(topic, role(&streams.consensus.view(), from)?)?;
    let (ours, theirs) = tokio::io::duplex(PART);
    queue.send((from, theirs)).await.ok().map(|()| ours)
}

pub(super) async fn connect(
    streams: &Arc<Streams>,
    node: NodeId,
    topic: &'static str,
) -> io::Result<DuplexStream> {
    let patience = streams.stretch(PATIENCE);
    let refused = || io::Error::other(format!("node {} does not serve {topic} now", node.short()));
    let open = async {
        if node == streams.id {
            return enter(streams, node, topic).await.ok_or_else(refused);
        }
        let opened = streams.transport.open(node, Method::Federation, topic.into(), patience).await;
        let mut stream = opened.map_err(io::Error::other)?;
        // The first message only shows that the topic has a listener.
        stream.recv().await.map_err(io::Error::other)?.ok_or_else(refused)?;
        let (ours, theirs) = tokio::io::duplex(PART);
        streams
            .tasks
            .spawn("stream of the federation", splice(Arc::clone(streams), node, theirs, stream));
        Ok(ours)
    };
    tokio::time::timeout(patience, open).await?
}

pub(crate) async fn serve(
    streams: Arc<Streams>,
    from: NodeId,
    topic: Bytes,
    mut stream: MessageStream,
) {
    if let Ok(topic) = str::from_utf8(&topic)
        && let Some(local) = enter(&streams, from, topic).await
        && stream.send(Bytes::from_static(&[0])).await.is_ok()
    {
        splice(Arc::clone(&streams), from, local, stream).await;
    }
}

/// Copies until both directions have ended, the connection breaks, or the peer's role changes.
async fn splice(core: Arc<Core>, peer: NodeId, local: DuplexStream, stream: MessageStream) {
    let (mut reading, mut writing) = tokio::io::split(local);
    let (mut sender, mut receiver) = stream.split();
    let send = async move {
        let mut part = vec![0; PART];
        while let Ok(count @ 1..) = reading.read(&mut part).await
            && sender.send(Bytes::copy_from_slice(&part[..count])).await.is_ok()
        {}
        sender.finish();
        Ok(())
    };
    let deliver = async move {
        while let Some(part) = receiver.recv().await.map_err(drop)?
            && writing.write_all(&part).await.is_ok()
        {}
        writing.shutdown().await.map_err(drop)
    };
    let (mut views, stop) = (core.consensus.cluster_views(), core.tasks.token());
    let first = role(&views.peek(), peer);
    tokio::select! {
        _ = futures::future::try_join(send, deliver) => {}
        _ = views.wait_for(|view| role(view, peer) != first) => {}
        () = stop.cancelled() => {}
    }
}
