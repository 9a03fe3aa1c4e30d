//! Managers share summaries: each subscribes to all others, and gets their whole table and then what their own
//! sites send. The messages are JSON, so that managers of two versions understand each other.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{join, join_all, pending};
use futures::stream::FuturesUnordered;
use swarm_gate::federation::Callers;
use swarm_link::Stream;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::view::View;
use tokio::time::{sleep, timeout};

use super::memory::Table;
use super::reports;
use crate::federation::Federation;

const TOPIC: &str = "summaries";
const BATCH_MAX: usize = 128;
const MESSAGE_BYTES_MAX: usize = 8 << 20;
/// How long summaries collect between two messages.
const GATHER: Duration = Duration::from_millis(50);
const RETRY: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(60);

/// Serves the other managers.
pub(super) async fn offer(fed: &Federation) {
    let mut listener = fed.host().listen(TOPIC, Callers::Managers);
    let mut subscribers = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some((_, stream)) = listener.accept() => subscribers.push(send(fed, Stream::new(stream))),
            Some(_ended) = subscribers.next() => {}
            else => return,
        }
    }
}

async fn send(fed: &Federation, mut stream: Stream) -> io::Result<()> {
    let (mut tables, mut sent) = (reports::watch(fed), Table::new());
    loop {
        let table = tables.borrow_and_update().clone();
        let mut news = reports::arrived(&sent, &table);
        news.retain(|(site, report)| report.is_own || !sent.contains_key(site));
        sent = table;
        for batch in news.chunks(BATCH_MAX) {
            timeout(PATIENCE, stream.send_bytes(&serde_json::to_vec(batch)?)).await??;
        }
        sleep(GATHER).await;
        tokio::select! {
            Ok(()) = tables.changed() => {}
            ended = stream.receive_bytes(0) => return ended.map(drop),
        }
    }
}

/// Follows the other managers.
pub(super) async fn subscribe(fed: &Federation) {
    let me = fed.host().node_id();
    let others = |view: &View| -> BTreeSet<NodeId> {
        let managers = view.nodes.values().filter(|it| it.spec.role == Role::Manager);
        managers.map(|it| it.id).filter(|it| *it != me).collect()
    };
    let mut views = fed.host().views();
    loop {
        let managers = others(&views.newest());
        let following = join_all(managers.iter().map(|it| follow(fed, *it)));
        tokio::select! {
            _ = join(following, pending::<()>()) => {}
            changed = views.wait_for(|it| others(it) != managers) => if changed.is_err() {
                return;
            },
        }
    }
}

async fn follow(fed: &Federation, peer: NodeId) {
    loop {
        if let Err(error) = read(fed, peer).await {
            tracing::trace!(%peer, %error, "no summaries from a manager");
        }
        sleep(RETRY).await;
    }
}

async fn read(fed: &Federation, peer: NodeId) -> io::Result<()> {
    let mut stream = Stream::new(fed.host().connect(peer, TOPIC).await?);
    loop {
        let bytes = stream.receive_bytes(MESSAGE_BYTES_MAX).await?;
        reports::merge(fed, serde_json::from_slice(&bytes)?);
    }
}
