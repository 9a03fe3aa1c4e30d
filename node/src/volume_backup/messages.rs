//! Requests to a node about its snapshots and backups, and the answers.

use serde::{Deserialize, Serialize};
use swarm_model::backup::BackupKeys;
use swarm_model::epoch::Epoch;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::meta::Revision;
use swarm_model::units::Timestamp;
use utoipa::ToSchema;

/// A request. The message of its successful end is the JSON of [`RestorePoints`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupAsk {
    /// The volume, or [`swarm_model::backup::CLUSTER`].
    pub id: ObjectId,
    /// The revision that the node's replica must have reached.
    pub revision: Revision,
    /// What to do.
    pub order: BackupOrder,
}

/// What a node does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupOrder {
    /// Makes a snapshot with this name, also of these other volumes.
    Snapshot(String, Vec<ObjectId>),
    /// Removes the snapshot with this name.
    RemoveSnapshot(String),
    /// Lists its snapshots.
    Snapshots,
    /// Lists the backups at the target. A manager adds the keys for a node that has no data of the volume.
    Backups(Option<BackupKeys>),
    /// Makes a backup.
    Run(BackupRun),
}

/// The options of one backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupRun {
    /// Whether all data are read back afterwards.
    pub check: bool,
    /// Whether a repository that has vanished is created anew.
    pub init: bool,
}

/// A snapshot or a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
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
}

/// Snapshots and backups, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
pub struct RestorePoints {
    /// What was found or made.
    pub points: Vec<RestorePoint>,
    /// Why the list may be incomplete, or what else has gone wrong.
    pub warnings: Vec<String>,
}
