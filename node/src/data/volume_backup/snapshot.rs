//! Snapshots that users ask for, and the command that precedes each snapshot and backup.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use swarm_data::guard::{Step, judge};
use swarm_model::id::ObjectId;
use swarm_model::ordering::OrderBy as _;
use swarm_runtime::chunk::Chunk;
use swarm_runtime::{ExecRequest, ExecSession, Failure};
use swarm_volumes::SnapshotKind;

use super::rest::with_writers;
use crate::data::live_files::LiveFiles;
use crate::data::part::Custody;
use crate::worker::Worker;

/// Time limit for the command.
const PATIENCE: Duration = Duration::from_secs(3600);

/// The paths through which tasks write to a volume or a folder on this node.
async fn sources(worker: &Arc<Worker>, id: ObjectId) -> Result<Vec<PathBuf>, String> {
    let node = worker.clone();
    worker.work.run(move || LiveFiles::of(&node, id).map(|it| it.sources)).await
}

/// Runs the commands of the volumes' policies, each once in each task that writes to its volume.
pub(super) async fn prepare(worker: &Arc<Worker>, ids: &[ObjectId]) -> Result<(), String> {
    let (view, mut done) = (worker.consensus.view(), BTreeSet::new());
    for id in ids {
        let Some(command) =
            view.backups.get(id).map(|it| &it.policy.pre).filter(|it| !it.is_empty())
        else {
            continue;
        };
        for runtime in worker.runtimes.iter() {
            let mut writers =
                runtime.writers(sources(worker, *id).await?).await.map_err(|it| it.to_line())?;
            writers.order_by_key(|it| {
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
                        "{} in task {}: {why}",
                        swarm_alerts::data::DUMP_FAILED,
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
    custody: &Arc<Custody>,
    ids: Vec<ObjectId>,
    name: String,
) -> Result<(), String> {
    let view = custody.consensus.view();
    for id in &ids {
        sources(custody, *id).await?;
        if let Some(volume) = view.objects.get(id) {
            custody
                .volumes
                .set_budget(*id, custody.storage.budget(volume.spec.namespace().clone()));
        }
    }
    let (node, turn) = (custody.clone(), custody.backups.copies.clone().acquire_owned().await.ok());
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
    custody.work.run(copy).await.map(drop)
}

pub(super) async fn remove(worker: &Worker, id: ObjectId, name: String) -> Result<(), String> {
    let verdict = judge(&worker.consensus.view(), id, worker.id, Step::RemoveSnapshot(&name))?;
    let volumes = worker.volumes.clone();
    worker
        .work
        .run(move || volumes.remove_snapshot(&verdict, id, &name))
        .await
        .map_err(|it| it.to_string())
}
