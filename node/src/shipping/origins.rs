//! Names the task behind a log, also if the task was removed before the scan found its log.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use imbl::ordmap::DiffItem;
use swarm_model::id::TaskId;
use swarm_model::labels::Labelled as _;
use swarm_model::log_sink::LogKind;
use swarm_model::view::View;
use swarm_shipping::Origin;

use crate::core::Core;

/// The number of removed tasks that are remembered. The next scan needs them.
const REMOVED_MAX: usize = 512;

#[derive(Default)]
pub(super) struct Origins {
    removed: Mutex<VecDeque<(TaskId, Origin)>>,
}

fn describe(view: &View, id: TaskId) -> Option<Origin> {
    let task = view.task_of_run(id)?;
    let spec = &view.services.get(&task.service)?.spec;
    let keys = view.log_sinks.values().flat_map(|it| it.settings.selector.labels.keys());
    Some(Origin {
        kind: LogKind::Tasks,
        namespace: spec.namespace.to_string(),
        is_tenant: view.is_tenant(&spec.namespace),
        service: spec.name.to_string(),
        slot: task.slot.ordinal().map(|it| it.to_string()).unwrap_or_default(),
        task: task.id.to_string(),
        labels: keys
            .filter_map(|key| Some((key.clone(), spec.all_labels().get(key)?.clone())))
            .collect(),
    })
}

impl Origins {
    pub(super) fn of(&self, view: &View, task: TaskId) -> Option<Origin> {
        describe(view, task).or_else(|| {
            let removed = self.removed.lock().unwrap_or_else(PoisonError::into_inner);
            removed
                .iter()
                .find(|it| it.0 == task || task.relatives().any(|pod| pod == it.0))
                .map(|it| it.1.clone())
        })
    }

    /// Remembers this node's removed tasks, until the node shuts down.
    pub(super) async fn follow(&self, core: &Core) {
        let mut views = core.consensus.views();
        let mut old = views.newest();
        while views.changed().await.is_ok() {
            let new = views.newest();
            for change in old.tasks.diff(&new.tasks) {
                if let DiffItem::Remove(id, task) = change
                    && task.node == Some(core.id)
                    && let Some(origin) = describe(&old, *id)
                {
                    let mut removed = self.removed.lock().unwrap_or_else(PoisonError::into_inner);
                    removed.truncate(REMOVED_MAX - 1);
                    removed.push_front((*id, origin));
                }
            }
            old = new;
        }
    }
}
