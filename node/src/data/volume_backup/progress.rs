//! Loads and stores how this node's backups of a plan went.

use swarm_data::holders::holds;
use swarm_data::targets;
use swarm_gate::remote::backups::RestorePoints;
use swarm_model::backup::{BackupPlan, BackupReport, BackupTarget, CLUSTER};
use swarm_model::id::ObjectId;

use super::keys;
use super::state::Progress;
use crate::core::Core;
use crate::data::part::Custody;

/// This node's progress with a plan: from memory, from its disk, or from the cluster.
pub(super) async fn progress(custody: &Custody, id: ObjectId, plan: &BackupPlan) -> Progress {
    if let Some(known) = custody.backups.of(id, plan) {
        return known;
    }
    let stored = keys::load(custody, id, "report")
        .await
        .and_then(|it| swarm_net::frame::decode::<BackupReport>(&it).ok());
    let reports = plan.reports.get(&custody.id).cloned().into_iter().chain(stored);
    let report = reports.filter(|it| it.since == plan.since).max_by_key(|it| it.good_at);
    let report = report.unwrap_or(BackupReport { since: plan.since, ..BackupReport::default() });
    let found = custody.backups.of(id, plan).unwrap_or(Progress { report, ..Progress::default() });
    custody.backups.progress.send_modify(|all| drop(all.insert(id, found.clone())));
    found
}

/// Whether `place` must have backups even if this node reports none: those of a former leader or holder, or its
/// own from before a change of the other target.
pub(super) async fn expects_backups(
    core: &Core,
    id: ObjectId,
    plan: &BackupPlan,
    place: &BackupTarget,
) -> bool {
    let view = core.consensus.view();
    let has_former = plan.reports.iter().any(|(node, report)| {
        !holds(&view, id, *node) && targets::has_used(&plan.policy, report, place)
    });
    if matches!(place, BackupTarget::Directory(_)) {
        return has_former || used_targets(core, id).await.contains(place);
    }
    has_former && id == CLUSTER
}

/// The targets of the last run at which this node has ever stored a backup.
async fn used_targets(core: &Core, id: ObjectId) -> Vec<BackupTarget> {
    let stored = keys::load(core, id, "targets").await;
    stored.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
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

pub(super) async fn record(custody: &Custody, id: ObjectId, plan: &BackupPlan, outcome: &Outcome) {
    let Progress { mut report, mut failures, attempted, attempted_slots } =
        progress(custody, id, plan).await;
    report.error = swarm_alerts::one_line(
        &outcome.result().map_or_else(std::convert::identity, |it| it.warnings.join("; ")),
    );
    report.good_at = outcome.made.points.last().map(|it| it.time).or(report.good_at);
    outcome.places.iter().for_each(|place| targets::note(&plan.policy, &mut report, place));
    // Each retry for a full target would displace a backup at the other one.
    if outcome.failures.is_empty() || outcome.has_failed_late && !outcome.places.is_empty() {
        failures = None;
    } else {
        failures = Some((plan.version, custody.clock.now(), failures.map_or(0, |it| it.2) + 1));
    }
    if !report.error.is_empty() {
        tracing::warn!(volume_id = %id, error = report.error, "a backup has a problem");
    }
    let before = used_targets(custody, id).await;
    let used =
        plan.policy.targets().filter(|it| before.contains(it) || outcome.places.contains(it));
    let used = Vec::from_iter(used.cloned());
    if used != before {
        keys::store(custody, id, "targets", serde_json::to_vec(&used).unwrap_or_default()).await;
    }
    keys::store(custody, id, "report", swarm_net::frame::encode(&report).into()).await;
    custody.backups.progress.send_modify(|all| {
        drop(all.insert(id, Progress { report, failures, attempted, attempted_slots }))
    });
}
