//! Collects all addresses of all nodes while the cluster has sandboxed tenants. The replica has only one address
//! of each node, so gossip spreads the others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_model::id::NodeId;
use swarm_net::gossip::StatusKey;
use swarm_runtime::process::DATA_PLANE;

use super::tenants::has_sandbox;
use crate::core::Core;
use crate::membership::interfaces;
use crate::network::part::Overlay;

/// The pause between two readings: after a change, and at most.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(3));
/// The most addresses that a node publishes. IPv4 addresses come first.
const ADDRESSES_MAX: usize = 256;
/// The file in the data plane's directory that keeps the addresses closed after a restart, until gossip has them.
const FILE: &str = "node-addresses";

/// The addresses of each node, one on each line.
type Lists = BTreeMap<NodeId, String>;

/// Keeps [`Overlay::sandbox`] up to date until the node stops.
pub(crate) async fn run(overlay: Arc<Overlay>) {
    overlay.tasks.token().run_until_cancelled(follow(&overlay)).await;
}

async fn follow(overlay: &Overlay) {
    let (mut views, mut pause) = (overlay.consensus.cluster_views(), PAUSES.0);
    // A restarted daemon begins with an empty status, so the last list of each node is kept.
    let (mut lists, mut stored) = (Lists::new(), None);
    while views.wait_for(|view| has_sandbox(view)).await.is_ok() {
        if stored.is_none() {
            lists = load(overlay).await;
            stored = Some(lists.clone());
        }
        let own = match overlay.work.run(interfaces::addresses).await {
            Ok(all) => BTreeSet::from_iter(all),
            Err(_unreadable) => overlay.sandbox.0.borrow().own.clone(),
        };
        publish(overlay, &own);
        let (view, mut nodes) = (overlay.consensus.view(), BTreeSet::new());
        lists.retain(|id, _| view.nodes.contains_key(id));
        for node in view.nodes.values() {
            nodes.extend(node.status.addr.parse().map(|it: SocketAddr| it.ip().to_canonical()));
            lists.extend(
                overlay
                    .gossip
                    .status(node.id)
                    .get(&StatusKey::Addresses)
                    .map(|it| (node.id, String::from_utf8_lossy(it).into_owned())),
            );
        }
        for list in lists.values() {
            nodes.extend(
                list.lines().take(ADDRESSES_MAX).filter_map(|it| it.parse::<IpAddr>().ok()),
            );
        }
        let is_changed = overlay.sandbox.0.send_if_modified(|facts| {
            let is_changed = (&facts.own, &facts.nodes) != (&own, &nodes);
            (facts.own, facts.nodes) = (own, nodes);
            is_changed
        });
        if stored.as_ref() != Some(&lists) && store(overlay, &lists).await {
            stored = Some(lists.clone());
        }
        pause = if is_changed { PAUSES.0 } else { PAUSES.1.min(pause * 2) };
        tokio::time::sleep(pause).await;
    }
}

fn publish(core: &Core, own: &BTreeSet<IpAddr>) {
    let lines: Vec<String> = own.iter().take(ADDRESSES_MAX).map(ToString::to_string).collect();
    let list = Bytes::from(lines.join("\n"));
    if core.gossip.status(core.id).get(&StatusKey::Addresses) != Some(&list)
        && let Err(error) = core.gossip.publish(StatusKey::Addresses, list)
    {
        tracing::warn!(%error, "cannot tell the other nodes the addresses of this node");
    }
}

async fn load(core: &Core) -> Lists {
    let path = core.data_dir.join(DATA_PLANE).join(FILE);
    let text = core.work.run(move || swarm_file::read(&path)).await;
    text.ok().and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
}

/// Fails until a data plane has created its directory.
async fn store(core: &Core, lists: &Lists) -> bool {
    let path = core.data_dir.join(DATA_PLANE).join(FILE);
    let text = serde_json::to_string(lists).expect("node ids are strings") + "\n";
    core.work.run(move || swarm_file::write(&path, text.as_bytes())).await.is_ok()
}
