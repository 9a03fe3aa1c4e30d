//! Connects to the target of a plan, and lists backups and snapshots.

use std::sync::Arc;
use std::time::Duration;

use swarm_data::tags::Tags;
use swarm_data::{holders, repositories};
use swarm_model::backup::{BackupKeys, BackupPlan, BackupTarget};
use swarm_model::id::ObjectId;
use swarm_model::units::Timestamp;
use swarm_repository::{Backend, Control, Error, Repository};
use swarm_volumes::SnapshotKind;

use super::messages::{RestorePoint, RestorePoints};
use super::peer::Peer;
use super::{keys, target};
use crate::core::Core;

const LIST_DEADLINE: Duration = Duration::from_secs(300);

/// What it takes to open the repositories of a plan.
#[derive(Clone)]
pub(super) struct Access {
    pub(super) plan: Arc<BackupPlan>,
    pub(super) backend: Arc<dyn Backend>,
    pub(super) password: String,
    pub(super) control: Control,
}

impl Access {
    /// The rate of the policy applies only if `is_limited`.
    pub(super) async fn new(
        core: &Arc<Core>,
        id: ObjectId,
        lent: Option<BackupKeys>,
        is_limited: bool,
    ) -> Result<Self, String> {
        let view = core.consensus.view();
        let plan = view
            .backups
            .get(&id)
            .cloned()
            .ok_or("backups are off: set a target with --backup-to")?;
        let keys = match lent {
            Some(keys) => keys,
            None => keys::of(core, id, &plan).await?,
        };
        let control = Control::new(if is_limited { plan.policy.rate_bytes } else { 0 });
        let backend: Arc<dyn Backend> = match plan.policy.target {
            BackupTarget::Node(node) if !view.nodes.contains_key(&node) => {
                return Err(
                    "the node with the backups was removed: set another target with --backup-to"
                        .to_owned(),
                );
            }
            BackupTarget::Node(node) => Arc::new(Peer {
                core: core.clone(),
                id,
                node,
                runtime: tokio::runtime::Handle::current(),
            }),
            ref other => target::outside(other, &keys, &control)?,
        };
        Ok(Self { plan, backend, password: keys.password, control })
    }

    /// Blocking.
    pub(super) fn open(&self, path: &str) -> Result<Repository, Error> {
        Repository::open(self.backend.clone(), path, &self.password, self.control.clone())
    }
}

pub(super) fn of_backup(
    core: &Core,
    path: &str,
    backup: &swarm_repository::Snapshot,
) -> RestorePoint {
    let Tags { slots, is_live, epoch, position, with, .. } = Tags::read(&backup.tags);
    RestorePoint {
        name: backup.id.chars().take(12).collect(),
        kind: if is_live { "live backup" } else { "backup" }.to_owned(),
        time: Timestamp::from_millis(backup.time_ms),
        host: backup.host.clone(),
        slots,
        epoch,
        bytes: Some(backup.bytes),
        repository: path.to_owned(),
        found_on: core.id,
        by_name_only: false,
        position,
        with,
    }
}

/// The backups of all nodes, as this node finds them at the target.
pub(super) async fn backups(
    core: &Arc<Core>,
    id: ObjectId,
    lent: Option<BackupKeys>,
) -> Result<RestorePoints, String> {
    let view = core.consensus.view();
    let (access, node) = (Access::new(core, id, lent, false).await?, core.clone());
    let _cancel = access.control.cancel_on_drop();
    let turn =
        tokio::time::timeout(LIST_DEADLINE, core.backups.lists.clone().acquire_owned()).await;
    let turn = turn.map_err(|_late| "earlier lists still wait for their targets")?;
    let list = move || {
        let _turn = turn;
        let (parent, stem) = (repositories::parent(&view, id), repositories::stem(&view, id));
        let place = target::text(&view, &access.plan.policy.target);
        let dirs = access
            .backend
            .list(&parent)
            .map_err(|it| format!("cannot list the backups at {place}: {it}"))?;
        let mut all = RestorePoints::default();
        let mut locked = None;
        for path in
            dirs.iter().filter(|it| it.size.is_none()).map(|it| format!("{parent}/{}", it.name))
        {
            let by_name_only = !path.starts_with(&stem);
            let listed = access.open(&path).and_then(|it| it.listing());
            if let (Ok((_, Some(damage))), false) = (&listed, by_name_only) {
                all.warnings.push(format!("{path}: {damage}"));
            }
            match listed.map(|it| it.0) {
                Ok(found) => all.points.extend(
                    found
                        .iter()
                        .map(|it| RestorePoint { by_name_only, ..of_backup(&node, &path, it) }),
                ),
                Err(Error::Missing) => {}
                Err(error) if by_name_only => locked = Some(format!("{path}: {error}")),
                Err(error) => all.warnings.push(format!("{path}: {error}")),
            }
        }
        // Earlier volumes with this name usually have other passwords.
        all.warnings.extend(locked.filter(|_| all.points.is_empty()));
        Ok(all)
    };
    let listed = tokio::time::timeout(LIST_DEADLINE, core.work.run(list)).await;
    listed.unwrap_or_else(|_late| {
        Err("the target has not listed its backups within 5 minutes".to_owned())
    })
}

/// The snapshots on this node.
pub(super) async fn snapshots(core: &Core, id: ObjectId) -> Vec<RestorePoint> {
    let (all, view) = (crate::data::inventory::list_snapshots(core).await, core.consensus.view());
    let directories = swarm_data::slot_directories::on(&view, id, core.id);
    let (found_on, host) = (core.id, core.description.hostname.clone());
    let point = move |snapshot: swarm_volumes::Snapshot| {
        let kind = match snapshot.kind {
            SnapshotKind::Temporary => return None,
            SnapshotKind::Manual => "snapshot",
            SnapshotKind::Moved => "before move",
            SnapshotKind::Replaced => "before restore",
            SnapshotKind::Diverged => "diverged",
        };
        let mut slots = holders::slots(&view, id, found_on);
        slots.retain(|slot| directories.get(slot).is_none_or(|it| snapshot.path.join(it).is_dir()));
        Some(RestorePoint {
            by_name_only: !matches!(snapshot.kind, SnapshotKind::Manual),
            name: snapshot.name,
            kind: kind.to_owned(),
            time: snapshot.created_at,
            position: snapshot.position,
            host: host.clone(),
            slots,
            found_on,
            ..RestorePoint::default()
        })
    };
    core.work
        .run(move || all.into_iter().filter(|it| it.volume == id).filter_map(point).collect())
        .await
}
