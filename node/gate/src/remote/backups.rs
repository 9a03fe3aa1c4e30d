//! Requests to a node about its snapshots and backups, and the answers.

use serde::{Deserialize, Serialize};
pub use swarm_data::point::{RestorePoint, RestorePoints};
use swarm_model::backup::BackupKeys;
use swarm_model::id::ObjectId;
use swarm_model::meta::Revision;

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
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupRun {
    /// Whether all data are read back afterwards.
    pub check: bool,
    /// Whether a repository that has vanished is created anew.
    pub init: bool,
}
