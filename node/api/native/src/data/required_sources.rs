//! Keeps the bind mounts of a stack from being created once its tasks have run with required sources.
//!
//! The client requires the source of a read-only mount if it finds content there, and version 0.6.0 required all
//! sources in the long syntax. A later deploy would otherwise replace the tasks, and give them empty directories.

use swarm_model::mount::{BindSource, MountSource};
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;

/// Lets `spec` require the sources that `before` requires. A writable source is created if it is relative in its
/// file, or if no task has run with it. Returns a warning for each changed mount.
pub(crate) fn keep(
    view: &View,
    spec: &mut ServiceSpec,
    before: &Service,
    relative: &[String],
) -> Vec<String> {
    if spec.owner.stack.is_none() {
        return Vec::new();
    }
    let (old, mut warnings) = (&before.spec.task_template.runtime.program().mounts, Vec::new());
    let mut history = view.histories.get(&before.id).into_iter().flat_map(|it| it.records());
    let has_run = history.any(|it| it.proven)
        || view.tasks_of(before.id).any(|it| it.status.state == ObservedState::Running);
    for mount in &mut spec.task_template.runtime.program_mut().mounts {
        let MountSource::Bind(bind) = &mut mount.source else { continue };
        let required = MountSource::Bind(BindSource { create: false, ..bind.clone() });
        let has_files = bind.read_only || has_run && !relative.contains(&mount.target);
        if has_files && bind.create && old.iter().any(|it| it.source == required) {
            bind.create = false;
            warnings.push(format!(
                "an earlier deploy has required {}, so tasks still run only on nodes that have it",
                bind.path
            ));
        }
    }
    warnings
}
