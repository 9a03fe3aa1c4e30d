//! Brings the writers of volumes to rest for the last pass of a copy: freezes or stops them. All calls block.

use std::path::PathBuf;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use swarm_agent::data::holds::Hold;
use swarm_data::copies::Position;
use swarm_data::guard::{Step, judge};
use swarm_data::holders::name;
use swarm_model::backup::BackupMode;
use swarm_model::id::ObjectId;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_runtime::Freeze;
use swarm_volumes::{Error, Freezer};
use tokio::runtime::Handle;

use crate::data::live_files::LiveFiles;
use crate::data::part::Custody;
use crate::data::volumes::await_unused;

const FREEZE_MAX: Duration = Duration::from_secs(10);
/// Time limit for the stop of the tasks, and again for the copy.
const STOP_MAX: Duration = Duration::from_secs(3600);
/// A task that ends during the freeze spoils an attempt.
const ATTEMPTS: u32 = 3;
const ADVICE: &str = "use --backup-stop, or write a dump with --backup-pre and --backup-live";

/// The instant that a copy shows.
#[derive(Clone)]
pub(super) struct Moment {
    pub(super) time: Timestamp,
    pub(super) position: Position,
    pub(super) view: Arc<View>,
}

impl Moment {
    /// Fails if the files of `ids` on this node are not their live data.
    pub(super) fn now(custody: &Custody, ids: &[ObjectId]) -> Result<Self, String> {
        let (view, time) = (custody.consensus.view(), custody.clock.now());
        ids.iter().try_for_each(|id| judge(&view, *id, custody.id, Step::Capture).map(drop))?;
        Ok(Self {
            time,
            position: custody.inventory.positions.draw(&custody.data_dir, &view),
            view,
        })
    }
}

/// Runs `copy`, which gets the writers of `ids` and the time for which they may rest. Repeats a spoiled attempt.
pub(super) fn with_writers<T>(
    custody: &Custody,
    ids: &[ObjectId],
    mut copy: impl FnMut(&mut dyn Freezer, Duration) -> Result<T, Error>,
) -> Result<(T, Moment), String> {
    let view = custody.consensus.view();
    let dirs: Result<Vec<_>, _> = ids.iter().map(|id| LiveFiles::of(custody, *id)).collect();
    let dirs = dirs?.into_iter().flat_map(|it| it.sources).collect();
    let stops =
        |id: &&ObjectId| view.backups.get(*id).is_some_and(|it| it.policy.mode == BackupMode::Stop);
    let stop_reason =
        ids.iter().find(stops).map(|id| format!("volume {} is being backed up", name(&view, *id)));
    let limit = if stop_reason.is_some() { STOP_MAX } else { FREEZE_MAX };
    let mut rest = Rest {
        custody,
        ids,
        dirs,
        stop_reason,
        freeze: None,
        hold: None,
        moment: None,
        is_spoiled: false,
    };
    let mut attempts = 1..ATTEMPTS;
    loop {
        rest.is_spoiled = false;
        match copy(&mut rest, limit) {
            Err(error @ Error::FrozenTooLong) => return Err(format!("{error}: {ADVICE}")),
            Err(Error::Torn { .. }) if rest.stop_reason.is_none() && attempts.next().is_some() => {}
            Err(_) if rest.is_spoiled && attempts.next().is_some() => {}
            Err(error) => return Err(error.to_string()),
            Ok(made) => return Ok((made, rest.moment.ok_or("the writers were not at rest")?)),
        }
    }
}

struct Rest<'a> {
    custody: &'a Custody,
    ids: &'a [ObjectId],
    dirs: Vec<PathBuf>,
    /// Set if the tasks are stopped, and not frozen.
    stop_reason: Option<String>,
    freeze: Option<(Freeze, MutexGuard<'a, ()>)>,
    hold: Option<Hold>,
    moment: Option<Moment>,
    is_spoiled: bool,
}

impl Freezer for Rest<'_> {
    fn freeze(&mut self) -> Result<(), String> {
        let (custody, tokio) = (self.custody, Handle::current());
        if let Some(why) = self.stop_reason.clone() {
            let (hold, stop) = (custody.holds.hold(self.ids.to_vec(), why), custody.tasks.token());
            let quiet =
                async { tokio::time::timeout(STOP_MAX, await_unused(custody, &hold)).await.ok() };
            tokio
                .block_on(stop.run_until_cancelled(quiet))
                .flatten()
                .ok_or("the tasks have not stopped")?;
            (self.moment, self.hold) = (Some(Moment::now(custody, self.ids)?), Some(hold));
            // A folder may have further writers, which use none of the volumes.
            if self
                .ids
                .iter()
                .all(|id| swarm_data::folders::of_plan(&custody.consensus.view(), *id).is_none())
            {
                return Ok(());
            }
        }
        let hold = self.hold.take();
        let turn = custody.backups.freezing.lock().unwrap_or_else(PoisonError::into_inner);
        // This writes to the disk, which must not prolong the freeze.
        self.moment = Some(Moment::now(custody, self.ids)?);
        let (mut freeze, mut writers) = (Freeze::new(self.dirs.clone()), Vec::new());
        for runtime in custody.runtimes.iter() {
            writers.extend(
                tokio.block_on(runtime.writers(self.dirs.clone())).map_err(|it| it.to_line())?,
            );
        }
        let held = freeze.hold(writers, FREEZE_MAX + Duration::from_secs(1));
        held.map_err(|error| {
            format!("cannot freeze the tasks that write to the volume: {error}; {ADVICE}")
        })?;
        (self.freeze, self.hold) = (Some((freeze, turn)), hold);
        Ok(())
    }

    fn thaw(&mut self) -> Result<(), String> {
        let (freeze, hold) = (self.freeze.take(), self.hold.take());
        self.is_spoiled = freeze.is_some_and(|(it, _turn)| !it.is_intact())
            || hold.is_some_and(|it| !it.is_quiet());
        if self.is_spoiled {
            return Err("a task was thawed or ended during the copy: try again".to_owned());
        }
        let view = self.custody.consensus.view();
        self.ids
            .iter()
            .try_for_each(|id| judge(&view, *id, self.custody.id, Step::Capture).map(drop))
    }

    fn position(&self) -> Option<Position> {
        self.moment.as_ref().map(|it| it.position)
    }
}
