//! Jobs: services whose tasks run to completion. A run is one execution of a job. The progress of a run is the set
//! of slots that succeeded.
//!
//! This module has only plain data and its validation; `node/control` decides which tasks a run needs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{NodeId, ServiceId};
use crate::meta::{Revision, Version};
use crate::ranges::Ranges;
use crate::slot::Slot;
use crate::spec_error::SpecError;
use crate::units::Timestamp;

/// Upper limit for the number of runs that are kept per job.
pub const KEEP_RUNS_MAX: u32 = 100;
/// The longest deadline of a run.
pub const JOB_DEADLINE_MAX_MS: u64 = 366 * 24 * 3600 * 1000;
/// Size limit, in bytes, for the text that says why a run failed.
pub const RUN_REASON_MAX: usize = 8192;

/// Settings of a job other than its number of completions. The number of attempts and the back-off come from the
/// restart policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct JobPolicy {
    /// Time limit after which a run fails; `None` means no limit.
    pub deadline_ms: Option<u64>,
    /// Number of ended runs that are kept. Skipped runs have a separate limit of the same size. The newest run is
    /// always kept.
    pub keep_runs: u32,
    /// Whether the job is suspended. A suspended job with a schedule starts no new runs. A suspended job without a
    /// schedule stops its tasks, but keeps the progress of its run.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub suspend: bool,
    /// Whether `''` in a constraint of a global job is the empty value. The node sets it when it stores the spec.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub empty_values: bool,
}

impl Default for JobPolicy {
    fn default() -> Self {
        Self { deadline_ms: None, keep_runs: 10, suspend: false, empty_values: false }
    }
}

impl JobPolicy {
    /// Checks the rules that the types cannot express.
    ///
    /// # Errors
    /// The first invalid field.
    pub(crate) fn validate(&self) -> Result<(), SpecError> {
        if !(1..=KEEP_RUNS_MAX).contains(&self.keep_runs) {
            let reason = format!("must be from 1 to {KEEP_RUNS_MAX}, not {}", self.keep_runs);
            return Err(SpecError::new("Job.KeepRuns", reason));
        }
        if self.deadline_ms.is_some_and(|it| !(1..=JOB_DEADLINE_MAX_MS).contains(&it)) {
            let reason = "must be above 0 and at most 366 days";
            return Err(SpecError::new("Job.DeadlineMs", reason));
        }
        Ok(())
    }
}

/// The state of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum RunPhase {
    /// The run has tasks, which may still be waiting for nodes.
    Active,
    /// Every slot succeeded.
    Complete,
    /// The run has failed.
    Failed {
        /// The reason.
        #[serde(rename = "Reason")]
        reason: String,
    },
    /// A newer run replaced this run.
    Replaced,
    /// A user stopped the run.
    Stopped,
    /// The run was due but did not start.
    Skipped {
        /// The reason.
        #[serde(rename = "Reason")]
        reason: String,
    },
}

impl RunPhase {
    /// All results of [`RunPhase::word`].
    pub const WORDS: [&str; 6] = ["active", "complete", "failed", "replaced", "stopped", "skipped"];

    /// The name of the phase, as shown in lists.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Complete => "complete",
            Self::Failed { .. } => "failed",
            Self::Replaced => "replaced",
            Self::Stopped => "stopped",
            Self::Skipped { .. } => "skipped",
        }
    }

    /// The reason of this phase; may be empty.
    pub fn reason(&self) -> &str {
        match self {
            Self::Failed { reason } | Self::Skipped { reason } => reason,
            Self::Active | Self::Complete | Self::Replaced | Self::Stopped => "",
        }
    }
}

/// One execution of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Run {
    /// Its job.
    #[serde(rename = "ServiceID")]
    pub service: ServiceId,
    /// The run's number, starting at 1; never reused.
    pub number: u64,
    /// The revision at which the run started.
    pub began: Revision,
    /// The job's template version when the run started.
    pub template_version: Version,
    /// Number of slots that have to succeed.
    pub completions: u32,
    /// For a global job: the nodes that were suitable when the run started, sorted by id. Each node has one slot.
    pub nodes: Vec<NodeId>,
    /// The numbers of the slots that succeeded. Slots are numbered from 1.
    pub succeeded: Ranges,
    /// Number of failed tasks across all slots.
    pub failures: u32,
    /// Its state.
    pub phase: RunPhase,
    /// When it started.
    pub started_at: Timestamp,
    /// When it ended.
    pub ended_at: Option<Timestamp>,
    /// The revision at which the run ended.
    pub ended: Option<Revision>,
    /// The scheduled time, if the schedule started the run.
    pub due: Option<Timestamp>,
    /// The slots that get no further attempt, by the job's `RunRules`.
    #[serde(default)]
    pub failed: Ranges,
    /// The failures of each unfinished slot, if the job limits them.
    #[serde(default)]
    pub slot_failures: BTreeMap<u32, u32>,
    /// Whether the run is removed. The newest run stays on record, because it determines the next number.
    #[serde(default)]
    pub is_dismissed: bool,
}

impl Run {
    /// Whether the run is active.
    pub fn is_active(&self) -> bool {
        match self.phase {
            RunPhase::Active => true,
            RunPhase::Complete
            | RunPhase::Failed { .. }
            | RunPhase::Replaced
            | RunPhase::Skipped { .. }
            | RunPhase::Stopped => false,
        }
    }

    /// The number of `slot` in this run; `None` if the slot belongs to another run.
    pub fn index_of(&self, slot: Slot) -> Option<u32> {
        match slot {
            Slot::Job { run, index } => {
                let own = run == self.number && self.nodes.is_empty();
                (own && (1..=self.completions).contains(&index)).then_some(index)
            }
            Slot::JobNode { run, node } if run == self.number => {
                let at = self.nodes.binary_search(&node).ok()?;
                u32::try_from(at + 1).ok()
            }
            Slot::JobNode { .. } | Slot::Replica(_) | Slot::Node(_) => None,
        }
    }

    /// The slot with number `index`.
    pub fn slot(&self, index: u32) -> Slot {
        let run = self.number;
        let at = usize::try_from(index).ok().and_then(|index| index.checked_sub(1));
        match at.and_then(|at| self.nodes.get(at)) {
            Some(node) => Slot::JobNode { run, node: *node },
            None => Slot::Job { run, index },
        }
    }

    /// The slots that have not succeeded yet.
    pub fn open_slots(&self) -> impl Iterator<Item = (u32, Slot)> + '_ {
        self.succeeded
            .missing(self.completions)
            .filter(|it| !self.failed.contains(*it))
            .map(|index| (index, self.slot(index)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(nodes: &[u128]) -> Run {
        Run {
            service: ServiceId::from_raw(1),
            number: 3,
            began: Revision(9),
            template_version: Version(9),
            completions: if nodes.is_empty() { 4 } else { 2 },
            nodes: nodes.iter().copied().map(NodeId::from_raw).collect(),
            succeeded: Ranges::default(),
            failures: 0,
            failed: Ranges::default(),
            slot_failures: Default::default(),
            is_dismissed: false,
            phase: RunPhase::Active,
            started_at: Timestamp::default(),
            ended_at: None,
            ended: None,
            due: None,
        }
    }

    #[test]
    fn slots_and_their_numbers_convert_both_ways() {
        let (plain, global) = (run(&[]), run(&[5, 7]));
        for (run, count) in [(&plain, 4), (&global, 2)] {
            let open: Vec<_> = run.open_slots().collect();
            assert_eq!(open.len(), count);
            assert!(open.iter().all(|(index, slot)| run.index_of(*slot) == Some(*index)));
        }
        assert_eq!(plain.index_of(Slot::Job { run: 3, index: 5 }), None);
        assert_eq!(plain.index_of(Slot::Job { run: 2, index: 1 }), None);
        assert_eq!(global.index_of(Slot::Job { run: 3, index: 1 }), None);
        assert_eq!(global.index_of(Slot::JobNode { run: 3, node: NodeId::from_raw(6) }), None);
        assert_eq!(plain.index_of(Slot::Replica(1)), None);
    }
}
