//! Applies the metered links of the replica to the mesh and to gossip, and measures a metered node's traffic.
//!
//! The heartbeats of such a node are part of its session, and of the stream with which it tails the log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use swarm_model::id::NodeId;
use swarm_model::node::{Node, NodeLink, Reachability};
use swarm_model::ordering::IntoMap as _;
use swarm_model::view::View;
use swarm_net::frame;
use swarm_net::gossip::{Liveness, MemberInfo, StatusKey};
use tokio::time::{Instant, sleep};

use crate::core::Core;

/// The interval of the local checks while the cluster has a metered node. They send nothing by themselves.
const LOOK: Duration = Duration::from_secs(2);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Runs until the node stops. Has no timer while no node is metered.
pub(crate) async fn run(core: Arc<Core>, addresses: impl Fn() -> Vec<IpAddr>) {
    let work = async { tokio::join!(follow(&core), share_statuses(&core, &addresses)) };
    core.tasks.token().run_until_cancelled(work).await;
}

fn all(view: &View) -> impl Iterator<Item = &Arc<Node>> {
    view.nodes.values().filter(|node| node.is_metered())
}

async fn follow(core: &Core) {
    let mut views = core.consensus.cluster_views();
    let (mut known, mut meter) = (BTreeSet::new(), Meter::default());
    loop {
        let view = views.newest();
        let metered: BTreeSet<NodeId> = all(&view).map(|node| node.id).collect();
        let is_metered = metered.contains(&core.id);
        if !(metered.is_empty() && known.is_empty()) {
            core.gossip.set_unprobed(&unprobed(core, &view));
            let (received, sent) = core.transport.traffic();
            if !is_metered {
                meter = Meter::default();
            }
            publish(core, core.id, is_metered.then(|| meter.per_day(received + sent)));
        }
        if metered != known {
            core.transport.set_metered(metered.clone());
            known = metered;
        }
        tokio::select! {
            biased;
            changed = views.changed() => if changed.is_err() { return },
            () = sleep(LOOK), if is_metered => {}
        }
    }
}

/// The nodes across a metered link, in their recorded states. A metered node that is cut off reports all others as
/// down, so that its networks use only its own tasks.
fn unprobed(core: &Core, view: &View) -> BTreeMap<NodeId, MemberInfo> {
    let is_metered = view.nodes.is_metered(core.id);
    let is_cut_off = is_metered && core.consensus.is_cut_off();
    let across =
        view.nodes.values().filter(|it| it.id != core.id && (is_metered || it.is_metered()));
    let entry = |node: &Arc<Node>| {
        let is_up = node.status.reachability == Reachability::Ready && !is_cut_off;
        let info = MemberInfo {
            addr: node.status.addr.parse().ok()?,
            incarnation: node.status.incarnation,
            liveness: if is_up { Liveness::Alive } else { Liveness::Down },
            since: Instant::now(),
        };
        Some((node.id, info))
    };
    across.filter_map(entry).into_map()
}

/// Exchanges gossip's status maps across metered links when the other side needs them. The leader needs a metered
/// node's status, such as a full disk. A metered node needs the addresses that sandboxed tenants must not reach.
async fn share_statuses(core: &Core, addresses: impl Fn() -> Vec<IpAddr>) {
    let (mut views, mut told) = (core.consensus.cluster_views(), BTreeMap::new());
    while views.wait_for(|view| all(view).next().is_some()).await.is_ok() {
        core.consensus.pause(LOOK).await;
        let (view, leader) = (core.consensus.view(), core.leader());
        let (news, peers): (_, Vec<_>) = if core.is_metered() {
            let own = core.gossip.status(core.id);
            let keys = [
                StatusKey::Quarantine,
                StatusKey::DiskFull,
                StatusKey::TakenPorts,
                StatusKey::Addresses,
            ];
            (
                frame::encode(&keys.map(|key| own.get(&key))),
                leader.iter().filter_map(|id| view.nodes.get(id)).collect(),
            )
        } else if leader == Some(core.id) && !addresses().is_empty() {
            (frame::encode(&addresses()), all(&view).collect())
        } else {
            continue;
        };
        told.retain(|id, _| peers.iter().any(|it| it.id == *id));
        let mut has_failed = false;
        for peer in peers.iter().filter(|it| it.status.reachability == Reachability::Ready) {
            let entry = (peer.status.incarnation, news.clone());
            if told.get(&peer.id) == Some(&entry) || core.gossip.sync(peer.id).await {
                told.insert(peer.id, entry);
            } else {
                has_failed = true;
            }
        }
        if has_failed {
            sleep(NodeLink::BEAT).await;
        }
    }
}

/// Puts the bytes per day of `node` into this node's status map.
pub(crate) fn publish(core: &Core, node: NodeId, bytes_per_day: Option<u64>) {
    let key = StatusKey::Traffic(node);
    match bytes_per_day {
        // A full map only hides the figure.
        Some(bytes) => core.gossip.publish(key, frame::encode(&bytes)).unwrap_or_default(),
        None => core.gossip.retract(key),
    }
}

/// The bytes per day of the metered `node`, if this node knows them.
pub(crate) fn bytes_per_day(core: &Core, node: NodeId) -> Option<u64> {
    let source = if core.is_metered() { core.id } else { core.leader()? };
    frame::decode(core.gossip.status(source).get(&StatusKey::Traffic(node))?).ok()
}

/// Hourly readings of the mesh's byte count, for one day.
#[derive(Default)]
struct Meter(VecDeque<(Instant, u64)>);

impl Meter {
    /// The bytes since the oldest reading.
    fn per_day(&mut self, total: u64) -> u64 {
        if self.0.back().is_none_or(|(at, _)| at.elapsed() >= HOUR) {
            self.0.push_back((Instant::now(), total));
            self.0.retain(|(at, _)| at.elapsed() < DAY + HOUR / 2);
        }
        total.saturating_sub(self.0.front().map_or(0, |it| it.1))
    }
}
