//! Backups, snapshots and restores, as JSON.

use serde::{Deserialize, Serialize};
pub use swarm_gate::remote::backups::{BackupRun, RestorePoint, RestorePoints};
use swarm_model::backup::BackupMode;
use swarm_model::id::ObjectId;
use swarm_model::units::Timestamp;

/// The age of scheduled backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct BackupStatus {
    /// The instant up to which the data of all nodes are saved.
    pub last_at: Option<Timestamp>,
    /// When the next backup is overdue.
    pub overdue_at: Option<Timestamp>,
    /// Whether the last run had a problem.
    pub failed: bool,
}

/// The settings of scheduled backups. In a change, a field without a value stays as it is.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupSettings {
    /// A node, `another-node`, the absolute path of a directory, or `s3://BUCKET/PATH`. Empty turns the backups
    /// off.
    pub target: Option<String>,
    /// A further target. Empty removes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub second_target: Option<String>,
    /// Whether the settings follow a default policy. A change with only this field returns to the default.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_inherited: bool,
    /// The URL of the S3 server; empty for AWS.
    pub endpoint: Option<String>,
    /// The region of the bucket.
    pub region: Option<String>,
    /// A cron expression.
    pub schedule: Option<String>,
    /// The time zone of the schedule.
    pub time_zone: Option<String>,
    /// Which backups stay, like `hours=24,daily=7,weekly=4`.
    pub keep: Option<String>,
    /// What happens to the volume's tasks.
    pub mode: Option<BackupMode>,
    /// A shell command that runs in the writing tasks first.
    pub pre: Option<String>,
    /// The most that a target node stores for one node; 0 means a quarter of its disk.
    pub quota_bytes: Option<u64>,
    /// The most that a node sends in a second; 0 means no limit.
    pub rate_bytes: Option<u64>,
    /// After how long a time without its node the volume is restored on another one; 0 means never.
    pub restore_after_ms: Option<u64>,
    /// The password of the repositories. Only `/v1/backup/passwords` shows it.
    pub password: Option<String>,
    /// The id of the key for S3. It is never shown.
    pub access_key: Option<String>,
    /// The key for S3. It is never shown.
    pub secret_key: Option<String>,
    /// Only in responses.
    pub status: Option<BackupStatus>,
    /// Only in responses: the problem of the last run.
    pub error: Option<String>,
}

impl std::fmt::Debug for BackupSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupSettings").field("target", &self.target).finish_non_exhaustive()
    }
}

/// The password of present or former backups.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct BackupPassword {
    /// The directory with their repositories. That of a default policy has stars.
    pub directory: String,
    /// Their targets.
    pub targets: String,
    /// When the targets were set.
    pub since: Timestamp,
    /// The password.
    pub password: String,
}

impl std::fmt::Debug for BackupPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupPassword").field("directory", &self.directory).finish_non_exhaustive()
    }
}

/// A request for a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct SnapshotRequest {
    /// Its name; by default the time.
    pub name: Option<String>,
    /// Further volumes, which are copied at the same instant.
    pub with: Vec<String>,
}

/// A request for a restore. Without any field: the lost data, or else the only data, as they were last saved.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct RestoreRequest {
    /// The latest acceptable instant.
    pub at: Option<Timestamp>,
    /// The name of a snapshot or a backup.
    pub from: Option<String>,
    /// The slot whose data are replaced.
    pub slot: Option<u32>,
    /// The removed node whose data are restored. With this field, no existing data are replaced.
    pub lost_on: Option<swarm_model::id::NodeId>,
    /// The epoch from whose backup the cluster was restored. Backups of its later members count, too.
    pub epoch: Option<swarm_model::epoch::Epoch>,
    /// The node that gets the data.
    pub node: Option<String>,
    /// Further volumes, which switch at the same instant.
    pub with: Vec<String>,
    /// Whether the present data are deleted first, to make room. The backup is read completely before that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub discard_old: bool,
    /// Another volume, whose snapshot or backup becomes the first data of this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
}

/// A restore that has begun.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Restoring {
    /// One transfer for each node's data: see `/v1/transfers/{id}`.
    pub transfers: Vec<ObjectId>,
    /// What is restored.
    pub points: Vec<RestorePoint>,
    /// Why the restored data may not fit the other data of their tasks.
    #[serde(default)]
    pub warnings: Vec<String>,
}
