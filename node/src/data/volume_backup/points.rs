//! Lists backups and snapshots.

use std::sync::Arc;
use std::time::Duration;

use swarm_data::choice::BEFORE_MOVE;
use swarm_data::point::LIVE_BACKUP;
use swarm_data::tags::Tags;
use swarm_data::{holders, repositories, targets};
use swarm_gate::remote::backups::{RestorePoint, RestorePoints};
use swarm_model::backup::{BackupKeys, BackupTarget};
use swarm_model::id::ObjectId;
use swarm_model::units::Timestamp;
use swarm_repository::Error;
use swarm_volumes::SnapshotKind;

use super::access::Access;
use crate::core::Core;
use crate::data::part::Custody;

const LIST_DEADLINE: Duration = Duration::from_secs(300);

pub(super) fn of_backup(
    core: &Core,
    (place, path): (&str, &str),
    backup: &swarm_repository::Snapshot,
) -> RestorePoint {
    let Tags { slots, is_live, epoch, position, with, .. } = Tags::read(&backup.tags);
    RestorePoint {
        name: backup.id.chars().take(12).collect(),
        kind: if is_live { LIVE_BACKUP } else { "backup" }.to_owned(),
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
        target: place.to_owned(),
    }
}

/// The backups of all nodes, as this node finds them at the target.
pub(super) async fn backups(
    custody: &Arc<Custody>,
    id: ObjectId,
    lent: Option<BackupKeys>,
) -> Result<RestorePoints, String> {
    let access = Access::new(custody, id, lent, false).await?;
    let _cancel = access.control.cancel_on_drop();
    let turn =
        tokio::time::timeout(LIST_DEADLINE, custody.backups.lists.clone().acquire_owned()).await;
    let turn = turn.map_err(|_late| "earlier lists still wait for their targets")?;
    let list = move || {
        let _turn = turn;
        at_targets(&access)
    };
    let listed = tokio::time::timeout(LIST_DEADLINE, custody.work.run(list)).await;
    listed.unwrap_or_else(|_late| {
        Err("the target has not listed its backups within 5 minutes".to_owned())
    })
}

/// If one target has backups and no fault, the faults of the other do not stand in the way of a restore.
fn at_targets(access: &Access) -> Result<RestorePoints, String> {
    let (view, policy) = (access.custody.consensus.view(), &access.plan.policy);
    if targets::is_fixed(policy) {
        return at_place(access, &policy.target);
    }
    let (mut all, mut is_one_whole) = (RestorePoints::default(), false);
    for target in policy.targets() {
        let (points, warnings) = (all.points.len(), all.warnings.len());
        for place in targets::for_reading(&view, target) {
            let found = at_place(access, &place)
                .unwrap_or_else(|why| RestorePoints { warnings: vec![why], ..Default::default() });
            all.points.extend(found.points);
            all.warnings.extend(
                found.warnings.into_iter().filter(|_| targets::is_known(&access.plan, &place)),
            );
        }
        is_one_whole |= all.points.len() > points && all.warnings.len() == warnings;
    }
    if is_one_whole {
        all.notices = std::mem::take(&mut all.warnings);
    }
    let stores =
        view.nodes.keys().filter(|it| targets::is_known(&access.plan, &BackupTarget::Node(**it)));
    let silent =
        stores.filter(|it| !holders::is_up(&view, **it)).map(|it| holders::host(&view, *it));
    all.notices.extend(silent.map(|it| format!("{it} is down, so its backups are not listed")));
    Ok(all)
}

fn at_place(access: &Access, place: &BackupTarget) -> Result<RestorePoints, String> {
    let (view, backend) = (access.custody.consensus.view(), access.backend(place)?);
    let (parent, stem) =
        (repositories::parent(&view, access.id), repositories::stem(&view, access.id));
    let place = targets::text(&view, place);
    let dirs =
        backend.list(&parent).map_err(|it| format!("cannot list the backups at {place}: {it}"))?;
    let mut all = RestorePoints::default();
    let mut locked = None;
    for path in dirs.iter().filter(|it| it.size.is_none()).map(|it| format!("{parent}/{}", it.name))
    {
        let by_name_only = !path.starts_with(&stem);
        let listed = access.open(backend.clone(), &path).and_then(|it| it.listing());
        if let (Ok((_, Some(damage))), false) = (&listed, by_name_only) {
            all.warnings.push(format!("{path}: {damage}"));
        }
        match listed.map(|it| it.0) {
            Ok(found) => all.points.extend(found.iter().map(|it| RestorePoint {
                by_name_only,
                ..of_backup(&access.custody, (&place, &path), it)
            })),
            Err(Error::Missing) => {}
            Err(error) if by_name_only => locked = Some(format!("{path}: {error}")),
            Err(error) => all.warnings.push(format!("{path}: {error}")),
        }
    }
    // Earlier volumes with this name usually have other passwords.
    all.warnings.extend(locked.filter(|_| all.points.is_empty()));
    Ok(all)
}

/// The snapshots on this node.
pub(super) async fn snapshots(custody: &Custody, id: ObjectId) -> Vec<RestorePoint> {
    let (all, view) =
        (crate::data::inventory::list_snapshots(custody).await, custody.consensus.view());
    let directories = swarm_data::slot_directories::on(&view, id, custody.id);
    let (found_on, host) = (custody.id, custody.description.hostname.clone());
    let point = move |snapshot: swarm_volumes::Snapshot| {
        let kind = match snapshot.kind {
            SnapshotKind::Temporary => return None,
            SnapshotKind::Manual => "snapshot",
            SnapshotKind::Moved => BEFORE_MOVE,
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
    custody
        .work
        .run(move || all.into_iter().filter(|it| it.volume == id).filter_map(point).collect())
        .await
}
