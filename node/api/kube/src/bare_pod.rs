//! Keeps a bare Pod running when only its labels or annotations change. A bare Pod is a Pod that belongs to no
//! workload.
//!
//! A task is immutable, so it keeps the labels that it was started with. The task is replaced only if a Service's
//! selector depends on a changed label.

use swarm_model::runtime::RuntimeSpec;
use swarm_model::task_template::TaskTemplate;

use crate::cursor::Cursor;
use crate::fingerprint::Fingerprint;
use crate::names::Names as _;
use crate::object_index::{ObjectIndex, pod_labels};
use crate::pod::ANNOTATIONS_LABEL;
use crate::pod_metadata::tells_apart;

/// `task` is the translation of the Pod at `root`. If a `swarm` service already runs this Pod, copies the labels
/// of that service's template to `task` where possible, so that the Pod is not replaced. Returns false if a
/// changed label replaces the Pod.
pub(crate) fn keep_labels(
    world: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    task: &mut TaskTemplate,
) -> bool {
    let Some(live) = world.live(root.key()).map(|it| &it.task_template) else { return true };
    let hash = |task| Fingerprint::of(task).map(|it| it.hash);
    if hash(live) != hash(task) {
        return true;
    }
    let (Some(old), RuntimeSpec::Container(new)) = (live.runtime.container(), &mut task.runtime)
    else {
        return true;
    };
    let mut services = world.selecting(&root.key().namespace, old.labels.iter().chain(&new.labels));
    services.retain(|it| it.key().kind == "Service");
    if let Some(service) = services.iter().find(|it| tells_apart(it, &old.labels, &new.labels)) {
        let title = service.key().title();
        let reason = format!("the pod is replaced, because {title} selects by a changed label");
        root.get("metadata.labels").warn(reason);
        return false;
    }
    let declared = pod_labels(root);
    let mut internal = std::mem::replace(&mut new.labels, old.labels.clone());
    internal.retain(|name, _| !declared.contains_key(name) && name != ANNOTATIONS_LABEL);
    new.labels.extend(internal);
    true
}
