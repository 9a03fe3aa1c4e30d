//! The results of the checks of `swarm doctor`.

use std::fmt;

use serde::{Deserialize, Serialize};
use swarm_model::id::NodeId;

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(as = Severity))]
pub enum Verdict {
    /// No problem.
    Ok,
    /// The checked feature works, but not as well as it could.
    Warn,
    /// A feature does not work, or acknowledged data may be lost.
    Bad,
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Finding {
    /// The check's name.
    pub check: String,
    /// Its severity.
    pub verdict: Verdict,
    /// The result, for users.
    pub found: String,
    /// How to fix the problem; may be empty.
    #[serde(default)]
    pub fix: String,
}

impl Finding {
    /// A check without a problem.
    pub fn ok(check: &str, found: impl Into<String>) -> Self {
        Self::new(Verdict::Ok, check, found, "")
    }

    /// A feature that could work better.
    pub fn warn(check: &str, found: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(Verdict::Warn, check, found, fix)
    }

    /// A feature that does not work.
    pub fn bad(check: &str, found: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(Verdict::Bad, check, found, fix)
    }

    fn new(
        verdict: Verdict,
        check: &str,
        found: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self { check: check.to_owned(), verdict, found: found.into(), fix: fix.into() }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ok => "ok",
            Self::Warn => "warn",
            Self::Bad => "BAD",
        })
    }
}

/// One member's clock, compared with this node's clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct PeerClock {
    /// The member.
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// Its host name.
    pub hostname: String,
    /// How far the member's clock is ahead of this node's clock, in milliseconds; negative if the member's clock
    /// is behind.
    pub ahead_ms: i64,
    /// Round-trip time of the request. The measured offset may be wrong by up to half of this time.
    pub round_trip_ms: u64,
}
