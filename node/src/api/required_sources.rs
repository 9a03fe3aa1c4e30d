//! Keeps the read-only bind mounts of a stack from being created once a deploy has required them.
//!
//! The client requires the source of such a mount if it finds content there. A later deploy from a machine without
//! the files would otherwise replace the tasks, and give them empty directories.

use swarm_model::labels::STACK_LABEL;
use swarm_model::mount::{BindSource, MountSource};
use swarm_model::service::ServiceSpec;

/// Lets `spec` require the read-only sources that `before` requires. Returns a warning for each changed mount.
pub(super) fn keep(spec: &mut ServiceSpec, before: &ServiceSpec) -> Vec<String> {
    if !spec.labels.contains_key(STACK_LABEL) {
        return Vec::new();
    }
    let (old, mut warnings) = (&before.task_template.runtime.program().mounts, Vec::new());
    for mount in &mut spec.task_template.runtime.program_mut().mounts {
        let MountSource::Bind(bind) = &mut mount.source else { continue };
        let required = MountSource::Bind(BindSource { create: false, ..bind.clone() });
        if bind.read_only && bind.create && old.iter().any(|it| it.source == required) {
            bind.create = false;
            warnings.push(format!(
                "an earlier deploy has required {}, so tasks still run only on nodes that have it",
                bind.path
            ));
        }
    }
    warnings
}
