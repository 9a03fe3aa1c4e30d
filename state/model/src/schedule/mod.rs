//! Schedules of jobs: times in a time zone, and what happens to overlapping and missed runs.
//!
//! Plain data and its validation; time zones are applied elsewhere.

mod cron;
mod field;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use self::cron::{Cron, CronError};
use crate::labels::LABEL_MAX;
use crate::spec_error::SpecError;
use crate::units::Timestamp;
use crate::unknown_variant::UnknownVariant;

/// What happens when a run is due while another run is active.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Overlap {
    /// The new run is skipped.
    #[default]
    Skip,
    /// The new run starts, and the active run continues.
    Allow,
    /// The active run is stopped.
    Replace,
}

/// Which missed runs are started late.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum CatchUp {
    /// The newest missed run is started, unless another run is due now.
    #[default]
    Last,
    /// Runs that are more than a minute late are not started.
    None,
    /// The newest hundred missed runs are started in order. They run one after the other, unless runs may overlap.
    All,
}

macro_rules! words {
    ($($name:ident: $allowed:literal, $($variant:ident $word:literal)*;)*) => {$(
        impl FromStr for $name {
            type Err = UnknownVariant;

            fn from_str(text: &str) -> Result<Self, UnknownVariant> {
                match text {
                    $($word => Ok(Self::$variant),)*
                    _ => Err(UnknownVariant { given: text.to_owned(), allowed: $allowed }),
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self {
                    $(Self::$variant => $word,)*
                })
            }
        }
    )*};
}

words! {
    Overlap: "skip, allow, replace", Skip "skip" Allow "allow" Replace "replace";
    CatchUp: "last, none, all", Last "last" None "none" All "all";
}

/// Maximum number of due times that the leader handles at once for a job. This is also the maximum number of
/// missed runs that are caught up.
pub const DUE_MAX: usize = 100;

/// The schedule of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ScheduleSpec {
    /// The due times.
    #[cfg_attr(feature = "schema", schema(value_type = String))]
    pub cron: Cron,
    /// The name of the time zone in the IANA database.
    #[serde(default = "utc")]
    pub time_zone: String,
    /// The rule for overlapping runs.
    #[serde(default)]
    pub overlap: Overlap,
    /// The rule for missed runs.
    #[serde(default)]
    pub catch_up: CatchUp,
}

fn utc() -> String {
    "UTC".to_owned()
}

impl ScheduleSpec {
    /// Whether the two schedules have the same due times.
    pub fn is_at(&self, other: &Self) -> bool {
        self.cron == other.cron && self.time_zone == other.time_zone
    }

    /// Checks the rules that the types cannot express. Whether the time zone exists is checked elsewhere.
    ///
    /// # Errors
    /// The first invalid field.
    pub(crate) fn validate(&self) -> Result<(), SpecError> {
        if self.time_zone.is_empty() || self.time_zone.len() > LABEL_MAX {
            let reason = "must be the name of a time zone, such as Europe/Berlin";
            return Err(SpecError::new("Schedule.TimeZone", reason));
        }
        if !self.cron.is_ever_due() {
            let reason =
                format!("\"{}\" is never due: none of its months has such a day", self.cron);
            return Err(SpecError::new("Schedule.Cron", reason));
        }
        Ok(())
    }
}

/// The state of a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ScheduleState {
    /// All due times up to this moment have been handled.
    pub cursor: Timestamp,
}
