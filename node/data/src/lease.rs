//! The fence of `--on-node-loss restore`: a node that has lost the cluster stops writing before another starts.
//!
//! The node counts from the last read that has shown it as up. The leader counts from a later event: the commit
//! that has marked the node as down. Neither reads a wall clock.

use std::time::Duration;

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::view::View;

use crate::copies::Copies;
use crate::data_set::DataSet;
use crate::holders::{holds, name, transfers_of};

/// The shortest fence. A lease has to outlast an election, and a restart of the leader's daemon.
const FENCE_MIN: Duration = Duration::from_secs(15);
/// The least time in which a node stops its tasks.
const MARGIN_MIN: Duration = Duration::from_secs(5);

/// After which time without the cluster `node` must have stopped the users of `volume`; `None` if no failover
/// can follow.
pub fn wanted_fence(view: &View, volume: ObjectId, node: NodeId) -> Option<Duration> {
    let delay = |id: &ObjectId| view.backups.get(id)?.policy.restore_after_ms;
    delay(&volume).filter(|_| holds(view, volume, node))?;
    let set = DataSet::of(view, volume, node);
    let longest = set.volumes.iter().filter_map(delay).max()?;
    set.failover_obstacle().is_none().then(|| Duration::from_millis(longest).max(FENCE_MIN))
}

/// The fence that `node` has promised.
pub fn promised_fence(view: &View, volume: ObjectId, node: NodeId) -> Option<Duration> {
    Copies::of(view, volume, node).fence_ms.map(Duration::from_millis)
}

/// Whether the volume is being restored on another node than `node`. That does not wait for another lease.
pub fn is_revoked(view: &View, volume: ObjectId, node: NodeId) -> bool {
    transfers_of(view, volume).any(|it| !it.is_move() && it.to != node && it.occupies(node))
}

/// For how long the users of a volume run without the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// When they get their stop signal.
    pub term: Duration,
    /// How much later they are killed.
    pub grace: Duration,
}

impl Lease {
    /// The lease of `node`. A promise binds the node before its replica shows it, and until it is withdrawn.
    pub fn of(view: &View, volume: ObjectId, node: NodeId) -> Option<Self> {
        let fences = [wanted_fence(view, volume, node), promised_fence(view, volume, node)];
        let fence = fences.into_iter().flatten().min()?;
        let margin = (fence / 20).max(MARGIN_MIN);
        Some(Self { term: fence.saturating_sub(margin), grace: margin / 2 })
    }
}

/// Why the users of a volume wait while their node has no lease.
pub fn wait_reason(view: &View, volume: ObjectId) -> String {
    format!(
        "volume {} may be restored on another node (--on-node-loss): this node waits for the managers",
        name(view, volume)
    )
}
