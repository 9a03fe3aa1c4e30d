//! Runs of jobs as JSON.

use serde::{Deserialize, Serialize};

use swarm_control::progress::tally;
use swarm_model::meta::{Revision, Version};
use swarm_model::units::Timestamp;

/// A run of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct RunEntry {
    /// Its number, from 1.
    pub number: u64,
    /// The revision at which the run started.
    pub began: Revision,
    /// `active`, `complete`, `failed`, `replaced`, `stopped`, `skipped`.
    pub state: String,
    /// Why the run failed or was skipped. For an active run, the reason why the run is waiting.
    pub reason: String,
    /// Number of slots that must succeed.
    pub completions: u32,
    /// Number of slots that have succeeded.
    pub succeeded: u32,
    /// Number of running tasks.
    pub running: u32,
    /// Number of failed tasks across all slots.
    pub failures: u32,
    /// The job's template version when the run started.
    pub template_version: Version,
    /// When it started.
    pub started_at: Timestamp,
    /// When it ended.
    pub ended_at: Option<Timestamp>,
    /// The scheduled time, if the schedule started the run.
    pub due: Option<Timestamp>,
}

impl RunEntry {
    /// The numbers of succeeded, running and failed tasks, as text.
    pub fn tally(&self) -> String {
        let running = (self.state == "active").then_some(self.running);
        tally(self.succeeded, self.completions, running, self.failures)
    }
}
