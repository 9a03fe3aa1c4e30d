//! What a site tells its hub. Summaries are untrusted, and stay out of Raft.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_model::name::{NAME_MAX, Name};

use crate::spec::{FleetId, Split};
use crate::text::clipped;

/// The largest summary, without the names of its fields.
pub const SUMMARY_BYTES_MAX: usize = 4096;
/// Begins the note about labels that a restored hub has lost.
pub const LOST_LABELS: &str = "it runs with labels that the hub does not have: ";
/// Begins the note of a site that was held for a fleet, before the fleet's id.
pub const LOST_HOLD: &str = "the hub has lost its hold for the fleet ";
/// The part of a summary for fleets. The rest is for the facts.
const REPORTS_BYTES_MAX: usize = SUMMARY_BYTES_MAX - 512;
pub(crate) const MESSAGE_BYTES_MAX: usize = 400;
const PROBLEMS_MAX: usize = 6;
const PROBLEM_TEXT_MAX: usize = 150;

/// The status of a site.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
#[cfg_attr(feature = "schema", schema(as = SiteSummary))]
pub struct Summary {
    /// What the site is.
    pub facts: SiteFacts,
    /// Whether `hub hold` is in effect.
    pub held: bool,
    /// The fleets, the most recently changed first.
    pub fleets: Vec<FleetReport>,
    /// How many fleets did not fit.
    pub omitted: usize,
    /// Problems that belong to no fleet, such as a conflict of namespaces.
    pub notes: Vec<String>,
    /// The site's worst alerts, except those that the reports of its fleets cover.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<SiteProblem>,
}

/// An alert that fires on a site.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct SiteProblem {
    /// The same for all sites with this trouble.
    pub group: String,
    /// Whether the alert is critical.
    pub critical: bool,
    /// What is wrong.
    pub summary: String,
    /// Why it is wrong.
    pub cause: String,
}

/// What a site says about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct SiteFacts {
    /// The lowest version of `swarm` on its nodes.
    pub version: String,
    /// The architectures of its nodes, such as `amd64`.
    pub architectures: Vec<String>,
    /// All nodes.
    pub nodes: u32,
    /// The nodes that are ready.
    pub nodes_ready: u32,
    /// The tasks that should run.
    pub tasks: u32,
    /// The tasks that run.
    pub tasks_running: u32,
    /// The CPUs of all nodes, in thousandths.
    pub milli_cpus: u64,
    /// The memory of all nodes.
    pub memory_bytes: u64,
    /// The alerts that are firing.
    pub alerts: u32,
    /// The bytes of images and programs that it has downloaded from the hub.
    pub downloaded_bytes: u64,
}

/// The status of one fleet on a site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct FleetReport {
    /// The fleet.
    pub fleet: FleetId,
    /// The release that the stage is about.
    pub number: u64,
    /// Distinguishes orders with this number.
    pub mark: u32,
    /// Whether the order is a removal from this site alone.
    pub is_removal: bool,
    /// How far the site is.
    pub stage: Stage,
    /// The last release that passed its soak, unless it was removed.
    pub running: Option<u64>,
    /// Whether the fleet's services are healthy now.
    pub healthy: bool,
    /// Whether the only unhealthy services are unchanged ones that failed before the release, or have lost a node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failed_before: bool,
    /// Whether the objects differ from the release.
    pub drifted: bool,
    /// How many replicas fit, for each split service whose share does not.
    pub room: BTreeMap<String, u32>,
    /// What is wrong.
    pub message: String,
}

/// How far a site is with an order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "schema", schema(as = ReleaseStage))]
pub enum Stage {
    /// It downloads and verifies the release.
    #[default]
    Downloading,
    /// It waits for the window, or for the end of a hold.
    Waiting,
    /// It asks the hub whether it may start.
    Ready,
    /// It applies the release, and waits until it is healthy.
    Applying,
    /// The release is healthy, and must stay so.
    Soaking,
    /// The release has passed, or the removal is finished.
    Done,
    /// The release has failed, and the site restores the previous one.
    Restoring,
    /// The site has restored the previous release, and does not try this number again.
    Failed,
    /// The site cannot use the release, and has changed nothing.
    Refused,
    /// The site's facts do not match the selector.
    Skipped,
}

impl FleetReport {
    /// The end of the message if the services only lack tasks on a node that is down.
    pub const NODE_IS_DOWN: &str = ", which is down";

    /// Whether the hub needs an alert about the fleet's services. A lost node has its own.
    pub fn needs_alert(&self) -> bool {
        !self.healthy && !self.message.ends_with(Self::NODE_IS_DOWN)
    }

    /// Whether the release has passed its soak, and a service that it answers for is not healthy now.
    pub fn has_relapsed(&self) -> bool {
        // A site that has not looked at its services yet gives no reason.
        self.stage == Stage::Done
            && self.running.is_some()
            && !self.healthy
            && !self.failed_before
            && !self.message.is_empty()
    }
}

impl Summary {
    /// The report about a fleet.
    pub fn fleet(&self, id: &FleetId) -> Option<&FleetReport> {
        self.fleets.iter().find(|report| report.fleet == *id)
    }

    /// Whether a rollout waits for this summary: it has a request to start, or a result, that `sent` lacks.
    pub fn is_urgent(&self, sent: &Self) -> bool {
        let key = |report: &FleetReport| (report.number, report.mark, report.stage);
        self.fleets.iter().any(|report| {
            !matches!(
                report.stage,
                Stage::Downloading | Stage::Waiting | Stage::Applying | Stage::Soaking
            ) && sent.fleet(&report.fleet).map(key) != Some(key(report))
        })
    }

    /// Cuts the summary down to [`SUMMARY_BYTES_MAX`], and removes control characters. Messages give way first.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        self.facts.architectures.truncate(8);
        for text in self.facts.architectures.iter_mut().chain([&mut self.facts.version]) {
            *text = clipped(text, 32);
        }
        let (mut left, count) = (REPORTS_BYTES_MAX, self.fleets.len());
        self.fleets.retain_mut(|report| {
            let room = report.room.iter().take(Split::SERVICES_MAX);
            report.room = room.map(|(service, fit)| (clipped(service, NAME_MAX), *fit)).collect();
            let names = report.fleet.namespace.as_str().len() + report.fleet.name.as_str().len();
            let bytes = 36 + names + report.room.keys().map(|name| name.len() + 6).sum::<usize>();
            left.checked_sub(bytes).inspect(|rest| left = *rest).is_some()
        });
        self.omitted = self.omitted.saturating_add(count - self.fleets.len());
        self.problems.truncate(PROBLEMS_MAX);
        self.problems.retain_mut(|SiteProblem { group, summary, cause, .. }| {
            let mut bytes = 8;
            for text in [group, summary, cause] {
                *text = clipped(text, PROBLEM_TEXT_MAX);
                bytes += text.len();
            }
            left.checked_sub(bytes).inspect(|rest| left = *rest).is_some()
        });
        self.notes.truncate(8);
        for text in self.fleets.iter_mut().map(|report| &mut report.message).chain(&mut self.notes)
        {
            *text = clipped(text, left.min(MESSAGE_BYTES_MAX));
            left -= text.len();
        }
        self
    }
}

/// What a manager knows about the sites, apart from the records.
pub trait Reports {
    /// Whether the site has a link to any manager.
    fn is_online(&self, site: &Name) -> bool;
    /// The site's last summary, from its link or from a receipt.
    fn summary(&self, site: &Name) -> Option<&Summary>;
}
