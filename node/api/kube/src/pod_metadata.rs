//! The labels and annotations that clients add to single pods of a workload.
//!
//! A task is immutable, so the added labels and annotations are stored in a config of the workload, by task id.
//! Only clients of the API see the added metadata. Kubernetes Services and pod disruption budgets select pods only
//! by the labels of the pod template.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use swarm_model::config::ConfigSpec;
use swarm_model::kind::{Declaration as _, ObjectSpec};
use swarm_model::name::Name;

use crate::cursor::Cursor;
use crate::names::{Key, OWNER_LABEL, POD_METADATA_PREFIX, RECORD_LABEL};
use crate::object_index::ObjectIndex;
use crate::selector::{has_all, selects};
use crate::{record, scaling};

type Labels = BTreeMap<String, String>;

/// The metadata that was added to the pods of one workload.
#[derive(Debug)]
pub struct PodMetadata {
    workload: Key,
    /// By task id: an object with `labels`, `annotations`, and the `version` of their last change.
    pub pods: BTreeMap<String, Json>,
}

impl PodMetadata {
    /// The metadata for the pods of `workload`, which is the stored copy of an applied object. `find` looks up a
    /// config by its name.
    pub fn of<'a>(workload: &Json, find: impl FnOnce(&Name) -> Option<&'a ConfigSpec>) -> Self {
        let workload = Key::of(workload);
        let config = find(&workload.pod_metadata());
        let config = config.filter(|it| it.labels.get(OWNER_LABEL) == Some(&workload.owner()));
        Self { pods: config.map(pods).unwrap_or_default(), workload }
    }

    /// Builds the config that stores `pods` as this workload's added metadata.
    pub fn config(&self, pods: BTreeMap<String, Json>) -> ConfigSpec {
        ConfigSpec {
            name: self.workload.pod_metadata(),
            labels: [(OWNER_LABEL.to_owned(), self.workload.owner())].into(),
            data: Json::from_iter(pods).to_string().into_bytes().into(),
        }
    }

    /// Finds a Service or budget that would be affected if a pod's labels changed from `old` to `new`, and returns
    /// its kind and name, like `Service/web`. An object is affected if its selector matches exactly one of `old`
    /// and `new`.
    pub fn affected(&self, objects: &[ObjectSpec], old: &Labels, new: &Labels) -> Option<String> {
        let has_selector = |config: &&ConfigSpec| {
            let title = config.labels.get(RECORD_LABEL).and_then(|it| it.split_once('/'));
            title.is_some_and(|(kind, _)| ["Service", scaling::BUDGET].contains(&kind))
        };
        let configs = objects.iter().filter_map(ConfigSpec::of).filter(has_selector);
        let mut objects = configs.filter_map(record::read);
        let findings = Default::default();
        let found = objects.find(|it| {
            let root = Cursor::root(it, &findings);
            it.key.namespace == self.workload.namespace && tells_apart(&root, old, new)
        });
        found.map(|it| it.key.title())
    }
}

fn pods(config: &ConfigSpec) -> BTreeMap<String, Json> {
    serde_json::from_slice(config.data.as_slice()).unwrap_or_default()
}

/// Whether the Service or budget at `root` selects only one of the two sets of labels.
pub(crate) fn tells_apart(root: &Cursor<'_>, one: &Labels, other: &Labels) -> bool {
    let selector = root.get("spec.selector");
    let matches = if root.key().kind == "Service" { has_all } else { selects };
    matches(&selector, one) != matches(&selector, other)
}

/// Warns if the selector of a Service uses a label that was added to an individual pod.
pub(crate) fn check_selector(world: &ObjectIndex<'_>, selector: &Cursor<'_>) {
    let is_here = |config: &&ConfigSpec| {
        let owner = || config.labels.get(OWNER_LABEL)?.split('/').nth(1);
        config.name.as_str().starts_with(POD_METADATA_PREFIX)
            && owner() == Some(&selector.key().namespace)
    };
    let configs = world.state.objects.iter().filter_map(ConfigSpec::of).filter(is_here);
    let added: Vec<Json> = configs.flat_map(|it| pods(it).into_values()).collect();
    for (name, value) in selector.fields() {
        if added.iter().any(|it| it["labels"][name] == value.str()) {
            value.warn(
                "does not select the pods that got this label from `kubectl label pod`: add it to their template",
            );
        }
    }
}
