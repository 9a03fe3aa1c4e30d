//! The keys that encrypt the container traffic between nodes. The keys are exchanged over the mesh, so only
//! members get them.
//!
//! Each pair of nodes agrees on its keys directly, without a leader. The keys stay valid until they are replaced,
//! even while a daemon is down.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::iter;
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::Peer;
use swarm_network::control::{FEW_PEERS, Hello, KEY_LIFETIME, PeerStatus, Request, Response};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::topology::addresses;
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
/// With many peers, the least pause between two keys that no packet needs yet.
const SPARE_PAUSE: Duration = Duration::from_secs(5);
/// The least pause between two such keys in the whole cluster. Each costs a handshake.
const CLUSTER_PAUSE: Duration = Duration::from_millis(200);
/// After a restart with running tasks, all keys are due for this long, because open connections need them.
const EAGER: Duration = Duration::from_secs(30);

fn spare_pause(peers: usize) -> Duration {
    SPARE_PAUSE.max(CLUSTER_PAUSE.saturating_mul(u32::try_from(peers).unwrap_or(u32::MAX)))
}

/// Spreads the agreements with many peers over time.
struct Pace {
    /// The number of keys in the last round.
    keys: usize,
    next_spare: Instant,
    eager_until: Instant,
}

impl Pace {
    /// Calls [`postpone`], unless the daemon or the data plane has just restarted.
    fn limit(
        &mut self,
        core: &Core,
        peers: &mut BTreeMap<NodeId, PeerStatus>,
        heard: &BTreeSet<NodeId>,
    ) -> bool {
        let (now, view) = (Instant::now(), core.consensus.view());
        let keys = peers.values().filter(|it| it.key_age_s.is_some()).count();
        if !peers.is_empty()
            && keys * 2 < std::mem::replace(&mut self.keys, keys)
            && view
                .tasks_on(core.id)
                .any(|it| it.status.runs() && addresses(&view, it).next().is_some())
        {
            self.eager_until = now + EAGER;
        }
        let turn = (now >= self.next_spare).then(|| {
            self.next_spare = now + spare_pause(peers.len());
            core.draw()
        });
        now >= self.eager_until && postpone(peers, heard, turn)
    }
}

/// Agrees on keys with all reachable nodes, and replaces old keys. The value in `told` changes whenever this
/// node's data plane has received a new state, or wants a key.
pub(super) async fn run(core: &Core, mut told: watch::Receiver<u64>) {
    let mut members = core.gossip.members();
    let mut retry = RETRY;
    let (mut agreed, now) = (BTreeSet::new(), Instant::now());
    // All nodes start their data planes when the first network is created.
    let next_spare = now + spare_pause(core.consensus.view().nodes.len());
    let mut pace = Pace { keys: usize::MAX, next_spare, eager_until: now };
    loop {
        told.borrow_and_update();
        members.borrow_and_update();
        let heard = core.heard();
        let pause = renew(core, &heard, &mut agreed, &mut pace).await.unwrap_or(retry);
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
    pace: &mut Pace,
) -> Option<Duration> {
    let mut peers = status(core).await.unwrap_or_default().peers;
    let pause = spare_pause(peers.len());
    let again = pace.limit(core, &mut peers, heard).then_some(pause);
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
    let next = fresh.into_iter().filter_map(|(_, left)| left).chain(again).min();
    have_all.then(|| next.unwrap_or(KEY_LIFETIME))
}

/// Among many peers, keeps only those whose key is wanted, and one without a key if there is a `turn` to choose it
/// by. Returns whether a reachable peer lacks a key. Keys for all pairs at once would overrun a large cluster, but
/// in the end each pair has one, so that its traffic depends on no daemon.
fn postpone(
    peers: &mut BTreeMap<NodeId, PeerStatus>,
    heard: &BTreeSet<NodeId>,
    turn: Option<u128>,
) -> bool {
    if peers.len() <= FEW_PEERS {
        return false;
    }
    let lacking = peers
        .iter()
        .filter(|(id, it)| heard.contains(id) && !it.is_metered && it.key_age_s.is_none());
    let spare = lacking.map(|it| *it.0).min_by_key(|id| id.raw() ^ turn.unwrap_or(0));
    peers.retain(|id, it| it.wants_key || turn.and(spare) == Some(*id));
    spare.is_some()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn among_many_peers_only_wanted_keys_and_one_more_are_due() {
        let due = |count: u128, key_age_s, turn| {
            let peer = |id| PeerStatus { wants_key: id == 3, key_age_s, ..PeerStatus::default() };
            let mut peers =
                BTreeMap::from_iter((0..count).map(|id| (NodeId::from_raw(id), peer(id))));
            let heard = peers.keys().copied().collect();
            (postpone(&mut peers, &heard, turn), Vec::from_iter(peers.keys().map(|it| it.raw())))
        };
        assert_eq!(due(2, None, None), (false, vec![0, 1]));
        assert_eq!(due(200, None, None), (true, vec![3]));
        assert_eq!(due(200, None, Some(7)), (true, vec![3, 7]));
        assert_eq!(due(200, Some(9999), Some(7)), (false, vec![3]));
    }

    #[test]
    fn all_nodes_together_agree_on_at_most_five_spare_keys_a_second() {
        for nodes in [17, 25, 60, 200, 1000] {
            let each_minute = nodes as u128 * 60_000 / spare_pause(nodes).as_millis();
            assert!((200..=300).contains(&each_minute), "{each_minute} with {nodes} nodes");
        }
    }
}
