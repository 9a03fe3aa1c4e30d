//! Disk pressure: a node with a full disk informs the other nodes, and hands over the leadership to a node with
//! free space. It also keeps its log short, so that the log fits into its reserved space.
//!
//! While the disk is full, [`crate::disk`] refuses most writes. This module checks the disk periodically, so
//! it also notices when a user has freed space.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_model::id::NodeId;
use swarm_net::gossip::StatusKey;
use tokio::time::Instant;

use crate::core::Core;
use crate::leader;

/// Interval between checks.
const LOOK: Duration = Duration::from_secs(1);
/// Interval between checks while the disk is full.
const LOOK_FULL: Duration = Duration::from_millis(200);
/// How long the disk must be full before the leadership is handed over. The delay is needed because a new snapshot
/// can fill the disk briefly, until the old snapshot is removed.
const LASTING: Duration = Duration::from_secs(1);
/// Pause between two attempts to hand over the leadership, because the disk of the next leader may fill up, too.
const PATIENCE: Duration = Duration::from_secs(10);

/// Checks the free space periodically, until the node stops.
pub(crate) async fn run(core: Arc<Core>) {
    let cancel = core.tasks.token();
    cancel.run_until_cancelled(watch(&core)).await;
}

async fn watch(core: &Core) {
    let mut shortage = Shortage::default();
    loop {
        let (full, now) = (core.disk.check().err(), Instant::now());
        match (&full, shortage.since) {
            (Some(reason), None) => announce(core, reason),
            (None, Some(_)) => {
                tracing::info!("the disk has free space again");
                core.gossip.retract(StatusKey::DiskFull);
            }
            (Some(_), Some(_)) | (None, None) => {}
        }
        if full.is_some() {
            core.consensus.shrink_log().await;
        }
        if shortage.is_due(full.is_some(), core.consensus.status_now().is_leader(), now) {
            hand_over(core).await;
        }
        swarm_net::tick::sleep(if full.is_some() { LOOK_FULL } else { LOOK }).await;
    }
}

/// When the disk became full, and when the last hand-over was attempted.
#[derive(Debug, Default)]
struct Shortage {
    since: Option<Instant>,
    tried: Option<Instant>,
}

impl Shortage {
    /// Records a check; returns whether the leadership should be handed over now.
    fn is_due(&mut self, full: bool, leads: bool, now: Instant) -> bool {
        if !full {
            *self = Self::default();
            return false;
        }
        let since = *self.since.get_or_insert(now);
        let rested = self.tried.is_none_or(|tried| now.duration_since(tried) >= PATIENCE);
        let due = leads && rested && now.duration_since(since) >= LASTING;
        if due {
            self.tried = Some(now);
        }
        due
    }
}

fn announce(core: &Core, reason: &str) {
    tracing::error!(reason, "the disk is full");
    let told = Bytes::copy_from_slice(reason.as_bytes());
    if let Err(error) = core.gossip.publish(StatusKey::DiskFull, told) {
        tracing::debug!(%error, "cannot announce the full disk by gossip");
    }
}

fn has_room(core: &Core, node: NodeId) -> bool {
    !core.gossip.status(node).contains_key(&StatusKey::DiskFull)
}

async fn hand_over(core: &Core) {
    match leader::hand_over(core, |node| has_room(core, node)).await {
        Ok(()) => tracing::warn!("transferred leadership to a node with free disk space"),
        Err(swarm_raft::Error::NoSuccessor | swarm_raft::Error::NotLeader { .. }) => {}
        Err(error) => tracing::warn!(%error, "no node took over the leadership"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test(paused)]
    async fn a_leader_with_a_full_disk_hands_over_with_pauses_between_attempts() {
        let mut shortage = Shortage::default();
        let start = Instant::now();
        let mut look =
            |ms, full, leads| shortage.is_due(full, leads, start + Duration::from_millis(ms));
        assert!(!look(0, true, true), "a brief shortage is ignored");
        assert!(!look(500, false, true), "the disk has enough space again");
        assert!(!look(1_000, true, true), "a new shortage begins here");
        assert!(!look(2_500, true, false), "this node is not the leader");
        assert!(look(3_000, true, true));
        assert!(!look(4_000, true, true), "too soon after the last attempt");
        assert!(look(13_000, true, true));
    }
}
