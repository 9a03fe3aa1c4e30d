//! One run: opens the repositories, copies the volumes, stores the copies, reads a part back, and prunes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_model::backup::{BackupMode, BackupPlan, BackupReport, BackupTarget, CLUSTER};
use swarm_model::id::ObjectId;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_repository::{Description, Error, Repository};
use swarm_volumes::SnapshotKind;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::messages::{BackupRun, RestorePoints};
use super::points::{self, Access};
use super::state::Progress;
use super::tags::Tags;
use super::{keys, snapshot, target};
use crate::core::Core;
use crate::propose;

const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);
/// Each week, one of this many parts is read back.
const PARTS: u32 = 10;

type Results = BTreeMap<ObjectId, Result<RestorePoints, String>>;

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
    let found = core.backups.of(id, plan).unwrap_or(Progress { report, failures: None });
    core.backups.progress.send_modify(|all| drop(all.insert(id, found.clone())));
    found
}

/// `id`, and the volumes with the same schedule that the same tasks write to. They share one freeze.
pub(super) fn group(core: &Core, view: &View, id: ObjectId) -> Vec<ObjectId> {
    let schedule = |id| view.backups.get(&id).map(|it| (&it.policy.schedule, &it.policy.time_zone));
    let mut ids = vec![id];
    for program in view.tasks_on(core.id).map(|it| it.template.runtime.program()) {
        if program.written_volumes().any(|it| it == id) {
            ids.extend(
                program.written_volumes().filter(|it| {
                    schedule(*it) == schedule(id) && target::holds(view, *it, core.id)
                }),
            );
        }
    }
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// Starts a run for the plans that the caller has claimed. It goes on if the caller stops waiting.
pub(super) fn start(
    core: &Arc<Core>,
    ids: Vec<ObjectId>,
    options: BackupRun,
) -> oneshot::Receiver<Results> {
    let ((done, results), node) = (oneshot::channel(), core.clone());
    let work = async move {
        let _permit = node.backups.runs.acquire().await;
        let results = run(&node, &ids, options).await;
        node.backups.busy.send_modify(|busy| busy.retain(|it| !ids.contains(it)));
        done.send(results).ok();
    };
    let stop = core.tasks.token();
    let work = Box::pin(work);
    core.tasks.spawn("backup", async move { stop.run_until_cancelled(work).await.unwrap_or(()) });
    results
}

async fn run(core: &Arc<Core>, ids: &[ObjectId], options: BackupRun) -> Results {
    let (view, mut results, mut jobs) = (core.consensus.view(), Results::new(), Vec::new());
    let time = core.clock.now();
    // No task is frozen for a target that does not answer.
    for &id in ids {
        match Job::open(core, id, options).await {
            Ok(job) => jobs.push(job),
            Err(why) => drop(results.insert(id, Err(why))),
        }
    }
    let name = format!("backup-{:x}", core.draw());
    let sources = sources(core, &mut jobs, &name).await;
    let stores = jobs.into_iter().map(|job| async {
        let (id, access) = (job.id, job.access.clone());
        let source = sources
            .clone()
            .and_then(|mut all| all.remove(&id).ok_or_else(|| "there is no copy".to_owned()));
        (id, attend(core, id, &access, core.work.run(move || job.store(&source?, time))).await)
    });
    results.extend(join_all(stores).await);
    for (&id, result) in &results {
        let (volumes, name, stage) = (core.volumes.clone(), name.clone(), keys::stage(core));
        core.work
            .run(move || match id {
                CLUSTER => drop(swarm_runtime::remove_tree(&stage)),
                _ => drop(volumes.remove_snapshot(id, &name)),
            })
            .await;
        // A run that the daemon's stop has cancelled is no failure.
        let counts = result.is_ok() || !core.tasks.token().is_cancelled();
        if let Some(plan) = view.backups.get(&id).filter(|_| counts) {
            record(core, id, plan, result).await;
        }
    }
    results
}

/// Waits for blocking `work`, and cancels it if the settings change or the daemon stops.
async fn attend<T>(core: &Core, id: ObjectId, access: &Access, work: impl Future<Output = T>) -> T {
    let (cancel, mut views) = (access.control.cancel_on_drop(), core.consensus.cluster_views());
    let has_changed = |view: &Arc<View>| {
        // This channel may still have a view from before the plan.
        access.plan.version <= swarm_model::meta::Version::from(view.revision)
            && view.backups.get(&id).is_none_or(|it| it.version > access.plan.version)
    };
    let mut work = std::pin::pin!(work);
    let changed = async { drop(views.wait_for(has_changed).await) };
    tokio::select! {
        result = &mut work => {
            cancel.disarm();
            return result;
        }
        () = changed => drop(cancel),
    }
    work.await
}

/// The directory with the files of the cluster's backup.
/// The directory that each job stores.
async fn sources(
    core: &Arc<Core>,
    jobs: &mut [Job],
    name: &str,
) -> Result<BTreeMap<ObjectId, PathBuf>, String> {
    let (mut all, mut copied) = (BTreeMap::new(), Vec::new());
    snapshot::prepare(core, &Vec::from_iter(jobs.iter().map(|it| it.id))).await?;
    for Job { id, access, state, .. } in jobs {
        if *id == CLUSTER {
            let dir = keys::stage(core);
            let empty = move || {
                use std::os::unix::fs::DirBuilderExt as _;
                swarm_runtime::remove_tree(&dir)?;
                std::fs::DirBuilder::new().mode(0o700).recursive(true).create(&dir)
            };
            core.work.run(empty).await.map_err(|it| format!("cannot prepare the backup: {it}"))?;
            *state = Some(Box::pin(crate::backup::stage::fill(core, &keys::stage(core))).await?);
            all.insert(*id, keys::stage(core));
        } else if access.plan.policy.mode == BackupMode::Live {
            all.insert(*id, snapshot::directory(core, *id).await?);
        } else {
            copied.push(*id);
        }
    }
    if !copied.is_empty() {
        let copies = snapshot::take(core, copied, name.to_owned(), SnapshotKind::Temporary).await?;
        all.extend(copies.into_iter().map(|it| (it.volume, it.path)));
    }
    Ok(all)
}

async fn record(
    core: &Core,
    id: ObjectId,
    plan: &BackupPlan,
    result: &Result<RestorePoints, String>,
) {
    let Progress { mut report, mut failures } = progress(core, id, plan).await;
    report.error = swarm_alerts::one_line(
        &result.as_ref().map_or_else(Clone::clone, |it| it.warnings.join("; ")),
    );
    if let Ok(made) = result {
        (report.good_at, failures) = (made.points.last().map(|it| it.time), None);
    } else {
        failures = Some((plan.version, core.clock.now(), failures.map_or(0, |it| it.2) + 1));
    }
    if !report.error.is_empty() {
        tracing::warn!(volume_id = %id, error = report.error, "a backup has a problem");
    }
    keys::store(core, id, "report", swarm_net::frame::encode(&report).into()).await;
    core.backups.progress.send_modify(|all| drop(all.insert(id, Progress { report, failures })));
}

/// The part of a run that belongs to one plan. All methods but `open` block.
struct Job {
    core: Arc<Core>,
    id: ObjectId,
    view: Arc<View>,
    access: Access,
    repository: Repository,
    before: BackupReport,
    options: BackupRun,
    /// The state, in a backup of the cluster.
    state: Option<std::fs::File>,
}

impl Job {
    async fn open(core: &Arc<Core>, id: ObjectId, options: BackupRun) -> Result<Self, String> {
        let view = core.consensus.view();
        let access = Access::new(core, id, None, true).await?;
        if access.plan.is_read_only {
            return Err(
                "a drill only reads its target: set another one with --backup-to".to_owned()
            );
        }
        let before = progress(core, id, &access.plan).await.report;
        let (path, may_init) =
            (target::repository(&view, id, core.id), options.init || before.good_at.is_none());
        let Access { backend, password, control, .. } = access.clone();
        // A new leader has no repository yet, but must find those of the earlier ones.
        let has_earlier = id == CLUSTER
            && !options.init
            && access.plan.reports.values().any(|it| it.good_at.is_some());
        let parent = target::parent(&view, id);
        let open = move || match may_init {
            true if has_earlier && backend.list(&parent).is_ok_and(|it| it.is_empty()) => {
                Err(Error::Missing)
            }
            true => Repository::open_or_init(backend, &path, &password, control),
            false => Repository::open(backend, &path, &password, control),
        };
        let place = target::text(&view, &access.plan.policy.target);
        match attend(core, id, &access, core.work.run(open)).await {
            Ok(repository) => Ok(Self {
                core: core.clone(),
                id,
                view,
                access,
                repository,
                before,
                options,
                state: None,
            }),
            // The bare mount point of a missing disk must not pass for the target.
            Err(Error::Missing) => Err(format!(
                "the earlier backups have vanished from {place}: bring them back, or make a backup with --init"
            )),
            Err(error) => Err(format!("{place}: {error}")),
        }
    }

    fn store(&self, source: &Path, time: Timestamp) -> Result<RestorePoints, String> {
        let Self { core, id, view, repository, .. } = self;
        // The copy must have the slots that the tags name.
        let present = target::slots(&core.consensus.view(), *id, core.id);
        let mut switches = view.transfers.values().filter(|it| !it.is_pause() && it.locks(core.id));
        if switches.any(|it| it.parts.iter().any(|it| it.volume == *id))
            || target::slots(view, *id, core.id).iter().any(|it| !present.contains(it))
        {
            return Err(
                "the data on this node were moved or replaced meanwhile: try again".to_owned()
            );
        }
        let policy = &self.access.plan.policy;
        let tags = Tags::write(view, &self.access.plan, &target::slots(view, *id, core.id));
        let about = Description {
            time_ms: time.as_millis(),
            host: core.description.hostname.clone(),
            tags,
        };
        let failed = |error: Error| format!("{}: {error}", target::text(view, &policy.target));
        let state = self.state.as_ref().map(|it| (crate::backup::stage::STATE, it));
        let save = || repository.backup_with(source, state, &about);
        let mut made = match save() {
            Err(Error::Full(_)) if self.make_room(time).is_ok_and(|freed| freed > 0) => {
                let again = save();
                if matches!(again, Err(Error::Full(_))) {
                    // The unfinished backup must not take the room of other volumes.
                    self.prune(time, true).ok();
                }
                again
            }
            result => result,
        }
        .map_err(failed)?;
        let mut warnings =
            if *id == CLUSTER { crate::backup::stage::warnings(source) } else { Vec::new() };
        match self.check(time) {
            Ok(is_checked) => {
                let pruned = self.prune(time, is_checked);
                warnings.extend(pruned.err().map(|it| format!("cannot remove old backups: {it}")));
            }
            // The check has dropped the damaged parts, so another backup stores them again.
            Err(error @ Error::Damaged(_)) => {
                repository.check(0, 1).ok();
                made = save().map_err(failed)?;
                // Each check finds the incomplete backups again, so they must expire as usual.
                self.note_check(time);
                self.prune(time, false).ok();
                warnings.push(format!(
                    "the new backup is complete, but older ones may not be: {}",
                    failed(error)
                ));
            }
            Err(error) => {
                if repository.has_withheld_files() {
                    made = save().map_err(failed)?;
                }
                warnings.push(format!("cannot read the backup back: {error}"));
            }
        }
        if *id != CLUSTER && policy.target == BackupTarget::Node(core.id) {
            warnings.push(
                "the backups are on the same node as the data: \
                           choose another target with --backup-to"
                    .to_owned(),
            );
        }
        let point = points::of_backup(core, &target::repository(view, *id, core.id), &made);
        Ok(RestorePoints { points: vec![point], warnings })
    }

    /// Prunes a full target. Damage stops a prune until a check has removed it.
    fn make_room(&self, now: Timestamp) -> Result<u64, Error> {
        match self.prune(now, true) {
            Err(Error::Damaged(_)) => {
                self.repository.check(0, 1).ok();
                self.prune(now, true)
            }
            result => result,
        }
    }

    /// Reads data back if that is due, and returns whether it was.
    fn check(&self, now: Timestamp) -> Result<bool, Error> {
        let week = |time: Timestamp| time.as_millis() / 1000 / WEEK.as_secs();
        match self.before.checked_at {
            _ if self.options.check => self.repository.check(0, 1)?,
            Some(last) if week(last) == week(now) => return Ok(false),
            _ => self.repository.check(u32::try_from(week(now)).unwrap_or(0) % PARTS, PARTS)?,
        }
        self.note_check(now);
        Ok(true)
    }

    fn note_check(&self, now: Timestamp) {
        self.core.backups.progress.send_modify(|all| {
            all.entry(self.id).and_modify(|it| it.report.checked_at = Some(now));
        });
    }

    /// Removes the backups that the policy no longer keeps, and what failed runs have left. That reads all
    /// trees, so unless `is_urgent` it waits for the next day, or until a fifth of the backups can go.
    fn prune(&self, now: Timestamp, is_urgent: bool) -> Result<u64, Error> {
        let Self { core, id, access, .. } = self;
        let mut all = self.repository.snapshots()?;
        // A backup that a wrong clock has dated in the future must not displace the present ones.
        all.retain(|it| it.time_ms <= now.as_millis());
        let kept = access
            .plan
            .policy
            .keep
            .kept(&Vec::from_iter(all.iter().map(|it| Timestamp::from_millis(it.time_ms))));
        let old = Vec::from_iter(all.into_iter().zip(&kept).filter(|it| !it.1).map(|it| it.0.id));
        let day = |time: Timestamp| time.as_millis() / 1000 * 7 / WEEK.as_secs();
        let is_due = !old.is_empty()
            && (old.len() * 5 >= kept.len() || self.before.good_at.map(day) != Some(day(now)));
        let stop = core.tasks.token();
        let confirm = || {
            Handle::current()
                .block_on(stop.run_until_cancelled(Box::pin(propose::read_barrier(core))))
        };
        if !(is_due || is_urgent) || !matches!(confirm(), Some(Ok(_))) {
            return Ok(0);
        }
        let view = core.consensus.view();
        let is_owner =
            *id == CLUSTER || target::holds(&view, *id, core.id) && !is_in_transfer(&view, *id);
        let is_current = view.backups.get(id).is_some_and(|it| it.version == access.plan.version);
        if is_owner && is_current { self.repository.prune(&old) } else { Ok(0) }
    }
}

/// Whether the volume is being moved or restored.
pub(super) fn is_in_transfer(view: &View, id: ObjectId) -> bool {
    view.transfers
        .values()
        .any(|it| it.result().is_none() && it.parts.iter().any(|it| it.volume == id))
}
