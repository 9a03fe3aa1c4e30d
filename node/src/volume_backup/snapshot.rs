//! Brings the writers of volumes to rest for a copy: runs their command, and freezes or stops them.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use swarm_model::backup::BackupMode;
use swarm_model::id::ObjectId;
use swarm_runtime::chunk::Chunk;
use swarm_runtime::{ExecRequest, ExecSession, Failure, Freeze};
use swarm_volumes::{Error, Freezer, Snapshot, SnapshotKind};
use tokio::runtime::Handle;

use crate::core::Core;
use crate::transfers::pause::{Pause, pause};

const FREEZE_MAX: Duration = Duration::from_secs(10);
/// Time limit for the command, and for the copy while the tasks are stopped.
const PATIENCE: Duration = Duration::from_secs(3600);
/// A task that ends during the freeze spoils an attempt.
const ATTEMPTS: u32 = 3;
const ADVICE: &str = "use --backup-stop, or write a dump with --backup-pre and --backup-live";

/// The directory of a volume on this node.
pub(super) async fn directory(core: &Core, id: ObjectId) -> Result<PathBuf, String> {
    let volumes = core.volumes.clone();
    let found = core.work.run(move || volumes.find(id)).await;
    found
        .map(|it| it.path)
        .ok_or_else(|| "the volume's directory is missing on its node".to_owned())
}

/// Runs the commands of the volumes' policies, each once in each task that writes to its volume.
pub(super) async fn prepare(core: &Core, ids: &[ObjectId]) -> Result<(), String> {
    let (view, mut done) = (core.consensus.view(), BTreeSet::new());
    for id in ids {
        let Some(command) =
            view.backups.get(id).map(|it| &it.policy.pre).filter(|it| !it.is_empty())
        else {
            continue;
        };
        for runtime in core.runtimes.iter() {
            let mut writers = runtime
                .writers(vec![directory(core, *id).await?])
                .await
                .map_err(|it| it.to_line())?;
            writers.sort_by_key(|it| {
                (0..64).position(|position| it.task.container(position) == it.run)
            });
            for writer in writers {
                if done.contains(&(writer.task, command)) {
                    continue;
                }
                let result = match runtime
                    .exec(writer.run, ExecRequest::run(["sh", "-c", command.as_str()]))
                    .await
                {
                    Ok(session) => tokio::time::timeout(PATIENCE, outcome(session))
                        .await
                        .unwrap_or_else(|_late| Err("it did not end within an hour".to_owned())),
                    Err(Failure::NotRunning { .. }) => continue,
                    Err(failure) => Err(failure.to_line()),
                };
                result.map_err(|why| {
                    format!(
                        "the command of --backup-pre failed in task {}: {why}",
                        writer.task.short()
                    )
                })?;
                done.insert((writer.task, command));
            }
        }
    }
    Ok(())
}

async fn outcome(mut session: ExecSession) -> Result<(), String> {
    let mut last = String::new();
    loop {
        match session.output.next().await {
            Ok(Some(Chunk::Ended(end))) if end.code == 0 => return Ok(()),
            Ok(Some(Chunk::Ended(end))) => {
                return Err(format!("exit code {} {last}{}", end.code, end.message));
            }
            Ok(Some(Chunk::Errors(text))) if !text.trim_ascii().is_empty() => {
                last = format!("({})", swarm_alerts::one_line(&String::from_utf8_lossy(&text)));
            }
            Ok(Some(_other)) => {}
            Ok(None) | Err(_) => return Err("it was killed".to_owned()),
        }
    }
}

/// Copies the volumes as of one instant.
pub(super) async fn take(
    core: &Arc<Core>,
    ids: Vec<ObjectId>,
    name: String,
    kind: SnapshotKind,
) -> Result<Vec<Snapshot>, String> {
    let (view, mut dirs) = (core.consensus.view(), Vec::new());
    for id in &ids {
        dirs.push(directory(core, *id).await?);
        if let Some(volume) = view.objects.get(id) {
            core.volumes.set_budget(*id, core.storage.budget(volume.spec.namespace().clone()));
        }
    }
    let stops = ids
        .iter()
        .any(|id| view.backups.get(id).is_some_and(|it| it.policy.mode == BackupMode::Stop));
    let (node, limit) = (core.clone(), if stops { PATIENCE } else { FREEZE_MAX });
    let turn = match kind == SnapshotKind::Manual {
        true => core.backups.copies.clone().acquire_owned().await.ok(),
        false => None,
    };
    let copy = move || {
        let _turn = turn;
        let mut attempts = 1..ATTEMPTS;
        loop {
            let mut rest = Rest {
                core: &node,
                ids: &ids,
                dirs: &dirs,
                stops,
                freeze: None,
                pause: None,
                is_spoiled: false,
            };
            match node.volumes.snapshot(&ids, &name, kind, node.clock.now(), limit, &mut rest) {
                Err(error @ Error::FrozenTooLong) => return Err(format!("{error}: {ADVICE}")),
                Err(error @ Error::NoRoom { .. }) if kind == SnapshotKind::Temporary => {
                    return Err(format!(
                        "{error}: free some space, or use --backup-live, which makes no copy"
                    ));
                }
                Err(Error::Torn { .. }) if !stops && attempts.next().is_some() => {}
                Err(_) if rest.is_spoiled && attempts.next().is_some() => {}
                result => return result.map_err(|it| it.to_string()),
            }
        }
    };
    core.work.run(copy).await
}

/// The writers of some volumes, for the thread that copies.
struct Rest<'a> {
    core: &'a Arc<Core>,
    ids: &'a [ObjectId],
    dirs: &'a [PathBuf],
    stops: bool,
    freeze: Option<(Freeze, MutexGuard<'a, ()>)>,
    pause: Option<Pause>,
    is_spoiled: bool,
}

impl Freezer for Rest<'_> {
    fn freeze(&mut self) -> Result<(), String> {
        let (core, tokio) = (self.core, Handle::current());
        if self.stops {
            let paused = tokio
                .block_on(core.tasks.token().run_until_cancelled(Box::pin(pause(core, self.ids))));
            self.pause = Some(paused.ok_or("the daemon is stopping")??);
            return Ok(());
        }
        let turn = core.backups.freezing.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut freeze, mut writers) = (Freeze::new(self.dirs.to_vec()), Vec::new());
        for runtime in core.runtimes.iter() {
            writers.extend(
                tokio.block_on(runtime.writers(self.dirs.to_vec())).map_err(|it| it.to_line())?,
            );
        }
        let held = freeze.hold(writers, FREEZE_MAX + Duration::from_secs(1));
        held.map_err(|error| {
            format!("cannot freeze the tasks that write to the volume: {error}; {ADVICE}")
        })?;
        self.freeze = Some((freeze, turn));
        Ok(())
    }

    fn thaw(&mut self) -> Result<(), String> {
        if let Some(pause) = self.pause.take() {
            return Handle::current().block_on(Box::pin(pause.end()));
        }
        self.is_spoiled = self.freeze.take().is_some_and(|it| !it.0.is_intact());
        if self.is_spoiled {
            Err("a task was thawed or ended during the copy: try again".to_owned())
        } else {
            Ok(())
        }
    }
}
