//! Exchanges the tickets for container traffic over the mesh, for data planes that cannot agree on keys by
//! themselves: the direct path is blocked, the other node is too old, or its key is not recorded.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::iter;
use swarm_model::backoff::Backoff;
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::Peer;
use swarm_network::Credentials;
use swarm_network::control::{Hello, Request, Response};
use tokio::sync::watch;
use tokio::time::timeout;

use super::{ask, status};
use crate::core::Core;

/// The initial pause after a failure. The pause doubles up to a maximum, because calls to a node that never runs
/// containers keep failing.
const RETRY: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Deadline of a call to another node.
const DEADLINE: Duration = Duration::from_secs(3);
/// The number of nodes that are asked at the same time.
const CALLS: usize = 16;

/// Exchanges the tickets that the data plane asks for. The value in `told` changes whenever this
/// node's data plane has received a new state, or wants a key.
pub(super) async fn run(core: &Core, mut told: watch::Receiver<u64>) {
    let mut members = core.gossip.members();
    let mut retry = Backoff::new((RETRY, RETRY_MAX), core.id.raw());

    loop {
        told.borrow_and_update();
        members.borrow_and_update();
        let heard = core.heard();
        let pause = if renew(core, &heard).await { Duration::MAX } else { retry.pause() };
        let news = async {
            loop {
                tokio::select! {
                    changed = told.changed() => return changed.is_ok(),
                    changed = members.changed() => match changed {
                        Ok(()) if core.heard() == heard => {}
                        changed => return changed.is_ok(),
                    },
                }
            }
        };
        match timeout(pause, news).await {
            Ok(true) => retry.reset(),
            Ok(false) => return,
            Err(_elapsed) => {}
        }
    }
}

/// Returns whether all exchanges have succeeded. `heard` lists the reachable nodes.
async fn renew(core: &Core, heard: &BTreeSet<NodeId>) -> bool {
    let Some(peers) = status(core).await.map(|it| it.peers) else {
        return !super::has_networks(&core.consensus.view());
    };
    let due = peers.into_iter().filter(|(node, peer)| peer.wants_key && heard.contains(node));
    let agree = async |(node, _)| {
        let log =
            |why: &String| tracing::debug!(peer = %node, why, "no keys for container networks yet");
        agree(core, node).await.inspect_err(log).is_ok()
    };
    !iter(due).map(agree).buffer_unordered(CALLS).collect::<Vec<_>>().await.contains(&false)
}

/// Lets the data plane agree on keys in the name of this node. If that fails, it uses the mesh.
pub(super) async fn identify(core: &Core) {
    let key = core.identity.borrow().key().clone();
    let sign = |text: &[u8]| key.sign(text).ok().filter(|_| core.standing.fence.is_none());
    let credentials = Credentials::new(core.id, core.incarnation, &sign);
    ask(core, Request::Identify(credentials.map(Box::new))).await.ok();
}

async fn agree(core: &Core, node: NodeId) -> Result<(), String> {
    let offer = hello(ask(core, Request::Offer(node)).await)?;
    let call = core.transport.call(node, Method::NetworkKeys, frame::encode(&offer), DEADLINE);
    let answer = call.await.map_err(|error| error.to_string())?;
    let answer: Hello = frame::decode(&answer).map_err(|error| error.to_string())?;
    ask(core, Request::Accept(node, answer)).await.map(drop).map_err(|error| error.to_string())
}

fn hello(told: Result<Response, swarm_network::control::Error>) -> Result<Hello, String> {
    match told {
        Ok(Response::Hello(hello)) => Ok(hello),
        Ok(_) => Err("the data plane sent an unexpected answer".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Answers [`Method::NetworkKeys`].
///
/// # Errors
/// When this node has no data plane, or the data plane does not know the caller yet.
pub(crate) async fn serve(core: Arc<Core>, from: Peer, body: Bytes) -> Result<Bytes, Refusal> {
    let theirs = frame::decode(&body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    let answer = hello(ask(&core, Request::Answer(from.node_id, theirs)).await);
    let answer = answer.map_err(|why| Refusal::new(RefusalCode::Unavailable, why))?;
    Ok(frame::encode(&answer))
}
