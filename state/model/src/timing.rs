//! The steps of a cluster's timing: how long nodes wait for their leader, depending on their round trips.
//! This module only defines the steps; the crate `swarm-raft` measures round trips and runs the timers.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::unknown_variant::UnknownVariant;

/// A step of the timing. A higher step tolerates slower links, and replaces a lost leader later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Timing {
    /// For round trips of up to 150 ms.
    #[default]
    Lan,
    /// For round trips of up to 560 ms.
    Wan,
    /// For longer round trips.
    Satellite,
}

impl Timing {
    /// The leader's lease: a node neither campaigns nor votes until the leader has been silent for this time.
    pub const fn lease(self) -> Duration {
        match self {
            Self::Lan => Duration::from_millis(800),
            Self::Wan => Duration::from_secs(3),
            Self::Satellite => Duration::from_secs(10),
        }
    }

    /// The time in which a member should answer a heartbeat.
    pub fn answer_time(self) -> Duration {
        self.lease() * 3 / 8
    }

    /// The delay between the campaigns of two voters after the lease has expired.
    pub fn stagger(self) -> Duration {
        self.lease() / 10
    }

    /// The usual time from the loss of a leader until the next leader accepts writes.
    pub fn failover(self) -> Duration {
        match self {
            Self::Lan => Duration::from_millis(900),
            Self::Wan => Duration::from_secs(5),
            Self::Satellite => Duration::from_secs(14),
        }
    }

    /// Lengthens a time limit that was chosen for a LAN, so that it still outlasts an election or an exchange with
    /// a majority of the voters.
    pub fn stretch(self, limit: Duration) -> Duration {
        limit + self.lease().saturating_sub(Self::Lan.lease())
    }

    /// The lowest step whose [`Timing::answer_time`] is at least `time`, or else the highest step.
    pub fn for_answer_time(time: Duration) -> Self {
        let enough = [Self::Lan, Self::Wan].into_iter().find(|step| step.answer_time() >= time);
        enough.unwrap_or(Self::Satellite)
    }
}

impl fmt::Display for Timing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lan => "lan",
            Self::Wan => "wan",
            Self::Satellite => "satellite",
        })
    }
}

impl FromStr for Timing {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        match text {
            "lan" => Ok(Self::Lan),
            "wan" => Ok(Self::Wan),
            "satellite" => Ok(Self::Satellite),
            _ => Err(UnknownVariant { given: text.to_owned(), allowed: "lan, wan, satellite" }),
        }
    }
}
