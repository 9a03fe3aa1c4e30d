//! The revisions of a workload: its pod templates, numbered as `kubectl rollout history` shows them.
//!
//! The workload's *record* is the resource that stores the applied object. It has the newest template from a
//! manifest. Once the template has changed, a second resource holds the earlier templates. If a `swarm service`
//! command has modified the newest template, the modified template counts as one more revision.

use serde_json::{Value as Json, json};
use swarm_model::history::HISTORY_MAX;
use swarm_model::resource::ResourceSpec;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::fingerprint::{Fingerprint, template, template_hash};
use crate::names::HISTORY;
use crate::names::Names as _;
use crate::names::REVISION_ANNOTATION;
use crate::names::key_of;
use crate::native::Native;
use crate::object_index::{ObjectIndex, WORKLOADS};
use crate::pod::identity::keep_token;
use crate::{drift, record};

/// Size limit for the earlier templates of a workload. The newest of these templates is always kept.
const BYTES_MAX: usize = 256 * 1024;
const CAUSE: &str = "kubernetes.io/change-cause";

/// One pod template of a workload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revision {
    /// The revision's number, from 1; 0 if the revision is not in the history.
    pub number: u64,
    /// The value of the label `pod-template-hash`.
    pub hash: String,
    /// The template.
    pub template: Json,
    /// The annotations that the workload had; a JSON object.
    pub annotations: Json,
}

impl Revision {
    /// A revision without annotations.
    pub fn new(number: u64, template: Json) -> Self {
        Self { number, hash: template_hash(&template), template, annotations: json!({}) }
    }

    fn read(stored: &Json) -> Option<Self> {
        let annotations = stored["annotations"].as_object()?.clone().into();
        let mut template = Json::Object(stored["template"].as_object()?.clone());
        record::clear_wrong_shapes(&mut template, "PodTemplateSpec");
        Some(Self { annotations, ..Self::new(stored["number"].as_u64()?, template) })
    }

    fn stored(&self) -> Json {
        json!({"number": self.number, "template": self.template, "annotations": self.annotations})
    }
}

/// The pod templates that manifests have given to a workload.
#[derive(Debug)]
pub struct History<'a> {
    workload: &'a Json,
    view: &'a View,
    /// The oldest first.
    earlier: Vec<Revision>,
    recorded: Revision,
}

impl<'a> History<'a> {
    /// The history of a recorded workload.
    pub fn of(workload: &'a Json, view: &'a View) -> Self {
        let metadata = &workload["metadata"];
        let annex = view.resources.get(&key_of(workload).annex(HISTORY));
        let stored = annex.and_then(|it| serde_json::from_str::<Vec<Json>>(&it.spec.body).ok());
        let earlier: Vec<Revision> = stored.iter().flatten().filter_map(Revision::read).collect();
        let mut annotations = metadata["annotations"].as_object().cloned().unwrap_or_default();
        annotations.retain(|name, _| name != REVISION_ANNOTATION && !name.starts_with("kubectl."));
        let number = earlier.last().map_or(1, |it| it.number.saturating_add(1));
        let recorded = Revision {
            annotations: annotations.into(),
            ..Revision::new(number, template(workload))
        };
        Self { workload, view, earlier, recorded }
    }

    /// The pod template that describes the task template `task`.
    pub fn describe(&self, task: &TaskTemplate) -> Revision {
        let fingerprint = Fingerprint::of(task);
        let is_origin =
            |it: &&Revision| fingerprint.as_ref().is_some_and(|own| own.hash == it.hash);
        let origin = self.earlier.iter().chain([&self.recorded]).rfind(is_origin);
        if let Some(origin) = origin.filter(|_| fingerprint.iter().all(|it| it.matches(task))) {
            return origin.clone();
        }
        let mut template = origin.unwrap_or(&self.recorded).template.clone();
        drift::add(&mut template, self.workload, task, self.view);
        let mut annotations = self.recorded.annotations.clone();
        annotations[CAUSE] = "swarm service update".into();
        Revision { annotations, ..Revision::new(0, template) }
    }

    /// All revisions, the current one last. `live` is the template of the workload's service. Pass `None` if the
    /// service does not match the record yet.
    pub fn revisions(&self, live: Option<&TaskTemplate>) -> Vec<Revision> {
        let mut all: Vec<Revision> = self.earlier.iter().chain([&self.recorded]).cloned().collect();
        // A Pod keeps its task when its tolerations or its deadline change.
        let is_declared =
            |task: &TaskTemplate| Fingerprint::of(task).is_some_and(|it| it.matches(task));
        let live = live.filter(|it| self.workload["kind"] != "Pod" || !is_declared(it));
        if let Some(live) =
            live.map(|it| self.describe(it)).filter(|it| it.hash != self.recorded.hash)
        {
            all.retain(|it| it.hash != live.hash);
            all.push(Revision { number: self.recorded.number.saturating_add(1), ..live });
        }
        all
    }
}

/// Builds the history for a workload that is applied again. `None` if the workload has no earlier
/// templates. `natives` holds the services and other objects that the new workload is translated into.
pub(crate) fn record(
    before: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    natives: &mut [Native],
) -> Option<ResourceSpec> {
    let key = root.key();
    let old = before.get(key).filter(|_| WORKLOADS.contains(&key.kind.as_str()))?;
    let old = record::repaired(record::json(&old, &key.kind));
    let title = key.title();
    let waited =
        before.findings.borrow().iter().any(|it| it.is_about_missing() && it.object == title);
    let live = before.live(key).filter(|_| !waited).map(|it| &it.task_template);
    let mut all = History::of(&old, before.view).revisions(live);
    let hash = template_hash(&template(&record::json(root, &key.kind)));
    // A manifest that only repeats the changes of `swarm service update` must not replace the pods.
    if all.last().is_some_and(|it| it.hash == hash)
        && let Some(kept) =
            live.and_then(|live| Fingerprint::of(live).filter(|it| !it.matches(live)))
        && let Some(Native::Service(service)) = natives.last_mut()
    {
        kept.put_on(&mut service.task_template);
        match live {
            // A native limit or probe belongs to the task, but its translation would belong to the container.
            Some(live) if live.pod().is_some() => service.task_template.clone_from(live),
            Some(live) => keep_token(live, &mut service.task_template),
            None => {}
        }
    }
    all.retain(|it| it.hash != hash);
    let mut texts: Vec<String> = all.iter().map(|it| it.stored().to_string()).collect();
    let is_too_large = |texts: &[String]| texts.iter().map(String::len).sum::<usize>() > BYTES_MAX;
    let most = root.get("spec.revisionHistoryLimit").count().map_or(HISTORY_MAX, |it| it as usize);
    // The pods of the last template may still be running.
    while texts.len() > most.max(1) || texts.len() > 1 && is_too_large(&texts) {
        texts.remove(0);
    }
    (!texts.is_empty()).then(|| record::annex(key, HISTORY, &format!("[{}]", texts.join(","))))
}
