//! Snapshots that users ask for, and the command that precedes each snapshot and backup.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use swarm_data::guard::{Step, judge};
use swarm_model::id::ObjectId;
use swarm_runtime::chunk::Chunk;
use swarm_runtime::{ExecRequest, ExecSession, Failure};
use swarm_volumes::SnapshotKind;

use super::rest::with_writers;
use crate::core::Core;
use crate::data::live_files::LiveFiles;

/// Time limit for the command.
const PATIENCE: Duration = Duration::from_secs(3600);

/// The paths through which tasks write to a volume or a folder on this node.
async fn sources(core: &Arc<Core>, id: ObjectId) -> Result<Vec<PathBuf>, String> {
    let node = core.clone();
    core.work.run(move || LiveFiles::of(&node, id).map(|it| it.sources)).await
}

/// Runs the commands of the volumes' policies, each once in each task that writes to its volume.
pub(super) async fn prepare(core: &Arc<Core>, ids: &[ObjectId]) -> Result<(), String> {
    let (view, mut done) = (core.consensus.view(), BTreeSet::new());
    for id in ids {
        let Some(command) =
            view.backups.get(id).map(|it| &it.policy.pre).filter(|it| !it.is_empty())
        else {
            continue;
        };
        for runtime in core.runtimes.iter() {
            let mut writers =
                runtime.writers(sources(core, *id).await?).await.map_err(|it| it.to_line())?;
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
pub(super) async fn take(core: &Arc<Core>, ids: Vec<ObjectId>, name: String) -> Result<(), String> {
    let view = core.consensus.view();
    for id in &ids {
        sources(core, *id).await?;
        if let Some(volume) = view.objects.get(id) {
            core.volumes.set_budget(*id, core.storage.budget(volume.spec.namespace().clone()));
        }
    }
    let (node, turn) = (core.clone(), core.backups.copies.clone().acquire_owned().await.ok());
    let copy = move || {
        let _turn = turn;
        with_writers(&node, &ids, |writers, limit| {
            node.volumes.snapshot(
                &ids,
                &name,
                SnapshotKind::Manual,
                node.clock.now(),
                limit,
                writers,
            )
        })
    };
    core.work.run(copy).await.map(drop)
}

pub(super) async fn remove(core: &Core, id: ObjectId, name: String) -> Result<(), String> {
    let verdict = judge(&core.consensus.view(), id, core.id, Step::RemoveSnapshot(&name))?;
    let volumes = core.volumes.clone();
    core.work
        .run(move || volumes.remove_snapshot(&verdict, id, &name))
        .await
        .map_err(|it| it.to_string())
}
