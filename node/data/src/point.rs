//! Snapshots and backups, as their nodes and targets list them.

use serde::{Deserialize, Serialize};
use swarm_model::epoch::Epoch;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::units::Timestamp;

use crate::copies::Position;
use crate::origin::Origin;

/// The kind of a backup that was read while its writers ran.
pub const LIVE_BACKUP: &str = "live backup";

/// A snapshot or a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct RestorePoint {
    /// The name of a snapshot, or the beginning of a backup's id.
    pub name: String,
    /// `backup`, `live backup`, `snapshot`, or the reason for which old data were set aside.
    pub kind: String,
    /// The instant that it shows.
    pub time: Timestamp,
    /// The host name of the node that made it.
    pub host: String,
    /// The slots whose data it has.
    pub slots: Vec<u32>,
    /// The size of a backup's files.
    pub bytes: Option<u64>,
    /// The path of a backup's repository in the target; empty for a snapshot.
    pub repository: String,
    /// The epoch of the cluster that has made a backup.
    pub epoch: Option<Epoch>,
    /// The node that has listed it.
    pub found_on: NodeId,
    /// Whether it is restored only by name: old data, or a backup of another volume that had this name.
    pub by_name_only: bool,
    /// Its place in the history of the data. Copies of earlier versions have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// The other volumes of a backup's run. The run is complete if each has a backup with the same time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub with: Vec<ObjectId>,
    /// The node, directory or bucket that has a backup. Only administrators see it.
    #[serde(default)]
    pub target: String,
}

impl RestorePoint {
    /// Whether the copy is on a node's own disk, and not at a target.
    pub fn is_snapshot(&self) -> bool {
        self.repository.is_empty()
    }

    /// Whether the copy is in S3. A restore prefers a nearer copy of the same run.
    pub fn is_in_bucket(&self) -> bool {
        self.target.starts_with("s3:")
    }

    /// The copy as the source of a restore.
    pub fn origin(&self) -> Origin<'_> {
        Origin { repository: &self.repository, name: &self.name, discards_old: false, volume: None }
    }

    pub(crate) fn is_readable_on(&self, node: Option<NodeId>) -> bool {
        !self.is_snapshot() || node.is_none_or(|node| node == self.found_on)
    }
}

/// Snapshots and backups, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct RestorePoints {
    /// What was found or made.
    pub points: Vec<RestorePoint>,
    /// Why the list may be incomplete, or what else has gone wrong.
    pub warnings: Vec<String>,
    /// Why one of two targets is missing from the list. A restore can do without it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
}
