//! A node that is locked or cannot write has no mesh. It tells the managers why, on the join lane.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use swarm_alerts::Absence;
use swarm_gate::alerts::source::ProblemSource;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_net::clock::SystemClock;
use swarm_net::frame;
use swarm_net::quic::absence_call;
use tokio::time::{Instant, sleep};

use crate::config;
use crate::core::Core;

/// The pause is a tenth of the absence so far, and at least this. Most nodes unlock themselves sooner.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const DEADLINE: Duration = Duration::from_secs(5);

/// Repeats the notice of the node in `dir` to each of its `managers`, because any of them may come to lead.
/// `authority` is their CA (DER). Never returns.
pub(crate) async fn announce(
    dir: &Path,
    notice: (NodeId, Absence),
    authority: &[u8],
    managers: &(dyn Fn() -> Vec<NodeId> + Sync),
) {
    let (began, peers) = (Instant::now(), config::load_peers(dir).unwrap_or_default());
    loop {
        sleep((began.elapsed() / 10).clamp(PAUSE_MIN, Absence::PAUSE_MAX)).await;
        let others = managers().into_iter().filter(|id| *id != notice.0);
        let calls = Vec::from_iter(others.filter_map(|id| peers.get(&id)).map(|addr| {
            let (body, clock) = (frame::encode(&notice), Arc::new(SystemClock));
            absence_call(*addr, authority, body, DEADLINE, clock)
        }));
        for error in join_all(calls).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "cannot tell a manager why this node is absent");
        }
    }
}

/// Announces that the disk of this node is not writable. Never returns.
pub(crate) async fn announce_unwritable(core: &Core) {
    let authority = core.identity.borrow().ca_der().to_vec();
    // The replica may lack the newest nodes, because only a leader knows which records are committed.
    let managers = || {
        let (view, mut all) = (core.consensus.view(), core.consensus.status_now().voters.clone());
        all.extend(view.nodes.values().filter(|it| it.spec.role == Role::Manager).map(|it| it.id));
        Vec::from_iter(all)
    };
    announce(&core.data_dir, (core.id, Absence::Unwritable), &authority, &managers).await;
}

/// Answers [`swarm_net::rpc::Method::Absent`]. The answer does not tell whether the notice names a member.
pub(crate) fn serve(core: &Core, source: &ProblemSource, from: SocketAddr, body: &Bytes) -> Bytes {
    if let Ok(notice) = frame::decode(body) {
        source.absences().note(&core.consensus.view(), notice, from.ip(), core.clock.now());
    }
    Bytes::new()
}
