//! The labels and annotations that clients add to single pods of a workload.
//!
//! A task is immutable, so the added labels and annotations are stored beside the workload, by task id.
//! Only clients of the API see the added metadata. Kubernetes Services and pod disruption budgets select pods only
//! by the labels of the pod template.

use std::collections::BTreeMap;
use std::collections::BTreeSet;

use serde_json::Value as Json;
use swarm_model::edit::Query;
use swarm_model::resource::ResourceSpec;
use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::links;
use crate::names::Names as _;
use crate::names::key_of;
use crate::names::{Key, POD_METADATA};
use crate::object_index::ObjectIndex;
use crate::record;
use crate::selector::{has_all, selects};
use crate::state::Changes;

type Labels = BTreeMap<String, String>;

/// The metadata that was added to the pods of one workload.
#[derive(Debug)]
pub struct PodMetadata {
    workload: Key,
    /// By task id: an object with `labels`, `annotations`, and the `version` of their last change.
    pub pods: BTreeMap<String, Json>,
}

impl PodMetadata {
    /// The metadata for the pods of `workload`, which is the stored copy of an applied object.
    pub fn of(workload: &Json, view: &View) -> Self {
        let workload = key_of(workload);
        let annex = view.resources.get(&workload.annex(POD_METADATA));
        Self {
            pods: annex.and_then(|it| serde_json::from_str(&it.spec.body).ok()).unwrap_or_default(),
            workload,
        }
    }

    /// The changes that store `pods` as this workload's added metadata.
    pub fn store(&self, view: &View, pods: BTreeMap<String, Json>) -> Changes {
        let mut changes =
            Changes { resources: vec![record(&self.workload, pods)], ..Changes::default() };
        for key in [self.workload.clone(), self.workload.annex(POD_METADATA)] {
            changes.require(view, Query::Resource(key));
        }
        changes
    }

    /// Finds a Service or budget that would be affected if a pod's labels changed from `old` to `new`, and returns
    /// its kind and name, like `Service/web`. An object is affected if its selector matches exactly one of `old`
    /// and `new`.
    pub fn affected(&self, view: &View, old: &Labels, new: &Labels) -> Option<String> {
        let world = ObjectIndex::new(view);
        let candidates = world.selecting(&self.workload.namespace, old.iter().chain(new));
        candidates.iter().find(|it| tells_apart(it, old, new)).map(|it| it.key().title())
    }
}

/// The resource that holds `pods`.
pub(crate) fn record(workload: &Key, pods: BTreeMap<String, Json>) -> ResourceSpec {
    let labels = pods.values().filter_map(|it| it["labels"].as_object()).flatten();
    let all: BTreeSet<String> = labels
        .filter_map(|(key, value)| Some(links::added(&workload.namespace, key, value.as_str()?)))
        .collect();
    ResourceSpec {
        links: all.into_iter().collect(),
        ..record::annex(workload, POD_METADATA, &Json::from_iter(pods).to_string())
    }
}

/// Whether the Service or budget at `root` selects only one of the two sets of labels.
pub(crate) fn tells_apart(root: &Cursor<'_>, one: &Labels, other: &Labels) -> bool {
    let selector = root.get("spec.selector");
    let matches = if root.key().kind == "Service" { has_all } else { selects };
    matches(&selector, one) != matches(&selector, other)
}

/// Warns if the selector of a Service uses a label that was added to an individual pod.
pub(crate) fn check_selector(world: &ObjectIndex<'_>, selector: &Cursor<'_>) {
    for (name, value) in selector.fields() {
        let link = links::added(&selector.key().namespace, name, value.str());
        if world.resources.linked(&link).next().is_some() {
            value.warn(
                "does not select the pods that got this label from `kubectl label pod`: add it to their template",
            );
        }
    }
}
