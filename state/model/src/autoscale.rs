//! Autoscaling: adjusts the number of a service's tasks to their CPU use.
//!
//! This module has only plain data and its validation; the leader makes the decisions. The progress of a decision
//! is stored in the replicated state, so that the next leader can continue from there.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::slot::REPLICAS_MAX;
use crate::spec_error::SpecError;
use crate::units::Timestamp;

/// The default window. A service scales down only after fewer tasks would have been sufficient for this long.
pub const DEFAULT_WINDOW_MS: u64 = 300_000;
/// The longest window.
pub const WINDOW_MAX_MS: u64 = 24 * 3600 * 1000;
/// The highest CPU target, in percent.
pub const CPU_PERCENT_MAX: u32 = 1000;
/// A dip in load is recorded in the state only after it has lasted for `window / UNRECORDED_PART`. Recording every
/// short dip would fill the log.
const UNRECORDED_PART: u32 = 4;

/// Limits and target of an autoscaled service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Autoscale {
    /// Minimum number of tasks.
    pub min: u32,
    /// Maximum number of tasks.
    pub max: u32,
    /// The target for the mean CPU use, as a percentage of each task's reservation. If there is no reservation,
    /// the percentage refers to the task's limit. If there is no limit either, the percentage refers to one CPU.
    #[serde(rename = "CPUPercent")]
    pub cpu_percent: u32,
    /// The service scales down only after fewer tasks have been sufficient for this long.
    #[serde(default = "default_window")]
    pub window_ms: u64,
    /// Further targets, and the pace of scaling. With another target, `CPUPercent` may be 0 for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<ScaleRules>,
}

/// Targets for the mean use of a service's tasks, where 0 is none. The target that needs the most tasks decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct ScaleRules {
    /// CPU use in thousandths of a core.
    #[serde(rename = "CPUMilli")]
    pub cpu_milli: u32,
    /// Memory use as a percentage of each task's reservation, or else of its limit.
    pub memory_percent: u32,
    /// Memory use in bytes.
    pub memory_bytes: u64,
    /// The service scales up only after more tasks have been needed for this long.
    pub up_window_ms: u32,
    /// How fast tasks are added.
    pub up: ScalePace,
    /// How fast tasks are removed.
    pub down: ScalePace,
}

/// Limits for the change of the number of tasks in one direction. A limit with a period of 0 is absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct ScalePace {
    /// The change in tasks.
    pub tasks: u32,
    /// The period of `Tasks`.
    pub tasks_period_ms: u32,
    /// The change as a percentage of the tasks at the start of the period.
    pub percent: u32,
    /// The period of `Percent`.
    pub percent_period_ms: u32,
    /// Whether the stricter of two limits applies, instead of the wider one.
    pub is_strict: bool,
    /// A deviation from a target of up to this percentage changes nothing; 10 when unset.
    pub tolerance_percent: Option<u8>,
}

impl ScaleRules {
    /// Whether a target is about memory.
    pub fn watches_memory(&self) -> bool {
        self.memory_percent > 0 || self.memory_bytes > 0
    }
}

fn default_window() -> u64 {
    DEFAULT_WINDOW_MS
}

impl Autoscale {
    /// Checks the rules that the types cannot express. `replicas` is the service's current number of tasks.
    ///
    /// # Errors
    /// The first invalid field.
    pub(crate) fn validate(&self, replicas: u32) -> Result<(), SpecError> {
        let refuse = |field: &str, reason: String| {
            Err(SpecError::new(&format!("Autoscale.{field}"), reason))
        };
        if !(1..=REPLICAS_MAX).contains(&self.min) {
            return refuse("Min", format!("must be from 1 to {REPLICAS_MAX}, not {}", self.min));
        }
        if !(self.min..=REPLICAS_MAX).contains(&self.max) {
            let reason = format!("must be from {} to {REPLICAS_MAX}, not {}", self.min, self.max);
            return refuse("Max", reason);
        }
        let has_other = self.rules.is_some_and(|it| it.cpu_milli > 0 || it.watches_memory());
        if !(u32::from(!has_other)..=CPU_PERCENT_MAX).contains(&self.cpu_percent) {
            let reason = format!("must be from 1 to {CPU_PERCENT_MAX}, not {}", self.cpu_percent);
            return refuse("CPUPercent", reason);
        }
        if self.window_ms > WINDOW_MAX_MS {
            return refuse("WindowMs", "must be at most 24h".to_owned());
        }
        if !(self.min..=self.max).contains(&replicas) {
            let reason = format!(
                "{replicas} is outside the limits of Autoscale, {} to {}: change the limits, too",
                self.min, self.max
            );
            return Err(SpecError::new("Mode.Replicated.Replicas", reason));
        }
        Ok(())
    }

    /// Clamps `replicas` to the limits.
    pub fn nearest(&self, replicas: u32) -> u32 {
        replicas.max(self.min).min(self.max)
    }

    /// How long the load must stay low before any tasks are stopped.
    pub fn window(&self) -> Duration {
        Duration::from_millis(self.window_ms)
    }

    /// How long the load must stay low before the state records the dip.
    pub fn unrecorded(&self) -> Duration {
        self.window() / UNRECORDED_PART
    }

    /// The time at which surplus tasks will be stopped, unless they are needed again before then. `low_since` is
    /// the value of [`ScaleState::low_since`].
    pub fn shrinks_at(&self, low_since: Timestamp) -> Timestamp {
        low_since.after(self.window() - self.unrecorded())
    }
}

/// The state of a service's autoscaling.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ScaleState {
    /// The time at which the cluster recorded that fewer tasks would be sufficient. The cluster records this after
    /// a quarter of the window has passed. `None` if all tasks are needed, or if nothing is recorded yet.
    pub low_since: Option<Timestamp>,
    /// The largest number of tasks that was needed since the cluster recorded that fewer tasks would be
    /// sufficient.
    pub low_most: u32,
    /// When the number of tasks last changed.
    pub scaled_at: Option<Timestamp>,
    /// The reason for the last change in the number of tasks.
    pub reason: String,
}

/// One step of the scaling of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScaleStep {
    /// Fewer tasks are sufficient.
    Low {
        /// The largest number of tasks that was needed during the period of low load.
        most: u32,
    },
    /// All tasks are needed again.
    Needed,
    /// The number of tasks changes.
    Scale {
        /// The new number.
        replicas: u32,
        /// The reason.
        reason: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz::sample;
    use crate::service::{ServiceMode, ServiceSpec};

    #[test]
    fn autoscaled_number_does_not_change_the_declaration() {
        let spec = |replicas, scaled: bool| {
            let mut spec = sample::service(ServiceMode::Replicated { replicas });
            spec.autoscale = spec.autoscale.filter(|_| scaled);
            spec
        };
        assert!(spec(2, true).differs_only_in_scale(&spec(7, true)));
        assert!(spec(2, false).differs_only_in_scale(&spec(2, false)));
        assert!(
            !spec(2, false).differs_only_in_scale(&spec(7, false)),
            "without autoscaling, a user changed the number"
        );
        assert!(!spec(2, true).differs_only_in_scale(&spec(2, false)));
        let other = ServiceSpec { labels: Default::default(), ..spec(7, true) };
        assert!(!spec(2, true).differs_only_in_scale(&other));
    }

    #[test]
    fn limits_are_in_order_and_contain_the_current_number() {
        let check = |min, max, cpu_percent, replicas| {
            let scale = Autoscale { min, max, cpu_percent, window_ms: 0, rules: None };
            scale.validate(replicas).err().map(|error| error.field)
        };
        assert_eq!(check(1, 10, 70, 1), None);
        assert_eq!(check(2, 2, 1000, 2), None);
        assert_eq!(check(0, 10, 70, 1).as_deref(), Some("Autoscale.Min"));
        assert_eq!(check(3, 2, 70, 3).as_deref(), Some("Autoscale.Max"));
        assert_eq!(check(1, 2, 0, 1).as_deref(), Some("Autoscale.CPUPercent"));
        for outside in [1, 11] {
            let field = check(2, 10, 70, outside);
            assert_eq!(field.as_deref(), Some("Mode.Replicated.Replicas"), "{outside}");
        }
    }
}
