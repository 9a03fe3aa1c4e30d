//! Records the folders that hold their slots on this node.
//!
//! The model says which bind mounts may hold a slot. Only the node can see whether a folder is on a network file
//! system, and whether `swarm` has created it. The record is that of a volume, and the task starts only once it
//! exists. This module never changes the files in a folder.

pub mod content;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_agent::data::folders::unrecorded;
use swarm_data::lost_data;
use swarm_gate::backend::replica;
use swarm_model::actor::Actor;
use swarm_model::anchor;
use swarm_model::command::Op;
use swarm_model::id::{RequestId, TaskId};
use swarm_model::meta::Version;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;

use crate::core::Core;
use crate::propose;

/// The shortest time between two looks at this node's tasks.
pub const PAUSE: Duration = Duration::from_millis(50);

/// Records the folders of this node's tasks, until the daemon exits.
pub async fn run(core: Arc<Core>) {
    let (cancel, mut views) = (core.tasks.token(), core.consensus.task_views());
    let work = async {
        let mut done = BTreeSet::new();
        loop {
            let view = views.newest();
            let is_complete = record_all(&core, &view, &mut done).await;
            drop(view);
            let pause = tokio::time::sleep(PAUSE);
            if is_complete && views.changed().await.is_err() {
                return;
            }
            pause.await;
        }
    };
    cancel.run_until_cancelled(Box::pin(work)).await;
}

/// Records the folders of the started tasks that are not `done`. Returns whether nothing is left to record.
pub async fn record_all(core: &Core, view: &View, done: &mut BTreeSet<(TaskId, Version)>) -> bool {
    let before = std::mem::take(done);
    let due = view.tasks_on(core.id).filter_map(|task| {
        let service = view.services.get(&task.service)?;
        let has_folders = anchor::folders(&service.spec, &task.template).next().is_some();
        let has_begun = task.is_active() && task.status.state >= ObservedState::Starting;
        (has_folders && has_begun).then_some((task.id, service.meta.version))
    });
    let due: Vec<(TaskId, Version)> = due.collect();
    for key in &due {
        // A vanished folder is recorded again after its loss was accepted, so a task that waits is never done.
        let waits = view.tasks.get(&key.0).is_some_and(|task| lost_data::awaits_folder(task));
        let is_recorded = before.contains(key) || record(core, view, key.0).await;
        if is_recorded && !waits {
            done.insert(*key);
        }
    }
    done.len() == due.len()
}

async fn record(core: &Core, view: &View, task: TaskId) -> bool {
    for volume in unrecorded(view, task, core.work).await.unwrap_or_default() {
        let op = Op::ReportVolume { node: core.id, volume, has_data: true };
        let (actor, request) =
            (Actor { node: core.id, uid: None, user: None }, RequestId::from_raw(core.draw()));
        // A report that a cut has delayed is refused: the slot may have moved, and the task has not started here.
        let seen = Some(view.revision);
        let proposed = propose::propose_if(core, seen, actor, request, op, replica::PATIENCE);
        if let Err(error) = Box::pin(proposed).await {
            tracing::debug!(task_id = %task, %error, "cannot record the node of a folder yet");
            return false;
        }
    }
    true
}
