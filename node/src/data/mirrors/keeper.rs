//! Carries out this node's [`Duty`] for one volume. Each step can be repeated after a crash.

use std::sync::Arc;
use std::time::Duration;

use swarm_data::copies::SnapshotKind;
use swarm_data::guard::{Step, judge};
use swarm_data::holders::{host, is_up, name};
use swarm_data::mirror_duty::{Duty, Local, LocalCopy};
use swarm_mirror::copy as files;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::mirror::{CopyHolder, CopyReport, MirrorStep};
use swarm_model::units::Bytes;
use swarm_model::view::View;
use tokio::time::{sleep, timeout};

use super::part::{Failure, Volume};
use super::{conversion, copy, mount};
use crate::data::volume_backup::absence::sign_of_life;
use crate::data::volumes::announce;
use crate::propose;

/// The pause after a step that has left the duty as it was.
const PAUSE: Duration = Duration::from_millis(500);
/// The pause before a wait is examined again.
const LOOK_AGAIN: Duration = Duration::from_secs(5);
/// The longest pause after a failure.
const RETRY_MAX: Duration = Duration::from_secs(60);

/// Returns once the volume is not mirrored, and this node has no copy.
pub(super) async fn run(volume: Volume) {
    let (mut retry, mut last) = (PAUSE, Duty::None);
    loop {
        let spec = |view: &View| view.mirrors.get(&volume.id).map(|it| it.spec);
        let before = spec(&volume.node.consensus.view());
        match Box::pin(step(&volume)).await {
            Ok(Duty::None) => return,
            Ok(duty) => {
                retry = PAUSE;
                if std::mem::replace(&mut last, duty) == duty {
                    sleep(PAUSE).await;
                }
            }
            Err(Failure(problem)) => {
                tracing::warn!(volume_id = %volume.id, problem, "cannot keep the copy of a volume");
                report(&volume, problem).await;
                retry = RETRY_MAX.min(2 * retry);
                let mut views = volume.node.consensus.cluster_views();
                drop(timeout(retry, views.wait_for(|view| spec(view) != before)).await);
            }
        }
    }
}

async fn report(volume: &Volume, problem: String) {
    let view = volume.node.consensus.view();
    let known = view.mirrors.get(&volume.id).and_then(|it| it.reports.get(&volume.node.id));
    if known.is_none_or(|it| it.problem != problem) {
        let report = CopyReport { problem, ..known.cloned().unwrap_or_default() };
        // The next failure repeats it.
        volume.tell(MirrorStep::Report(report)).await.ok();
    }
}

/// Returns the duty that it has carried out, or that has ended.
async fn step(volume: &Volume) -> Result<Duty, Failure> {
    let Volume { node, id, .. } = volume;
    let look = |it: &Volume| {
        let volumes = &it.node.volumes;
        let (has_plain, converted) = (volumes.has_plain(it.id), volumes.converted_from(it.id));
        Ok(Local { copy: volumes.local_copy(it.id)?, has_plain, converted })
    };
    // A restore or an import changes the disk first, and then the state.
    let homes = |view: &View| (view.volume_data.get(id).cloned(), view.transfers.clone());
    let before = homes(&node.consensus.view());
    let local = volume.change(look).await?;
    let duty_in = |view: &Arc<View>| Duty::of(view, *id, node.id, local);
    let (duty, mut views) = (duty_in(&node.consensus.view()), node.consensus.task_views());

    if !matches!(duty, Duty::None | Duty::Wait | Duty::Keep(_)) {
        let is_current = propose::read_barrier(node).await.is_ok();
        let view = node.consensus.view();
        if is_current && duty_in(&view) == duty {
            perform(volume, &view, duty, local).await?;
        }
    } else if let Duty::Keep(own) = duty {
        register(volume, own).await?;
        let kept = Duty::Keep(own);
        let ended = tokio::select! {
            _ = views.wait_for(|view| duty_in(view) != kept) => Ok(()),
            ended = Box::pin(copy::keep(volume, own.set)) => ended,
        };
        node.statuses.send_modify(|all| drop(all.remove(id)));
        node.holds.set_served(*id, false);
        ended?;
    } else if duty == Duty::Wait {
        let is_primary = views.peek().primary_of(*id) == Some(node.id);
        tokio::select! {
            _ = views.wait_for(|view| duty_in(view) != duty || homes(view) != before) => {}
            // An import may bring back a directory that has vanished.
            () = sleep(LOOK_AGAIN), if is_primary => {}
        }
    }
    Ok(duty)
}

async fn perform(volume: &Volume, view: &View, duty: Duty, local: Local) -> Result<(), Failure> {
    let Volume { node, id, .. } = volume;
    if let Some(former) = local.copy.filter(|it| it.is_registered) {
        mount::close(volume, former.set).await?;
    }
    let fresh = ObjectId::from_raw(node.draw());
    let step = match duty {
        Duty::None | Duty::Wait | Duty::Keep(_) => return Ok(()),
        Duty::Claim => {
            let name = name(view, *id).to_owned();
            volume.change(move |it| Ok(it.node.volumes.provide(it.id, &name)?)).await?;
            announce(node, *id, &[]).await;
            return Ok(());
        }
        Duty::Convert => return conversion::to_copy(volume, view.mirrors[id].spec, fresh).await,
        Duty::Create(set) => return create(volume, view, set).await,
        Duty::Succeed => return succeed(volume, view.mirrors[id].deposed).await,
        Duty::Delete(own) => {
            // The guard may want to wait for the other nodes.
            let Ok(verdict) = judge(view, *id, node.id, Step::Release(own, local.has_plain)) else {
                sleep(LOOK_AGAIN).await;
                return Ok(());
            };
            return volume
                .change(move |it| Ok(it.node.volumes.remove_copy(&verdict, it.id)?))
                .await;
        }
        Duty::SetAside(kind) => return set_aside(volume, kind).await,
        Duty::Register(own) => {
            let record = volume.change(|it| Ok(files::begin_anew(&it.dir())?)).await?;
            MirrorStep::Begin(own.set, Bytes(record.size()))
        }
        Duty::End(set) => MirrorStep::End(set),
        Duty::Release => MirrorStep::Release,
    };
    // The duty stays if the cluster has not recorded it.
    volume.tell(step).await.ok();
    Ok(())
}

async fn set_aside(volume: &Volume, kind: SnapshotKind) -> Result<(), Failure> {
    let (fresh, now) = (ObjectId::from_raw(volume.node.draw()), volume.node.clock.now());
    volume.change(move |it| Ok(it.node.volumes.put_copy_aside((it.id, fresh), kind, now)?)).await?;
    volume.node.set_aside.notify_one();
    Ok(())
}

/// Gives the copy a new set. A person has `deposed` the former primary, or else a recovery has chosen this copy.
async fn succeed(volume: &Volume, deposed: Option<NodeId>) -> Result<(), Failure> {
    let (node, view) = (&volume.node, volume.node.consensus.view());
    // A primary without current secondaries needs no lease. Only its daemon stops its tasks.
    if let Some(former) = deposed.filter(|it| !is_up(&view, *it))
        && let Some(part) = sign_of_life(node, former, Duration::ZERO).await
    {
        let place = host(&view, former);
        return Err(Failure(format!(
            "the {part} of {place} still answers: start its daemon, or turn it off"
        )));
    }
    // The copy may know of a failover that the recovered state lacks.
    if deposed.is_none() && !volume.change(|it| Ok(files::was_current(&it.dir()))).await? {
        return set_aside(volume, SnapshotKind::Diverged).await;
    }
    let new = LocalCopy { set: ObjectId::from_raw(node.draw()), is_registered: false };
    volume.change(move |it| Ok(it.node.volumes.describe_copy(&it.dir(), new)?)).await
}

/// Notes that the cluster knows the copy, and keeps the directory from which it was made for a day.
async fn register(volume: &Volume, own: LocalCopy) -> Result<(), Failure> {
    let (fresh, now) = (ObjectId::from_raw(volume.node.draw()), volume.node.clock.now());
    let work = move |it: &Volume| {
        let volumes = &it.node.volumes;
        if !own.is_registered {
            volumes.describe_copy(&it.dir(), LocalCopy { is_registered: true, ..own })?;
        }
        Ok(volumes.put_plain_aside((it.id, fresh), SnapshotKind::Replaced, now)?)
    };
    volume.change(work).await
}

async fn create(volume: &Volume, view: &View, set: ObjectId) -> Result<(), Failure> {
    let Some(copies) = view.copy_set(volume.id) else { return Ok(()) };
    let (CopyHolder { copy, was_filled }, record) =
        (copies.holders[&volume.node.id], copies.record.clone());
    if was_filled && volume.tell(MirrorStep::Lose(set)).await.is_err() {
        return Ok(());
    }
    let (fresh, now) = (ObjectId::from_raw(volume.node.draw()), volume.node.clock.now());
    let work = move |it: &Volume| {
        let (volumes, draft) = (&it.node.volumes, it.node.volumes.draft(it.id));
        volumes.put_plain_aside((it.id, fresh), SnapshotKind::Diverged, now)?;
        let made =
            it.with_room(record.size(), || files::add(&draft, copy, record)).and_then(|()| {
                Ok(volumes.install_copy(it.id, &draft, LocalCopy { set, is_registered: true })?)
            });
        swarm_runtime::remove_tree(&draft).ok();
        made
    };
    volume.change(work).await
}
