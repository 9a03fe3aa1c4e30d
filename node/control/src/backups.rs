//! When backups are due, and how old those of a volume are.

use std::time::Duration;

use swarm_model::backup::{BackupPlan, BackupPolicy, BackupReport, BackupTarget, CLUSTER};
use swarm_model::id::ObjectId;
use swarm_model::schedule::ScheduleSpec;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::schedule::Schedule;

/// A backup is overdue once the one after it is due, or after this time.
const GRACE: Duration = Duration::from_secs(6 * 3600);

/// The first due time after `after`; `None` if there is none, or the time zone does not exist.
pub fn next(policy: &BackupPolicy, after: Timestamp) -> Option<Timestamp> {
    let (overlap, catch_up) = Default::default();
    let (cron, time_zone) = (policy.schedule.clone(), policy.time_zone.clone());
    Schedule::new(&ScheduleSpec { cron, time_zone, overlap, catch_up }).ok()?.next(after)
}

/// The state of a plan, by its worst node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Standing<'a> {
    /// The instant up to which all data are saved.
    pub good_at: Option<Timestamp>,
    /// When the next backup is overdue; `None` while there are no data.
    pub overdue_at: Option<Timestamp>,
    /// Why the last run failed.
    pub error: Option<&'a str>,
}

/// The state of the plan with this id.
pub fn standing<'a>(view: &View, id: ObjectId, plan: &'a BackupPlan) -> Standing<'a> {
    let is_removed = |it: &BackupTarget| matches!(it, BackupTarget::Node(node) if !view.nodes.contains_key(node));
    if plan.policy.targets().all(is_removed) {
        let error =
            Some("the node with the backups was removed: set another target with --backup-to");
        return Standing { good_at: None, overdue_at: None, error };
    }
    let holders = view.volume_data.get(&id).map(|it| &it.nodes);
    let reports: Vec<Option<&BackupReport>> = match holders {
        Some(nodes) => nodes.keys().map(|node| plan.reports.get(node)).collect(),
        None => Vec::from_iter((id == CLUSTER).then(|| plan.reports.values().next())),
    };
    // Data that have moved are in the backups of their former node.
    let former =
        plan.reports.iter().filter(|it| holders.is_some_and(|all| !all.contains_key(it.0)));
    let inherited = former.filter_map(|it| it.1.good_at).max();
    let oldest = reports.iter().map(|it| it.and_then(|it| it.good_at).or(inherited)).min();
    let overdue_at = oldest.filter(|_| !plan.is_read_only).and_then(|good_at| {
        let due = good_at.map_or(Some(plan.since), |it| next(&plan.policy, it))?;
        let first = next(&plan.policy, due)?;
        let period = next(&plan.policy, first)?.since(first);
        Some(due.after(period.min(GRACE)))
    });
    let error = reports.into_iter().flatten().map(|it| it.error.as_str()).find(|it| !it.is_empty());
    Standing { good_at: oldest.flatten(), overdue_at, error }
}
