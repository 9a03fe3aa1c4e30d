//! Scheduled backups of volumes and of the cluster: their policies, and the results that the nodes report.
//!
//! A policy is not part of the volume's spec, because each deploy of a file would reset it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::config::Data;
use crate::id::{NodeId, ObjectId};
use crate::meta::Version;
use crate::schedule::Cron;
use crate::units::Timestamp;

/// Stands for the cluster where a plan is found by the id of its volume.
pub const CLUSTER: ObjectId = ObjectId::from_raw(0);

const HOUR_MS: u64 = 3_600_000;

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

/// Which backups stay. The newest one always does. Days, weeks and months are those of UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupKeep([u32; 6]);

/// The rules of [`BackupKeep`]. `hours` keeps all backups of that many hours before the newest one. The others
/// keep the newest backup of that many periods.
const RULES: [&str; 6] = ["hours", "last", "hourly", "daily", "weekly", "monthly"];

impl Default for BackupKeep {
    fn default() -> Self {
        Self([24, 0, 0, 7, 4, 0])
    }
}

impl BackupKeep {
    /// For each of `times`, in any order, whether its backup stays.
    pub fn kept(&self, times: &[Timestamp]) -> Vec<bool> {
        let [hours, counts @ ..] = self.0;
        let mut order: Vec<_> = times.iter().copied().zip(0..times.len()).collect();
        order.sort_unstable();
        let newest = order.last().map_or(0, |it| it.0.as_millis());
        let (mut kept, mut seen) = (vec![false; times.len()], [const { BTreeSet::new() }; 5]);
        for (time, index) in order.into_iter().rev() {
            let (ms, day) = (time.as_millis(), time.as_millis() / HOUR_MS / 24);
            let month =
                time.to_string().bytes().take(7).fold(0, |all, it| all << 8 | u64::from(it));
            kept[index] = newest - ms <= u64::from(hours) * HOUR_MS;
            // Day 0 was a Thursday.
            for (rule, period) in
                [ms, ms / HOUR_MS, day, (day + 3) / 7, month].into_iter().enumerate()
            {
                kept[index] |=
                    seen[rule].len() < counts[rule] as usize && seen[rule].insert(period);
            }
        }
        kept
    }
}

impl FromStr for BackupKeep {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut counts = [0; 6];
        for part in text.split(',') {
            let (name, count) = part.trim().split_once('=').unwrap_or(("last", part.trim()));
            let rule = RULES.iter().position(|it| *it == name);
            let Some((rule, count @ 1..)) = rule.zip(count.parse::<u32>().ok()) else {
                return Err(format!(
                    "\"{part}\" does not say which backups to keep: write a number above 0, or a list like \
                     daily=7,weekly=4 of {}",
                    RULES.join(", ")
                ));
            };
            counts[rule] = count;
        }
        Ok(Self(counts))
    }
}

impl fmt::Display for BackupKeep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let used = RULES.iter().zip(self.0).filter(|it| it.1 > 0);
        f.write_str(&Vec::from_iter(used.map(|(name, count)| format!("{name}={count}"))).join(","))
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_keeps_the_newest_backup_of_its_periods() {
        let hours = [0, 95, 96, 800, 810, 830, 831];
        let times = hours.map(|it| Timestamp::from_millis(it * HOUR_MS));
        for (rules, expected) in [
            ("last=1", &[831][..]),
            ("hours=24", &[810, 830, 831]),
            ("daily=2", &[810, 831]),
            ("weekly=9", &[95, 96, 831]),
            ("hourly=2,monthly=2", &[96, 830, 831]),
        ] {
            let keep: BackupKeep = rules.parse().unwrap();
            let kept = hours.into_iter().zip(keep.kept(&times)).filter(|it| it.1);
            assert_eq!(Vec::from_iter(kept.map(|it| it.0)), expected, "{rules}");
            assert_eq!(keep.to_string(), rules);
        }
        for bad in ["", "0", "daily=0", "yearly=1", "daily=-1"] {
            assert!(bad.parse::<BackupKeep>().is_err(), "{bad}");
        }
    }
}
