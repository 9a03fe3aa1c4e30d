//! Updates: the rules for changing a service to another template, and the progress of such a change.
//!
//! Plain data and its validation; node/control decides when tasks are replaced.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::meta::{Revision, Version};
use crate::share::Share;
use crate::spec_error::SpecError;
use crate::units::Timestamp;
use crate::unknown_variant::UnknownVariant;

/// Upper limit for the delay, the monitor time and the start timeout.
pub const UPDATE_TIME_MAX_MS: u64 = 24 * 3600 * 1000;

/// The text of [`UpdateState::reason`] if a user has paused the update. An update that is paused with a different
/// reason has failed.
pub const PAUSED_BY_USER: &str = "a user asked for it";
/// [`UpdateState::reason`] ends with this text if a failed update is paused because it has no version to roll back
/// to.
pub const NO_WAY_BACK: &str = "there is nothing to go back to: no version before it ever ran";

/// What happens when too many slots fail during an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum FailureAction {
    /// The update pauses until a user decides.
    Pause,
    /// The update continues.
    Continue,
    /// The service returns to the last spec that ran. Not available for rollbacks.
    Rollback,
}

impl FromStr for FailureAction {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        match text {
            "pause" => Ok(Self::Pause),
            "continue" => Ok(Self::Continue),
            "rollback" => Ok(Self::Rollback),
            _ => {
                Err(UnknownVariant { given: text.to_owned(), allowed: "pause, continue, rollback" })
            }
        }
    }
}

impl fmt::Display for FailureAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Pause => "pause",
            Self::Continue => "continue",
            Self::Rollback => "rollback",
        })
    }
}

/// The order in which the task of a slot is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    /// The new task starts first. Once it runs, the old task is stopped.
    StartFirst,
    /// The old task is stopped first. Then the new task starts.
    StopFirst,
}

impl FromStr for Order {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        match text {
            "start-first" => Ok(Self::StartFirst),
            "stop-first" => Ok(Self::StopFirst),
            _ => Err(UnknownVariant { given: text.to_owned(), allowed: "start-first, stop-first" }),
        }
    }
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::StartFirst => "start-first",
            Self::StopFirst => "stop-first",
        })
    }
}

/// The rules of an update or of a rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct UpdatePolicy {
    /// Number of slots that are replaced at the same time; 0 means all slots.
    pub parallelism: u32,
    /// Pause between the replacements of two slots.
    pub delay_ms: u64,
    /// How long a new task must run. If it ends earlier, it has failed.
    pub monitor_ms: u64,
    /// What happens when too many slots fail. If it is `None`, an update is rolled back and a rollback is paused.
    pub failure_action: Option<FailureAction>,
    /// Maximum share of failed slots, in thousandths.
    pub max_failure_permille: u16,
    /// The order of replacement. `None` means start-first, with a fallback to stop-first if the new task only fits
    /// once the old task is gone.
    pub order: Option<Order>,
    /// Time limit for a new task to reach Running. A task that exceeds it counts as failed.
    pub start_timeout_ms: u64,
    /// The slots that are updated first. The other slots wait until the canary is promoted. Not available for
    /// rollbacks.
    pub canary: Option<Share>,
    /// Whether a successful canary is promoted automatically.
    pub auto_promote: bool,
    /// The slots that keep their template version for as long as this field is set, even if further updates
    /// follow. Not available for rollbacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
    /// Whether an update waits without a time limit while a new task has no node. Not available for rollbacks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub wait_for_nodes: bool,
    /// The percentage of the requests to the service's routes that the canary gets, whatever its number of tasks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary_weight: Option<u8>,
}

/// The slots that updates leave out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Hold {
    /// All slots.
    All,
    /// The slots from 1 up to this number.
    UpTo(u32),
}

impl Default for UpdatePolicy {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay_ms: 0,
            monitor_ms: 5000,
            failure_action: None,
            max_failure_permille: 0,
            order: None,
            start_timeout_ms: 300_000,
            canary: None,
            auto_promote: false,
            hold: None,
            wait_for_nodes: false,
            canary_weight: None,
        }
    }
}

impl UpdatePolicy {
    /// Checks the rules that the types cannot express. `field` is the policy's name in the spec.
    ///
    /// # Errors
    /// The first invalid field.
    pub(crate) fn validate(&self, field: &str) -> Result<(), SpecError> {
        if self.max_failure_permille > 1000 {
            let field = format!("{field}.MaxFailurePermille");
            let reason = format!("must be at most 1000, not {}", self.max_failure_permille);
            return Err(SpecError::new(&field, reason));
        }
        let times = [
            ("DelayMs", self.delay_ms, 0),
            ("MonitorMs", self.monitor_ms, 0),
            ("StartTimeoutMs", self.start_timeout_ms, 1),
        ];
        self.canary.map_or(Ok(()), |share| share.validate(&format!("{field}.Canary")))?;
        let none = matches!(self.canary, Some(Share::Count(0) | Share::Percent(0)));
        if none {
            let reason = "must be above 0: leave it out for an update without a canary";
            return Err(SpecError::new(&format!("{field}.Canary"), reason));
        }
        if self.auto_promote && self.canary.is_none() {
            let reason = "only an update with a canary is promoted: set Canary, too";
            return Err(SpecError::new(&format!("{field}.AutoPromote"), reason));
        }
        if self.canary_weight.is_some_and(|it| self.canary.is_none() || !(1..100).contains(&it)) {
            let reason = "must be from 1 to 99, and needs a canary";
            return Err(SpecError::new(&format!("{field}.CanaryWeight"), reason));
        }
        if self.hold == Some(Hold::UpTo(0)) {
            let reason = "must be above 0: leave it out for an update of all slots";
            return Err(SpecError::new(&format!("{field}.Hold.UpTo"), reason));
        }
        for (name, given, least) in times {
            if !(least..=UPDATE_TIME_MAX_MS).contains(&given) {
                let reason =
                    format!("must be from {least} to {UPDATE_TIME_MAX_MS} (24h), not {given}");
                return Err(SpecError::new(&format!("{field}.{name}"), reason));
            }
        }
        Ok(())
    }

    /// Like [`Self::validate`], for the rules of a rollback.
    ///
    /// # Errors
    /// The first invalid field.
    pub(crate) fn validate_rollback(&self, field: &str) -> Result<(), SpecError> {
        if self.failure_action == Some(FailureAction::Rollback) {
            let reason = "a rollback is never rolled back: use pause or continue";
            return Err(SpecError::new(&format!("{field}.FailureAction"), reason));
        }
        if self.canary.is_some() {
            let reason = "only updates have a canary, not rollbacks";
            return Err(SpecError::new(&format!("{field}.Canary"), reason));
        }
        if self.hold.is_some() || self.wait_for_nodes {
            let name = if self.hold.is_some() { "Hold" } else { "WaitForNodes" };
            let reason = "only updates have this field, not rollbacks";
            return Err(SpecError::new(&format!("{field}.{name}"), reason));
        }
        self.validate(field)
    }
}

/// The direction of an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum UpdateKind {
    /// To the spec that a user gave.
    Update,
    /// Back to an earlier version.
    Rollback,
}

/// The phase of an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum UpdatePhase {
    /// Slots are being replaced.
    Rolling,
    /// No more slots are replaced until a user decides.
    Paused,
    /// All slots have been updated.
    Completed,
}

/// The state of an update's canary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Canary {
    /// The slots of the canary are being updated.
    Trying,
    /// The canary has run successfully; the other slots wait for `promote`.
    Waiting,
    /// The other slots are updated, too.
    Promoted,
}

/// The newest update of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct UpdateState {
    /// The revision at which the update started. It identifies the update.
    #[serde(rename = "ID")]
    pub id: Revision,
    /// Its direction.
    pub kind: UpdateKind,
    /// Its phase.
    pub phase: UpdatePhase,
    /// The previous template version.
    pub from: Version,
    /// The new template version.
    pub to: Version,
    /// When it started.
    pub started_at: Timestamp,
    /// When the update was completed.
    pub ended_at: Option<Timestamp>,
    /// Why the update is paused, or was rolled back; may be empty.
    pub reason: String,
    /// The state of the update's canary, if there is a canary.
    #[serde(default)]
    pub canary: Option<Canary>,
}

impl UpdateState {
    /// Whether the update has not completed yet. New tasks belong to an update while it is open.
    pub fn is_open(&self) -> bool {
        match self.phase {
            UpdatePhase::Rolling | UpdatePhase::Paused => true,
            UpdatePhase::Completed => false,
        }
    }

    /// Whether the update's canary has run successfully and waits for `promote`.
    pub fn awaits_promotion(&self) -> bool {
        self.phase == UpdatePhase::Rolling && self.canary == Some(Canary::Waiting)
    }

    /// Whether the update waits for a user's decision. Until the user decides, some tasks keep the previous
    /// version.
    pub fn awaits_user(&self) -> bool {
        self.phase == UpdatePhase::Paused || self.awaits_promotion()
    }

    /// The word for the update's kind and phase. The words are the same as in Docker, except for `canary`, which
    /// Docker lacks.
    pub fn word(&self) -> &'static str {
        match (self.kind, self.phase) {
            (UpdateKind::Update, UpdatePhase::Rolling) if self.awaits_promotion() => "canary",
            (UpdateKind::Update, UpdatePhase::Rolling) => "updating",
            (UpdateKind::Update, UpdatePhase::Paused) => "paused",
            (UpdateKind::Update, UpdatePhase::Completed) => "completed",
            (UpdateKind::Rollback, UpdatePhase::Rolling) => "rollback_started",
            (UpdateKind::Rollback, UpdatePhase::Paused) => "rollback_paused",
            (UpdateKind::Rollback, UpdatePhase::Completed) => "rollback_completed",
        }
    }
}

/// One step of an update, as decided by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateStep {
    /// Too many slots failed: the update pauses.
    Pause {
        /// The reason.
        reason: String,
    },
    /// Too many slots failed: the service returns to the last spec that ran.
    RollBack {
        /// The reason.
        reason: String,
    },
    /// All slots have been updated.
    Complete {
        /// Additional information, such as slots that failed.
        reason: String,
    },
    /// The canary has run successfully.
    Prove {
        /// Whether the other slots follow now, without a user's decision.
        promoted: bool,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_policies_are_refused_by_field() {
        let check = |change: &dyn Fn(&mut UpdatePolicy)| {
            let mut policy = UpdatePolicy::default();
            assert_eq!(policy.validate_rollback("R"), Ok(()));
            change(&mut policy);
            policy.validate_rollback("R").expect_err("an invalid policy").field
        };
        assert_eq!(check(&|policy| policy.max_failure_permille = 1001), "R.MaxFailurePermille");
        assert_eq!(check(&|policy| policy.delay_ms = u64::MAX), "R.DelayMs");
        assert_eq!(check(&|policy| policy.monitor_ms = UPDATE_TIME_MAX_MS + 1), "R.MonitorMs");
        assert_eq!(check(&|policy| policy.start_timeout_ms = 0), "R.StartTimeoutMs");
        let again = |policy: &mut UpdatePolicy| {
            policy.failure_action = Some(FailureAction::Rollback);
        };
        assert_eq!(check(&again), "R.FailureAction");
        let mut update = UpdatePolicy::default();
        again(&mut update);
        assert_eq!(update.validate("U"), Ok(()));
    }
}
