//! The keys that encrypt the container traffic between nodes. The keys are exchanged over the mesh, so only
//! members get them.
//!
//! Each pair of nodes agrees on its keys directly, without a leader. The keys stay valid until they are replaced,
//! even while a daemon is down.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::iter;
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::Peer;
use swarm_network::control::{Hello, KEY_LIFETIME, Request, Response};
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

/// Agrees on keys with all reachable nodes, and replaces old keys. The value in `told` changes whenever this
/// node's data plane has received a new state, or wants a key.
pub(super) async fn run(core: &Core, mut told: watch::Receiver<u64>) {
    let mut members = core.gossip.members();
    let mut retry = RETRY;
    let mut agreed = BTreeSet::new();
    loop {
        told.borrow_and_update();
        members.borrow_and_update();
        let heard = core.heard();
        let pause = renew(core, &heard, &mut agreed).await.unwrap_or(retry);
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
            Ok(true) => retry = RETRY,
            Ok(false) => return,
            Err(_elapsed) => retry = (retry * 2).min(RETRY_MAX),
        }
    }
}

/// Agrees on new keys with each reachable node whose keys are missing or old. `heard` lists the reachable nodes.
/// Returns the time until the next key is due for replacement; `None` if the exchange with a node failed.
///
/// `agreed` lists the nodes with which this daemon has agreed on keys. Keys from an earlier daemon count as old,
/// because a copy of this node may have run meanwhile and agreed on other keys with the peer.
async fn renew(
    core: &Core,
    heard: &BTreeSet<NodeId>,
    agreed: &mut BTreeSet<NodeId>,
) -> Option<Duration> {
    let peers = status(core).await.unwrap_or_default().peers;
    let left = |age: Option<u64>| KEY_LIFETIME.checked_sub(Duration::from_secs(age?));
    // A metered path gets a key only when the data plane asks for one.
    let peers = peers.into_iter().filter(|(_, peer)| !peer.is_metered || peer.wants_key);
    let of_peer =
        peers.map(|(node, peer)| (node, left(peer.key_age_s).filter(|_| !peer.wants_key)));
    let (fresh, due): (Vec<_>, Vec<_>) = of_peer.partition(|(node, left)| {
        agreed.contains(node) && left.is_some_and(|left| !left.is_zero())
    });
    let due = due.into_iter().map(|(node, _)| node).filter(|node| heard.contains(node));
    let agree = async |node| match agree(core, node).await {
        Ok(()) => Some(node),
        Err(why) => {
            tracing::debug!(peer = %node, why, "no keys for container networks yet");
            None
        }
    };
    let results: Vec<_> = iter(due).map(agree).buffer_unordered(CALLS).collect().await;
    let have_all = results.iter().all(Option::is_some);
    agreed.extend(results.into_iter().flatten());
    let next = fresh.into_iter().filter_map(|(_, left)| left).min();
    have_all.then(|| next.unwrap_or(KEY_LIFETIME))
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
