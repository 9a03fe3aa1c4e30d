//! Measures the namespaces that have a storage quota, and stops the tasks that write beyond it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarm_agent::data::ledger::Usage;
use swarm_file::memory::memory_dir;
use swarm_model::id::TaskId;
use swarm_model::namespace::Namespace;
use swarm_model::runtime::Signal;
use swarm_runtime::process::TaskFiles;
use tokio::time::Instant;

use super::measure;
use crate::worker::Worker;

/// The shortest pause between two measurements of a namespace, and the grace period of a stop.
const PAUSE: Duration = Duration::from_secs(2);
/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Between these bounds, the pause is this many times as long as the measurement.
const PAUSE_FACTOR: u32 = 20;

/// Runs until the node shuts down. Each namespace has its own pace, so one with many files delays no other.
pub(crate) async fn run(worker: Arc<Worker>) {
    let (mut views, cancel) = (worker.consensus.cluster_views(), worker.tasks.token());
    let (mut watched, mut watchers) = (BTreeSet::new(), FuturesUnordered::new());
    loop {
        let records = views.newest().namespaces.all().clone();
        for (name, record) in &records {
            if record.spec.quota.storage.is_some() && watched.insert(name.clone()) {
                watchers.push(watch(&worker, name.clone()));
            }
        }
        let changed =
            async { views.wait_for(|it| !it.namespaces.all().ptr_eq(&records)).await.is_ok() };
        tokio::select! {
            biased;
            () = cancel.cancelled() => return,
            true = changed => {}
            Some(name) = watchers.next() => {
                watched.remove(&name);
                worker.storage.forget(&name);
            }
        }
    }
}

/// Enforces the quota of a namespace for as long as it has one.
async fn watch(worker: &Arc<Worker>, namespace: Namespace) -> Namespace {
    let mut known: Vec<TaskId> = Vec::new();
    loop {
        let (began, view) = (Instant::now(), worker.consensus.view());
        let quota = view.namespaces.get(&namespace).and_then(|it| it.spec.quota.storage);
        let Some(quota) = quota else { return namespace };
        // The output of a task that the cluster has forgotten no longer counts, so it must not stay.
        known.retain(|task| view.task_of_run(*task).is_none());
        for task in known {
            worker.logs.remove(task).await.ok();
        }
        let (node, name) = (worker.clone(), namespace.clone());
        let measure = move || {
            let tasks = measure::tasks(&node, &view, &name);
            let mut usage = measure::namespace(&node, &view, &name, &tasks);
            if let Some((images, tenant)) = node.images.as_ref().zip(view.namespaces.tenant(&name))
            {
                images.set_other_bytes(tenant, usage.total);
                usage.total = usage.total.saturating_add(images.size_of(tenant));
            }
            (
                Usage { quota: quota.0, ..usage },
                tasks.into_iter().flat_map(measure::runs).collect::<Vec<_>>(),
            )
        };
        let usage;
        (usage, known) = worker.work.run(measure).await;
        let pause = (began.elapsed() * PAUSE_FACTOR).clamp(PAUSE, PAUSE_MAX);
        for (task, is_repeated) in worker.storage.record(&namespace, &usage) {
            tracing::warn!(task_id = %task, %namespace, "stopping the task: the storage quota is exceeded");
            stop(worker, task, is_repeated).await;
        }
        tokio::time::sleep(pause).await;
    }
}

async fn stop(worker: &Worker, task: TaskId, is_repeated: bool) {
    if is_repeated {
        let dir = worker.data_dir.clone();
        let kill = move || {
            for dir in [memory_dir(&dir), dir] {
                TaskFiles::of(&dir, task).kill_writers();
            }
        };
        worker.work.run(kill).await;
    } else if let Some(runtime) = worker.runtimes.find("container") {
        let (cancel, stop) = (worker.tasks.token(), runtime.stop(task, Signal::TERM, PAUSE));
        // If the stop fails, the next measurement finds that the task still writes.
        worker.tasks.spawn("stop for a storage quota", async move {
            drop(cancel.run_until_cancelled(stop).await)
        });
    }
}
