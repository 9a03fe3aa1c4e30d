//! Loads and stores how this node's backups of a plan went.

use swarm_model::backup::{BackupPlan, BackupReport, BackupTarget};
use swarm_model::id::ObjectId;

use super::keys;
use super::messages::RestorePoints;
use super::state::Progress;
use crate::core::Core;

/// This node's progress with a plan: from memory, from its disk, or from the cluster.
pub(super) async fn progress(core: &Core, id: ObjectId, plan: &BackupPlan) -> Progress {
    if let Some(known) = core.backups.of(id, plan) {
        return known;
    }
    let stored = keys::load(core, id, "report")
        .await
        .and_then(|it| swarm_net::frame::decode::<BackupReport>(&it).ok());
    let reports = plan.reports.get(&core.id).cloned().into_iter().chain(stored);
    let report = reports.filter(|it| it.since == plan.since).max_by_key(|it| it.good_at);
    let report = report.unwrap_or(BackupReport { since: plan.since, ..BackupReport::default() });
    let found = core.backups.of(id, plan).unwrap_or(Progress { report, ..Progress::default() });
    core.backups.progress.send_modify(|all| drop(all.insert(id, found.clone())));
    found
}

/// What a run has done for one plan.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) made: RestorePoints,
    /// The places that have got a backup.
    pub(super) places: Vec<BackupTarget>,
    pub(super) failures: Vec<String>,
    /// Whether a target has failed after it had answered.
    pub(super) has_failed_late: bool,
}

impl Outcome {
    /// A success only if all targets have their backup.
    pub(super) fn result(&self) -> Result<RestorePoints, String> {
        let mut reasons = self.failures.clone();
        reasons.dedup();
        if reasons.is_empty() {
            return Ok(self.made.clone());
        }
        reasons
            .extend(self.made.points.iter().map(|it| format!("only {} has the backup", it.target)));
        Err(reasons.join("; "))
    }
}

pub(super) async fn record(core: &Core, id: ObjectId, plan: &BackupPlan, outcome: &Outcome) {
    let Progress { mut report, mut failures, attempted, attempted_slots } =
        progress(core, id, plan).await;
    report.error = swarm_alerts::one_line(
        &outcome.result().map_or_else(std::convert::identity, |it| it.warnings.join("; ")),
    );
    report.good_at = outcome.made.points.last().map(|it| it.time).or(report.good_at);
    outcome
        .places
        .iter()
        .for_each(|place| swarm_data::targets::note(&plan.policy, &mut report, place));
    // Each retry for a full target would displace a backup at the other one.
    if outcome.failures.is_empty() || outcome.has_failed_late && !outcome.places.is_empty() {
        failures = None;
    } else {
        failures = Some((plan.version, core.clock.now(), failures.map_or(0, |it| it.2) + 1));
    }
    if !report.error.is_empty() {
        tracing::warn!(volume_id = %id, error = report.error, "a backup has a problem");
    }
    keys::store(core, id, "report", swarm_net::frame::encode(&report).into()).await;
    core.backups.progress.send_modify(|all| {
        drop(all.insert(id, Progress { report, failures, attempted, attempted_slots }))
    });
}
