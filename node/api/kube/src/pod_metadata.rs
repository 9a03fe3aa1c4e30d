//! The labels and annotations that pods have besides those of their template.
//!
//! They are amendments of the tasks. Releases before 0.10.0 store what clients add beside the workload, by task
//! id, where no Service sees it. That record is still read, and written while such a member exists.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use swarm_model::amendment::{INDEX, RUN, TaskMetadata};
use swarm_model::edit::Query;
use swarm_model::resource::ResourceSpec;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::fingerprint::Fingerprint;
use crate::names::Names as _;
use crate::names::key_of;
use crate::names::{Key, POD_METADATA};
use crate::object_index::ObjectIndex;
use crate::record;
use crate::selector::{has_all, selects};
use crate::state::Changes;

type Labels = BTreeMap<String, String>;

const COMPLETION_INDEX: &str = "batch.kubernetes.io/job-completion-index";

/// The labels and annotations that the controllers of Kubernetes give to the pods of a workload. `hash` is that of
/// the pod template.
pub fn implied_metadata(kind: &str, name: &str, hash: &str, is_indexed: bool) -> TaskMetadata {
    let mut labels = match kind {
        "Deployment" => vec![("pod-template-hash", hash.to_owned())],
        "DaemonSet" => vec![("controller-revision-hash", hash.to_owned())],
        "StatefulSet" => vec![
            ("controller-revision-hash", format!("{name}-{hash}")),
            ("statefulset.kubernetes.io/pod-name", crate::names::pod_name(kind, name)),
            ("apps.kubernetes.io/pod-index", INDEX.to_owned()),
        ],
        "Job" | "CronJob" => {
            let job = if kind == "Job" { name.to_owned() } else { format!("{name}-{RUN}") };
            vec![("job-name", job.clone()), ("batch.kubernetes.io/job-name", job)]
        }
        _ => Vec::new(),
    };
    let annotations = Vec::from_iter(is_indexed.then(|| (COMPLETION_INDEX, INDEX.to_owned())));
    labels.extend(annotations.clone());
    let [labels, annotations] = [labels, annotations]
        .map(|all| all.into_iter().map(|(key, value)| (key.to_owned(), Some(value))).collect());
    TaskMetadata { labels, annotations, ..TaskMetadata::default() }
}

/// [`implied_metadata`] for the tasks with the template `task`.
pub(crate) fn of_workload(root: &Cursor<'_>, task: &TaskTemplate) -> TaskMetadata {
    let is_indexed = ["spec", "spec.jobTemplate.spec"]
        .iter()
        .any(|it| root.get(it).get("completionMode").str() == "Indexed");
    let hash = Fingerprint::of(task).map(|it| it.hash).unwrap_or_default();
    implied_metadata(&root.key().kind, &root.key().name, &hash, is_indexed)
}

/// Whether a client's label or annotation is passed to the task. The translation's own labels say which namespace
/// a pod is in, and the last manifest would only be ballast.
pub fn may_override(key: &str) -> bool {
    !key.starts_with("io.kubernetes.pod.") && key != record::LAST_APPLIED
}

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
    record::annex(workload, POD_METADATA, &Json::from_iter(pods).to_string())
}

/// Whether the Service or budget at `root` selects only one of the two sets of labels.
pub(crate) fn tells_apart(root: &Cursor<'_>, one: &Labels, other: &Labels) -> bool {
    let selector = root.get("spec.selector");
    let matches = if root.key().kind == "Service" { has_all } else { selects };
    matches(&selector, one) != matches(&selector, other)
}
