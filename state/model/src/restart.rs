//! When an ended task is replaced, and after which delay.
//!
//! Each task passes the record of past restarts on to its replacement, so that a new leader can continue the
//! back-off.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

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
