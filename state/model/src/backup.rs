//! Scheduled backups of volumes and of the cluster: their policies, and the results that the nodes report.
//!
//! A policy is not part of the volume's spec, because each deploy of a file would reset it. A file can only vary
//! the default policy.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

pub use crate::backup_keep::BackupKeep;
use crate::config::Data;
use crate::id::{NodeId, ObjectId};
use crate::meta::Version;
use crate::name::Name;
use crate::namespace::Namespace;
use crate::schedule::Cron;
use crate::units::Timestamp;

/// Stands for the cluster where a plan is found by the id of its volume.
pub const CLUSTER: ObjectId = ObjectId::from_raw(0);

/// The longest time that a failover may wait.
pub const RESTORE_AFTER_MAX_MS: u64 = 366 * 24 * 3_600_000;
/// The most entries in [`BackupReport::places`].
pub const PLACES_MAX: usize = 16;

/// Where backups are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupTarget {
    /// The data directory of a member.
    Node(NodeId),
    /// An absolute path on each node that makes backups.
    Directory(String),
    /// A bucket of S3.
    S3 {
        /// Its name.
        bucket: String,
        /// A path in the bucket without outer slashes; may be empty.
        prefix: String,
        /// The server's URL, without a path.
        endpoint: String,
        /// The region in signatures.
        region: String,
    },
    /// The data directory of a member that the node with the data chooses.
    AnotherNode,
}

/// How a backup gets files that fit together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum BackupMode {
    /// The writers are frozen for the end of a copy.
    #[default]
    Freeze,
    /// The tasks are stopped for the end of a copy.
    Stop,
    /// The files are read while they may change.
    Live,
}

/// What users set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPolicy {
    /// Where the backups go.
    pub target: BackupTarget,
    /// When they are made.
    pub schedule: Cron,
    /// The schedule's zone in the IANA database.
    pub time_zone: String,
    /// Which ones stay.
    pub keep: BackupKeep,
    /// What happens to the volume's tasks meanwhile.
    pub mode: BackupMode,
    /// A shell command that runs in the writing tasks first; may be empty.
    pub pre: String,
    /// The most that a target node stores for one repository; 0 means a quarter of its disk.
    pub quota_bytes: u64,
    /// The most that a node sends in a second; 0 means no limit.
    pub rate_bytes: u64,
    /// After how long a time without its node the volume is restored on another one; `None` means never.
    pub restore_after_ms: Option<u64>,
    /// A further target, which gets the same instants.
    #[serde(default)]
    pub second_target: Option<BackupTarget>,
    /// What is saved.
    #[serde(default)]
    pub subject: BackupSubject,
    /// Set if the leader derives the policy from a default.
    #[serde(default)]
    pub inherited: Option<Inheritance>,
}

impl BackupPolicy {
    /// One target or two.
    pub fn targets(&self) -> impl Iterator<Item = &BackupTarget> {
        [&self.target].into_iter().chain(&self.second_target)
    }

    /// Whether both policies write to one of their targets.
    pub fn shares_target(&self, other: &Self) -> bool {
        self.targets().any(|own| other.targets().any(|it| it == own))
    }

    /// The folder that is saved, if it is one.
    pub fn folder(&self) -> Option<&BackupFolder> {
        match &self.subject {
            BackupSubject::Folder(folder) => Some(folder),
            BackupSubject::Object | BackupSubject::Default { .. } => None,
        }
    }
}

/// What a plan is for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupSubject {
    /// The volume with the plan's id, or the cluster.
    #[default]
    Object,
    /// A folder. The plan has the id of the folder's record.
    Folder(BackupFolder),
    /// The data that have no policy of their own. Each of them gets a plan that is derived from this one.
    Default {
        /// `None` for the whole cluster.
        namespace: Option<Namespace>,
        /// The data whose backups a user has turned off.
        excluded: BTreeSet<ObjectId>,
    },
}

/// A folder on one node, identified by one of the slots that write to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFolder {
    /// The namespace of the service.
    pub namespace: Namespace,
    /// The service.
    pub service: Name,
    /// The slot's number.
    pub slot: u32,
    /// The source of the bind mount.
    pub path: String,
}

impl fmt::Display for BackupFolder {
    /// The name that commands take if the path alone is ambiguous.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}:{}", self.service, self.slot, self.path)
    }
}

/// How a policy was derived from a default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inheritance {
    /// A checksum of the default's sealed keys.
    pub keys: u128,
    /// It outlasts the services that have declared it, so that their removal prunes no backup.
    pub rule: BackupRuleSpec,
}

/// What a file or a claim changes in the default policy. A field without a value changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupRuleSpec {
    /// Whether the data get no backups.
    pub is_off: bool,
    /// A cron expression.
    pub schedule: Option<String>,
    /// Which backups stay, like `daily=7,weekly=4`.
    pub keep: Option<String>,
    /// What happens to the tasks.
    pub mode: Option<BackupMode>,
    /// A shell command that runs in the writing tasks first.
    pub pre: Option<String>,
    /// After how long a time without its node a volume is restored on another one; 0 means never.
    pub restore_after_ms: Option<u64>,
}

impl BackupRuleSpec {
    /// `policy` with these changes.
    ///
    /// # Errors
    /// Why a value is invalid, for users.
    pub fn vary(&self, mut policy: BackupPolicy) -> Result<BackupPolicy, String> {
        if let Some(text) = &self.schedule {
            policy.schedule = text.parse::<Cron>().map_err(|why| why.to_string())?;
        }
        if !policy.schedule.is_ever_due() {
            return Err("the schedule is never due".to_owned());
        } else if self.restore_after_ms > Some(RESTORE_AFTER_MAX_MS) {
            return Err("the time until a restore must be at most 366d".to_owned());
        }
        policy.keep = self.keep.as_deref().map_or(Ok(policy.keep), str::parse)?;
        policy.mode = self.mode.unwrap_or(policy.mode);
        policy.pre = self.pre.clone().unwrap_or(policy.pre);
        policy.restore_after_ms =
            self.restore_after_ms.or(policy.restore_after_ms).filter(|it| *it > 0);
        Ok(policy)
    }
}

/// The secrets of a plan.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupKeys {
    /// The password of the repositories.
    pub password: String,
    /// The id of the key for S3.
    pub access_key: String,
    /// That key.
    pub secret_key: String,
}

impl fmt::Debug for BackupKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BackupKeys")
    }
}

/// The results of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupReport {
    /// The [`BackupPlan::since`] that they belong to.
    pub since: Timestamp,
    /// The instant that the last good backup shows.
    pub good_at: Option<Timestamp>,
    /// When a part of the data was last read back.
    pub checked_at: Option<Timestamp>,
    /// Why the last run failed; empty after a success.
    pub error: String,
    /// Where the node has stored backups, the latest first. Empty if the policy has one fixed target.
    #[serde(default)]
    pub places: Vec<BackupTarget>,
}

/// The backups of one volume, or of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPlan {
    /// The revision at which policy or keys last changed.
    pub version: Version,
    /// When the target was set. For the cluster, a recovery counts as such a change.
    pub since: Timestamp,
    /// The policy.
    pub policy: BackupPolicy,
    /// The JSON of [`BackupKeys`], encrypted like a secret that has the plan's id.
    pub sealed: Data,
    /// The results at this target.
    pub reports: BTreeMap<NodeId, BackupReport>,
    /// Whether the target is only read, because the cluster was restored for a drill.
    pub is_read_only: bool,
}

/// A change of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "the command has the edit in a box")]
pub enum BackupEdit {
    /// Creates, changes or removes the plan.
    Set {
        /// Its present version; `None` for a new plan.
        version: Option<Version>,
        /// The policy and the sealed keys; `None` removes the plan.
        settings: Option<(BackupPolicy, Data)>,
    },
    /// A node reports its results.
    Report(NodeId, BackupReport),
}
