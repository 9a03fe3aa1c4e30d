//! The backups that users start. Targets are shared, so a user must neither fill one nor flush its history.

use std::time::Duration;

use swarm_fleet::store;
use swarm_model::backup::CLUSTER;
use swarm_model::id::ObjectId;
use swarm_model::units::Timestamp;

use super::backup_policy::require_admin;
use crate::errors::ApiError;
use crate::state::Api;
use crate::types::BackupRun;

/// How many backups of one volume users start within a [`DAY`].
const STARTS_MAX: usize = 6;
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Admits and counts a backup of the volume `id` for a caller who is no administrator.
pub(super) async fn admit(api: &Api, id: ObjectId, options: BackupRun) -> Result<(), ApiError> {
    if id == CLUSTER || options != BackupRun::default() {
        return require_admin(api, "back up the cluster, or use --check and --init");
    }
    api.backend.check_rewrite(id).map_err(ApiError::forbidden)?;
    let Some(plan) = api.backend.backup_plan(id) else {
        return Err(ApiError::conflict(
            "the volume has no backups: ask an administrator to set them up, or use `swarm volume snapshot`",
        ));
    };
    if plan.policy.keep.is_displaced_by_more() {
        return Err(ApiError::forbidden(
            "a further backup would displace an older one: use `swarm volume snapshot`, or ask an administrator",
        ));
    }
    count(api, id).await
}

/// Adds a start to the volume's record, which outlasts a restart and holds on all managers.
async fn count(api: &Api, id: ObjectId) -> Result<(), ApiError> {
    let (all, now) = (api.federation.deploys(&Default::default(), "backups/"), api.backend.now());
    let recent = |key: &str| {
        let mut starts: Vec<Timestamp> = store::get(&all.records, key).unwrap_or_default();
        // The clock may have been set back.
        starts.retain(|it| now.since(*it).max(it.since(now)) < DAY);
        starts
    };
    let key = format!("{}{id}", all.prefix);
    let mut starts = recent(&key);
    if starts.len() >= STARTS_MAX {
        return Err(ApiError::too_many(format!(
            "users start at most {STARTS_MAX} backups of a volume in 24 hours, failed ones included; its schedule \
             goes on: use `swarm volume snapshot`"
        )));
    }
    starts.push(now);
    let over = all.records.keys().find(|it| ***it != key && recent(it).is_empty());
    let mut edits = vec![store::put(&all.records, &key, &starts)];
    edits.extend(over.map(|it| store::remove(&all.records, it)));
    Ok(api.federation.edit(edits).await?)
}
