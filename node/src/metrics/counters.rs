//! Reads the counters of this node's tasks, for samples, scrapes and the autoscaler.

use std::collections::BTreeMap;

use swarm_gate::remote::metrics::TaskUse;
use swarm_model::id::TaskId;
use swarm_runtime::{Detail, TaskCounters};
use tokio::time::Instant;

use super::meter::{Meter, Times};
use crate::core::Core;
use crate::worker::Worker;

/// What a sample measures: the tasks of this node, and the containers of the pods that run more than one.
pub(super) fn subjects(core: &Core) -> Vec<TaskId> {
    let (view, mut all) = (core.consensus.view(), Vec::new());
    for task in view.tasks_on(core.id).filter(|it| it.holds_node()) {
        let running = || task.id.relatives().zip(&task.status.containers).filter(|it| it.1.runs());
        all.push(task.id);
        if running().count() > 1 {
            all.extend(running().map(|it| it.0));
        }
    }
    all
}

/// Asks the runtimes in turn. Each runtime is asked only about the tasks that no earlier runtime knew.
pub(super) async fn read(worker: &Worker, tasks: Vec<TaskId>, detail: Detail) -> TaskCounters {
    let mut known = TaskCounters::new();
    for runtime in worker.runtimes.iter() {
        let open = tasks.iter().filter(|task| !known.contains_key(task)).copied();
        known.extend(runtime.counters(open.collect(), detail).await);
    }
    known
}

/// What `tasks` have used since `meter` last saw them, or else since their start.
pub(super) async fn measure(
    worker: &Worker,
    meter: &mut Meter,
    tasks: Vec<TaskId>,
) -> BTreeMap<TaskId, TaskUse> {
    let all = read(worker, tasks.clone(), Detail::Basic).await;
    let (at, now) = (Instant::now(), worker.clock.now());
    let seen: Times = all.iter().map(|(task, it)| (*task, (it.cpu_us, at))).collect();
    let rates = meter.read(&tasks, &seen);
    let mut used = BTreeMap::new();
    for (task, it) in all {
        // A lower bound, since the first milliseconds of any program are busy.
        let age_ms = now.as_millis().abs_diff(it.started_at.as_millis()).max(1000);
        let cpu_milli = rates.get(&task).map_or(it.cpu_us / age_ms, |rate| rate.0);
        used.insert(task, TaskUse { cpu_milli, memory: it.memory.working_set });
    }
    used
}
