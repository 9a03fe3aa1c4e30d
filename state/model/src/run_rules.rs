//! Rules that judge the run of a job as a whole. With them, the restart policy does not decide about new attempts.

use serde::{Deserialize, Serialize};

use crate::ranges::Ranges;

/// The start of the reason of a run that has too many failed tasks.
pub const TOO_MANY_FAILURES: &str = "too many attempts have failed";
/// The start of the reason of a run that a [`FailureRule`] has ended.
pub const FATAL_FAILURE: &str = "a failure rule has ended it";
/// The start of the reason of a run that has too many failed slots.
pub const TOO_MANY_FAILED_SLOTS: &str = "too many slots have failed";
/// The start of the reason of a run whose slots have all ended, but not all with success.
pub const FAILED_SLOTS: &str = "some slots have failed";

/// What follows from a failed task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Consequence {
    /// The failure counts towards the limits.
    #[default]
    Count,
    /// The failure does not count.
    Ignore,
    /// The slot gets no further attempt.
    FailSlot,
    /// The run fails.
    FailRun,
}

/// The consequence of one kind of failure.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct FailureRule {
    /// What follows.
    pub consequence: Consequence,
    /// Whether the rule is for tasks that the cluster or a user has stopped, instead of exit codes.
    pub on_disruption: bool,
    /// The container whose exit code counts; `None` for any.
    pub container: Option<String>,
    /// The exit codes. 0 never matches.
    pub codes: Vec<i32>,
    /// Whether the rule is for all other codes.
    pub is_negated: bool,
}

/// Completes a run before all its slots have succeeded.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct SuccessRule {
    /// The slots that count; `None` for all.
    pub slots: Option<Ranges>,
    /// How many of them must succeed.
    pub count: u32,
}

/// The rules for the runs of a job.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct RunRules {
    /// A run fails with more failures than this. Restarts in place count until their slot has succeeded.
    pub max_failures: Option<u32>,
    /// A slot fails with more failed tasks than this. The other slots continue.
    pub max_slot_failures: Option<u32>,
    /// A run fails with more failed slots than this.
    pub max_failed_slots: Option<u32>,
    /// A task is stopped after this time, and has failed.
    pub task_deadline_ms: Option<u64>,
    /// The first rule that matches a failed task applies.
    pub on_failure: Vec<FailureRule>,
    /// A run is complete when one of these rules is met.
    pub on_success: Vec<SuccessRule>,
    /// Whether the tasks share a queue: after one success no task starts, and the run is complete when all have
    /// ended.
    pub shares_queue: bool,
    /// A scheduled run that is later than this does not start. With the overlap rule `skip`, a due run waits for
    /// the active one.
    pub start_within_ms: Option<u64>,
    /// How many complete runs are kept, within `Job.KeepRuns`.
    pub keep_complete: Option<u32>,
    /// How many failed runs are kept, within `Job.KeepRuns`. If it is set, replaced runs are not kept.
    pub keep_failed: Option<u32>,
}

impl RunRules {
    /// What follows from a failed task. `exits` has the names and exit codes of its containers.
    pub fn consequence(&self, exits: &[(&str, i32)], is_disrupted: bool) -> Consequence {
        let matches = |rule: &&FailureRule| {
            let is_meant = |(name, code): &(&str, i32)| {
                *code != 0
                    && rule.container.as_ref().is_none_or(|it| it == name)
                    && rule.codes.contains(code) != rule.is_negated
            };
            if rule.on_disruption { is_disrupted } else { exits.iter().any(is_meant) }
        };
        self.on_failure.iter().find(matches).map(|it| it.consequence).unwrap_or_default()
    }

    /// Whether the slots that have `succeeded` meet a rule for success.
    pub fn is_success(&self, succeeded: &Ranges) -> bool {
        self.on_success.iter().any(|rule| {
            rule.slots.as_ref().map_or_else(|| succeeded.count(), |it| it.common(succeeded))
                >= rule.count
        })
    }

    /// The estimated size in bytes.
    pub(crate) fn weight(&self) -> usize {
        let failure = |it: &FailureRule| {
            64 + 4 * it.codes.len() + it.container.as_ref().map_or(0, String::len)
        };
        let success =
            |it: &SuccessRule| 1024 + it.slots.as_ref().map_or(0, |it| 8 * it.pairs().len());
        self.on_failure.iter().map(failure).chain(self.on_success.iter().map(success)).sum()
    }
}
