//! Keeps a bare Pod running when only its labels, annotations or images change. A bare Pod is a Pod that belongs
//! to no workload.
//!
//! The task keeps its template, and gets the changes as metadata. While a member is too old for that, the task is
//! replaced if a Service's selector depends on a changed label.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use swarm_model::amendment::Overrides;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::task_template::TaskTemplate;

use crate::cursor::Cursor;
use crate::fingerprint::Fingerprint;
use crate::fingerprint::is_equivalent;
use crate::names::Names as _;
use crate::object_index::{ObjectIndex, has_0_11, is_upgraded, pod_labels};
use crate::pod::ANNOTATIONS_LABEL;
use crate::pod_metadata::tells_apart;
use crate::{links, record};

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
    services.retain(|it| it.key().kind == "Service" && !is_upgraded(world.view));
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

/// Lets a running Pod keep its task, and stops a Pod that is being deleted.
pub(crate) fn configure(world: &ObjectIndex<'_>, root: &Cursor<'_>, service: &mut ServiceSpec) {
    let key = root.key();
    if world
        .resources
        .get(key)
        .is_some_and(|it| it.spec.links.iter().any(|it| it == links::TERMINATING))
    {
        match &mut service.mode {
            ServiceMode::Replicated { replicas } => *replicas = 0,
            _ => service.job.suspend = true,
        }
    }
    let stored =
        world.view.resources.get(key).filter(|it| !it.spec.waits && is_upgraded(world.view));
    let Some((live, stored)) = world.live(key).zip(stored) else { return };
    let mut both =
        [serde_json::from_str(&stored.spec.body).unwrap_or_default(), record::json(root, "Pod")];
    for spec in both.iter_mut().filter_map(|it| it.get_mut("spec")?.as_object_mut()) {
        spec.retain(|name, _| !matches!(name.as_str(), "tolerations" | "activeDeadlineSeconds"));
    }
    // Older members replace the Pod for a new image.
    let [old_images, mut images] =
        if has_0_11(world.view) { both.each_mut().map(take_images) } else { Default::default() };
    service.task_metadata.clone_from(&live.task_metadata);
    service.task_metadata.images.retain(|name, _| old_images.get(name) == images.get(name));
    let [old, new] = &both;
    let is_declared =
        Fingerprint::of(&live.task_template).is_some_and(|it| it.matches(&live.task_template));
    if is_declared
        && live.task_template.pod().is_some()
        && is_equivalent(&old["spec"], &new["spec"])
    {
        service.task_template.clone_from(&live.task_template);
        images.retain(|name, image| old_images.get(name) != Some(image));
        service.task_metadata.images.extend(images);
    }
    let follow = |field: &str, overrides: &mut Overrides| {
        let (old, new) = (&old["metadata"][field], &new["metadata"][field]);
        let keys = [old, new].into_iter().filter_map(|it| it.as_object()).flat_map(|it| it.keys());
        for key in keys.filter(|it| old[it] != new[it] && crate::pod_metadata::may_override(it)) {
            overrides.insert(key.clone(), new[key].as_str().map(str::to_owned));
        }
    };
    follow("labels", &mut service.task_metadata.labels);
    follow("annotations", &mut service.task_metadata.annotations);
}

/// Removes the images from a Pod, and returns them by container. Also removes the pull policies, whose default
/// depends on the image.
pub fn take_images(pod: &mut Json) -> BTreeMap<String, String> {
    let mut images = BTreeMap::new();
    for list in ["/spec/containers", "/spec/initContainers"] {
        let all = pod.pointer_mut(list).and_then(Json::as_array_mut).into_iter().flatten();
        for fields in all.filter_map(Json::as_object_mut) {
            let text =
                |name| fields.get(name).and_then(Json::as_str).unwrap_or_default().to_owned();
            images.insert(text("name"), text("image"));
            fields.retain(|name, _| name != "image" && name != "imagePullPolicy");
        }
    }
    images
}
