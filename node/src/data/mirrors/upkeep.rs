//! What an open copy needs besides its record: a mount, room, comparisons, and the images of its users.

use std::time::Duration;

use swarm_data::holders::is_in_transfer;
use swarm_data::volume_users::uses;
use swarm_mirror::copy::{image_path, set_aside_path};
use swarm_mirror::process::Client;
use swarm_mirror::protocol::State;
use swarm_mirror::volume::Status;
use swarm_model::feature::Feature;
use swarm_model::id::{ObjectId, TaskId};
use swarm_model::mirror::{CopyReport, Mirror, MirrorSpec};
use swarm_model::units::{Bytes, Timestamp};
use swarm_model::view::View;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use super::conversion::Plain;
use super::part::{Failure, Volume, on_thread};
use super::{mount, process};
use crate::data::transfers::images;

/// The pause after a failed mount.
const REMOUNT: Duration = Duration::from_secs(2);
/// The pause after another failed step.
const RETRY: Duration = Duration::from_secs(60);
/// The interval of the comparisons of all blocks.
const AUDIT_INTERVAL: Duration = Duration::from_hours(7 * 24);
/// How often the time of the last one is looked at.
const AUDIT_TICK: Duration = Duration::from_hours(1);
/// The file in the copy's directory that has this time.
const AUDITED: &str = "audited";

/// Why a copy is no longer tended.
pub(super) enum End {
    /// This directory is ready to replace it.
    Converted(Plain),
    /// Its disk has failed.
    Failed(Failure),
}

/// What the disk says about a copy.
struct Facts {
    has_mount: bool,
    filled: Option<u64>,
    reserved: u64,
    differences: u32,
}

impl Facts {
    /// Blocking.
    fn of(volume: &Volume) -> Self {
        let (volumes, dir) = (&volume.node.volumes, volume.dir());
        let differences = set_aside_path(&dir).read_dir().map_or(0, Iterator::count);
        Self {
            has_mount: volumes.is_copy_mounted(volume.id),
            filled: volumes.noted_size(&volume.mount_point()),
            reserved: image_path(&dir).metadata().map_or(0, |it| it.len()),
            differences: differences.try_into().unwrap_or(u32::MAX),
        }
    }
}

/// A step that has failed, and is not repeated at once.
struct Setback {
    why: String,
    until: Instant,
    spec: MirrorSpec,
}

/// Mounts and grows the volume as its status and its record say.
///
/// # Errors
/// When the process does not answer.
pub(super) async fn tend(
    volume: &Volume,
    set: ObjectId,
    client: &Client,
    mut statuses: watch::Receiver<Status>,
    reports: &watch::Sender<Option<CopyReport>>,
) -> Result<End, Failure> {
    let Volume { node, id, .. } = volume;
    let (key, mut views) = (process::key(node).public()?.0, node.consensus.cluster_views());
    let mut setback: Option<Setback> = None;
    loop {
        statuses.mark_unchanged();
        let Some(mirror) = views.newest().mirrors.get(id).cloned() else {
            return std::future::pending().await;
        };
        // The published status may be older than the last step.
        let (asked, own) = (client.clone(), volume.clone());
        let look = move || asked.watch(None, Duration::ZERO).map(|it| (it, Facts::of(&own)));
        let (status, facts) = on_thread(look).await?;
        if status.state == State::Failed {
            return Ok(End::Failed(Failure(status.failure.unwrap_or_default())));
        }

        let is_mounted = status.has_device && facts.has_mount;
        node.holds.set_served(*id, is_mounted && status.has_lease);
        if !is_mounted {
            mount::revoke(volume, set).await?;
        }
        setback.take_if(|it| it.spec != mirror.spec);
        let must_mount = !is_mounted && status.has_lease;
        let may_retry = |it: &Setback| {
            Instant::now() >= it.until || must_mount && it.until > Instant::now() + REMOUNT
        };
        if setback.as_ref().is_none_or(may_retry) {
            match next_step(volume, set, client, &mirror, (&status, &facts)).await {
                Ok(Done::Step) => continue,
                Ok(Done::Nothing) => setback = None,
                Ok(Done::Conversion(plain)) => return Ok(End::Converted(plain)),
                Err(Failure(why)) => {
                    let until = Instant::now() + if must_mount { REMOUNT } else { RETRY };
                    setback = Some(Setback { why, until, spec: mirror.spec });
                }
            }
        }

        let outdated = (status.state == State::Outdated)
            .then_some("the copy's disk was replaced or rolled back");
        let problem =
            outdated.or(setback.as_ref().map(|it| &*it.why)).unwrap_or_default().to_owned();
        let Facts { reserved, differences, .. } = facts;
        reports.send_replace(Some(CopyReport {
            key: key.clone(),
            reserved: Bytes(reserved),
            differences,
            problem,
        }));
        let again = setback.as_ref().map(|it| it.until.saturating_duration_since(Instant::now()));
        tokio::select! {
            Ok(()) = statuses.changed() => {}
            Ok(()) = views.changed() => {}
            () = sleep(again.unwrap_or(RETRY)), if again.is_some() || differences > 0 => {}
            else => return std::future::pending().await,
        }
    }
}

enum Done {
    Nothing,
    Step,
    Conversion(Plain),
}

async fn next_step(
    volume: &Volume,
    set: ObjectId,
    client: &Client,
    mirror: &Mirror,
    (status, facts): (&Status, &Facts),
) -> Result<Done, Failure> {
    let is_mounted = status.has_device && facts.has_mount;
    // The device has a new size once the process has the record.
    let record = mirror.set.as_ref().map(|it| &it.record).filter(|it| it.epoch() <= status.epoch);
    let (size, wanted) = (record.map(|it| it.size()), mirror.spec.size.0);
    let is_unwanted = !mirror.spec.is_on()
        && record.is_some_and(|it| it.secondaries().next().is_none())
        && !is_in_transfer(&volume.node.consensus.view(), volume.id);
    if !is_mounted && status.has_lease {
        mount::mount(volume, set, false).await?;
    } else if is_mounted && is_unwanted {
        return Box::pin(Plain::copy(volume)).await.map(Done::Conversion);
    } else if let Some(size) =
        size.filter(|it| is_mounted && status.has_lease && Some(*it) > facts.filled)
    {
        mount::grow(volume, set, size).await?;
    } else if mirror.spec.is_on() && wanted > facts.reserved {
        let (client, missing) = (client.clone(), wanted - facts.reserved);
        let reserve = move |it: &Volume| it.with_room(missing, || client.reserve(wanted));
        let reserved = volume.change(reserve).await;
        reserved.map_err(|Failure(why)| format!("it cannot grow to {}: {why}", Bytes(wanted)))?;
    } else {
        return Ok(Done::Nothing);
    }
    Ok(Done::Step)
}

/// The work that prepares a failover. Runs until it is dropped.
pub(super) async fn stand_by(volume: &Volume, client: &Client) {
    futures::future::join(audit(volume, client), Box::pin(hold_images(volume))).await;
}

async fn audit(volume: &Volume, client: &Client) {
    let mut ticks = interval(AUDIT_TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if volume.node.consensus.view().primary_of(volume.id) != Some(volume.node.id) {
            continue;
        }
        let (path, client, now) =
            (volume.dir().join(AUDITED), client.clone(), volume.node.clock.now());
        let compare = move || {
            let last = swarm_file::read(&path).ok().and_then(|it| serde_json::from_slice(&it).ok());
            let age = last.map(|it: Timestamp| now.since(it).max(it.since(now)));
            if age.is_some_and(|it| it < AUDIT_INTERVAL) {
                return Ok(());
            }
            // A new copy was just compared in full.
            if age.is_some() {
                client.audit().map_err(|it| it.in_full())?;
            }
            let text = serde_json::to_vec(&now).map_err(std::io::Error::from);
            text.and_then(|it| swarm_file::write(&path, &it)).map_err(|it| it.to_string())
        };
        if let Err(Failure(error)) = on_thread(compare).await {
            tracing::debug!(volume_id = %volume.id, error, "cannot compare the copies of a volume yet");
        }
    }
}

/// Keeps the images of the tasks that run on the primary, so that a failover needs no registry.
async fn hold_images(volume: &Volume) {
    let Volume { node, id, .. } = volume;
    let users = |view: &View| {
        let all =
            view.tasks_with(Feature::Uses(*id)).filter(|it| uses(it, *id) && it.status.runs());
        Vec::from_iter(all.filter(|it| it.node != Some(node.id)).cloned())
    };
    let ids = |view: &View| Vec::from_iter(users(view).iter().map(|it| it.id));
    let (mut views, mut _held) = (node.consensus.task_views(), Vec::new());
    let mut known: Vec<TaskId> = Vec::new();
    // The images stay while no task runs elsewhere, because one is about to start here.
    while let Ok(view) = views.wait_for(|view| ![&[][..], &known].contains(&&ids(view)[..])).await {
        let (wanted, tasks) = (ids(&view), users(&view));
        drop(view);
        match images::provide(node, tasks).await {
            Ok(images) => (_held, known) = (images, wanted),
            Err(error) => {
                tracing::warn!(volume_id = %id, error, "cannot fetch the images for a failover yet");
                sleep(10 * RETRY).await;
            }
        }
    }
}
