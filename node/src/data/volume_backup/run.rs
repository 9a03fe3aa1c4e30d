//! One run: opens the repositories, stores the volumes as of one instant, reads a part back, and prunes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures::future::{join_all, select_all};
use swarm_data::copies::Ancestor;
use swarm_data::data_set::companions;
use swarm_gate::remote::backups::RestorePoint;
use swarm_model::backup::CLUSTER;
use swarm_model::id::ObjectId;
use swarm_repository::Error;
use tokio::sync::oneshot;

use super::capture::capture;
use super::job::{Job, Occasion, Review};
use super::progress::{Outcome, record};
use super::source::Source;
use super::{keys, snapshot};
use crate::data::live_files::LiveFiles;
use crate::data::mirrors::await_mounts;
use crate::data::part::Custody;
use crate::worker::Worker;

type Results = BTreeMap<ObjectId, Outcome>;
/// The backups, by the positions of their jobs.
type Made = BTreeMap<usize, Result<RestorePoint, Error>>;

/// Starts a run for the plans that the caller has claimed. It goes on if the caller stops waiting.
pub(super) fn start(
    custody: &Arc<Custody>,
    ids: Vec<ObjectId>,
    occasion: Occasion,
) -> oneshot::Receiver<Results> {
    let ((done, results), node) = (oneshot::channel(), custody.clone());
    let work = async move {
        let view = node.consensus.view();
        let results = run(&node, &ids, occasion).await;
        if ids.contains(&CLUSTER) {
            let stage = keys::stage(&node);
            node.work.run(move || swarm_runtime::remove_tree(&stage)).await.ok();
        }
        for (&id, result) in &results {
            // A run that the daemon's stop has cancelled is no failure.
            let counts = result.failures.is_empty() || !node.tasks.token().is_cancelled();
            if let Some(plan) = view.backups.get(&id).filter(|_| counts) {
                record(&node, id, plan, result).await;
            }
        }
        node.backups.busy.send_modify(|busy| busy.retain(|it| !ids.contains(it)));
        done.send(results).ok();
    };
    let stop = custody.tasks.token();
    let work = Box::pin(work);
    custody
        .tasks
        .spawn("backup", async move { stop.run_until_cancelled(work).await.unwrap_or(()) });
    results
}

async fn run(custody: &Arc<Custody>, ids: &[ObjectId], occasion: Occasion) -> Results {
    let (mut results, mut jobs) = (Results::new(), Vec::new());
    await_mounts(custody, ids).await;
    // No task is frozen for a target that does not answer.
    for &id in ids {
        let Some(plan) = custody.consensus.view().backups.get(&id).cloned() else {
            results.entry(id).or_default().failures.push(super::access::OFF.to_owned());
            continue;
        };
        let node = custody.clone();
        if plan.policy.folder().is_some()
            && let Err(why) = custody.work.run(move || LiveFiles::of(&node, id).map(drop)).await
        {
            results.entry(id).or_default().failures.push(why);
            continue;
        }
        let targets =
            swarm_data::targets::of_run(&custody.consensus.view(), &plan.policy, custody.id);
        for target in targets {
            let _turn = custody.backups.runs.acquire().await;
            match Job::open(custody, id, target, occasion).await {
                Ok(job) => jobs.push(Arc::new(job)),
                Err(why) => results.entry(id).or_default().failures.push(why),
            }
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
        prepared = snapshot::prepare(custody, with_command) => prepared,
        _ = select_all(jobs.iter().map(|job| Box::pin(job.outdated()))) => Err(Error::Cancelled.to_string()),
    };
    if let Err(why) = prepared {
        opened.into_iter().for_each(|id| results.entry(id).or_default().failures.push(why.clone()));
        return results;
    }

    let _turn = custody.backups.runs.acquire().await;
    let mut made = Box::pin(save(custody, &jobs, ids)).await;
    let reviews = jobs.iter().zip(made.values()).map(|(job, made)| {
        let failure = made.as_ref().err().cloned();
        job.work(move |job| job.review(failure))
    });
    let reviews = join_all(reviews).await;
    // The volumes are saved again together, so that the run shows one instant.
    if reviews.iter().any(|it| it.must_repeat) {
        made = Box::pin(save(custody, &jobs, ids)).await;
    }
    conclude(&jobs, &made, reviews, &mut results).await;
    results
}

async fn conclude(jobs: &[Arc<Job>], made: &Made, reviews: Vec<Review>, results: &mut Results) {
    let good = Vec::from_iter(
        jobs.iter().zip(made.values()).filter(|(_, it)| it.is_ok()).map(|(job, _)| job),
    );
    for (number, (job, mut review)) in jobs.iter().zip(reviews).enumerate() {
        // A target that lacks a part of the run must keep its last complete one, which is no longer the ancestor.
        let is_lacking = |other: &Arc<Job>| {
            other.has_target(&job.target)
                && !good.iter().any(|it| it.id == other.id && it.target == job.target)
        };
        review.prune.take_if(|_| good.iter().any(|it| is_lacking(it)));

        let made = made[&number].clone();
        let concluded = job.work(move |job| job.conclude(made, review)).await;
        let outcome = results.entry(job.id).or_default();
        match concluded {
            Ok(made) => {
                outcome.made.points.extend(made.points);
                outcome.made.warnings.extend(made.warnings);
                outcome.places.push(job.place.clone());
            }
            Err(why) => {
                outcome.failures.push(why);
                outcome.has_failed_late = true;
            }
        }
    }
}

/// Makes a backup for each job. The run is complete if each of `ids` has got one.
async fn save(custody: &Arc<Custody>, jobs: &[Arc<Job>], ids: &[ObjectId]) -> Made {
    let (volumes, mut made, mut sources, mut numbers) =
        (custody.volumes.clone(), Made::new(), Vec::new(), Vec::new());
    let view = custody.consensus.view();
    let are_volumes = ids.iter().all(|id| view.objects.contains_key(id));
    let with = Vec::from_iter(ids.iter().map(|id| companions(&view, *id)));
    drop(view);
    let has_reflinks = are_volumes && custody.work.run(move || volumes.has_reflinks()).await;
    let state = &if ids == [CLUSTER] { Some(stage_cluster(custody).await) } else { None };
    let begun = jobs.iter().map(|job| async move {
        match state.clone() {
            Some(state) => {
                state.map(|it| Source::Cluster(keys::stage(custody), it)).map_err(Error::Files)
            }
            None => job.work(move |job| job.begin(has_reflinks)).await,
        }
    });
    for (number, source) in join_all(begun).await.into_iter().enumerate() {
        match source {
            Ok(source) => {
                sources.push((jobs[number].clone(), source));
                numbers.push(number);
            }
            Err(error) => drop(made.insert(number, Err(error))),
        }
    }

    let (node, cancels) =
        (custody.clone(), Vec::from_iter(jobs.iter().map(|job| job.cancel_on_drop())));
    let (moment, sources) = custody.work.run(move || (capture(&node, &mut sources), sources)).await;
    cancels.into_iter().for_each(|it| it.disarm());
    let stored =
        sources.into_iter().map(|(job, source)| {
            let (moment, ids) = (moment.clone(), ids.to_vec());
            async move {
                job.work(move |job| job.store(source, &moment.map_err(Error::Files)?, ids)).await
            }
        });
    made.extend(numbers.into_iter().zip(join_all(stored).await));

    let ancestors = ids.iter().zip(with).filter(|(it, _)| **it != CLUSTER).map(|(id, with)| {
        let own = jobs.iter().zip(made.values()).filter(|(job, _)| job.id == *id);
        let point =
            own.filter_map(|(_, it)| it.as_ref().ok()).min_by_key(|it| it.is_in_bucket())?;
        let (copy, slots) = (point.origin().to_string(), point.slots.clone());
        Some((
            *id,
            Ancestor {
                copy,
                slots,
                position: point.position?,
                time: point.time,
                is_restored: false,
                with,
            },
        ))
    });
    custody.inventory.descend(ancestors.collect::<Option<_>>().unwrap_or_default());
    made
}

/// Writes the files of the cluster's backup. Returns the one with the state.
async fn stage_cluster(worker: &Arc<Worker>) -> Result<Arc<Mutex<std::fs::File>>, String> {
    let dir = keys::stage(worker);
    let empty = move || {
        use std::os::unix::fs::DirBuilderExt as _;
        swarm_runtime::remove_tree(&dir)?;
        std::fs::DirBuilder::new().mode(0o700).recursive(true).create(&dir)
    };
    worker.work.run(empty).await.map_err(|it| format!("cannot prepare the backup: {it}"))?;
    let state = Box::pin(crate::backup::stage::fill(worker, &keys::stage(worker))).await?;
    Ok(Arc::new(Mutex::new(state)))
}
