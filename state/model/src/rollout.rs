//! Rollouts that are paced by the number of available tasks. Unlike an update by an `UpdatePolicy`, such a rollout
//! never fails and never returns to an earlier template: it waits.

use serde::{Deserialize, Serialize};

use crate::share::Share;
use crate::slot::REPLICAS_MAX;
use crate::spec_error::SpecError;

/// When outdated tasks are replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Replacement {
    /// A few at a time.
    #[default]
    Rolling,
    /// All have ended before the first new task starts.
    Recreate,
    /// Each when it has ended for another reason.
    Manual,
}

/// The rules of a paced rollout. Of the service's `UpdateConfig`, only `Hold`, `Order` and `MonitorMs` apply.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct RolloutSpec {
    /// When outdated tasks are replaced.
    pub replacement: Replacement,
    /// How many new tasks may run beside their predecessors. A percentage is rounded up.
    pub max_surge: Option<Share>,
    /// How many slots may lack an available task. A percentage is rounded down, but up for a global service.
    pub max_unavailable: Option<Share>,
    /// How long a task must be ready before it is available.
    pub min_ready_ms: u64,
    /// After this time without progress, the rollout is reported as stalled. It still continues.
    pub deadline_ms: Option<u64>,
    /// Whether a slot starts only when all lower slots are available, and slots are freed one by one.
    pub is_ordered: bool,
    /// How many of the lowest slot numbers stay unused.
    pub slot_offset: u32,
}

impl RolloutSpec {
    /// The surge and the number of unavailable slots for `slots` slots. At least one of them is above 0.
    pub fn limits(&self, slots: usize, is_global: bool) -> (usize, usize) {
        let surge = self.max_surge.map_or(0, |it| it.of(slots));
        let unavailable = match self.max_unavailable {
            Some(Share::Percent(percent)) if !is_global => slots * usize::from(percent) / 100,
            share => share.map_or(0, |it| it.of(slots)),
        };
        (surge, unavailable.max(usize::from(surge == 0)))
    }

    pub(crate) fn validate(&self) -> Result<(), SpecError> {
        if self.slot_offset > REPLICAS_MAX {
            return Err(SpecError::new(
                "Rollout.SlotOffset",
                format!("must be at most {REPLICAS_MAX}"),
            ));
        }
        self.max_surge.map_or(Ok(()), |it| it.validate("Rollout.MaxSurge"))?;
        self.max_unavailable.map_or(Ok(()), |it| it.validate("Rollout.MaxUnavailable"))
    }
}
