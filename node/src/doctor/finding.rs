//! The inputs and the results of the checks of `swarm doctor`.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use swarm_model::id::NodeId;
use swarm_model::units::Timestamp;
use utoipa::ToSchema;

use super::peer_clocks::PeerClock;

/// The inputs of the checks.
#[derive(Debug, Clone)]
pub struct Inputs {
    /// The data directory, which need not exist yet.
    pub data_dir: PathBuf,
    /// The address on which the node listens, or will listen.
    pub listen: SocketAddr,
    /// Whether the node's daemon is running, and therefore uses the port.
    pub is_running: bool,
    /// Whether the daemon reports that it has no quorum: it reaches no leader that is backed by a majority of the
    /// voters.
    pub lacks_quorum: bool,
    /// Whether gossip reaches a majority of the voters.
    pub reaches_majority: bool,
    /// The wall clock.
    pub now: Timestamp,
    /// The other members' clocks; empty if they cannot be asked.
    pub peers: Vec<PeerClock>,
    /// Members whose certificate the daemon recently refused, because the certificate's key differed from the
    /// member's recorded key.
    pub impersonated: Vec<NodeId>,
    /// The daemon's message about a rival cluster, if the daemon has had contact with such a cluster. A rival
    /// cluster was split off from this cluster by a second recovery.
    pub rival: Option<String>,
}

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[schema(as = Severity)]
pub enum Verdict {
    /// No problem.
    Ok,
    /// The checked feature works, but not as well as it could.
    Warn,
    /// A feature does not work, or acknowledged data may be lost.
    Bad,
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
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
    pub(super) fn ok(check: &str, found: impl Into<String>) -> Self {
        Self::new(Verdict::Ok, check, found, "")
    }

    pub(super) fn warn(check: &str, found: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(Verdict::Warn, check, found, fix)
    }

    pub(super) fn bad(check: &str, found: impl Into<String>, fix: impl Into<String>) -> Self {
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
