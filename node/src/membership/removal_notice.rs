//! How a node learns that it was removed while it was offline or partitioned from the cluster.
//!
//! The node's replica never receives the removal, because the other nodes stop sending records to a removed node.
//! Usually the node finds out when the leader refuses the session of the node's agent ([`crate::session`]).
//! However, a manager that was offline may never learn who the leader is, because the other nodes also refuse its
//! requests for votes. For that reason, a node without a leader asks all managers that it knows.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use swarm_model::epoch::Epoch;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_net::allowance;
use swarm_net::rpc::{Method, Refusal};
use swarm_net::transport::{CallError, Members as _};

use crate::core::Core;

/// Time without a leader after which the managers are asked. An election takes less time than this.
const SILENCE: Duration = Duration::from_secs(5);
/// Pause between two rounds.
const PAUSE: Duration = Duration::from_secs(3);
/// Time limit for one call.
const DEADLINE: Duration = Duration::from_secs(3);

/// Asks the managers whenever there is no leader, until cancelled.
pub(crate) async fn watch(core: &Core) {
    loop {
        core.consensus.pause(PAUSE).await;
        // The managers of a large cluster may only be busy, and each question would cost them a handshake.
        let patience = SILENCE + allowance::for_crowd(core.consensus.view().nodes.len()) * 5;
        if core.silence().is_none_or(|silence| silence >= patience) {
            join_all(managers(core).into_iter().map(|node| ask(core, node))).await;
        }
    }
}

fn managers(core: &Core) -> Vec<NodeId> {
    let view = core.consensus.view();
    let managers = view.nodes.values().filter(|node| node.spec.role == Role::Manager);
    managers.map(|node| node.id).filter(|node| *node != core.id).collect()
}

/// Asks `manager` whether this node was removed. Any method would do, because every call from a removed node is
/// refused.
async fn ask(core: &Core, manager: NodeId) {
    let answer = core.transport.call(manager, Method::Clock, Bytes::new(), DEADLINE).await;
    if let Err(CallError::Refused(refusal)) = answer {
        heed(core, manager, &refusal);
    }
}

/// Handles a refusal by a manager. This node stops if the refusal says that the node was removed, and names the
/// epoch that the node belongs to. An epoch is the period of a cluster between two recoveries.
pub(crate) fn heed(core: &Core, by: NodeId, refusal: &Refusal) {
    if refusal.removed_in().is_some_and(|told| dismisses(core, told))
        && !core.standing.dismissed.is_cancelled()
    {
        tracing::warn!(peer = %by, "this node was removed from the cluster");
        core.standing.dismissed.cancel();
    }
}

/// Whether a reported removal of this node is final. The leader has reported that the node was removed in the
/// epoch `told`. If the removal is not final, [`crate::recovery::epoch`] decides what the report means.
fn dismisses(core: &Core, told: Epoch) -> bool {
    is_own(core.members.epoch(), is_quarantined(core), told)
}

pub(crate) fn is_quarantined(core: &Core) -> bool {
    core.standing.quarantine.borrow().is_some()
}

/// Whether `told`, the epoch of a reported removal, is this node's own epoch. A node in quarantine may come from
/// an older epoch, so it might never have been a member of the epoch that it has recorded. For such a node, the
/// recorded epoch counts only if it is the cluster's first epoch.
pub(crate) fn is_own(ours: Option<Epoch>, quarantined: bool, told: Epoch) -> bool {
    ours.unwrap_or_default() == told && (!quarantined || told == Epoch::FIRST)
}
