//! What this process knows of the node's copies, whether the cluster has recorded it or not.

use std::collections::BTreeMap;

use swarm_data::copies::{Ancestor, Copies};
use swarm_model::id::ObjectId;
use tokio::sync::watch;

use super::positions::Positions;

#[derive(Debug, Default)]
pub(crate) struct OwnCopies {
    pub(super) positions: Positions,
    /// The snapshots on the disk, and the ancestors that this process has made.
    pub(super) local: watch::Sender<BTreeMap<ObjectId, Copies>>,
}

impl OwnCopies {
    /// Notes the snapshots that a restore of the volume `id` has bypassed.
    pub(super) fn bypass(&self, id: ObjectId, snapshots: Vec<String>) {
        self.local.send_modify(|all| all.entry(id).or_default().bypassed = snapshots);
    }

    /// Notes the copies from which the live data of volumes now descend.
    pub(super) fn descend(&self, ancestors: Vec<(ObjectId, Ancestor)>) {
        self.local.send_modify(|all| {
            for (id, ancestor) in ancestors {
                all.entry(id).or_default().descend(ancestor);
            }
        });
    }
}
