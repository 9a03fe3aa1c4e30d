//! The part of a run that belongs to one plan and target: its repository, and the checks and prunes of it.

use std::io::Seek as _;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use swarm_control::backups::next;
use swarm_data::copies::Copies;
use swarm_data::guard::{Extent, Step, Verdict, judge};
use swarm_data::holders::{is_discarded, slots};
use swarm_data::retention::{self, Dated};
use swarm_data::tags::{self, Tags};
use swarm_data::{former, repositories, targets};
use swarm_file::{DiskReserve, RESERVE_BYTES};
use swarm_gate::remote::backups::{BackupRun, RestorePoint, RestorePoints};
use swarm_model::backup::{BackupMode, BackupPlan, BackupReport, BackupTarget, CLUSTER};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::meta::Version;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_repository::{CancelGuard, Description, Error, Repository};
use tokio::runtime::Handle;

use super::access::Access;
use super::progress::{expects_backups, progress};
use super::rest::Moment;
use super::source::Source;
use super::state::Progress;
use super::{keys, points};
use crate::backup::stage;
use crate::core::Core;
use crate::data::inventory;
use crate::data::live_files::LiveFiles;
use crate::data::part::Custody;
use crate::propose;

const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);
/// Each week, one of this many parts is read back.
const PARTS: u32 = 10;
/// This much of the changes during a backup is kept even in the disk's reserve.
const SPOOL_MIN: u64 = 16 << 20;

/// Waits until the settings of `plan` change, or a user gives up the data.
async fn outdated(core: &Core, id: ObjectId, plan: &BackupPlan) {
    let has_changed = |view: &Arc<View>| {
        // This channel may still have a view from before the plan.
        plan.version <= Version::from(view.revision)
            && view.backups.get(&id).is_none_or(|it| it.version > plan.version)
            || is_discarded(view, id, core.id)
    };
    drop(core.consensus.cluster_views().wait_for(has_changed).await);
}

/// Waits for blocking `work`, and cancels it if the settings change or the daemon stops.
async fn attend<T>(core: &Core, id: ObjectId, access: &Access, work: impl Future<Output = T>) -> T {
    let (cancel, mut work) = (access.control.cancel_on_drop(), std::pin::pin!(work));
    tokio::select! {
        result = &mut work => {
            cancel.disarm();
            return result;
        }
        () = outdated(core, id, &access.plan) => drop(cancel),
    }
    work.await
}

/// Why a run starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// The schedule or a command asks for it.
    Asked(BackupRun),
    /// The last run has failed. Unless all targets answer, the volumes are not saved again.
    Retry,
    /// The data were restored. Nothing is pruned, as the user may still look for the right backup. The command of
    /// the policy does not run, as it would overwrite a restored dump.
    Restored,
}

/// What a job has found after its first attempt.
#[derive(Default)]
pub(super) struct Review {
    /// Whether a second attempt would succeed, or would store damaged data again.
    pub(super) must_repeat: bool,
    /// Whether a prune follows, and whether it is urgent.
    pub(super) prune: Option<bool>,
    warning: Option<String>,
}

/// The methods that are not async block.
pub(super) struct Job {
    custody: Arc<Custody>,
    pub(super) id: ObjectId,
    view: Arc<View>,
    access: Access,
    /// The target in the policy, and the place that it stands for.
    pub(super) target: BackupTarget,
    pub(super) place: BackupTarget,
    pub(super) repository: Repository,
    before: BackupReport,
    pub(super) has_failed_before: bool,
    occasion: Occasion,
}

impl Job {
    pub(super) async fn open(
        custody: &Arc<Custody>,
        id: ObjectId,
        target: &BackupTarget,
        occasion: Occasion,
    ) -> Result<Self, String> {
        let is_new = matches!(occasion, Occasion::Asked(BackupRun { init: true, .. }));
        let view = custody.consensus.view();
        let access = Access::new(custody, id, None, true).await?;
        if access.plan.is_read_only {
            return Err(
                "a drill only reads its target: set another one with --backup-to".to_owned()
            );
        }
        let Progress { report: before, failures, .. } = progress(custody, id, &access.plan).await;
        let policy = &access.plan.policy;
        let target = policy
            .targets()
            .find(|it| *it == target)
            .ok_or_else(|| Error::Cancelled.to_string())?;
        let place = targets::for_writing(&view, policy, target, (custody.id, &before))?;
        // While one of two targets fails, the other gets its backups on schedule.
        let is_current = policy.second_target.is_some()
            && before.good_at.and_then(|it| next(policy, it)) > Some(custody.clock.now());
        let (path, may_init) = (
            repositories::repository(&view, id, custody.id),
            is_new || !targets::has_used(policy, &before, &place),
        );
        let (backend, password, control) =
            (access.backend(&place)?, access.keys.password.clone(), access.control.clone());
        let has_earlier = !is_new && expects_backups(custody, id, &access.plan, &place).await;
        let parent = repositories::parent(&view, id);
        let open = move || match may_init {
            true if has_earlier && backend.list(&parent).is_ok_and(|it| it.is_empty()) => {
                Err(Error::Missing)
            }
            true => Repository::open_or_init(backend, &path, &password, control),
            false => Repository::open(backend, &path, &password, control),
        };
        let (target, name) = (target.clone(), targets::text(&view, &place));
        match attend(custody, id, &access, custody.work.run(open)).await {
            Ok(repository) => Ok(Self {
                custody: custody.clone(),
                id,
                view,
                access,
                target,
                place,
                repository,
                before,
                has_failed_before: failures.is_some() && !is_current,
                occasion,
            }),
            // The bare mount point of a missing disk must not pass for the target.
            Err(Error::Missing) => Err(format!(
                "the earlier backups have vanished from {name}: bring them back, or make a backup with --init"
            )),
            Err(error) => Err(format!("{name}: {error}")),
        }
    }

    /// Runs a blocking step.
    pub(super) async fn work<T: Send + 'static>(
        self: &Arc<Self>,
        step: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let job = self.clone();
        attend(&self.custody, self.id, &self.access, self.custody.work.run(move || step(&job)))
            .await
    }

    pub(super) async fn outdated(&self) {
        outdated(&self.custody, self.id, &self.access.plan).await;
    }

    pub(super) fn cancel_on_drop(&self) -> CancelGuard {
        self.access.control.cancel_on_drop()
    }

    pub(super) fn has_target(&self, target: &BackupTarget) -> bool {
        self.access.plan.policy.targets().any(|it| it == target)
    }

    fn path(&self) -> String {
        repositories::repository(&self.view, self.id, self.custody.id)
    }

    fn explain(&self, error: &Error) -> String {
        match error {
            Error::Files(why) => why.clone(),
            _ => format!("{}: {error}", targets::text(&self.view, &self.place)),
        }
    }

    /// Does what can be done for a volume before its writers rest.
    pub(super) fn begin(&self, has_reflinks: bool) -> Result<Source, Error> {
        let (volumes, failed) =
            (&self.custody.volumes, |it: swarm_volumes::Error| Error::Files(it.to_string()));
        let files = LiveFiles::of(&self.custody, self.id).map_err(Error::Files)?;
        if self.access.plan.policy.mode == BackupMode::Live {
            return Ok(Source::Live(files));
        } else if has_reflinks {
            return Ok(Source::Snapshot(None));
        }
        let (spool, reserve) = (
            volumes.scratch_file().map_err(failed)?,
            DiskReserve::beyond(SPOOL_MIN, RESERVE_BYTES),
        );
        Ok(Source::Draft(Box::new(self.repository.draft(&files.path, spool, reserve)?), files))
    }

    /// Completes the backup, as a part of a run for the volumes `run`.
    pub(super) fn store(
        &self,
        source: Source,
        moment: &Moment,
        mut run: Vec<ObjectId>,
    ) -> Result<RestorePoint, Error> {
        let Self { custody, id, access, repository, .. } = self;
        judge(&moment.view, *id, custody.id, Step::Capture).map_err(Error::Files)?;
        run.retain(|it| it != id);
        let tags = Tags {
            slots: slots(&moment.view, *id, custody.id),
            is_live: access.plan.policy.mode == BackupMode::Live,
            epoch: tags::epoch(&moment.view),
            since_ms: access.plan.since.as_millis(),
            position: Some(moment.position),
            with: run,
        };
        let (time_ms, host) = (moment.time.as_millis(), custody.description.hostname.clone());
        let about = Description { time_ms, host, tags: tags.write() };
        let made = match source {
            Source::Cluster(dir, state) => {
                let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
                state.rewind().map_err(|it| Error::Files(it.to_string()))?;
                repository.backup_with(&dir, Some((stage::STATE, &state)), &about)
            }
            Source::Live(files) => repository.backup(&files.path, &about),
            Source::Draft(draft, _files) => repository.finish(*draft, &about),
            Source::Snapshot(Some(copy)) => repository.backup(&copy.snapshot.path, &about),
            Source::Snapshot(None) => Err(Error::Files("there is no copy".to_owned())),
        };
        Ok(points::of_backup(
            custody,
            (&targets::text(&self.view, &self.place), &self.path()),
            &made?,
        ))
    }

    /// Makes room after a `failure`, or else reads data back if that is due.
    pub(super) fn review(&self, failure: Option<Error>) -> Review {
        let now = self.custody.clock.now();
        if let Some(failure) = failure {
            let must_repeat = matches!(failure, Error::Full(_))
                && self.make_room(now).is_ok_and(|freed| freed > 0);
            return Review { must_repeat, prune: Some(false), warning: None };
        }
        match self.check(now) {
            Ok(is_checked) => Review { prune: Some(is_checked), ..Review::default() },
            // The check has dropped the damaged parts, so another backup stores them again.
            Err(error @ Error::Damaged(_)) => {
                self.repository.check(0, 1).ok();
                let warning = format!(
                    "the new backup is complete, but older ones may not be: {}",
                    self.explain(&error)
                );
                Review { must_repeat: true, prune: Some(false), warning: Some(warning) }
            }
            Err(error) => Review {
                must_repeat: self.repository.has_withheld_files(),
                prune: None,
                warning: Some(format!("cannot read the backup back: {error}")),
            },
        }
    }

    /// Prunes, and sums up the job.
    pub(super) fn conclude(
        &self,
        made: Result<RestorePoint, Error>,
        review: Review,
    ) -> Result<RestorePoints, String> {
        let (Self { custody, id, .. }, now) = (self, self.custody.clock.now());
        if review.must_repeat && matches!(made, Err(Error::Full(_))) {
            // The unfinished backup must not take the room of other volumes.
            self.prune(now, true).ok();
        }
        let (point, mut warning) = (made.map_err(|it| self.explain(&it))?, review.warning);
        if let Some(is_urgent) = review.prune {
            if warning.is_some() {
                // Each check finds the incomplete backups again, so they must expire as usual.
                self.note_check(now);
            }
            let pruned = self.prune(now, is_urgent);
            warning = warning.or(pruned.err().map(|it| format!("cannot remove old backups: {it}")));
            // The first check comes right after a move, when the user may still want to go back.
            let is_settled =
                self.before.checked_at.is_some() && self.occasion != Occasion::Restored;
            if is_urgent && is_settled && warning.is_none() {
                self.prune_former_nodes(now);
            }
        }
        let mut warnings =
            if *id == CLUSTER { stage::warnings(&keys::stage(custody)) } else { Vec::new() };
        warnings.extend(warning);
        if *id != CLUSTER && self.place == BackupTarget::Node(custody.id) {
            let same = "the backups are on the same node as the data: use --backup-to another-node";
            warnings.push(same.to_owned());
        }
        Ok(RestorePoints { points: vec![point], warnings, notices: Vec::new() })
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
            _ if matches!(self.occasion, Occasion::Asked(BackupRun { check: true, .. })) => {
                self.repository.check(0, 1)?
            }
            Some(last) if week(last) == week(now) => return Ok(false),
            _ => self.repository.check(u32::try_from(week(now)).unwrap_or(0) % PARTS, PARTS)?,
        }
        self.note_check(now);
        Ok(true)
    }

    fn note_check(&self, now: Timestamp) {
        self.custody.backups.progress.send_modify(|all| {
            all.entry(self.id).and_modify(|it| it.report.checked_at = Some(now));
        });
    }

    /// Removes the backups that the policy no longer keeps, and what failed runs have left. That reads all
    /// trees, so unless `is_urgent` it waits for the next day, or until a fifth of the backups can go.
    fn prune(&self, now: Timestamp, is_urgent: bool) -> Result<u64, Error> {
        let Self { custody, id, access, .. } = self;
        if self.occasion == Occasion::Restored {
            return Ok(0);
        }
        let (old, count) = self.expired(now)?;
        let day = |time: Timestamp| time.as_millis() / 1000 * 7 / WEEK.as_secs();
        let is_due = !old.is_empty()
            && (old.len() * 5 >= count || self.before.good_at.map(day) != Some(day(now)));
        if !(is_due || is_urgent) || !self.is_current() {
            return Ok(0);
        }
        let step = Step::Prune(access.plan.version);
        judge(&custody.consensus.view(), *id, custody.id, step)
            .map_or(Ok(0), |verdict| self.forget(&verdict, &old))
    }

    /// Whether a linearizable read succeeds.
    fn is_current(&self) -> bool {
        let (stop, read) =
            (self.custody.tasks.token(), Box::pin(propose::read_barrier(&self.custody)));
        matches!(Handle::current().block_on(stop.run_until_cancelled(read)), Some(Ok(_)))
    }

    fn dated(&self, view: &View, time: Timestamp) -> Dated {
        let position = self.custody.inventory.positions.draw(&self.custody.data_dir, view);
        Dated { time, run_ms: Some(position.run_ms) }
    }

    /// A failure does not fail the backup: a target node of an earlier version refuses these calls.
    fn prune_former_nodes(&self, now: Timestamp) {
        let (plan, places) = (&self.access.plan, targets::for_reading(&self.view, &self.target));
        for node in former::nodes(&self.view, self.id, self.custody.id) {
            let Some(report) = plan.reports.get(&node) else { continue };
            let used = places.iter().filter(|it| targets::has_used(&plan.policy, report, it));
            for place in used.filter(|it| **it == self.target || !self.has_target(it)) {
                if let Err(error) = self.prune_former(node, place, now) {
                    tracing::warn!(volume_id = %self.id, %error, "cannot prune a former node's backups");
                }
            }
        }
    }

    fn prune_former(&self, node: NodeId, at: &BackupTarget, now: Timestamp) -> Result<u64, Error> {
        let Self { custody, id, access, .. } = self;
        let path = repositories::repository(&self.view, *id, node);
        let other = access.open(access.backend(at).map_err(Error::Unavailable)?, &path)?;
        let (all, own) = (other.snapshots()?, self.repository.snapshots()?);
        let old = Vec::from_iter(all.iter().map(|it| points::of_backup(custody, ("", &path), it)));
        let own = Vec::from_iter(own.iter().map(|it| points::of_backup(custody, ("", ""), it)));
        if !self.is_current() {
            return Ok(0);
        }
        let (view, step) = (custody.consensus.view(), Step::PruneFormer(access.plan.version, node));
        let Ok(verdict) = judge(&view, *id, custody.id, step) else { return Ok(0) };
        let now = self.dated(&view, now);
        let expired = former::expired(&view, *id, (custody.id, &own[..]), (node, &old[..]), now);
        let ids = Vec::from_iter(expired.into_iter().map(|index| all[index].id.clone()));
        verdict.assert_covers(*id, &Extent::Backups);
        if ids.is_empty() { Ok(0) } else { other.prune_as_guest(&ids) }
    }

    fn forget(&self, verdict: &Verdict, backups: &[String]) -> Result<u64, Error> {
        verdict.assert_covers(self.id, &Extent::Backups);
        self.repository.prune(backups)
    }

    /// The ids of the backups that may go, and the number of all. Those from which the live data descend stay, as
    /// the later runs may be incomplete.
    fn expired(&self, now: Timestamp) -> Result<(Vec<String>, usize), Error> {
        let (custody, all, view) =
            (&self.custody, self.repository.snapshots()?, self.custody.consensus.view());
        let points =
            Vec::from_iter(all.iter().map(|it| points::of_backup(custody, ("", &self.path()), it)));
        let dates = Vec::from_iter(points.iter().map(Dated::of));
        let kept = retention::kept(self.access.plan.policy.keep, &dates, self.dated(&view, now));
        let ancestors = inventory::own(custody, &view, self.id).ancestors;
        // Another node may have restored one of these backups, and the data may have moved back since.
        let recorded = Copies::all(&view, self.id).into_iter().flat_map(|(_, it)| it.ancestors);
        let latest = recorded
            .max_by_key(|it| it.position)
            .filter(|it| it.is_restored && ancestors.iter().all(|own| own.position < it.position));
        let own = slots(&view, self.id, custody.id);
        let is_needed = |point: &RestorePoint| {
            let newest = |slot| {
                ancestors.iter().filter(|it| it.slots.contains(slot)).max_by_key(|it| it.position)
            };
            let mut last = own
                .iter()
                .filter_map(newest)
                .chain(ancestors.iter().max_by_key(|it| it.position))
                .chain(&latest);
            last.any(|it| {
                it.copy == point.origin().to_string() || Some(it.position) == point.position
            })
        };
        let old = (0..all.len()).filter(|index| !kept[*index] && !is_needed(&points[*index]));
        Ok((old.map(|index| all[index].id.clone()).collect(), all.len()))
    }
}
