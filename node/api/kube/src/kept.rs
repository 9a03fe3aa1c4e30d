//! Keeps the task templates of releases before 0.10.0, so that an upgrade replaces no pod.
//!
//! A workload is translated anew when its pod template changes. The same goes for a change of the values that the
//! old template has copied, which has always replaced the pods.

use serde_json::Value as Json;
use swarm_model::kind::Kind;
use swarm_model::labels::Labels;
use swarm_model::resource::Resources;
use swarm_model::task_template::TaskTemplate;

use crate::cursor::Cursor;
use crate::fingerprint::{Fingerprint, template, template_hash};
use crate::history::History;
use crate::names::Key;
use crate::native::Native;
use crate::object_index::{ObjectIndex, is_upgraded};
use crate::pod_metadata::may_override;
use crate::{links, record};

fn stored(resources: &Resources, key: &Key) -> Option<Json> {
    serde_json::from_str(&resources.get(key)?.spec.body).ok()
}

/// Whether the request changes the data of a ConfigMap of the workload, or the keys of a Secret.
fn has_new_values(world: &ObjectIndex<'_>, root: &Cursor<'_>) -> bool {
    links::references(root).iter().filter(|it| world.given.contains_key(it)).any(|key| {
        let [old, new] =
            [&world.view.resources, &world.resources].map(|it| stored(it, key).unwrap_or_default());
        ["data", "binaryData"].iter().any(|it| old[it] != new[it])
    })
}

/// Replaces `task` and its `configs` by those that the workload has, if they are to stay.
pub(crate) fn settle(
    world: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    task: &mut TaskTemplate,
    configs: &mut Vec<Native>,
) {
    let key = root.key();
    let Some(live) = world.live(key).map(|it| &it.task_template).filter(|it| it.inputs().is_none())
    else {
        return;
    };
    let hash = template_hash(&template(&record::json(root, &key.kind)));
    // A client sends back the changes of `swarm service update` as a part of the pod template.
    let is_shown =
        |old: Json| History::of(&record::repaired(old), world.view).describe(live).hash == hash;
    let is_same = root.is_recorded() && Fingerprint::of(live).is_some_and(|it| it.hash == hash)
        || stored(&world.view.resources, key).is_some_and(is_shown);
    // Older members change the labels of a bare Pod by replacing it.
    let [old, new] = [live, &*task].map(|it| it.runtime.container().map(|it| &it.labels));
    let has_other = |one: &Labels, other: &Labels| {
        one.iter().any(|it| may_override(it.0) && other.get(it.0) != Some(it.1))
    };
    let is_relabelled = key.kind == "Pod"
        && !is_upgraded(world.view)
        && old.zip(new).is_some_and(|it| has_other(it.0, it.1) || has_other(it.1, it.0));
    if task == live || is_same && !is_relabelled && !has_new_values(world, root) {
        task.clone_from(live);
        let owned = world.view.objects_owned_by(key).filter(|it| it.spec.kind() == Kind::Config);
        configs.retain(|it| it.id().0 != Kind::Config);
        configs.extend(owned.map(|it| Native::Object(it.spec.clone())));
    }
}
