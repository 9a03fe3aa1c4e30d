//! When an ended task is restarted, and after which delay. The leader and the nodes use the same rules.
//!
//! Each task passes the record of past restarts on to its replacement, so that a new leader can continue the
//! back-off.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::backoff::{doubled, spread_bits};
use crate::meta::Revision;
use crate::units::Timestamp;
use crate::unknown_variant::UnknownVariant;

/// The delay of the second restart in a row; the first restart has no delay.
pub const DELAY_FIRST: Duration = Duration::from_millis(100);
/// The longest restart delay.
pub const DELAY_MAX: Duration = Duration::from_secs(30);
/// The restart delay is reset once a task has been healthy for this long. Without a health probe, a task is
/// healthy while it runs.
pub const HEALTHY_AFTER: Duration = Duration::from_secs(60);
/// Jitter in thousandths: a delay is between 80 % and 120 % of its nominal length.
const JITTER_PERMILLE: u64 = 200;

/// Which ended tasks are restarted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum RestartCondition {
    /// No task is restarted.
    None,
    /// Only failed tasks are restarted.
    OnFailure,
    /// Every ended task is restarted.
    #[default]
    Any,
}

impl FromStr for RestartCondition {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        match text {
            "none" => Ok(Self::None),
            "on-failure" => Ok(Self::OnFailure),
            "any" => Ok(Self::Any),
            _ => Err(UnknownVariant { given: text.to_owned(), allowed: "any, on-failure, none" }),
        }
    }
}

impl fmt::Display for RestartCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::None => "none",
            Self::OnFailure => "on-failure",
            Self::Any => "any",
        })
    }
}

/// What happens to a task on a lost node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Reschedule {
    /// A replacement starts on another node, regardless of the restart condition.
    #[default]
    Always,
    /// The slot waits until the node is back.
    Never,
}

impl FromStr for Reschedule {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        match text {
            "always" => Ok(Self::Always),
            "never" => Ok(Self::Never),
            _ => Err(UnknownVariant { given: text.to_owned(), allowed: "always, never" }),
        }
    }
}

/// The rules for replacing ended tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct RestartPolicy {
    /// Which ended tasks are restarted.
    pub condition: RestartCondition,
    /// A fixed delay before each restart. If it is `None`, the first restart is immediate and the second waits 100
    /// ms; the delay then doubles up to 30 s, with jitter. This back-off is reset once a task has been healthy for
    /// 60 s.
    pub delay_ms: Option<u64>,
    /// Maximum number of restarts within `window_ms`; `None` is no limit.
    pub max_attempts: Option<u32>,
    /// The window of `max_attempts`; `None` counts all restarts.
    pub window_ms: Option<u64>,
    /// What happens to tasks on lost nodes.
    pub reschedule: Reschedule,
}

/// The end of one run of a program, as far as it matters for a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunEnd {
    /// When the run ended.
    pub at: Timestamp,
    /// Whether the run failed.
    pub has_failed: bool,
    /// How long the program was healthy before it ended.
    pub healthy_for: Duration,
}

impl RestartPolicy {
    /// The policy for the tasks of a job. A task that has succeeded is never restarted.
    #[must_use]
    pub fn for_job(self) -> Self {
        let condition = match self.condition {
            RestartCondition::Any | RestartCondition::OnFailure => RestartCondition::OnFailure,
            RestartCondition::None => RestartCondition::None,
        };
        Self { condition, ..self }
    }

    /// The slot's record after the restart that follows `end`, and the delay of that restart. `None` if the policy
    /// allows no restart. `seed` determines the jitter.
    pub fn after(
        &self,
        mut record: RestartRecord,
        end: RunEnd,
        seed: u128,
    ) -> Option<(RestartRecord, Duration)> {
        let is_wanted = match self.condition {
            RestartCondition::Any => true,
            RestartCondition::OnFailure => end.has_failed,
            RestartCondition::None => false,
        };
        if end.healthy_for >= HEALTHY_AFTER {
            record.streak = 0;
        }
        let window = self.window_ms.map(Duration::from_millis);
        if let (Some(window), Some(opened)) = (window, record.window_start)
            && end.at.since(opened) > window
        {
            record.attempts = 0;
            record.window_start = None;
        }
        if !is_wanted || self.max_attempts.is_some_and(|most| record.attempts >= most) {
            return None;
        }
        let next = RestartRecord {
            streak: record.streak.saturating_add(1),
            attempts: record.attempts.saturating_add(1),
            window_start: record.window_start.or(Some(end.at)),
            displaced: false,
            failed_update: record.failed_update,
        };
        Some((next, self.delay(record.streak, seed)))
    }

    /// The delay before the next restart, after `streak` consecutive restarts.
    fn delay(&self, streak: u32, seed: u128) -> Duration {
        if let Some(fixed) = self.delay_ms {
            return Duration::from_millis(fixed);
        }
        if streak == 0 {
            return Duration::ZERO;
        }
        let doubled = doubled((DELAY_FIRST, DELAY_MAX), streak - 1);
        let permille = 1000 - JITTER_PERMILLE + spread_bits(seed) % (2 * JITTER_PERMILLE + 1);
        doubled.mul_f64(f64::from(u32::try_from(permille).unwrap_or(1000)) / 1000.0)
    }
}

/// The restart record of a slot, which each task passes on to its replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct RestartRecord {
    /// Consecutive restarts since the slot was last healthy; determines the delay.
    pub streak: u32,
    /// Restarts since `window_start`; compared with `max_attempts`.
    pub attempts: u32,
    /// When the window began.
    pub window_start: Option<Timestamp>,
    /// Whether the task replaces a preempted task. Such a replacement never preempts other tasks.
    #[serde(default)]
    pub displaced: bool,
    /// The update during which the slot failed, if any.
    #[serde(default)]
    pub failed_update: Option<Revision>,
}
