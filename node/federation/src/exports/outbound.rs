//! Calls to other sites. They pass the site's leader, which has the link and the site's key.

use std::io;

use futures::FutureExt as _;
use swarm_gate::federation::Callers;
use swarm_link::{Kind, Stream, tls};
use swarm_model::id::{NodeId, TaskId};
use swarm_model::public_key::PublicKey;

use super::limit::{Limit, Share};
use super::memory::Catalog;
use super::messages::{Call, MESSAGE_BYTES_MAX, Peer, accepted, answer, in_time, refusal};
use crate::federation::Federation;
use crate::link::Links;

const TOPIC: &str = "calls to other sites";
/// The calls that a link carries at once.
const CALLS_MAX: usize = 256;

/// Opens a tunnel to another site for a task of this node.
pub(super) async fn connect(fed: &Federation, from: TaskId, call: &Call) -> io::Result<Stream> {
    let leader = fed.host().leader().ok_or_else(|| refusal("this site has no leader"))?;
    let mut stream = Stream::new(fed.host().connect(leader, TOPIC).await?);
    stream.send(&(from.raw(), call)).await?;
    accepted(&mut stream).await?;
    Ok(stream)
}

/// Runs on the leader.
pub(crate) async fn run(fed: Federation) {
    let (mut listener, limit) = (fed.host().listen(TOPIC, Callers::Members), Limit::default());
    while let Some((node, stream)) = listener.accept().await {
        let (own, limit, mut stream) = (fed.clone(), limit.clone(), Stream::new(stream));
        fed.spawn("call to another site", async move {
            let opened = in_time(open(&own, &limit, node, &mut stream).boxed()).await;
            if answer(&mut stream, opened.as_ref().err()).await.is_ok()
                && let Ok((exporter, _share)) = opened
            {
                stream.splice(exporter).await;
            }
        });
    }
}

async fn open(
    fed: &Federation,
    limit: &Limit,
    node: NodeId,
    caller: &mut Stream,
) -> io::Result<(Stream, Share)> {
    let (from, call): (u128, Call) = caller.receive(MESSAGE_BYTES_MAX).await?;
    if !Catalog::of(fed).permits(&fed.host().view(), TaskId::from_raw(from), node, &call) {
        return Err(refusal("the service is not exported to this task"));
    }
    let (share, links) = (limit.take(call.namespace.as_str(), CALLS_MAX)?, Links::of(fed));
    let key = links.site_key().await.map_err(io::Error::other)?;
    let mut hub = links.open_hub(Kind::Service).await?;
    hub.send(&call).await?;
    accepted(&mut hub).await?;
    let exporter: Peer = hub.receive(MESSAGE_BYTES_MAX).await?;
    Ok((tls::connect(hub, &key, PublicKey::from_bytes(exporter.key)).await?, share))
}
