//! One run: opens the repositories, stores the volumes as of one instant, reads a part back, and prunes.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::{join_all, select_all};
use swarm_data::copies::Ancestor;
use swarm_model::backup::CLUSTER;
use swarm_model::id::ObjectId;
use swarm_repository::Error;
use tokio::sync::oneshot;

use super::capture::capture;
use super::job::{Job, Occasion};
use super::messages::{RestorePoint, RestorePoints};
use super::progress::record;
use super::source::Source;
use super::{keys, snapshot};
use crate::core::Core;

type Results = BTreeMap<ObjectId, Result<RestorePoints, String>>;

/// Starts a run for the plans that the caller has claimed. It goes on if the caller stops waiting.
pub(super) fn start(
    core: &Arc<Core>,
    ids: Vec<ObjectId>,
    occasion: Occasion,
) -> oneshot::Receiver<Results> {
    let ((done, results), node) = (oneshot::channel(), core.clone());
    let work = async move {
        let view = node.consensus.view();
        let results = run(&node, &ids, occasion).await;
        if ids.contains(&CLUSTER) {
            let stage = keys::stage(&node);
            node.work.run(move || swarm_runtime::remove_tree(&stage)).await.ok();
        }
        for (&id, result) in &results {
            // A run that the daemon's stop has cancelled is no failure.
            let counts = result.is_ok() || !node.tasks.token().is_cancelled();
            if let Some(plan) = view.backups.get(&id).filter(|_| counts) {
                record(&node, id, plan, result).await;
            }
        }
        node.backups.busy.send_modify(|busy| busy.retain(|it| !ids.contains(it)));
        done.send(results).ok();
    };
    let stop = core.tasks.token();
    let work = Box::pin(work);
    core.tasks.spawn("backup", async move { stop.run_until_cancelled(work).await.unwrap_or(()) });
    results
}

async fn run(core: &Arc<Core>, ids: &[ObjectId], occasion: Occasion) -> Results {
    let (mut results, mut jobs) = (Results::new(), Vec::new());
    // No task is frozen for a target that does not answer.
    for &id in ids {
        let _turn = core.backups.runs.acquire().await;
        match Job::open(core, id, occasion).await {
            Ok(job) => jobs.push(Arc::new(job)),
            Err(why) => drop(results.insert(id, Err(why))),
        }
    }
    if occasion == Occasion::Retry && !results.is_empty() {
        jobs.retain(|job| job.has_failed_before);
    }
    if jobs.is_empty() {
        return results;
    }

    // A command that hangs delays no other run, and ends when the settings change.
    let opened = Vec::from_iter(jobs.iter().map(|it| it.id));
    let with_command = if occasion == Occasion::Restored { &[][..] } else { &opened };
    let prepared = tokio::select! {
        prepared = snapshot::prepare(core, with_command) => prepared,
        _ = select_all(jobs.iter().map(|job| Box::pin(job.outdated()))) => Err(Error::Cancelled.to_string()),
    };
    if let Err(why) = prepared {
        results.extend(opened.into_iter().map(|id| (id, Err(why.clone()))));
        return results;
    }

    let _turn = core.backups.runs.acquire().await;
    let mut made = Box::pin(save(core, &jobs, ids)).await;
    let reviews = jobs.iter().map(|job| {
        let failure = made[&job.id].as_ref().err().cloned();
        job.work(move |job| job.review(failure))
    });
    let reviews = join_all(reviews).await;
    // The volumes are saved again together, so that the run shows one instant.
    if reviews.iter().any(|it| it.must_repeat) {
        made = Box::pin(save(core, &jobs, ids)).await;
    }
    for (job, review) in jobs.iter().zip(reviews) {
        let made = made[&job.id].clone();
        results.insert(job.id, job.work(move |job| job.conclude(made, review)).await);
    }
    results
}

/// Makes a backup for each job. The run is complete if these are all of `ids`, and none fails.
async fn save(
    core: &Arc<Core>,
    jobs: &[Arc<Job>],
    ids: &[ObjectId],
) -> BTreeMap<ObjectId, Result<RestorePoint, Error>> {
    let (volumes, mut made, mut sources) = (core.volumes.clone(), BTreeMap::new(), Vec::new());
    let has_reflinks = core.work.run(move || volumes.has_reflinks()).await;
    let begun = jobs.iter().map(|job| async move {
        match job.id {
            CLUSTER => stage_cluster(core).await.map_err(Error::Files),
            _ => job.work(move |job| job.begin(has_reflinks)).await,
        }
    });
    for (job, source) in jobs.iter().zip(join_all(begun).await) {
        match source {
            Ok(source) => sources.push((job.clone(), source)),
            Err(error) => drop(made.insert(job.id, Err(error))),
        }
    }

    let (node, cancels) =
        (core.clone(), Vec::from_iter(jobs.iter().map(|job| job.cancel_on_drop())));
    let (moment, sources) = core.work.run(move || (capture(&node, &mut sources), sources)).await;
    cancels.into_iter().for_each(|it| it.disarm());
    let stored = sources.into_iter().map(|(job, source)| {
        let (moment, ids) = (moment.clone(), ids.to_vec());
        async move {
            (
                job.id,
                job.work(move |job| job.store(source, &moment.map_err(Error::Files)?, ids)).await,
            )
        }
    });
    made.extend(join_all(stored).await);

    let ancestors = ids.iter().filter(|it| **it != CLUSTER).map(|id| {
        let point = made.get(id)?.as_ref().ok()?;
        let (copy, slots) = (point.origin().to_string(), point.slots.clone());
        Some((
            *id,
            Ancestor {
                copy,
                slots,
                position: point.position?,
                time: point.time,
                is_restored: false,
            },
        ))
    });
    core.inventory.descend(ancestors.collect::<Option<_>>().unwrap_or_default());
    made
}

/// Writes the files of the cluster's backup.
async fn stage_cluster(core: &Arc<Core>) -> Result<Source, String> {
    let dir = keys::stage(core);
    let empty = move || {
        use std::os::unix::fs::DirBuilderExt as _;
        swarm_runtime::remove_tree(&dir)?;
        std::fs::DirBuilder::new().mode(0o700).recursive(true).create(&dir)
    };
    core.work.run(empty).await.map_err(|it| format!("cannot prepare the backup: {it}"))?;
    let state = Box::pin(crate::backup::stage::fill(core, &keys::stage(core))).await?;
    Ok(Source::Directory(keys::stage(core), Some(state)))
}
