//! Changes of a workload's pod: labels and annotations can be added, changed and removed, unless they come from
//! the template. Pure.

use std::collections::{BTreeMap, BTreeSet};

use http::StatusCode;
use serde_json::{Value, json};
use swarm_kube::{Changes, is_equivalent};
use swarm_model::config::CONFIG_BYTES_MAX;

use crate::edit::{Edit, Existing};
use crate::reply::Error;
use crate::resource::Target;
use crate::show::Pod;
use crate::snapshot::Snapshot;

type Texts = BTreeMap<String, String>;

/// The changes to the cluster that a request causes, and the resulting pod.
///
/// # Errors
/// - When the request changes a field other than labels and annotations.
/// - When it changes a label or annotation that comes from the template.
/// - When it sets a label in a way that affects which pods a Service or a PodDisruptionBudget selects.
/// - When the pod belongs to a native service, which is a service that was not created from a Kubernetes object.
pub(crate) fn plan(
    snapshot: &Snapshot,
    target: &Target,
    edit: &Edit,
    pod: &Pod<'_>,
) -> Result<(Changes, Value), Error> {
    let (record, mut shown) = (pod.record, pod.json(snapshot));
    let new =
        edit.result(target, Some(&Existing { declared: shown.clone(), shown: shown.clone() }))?;
    let refusal = |why: &str| target.error(StatusCode::FORBIDDEN, why);
    let (name, kind) = (record.name(), record.kind());
    let in_template = |what: &str| match record.is_native() {
        true => refusal(&format!("{what}: use `swarm service update {name}`")),
        false => refusal(&format!(
            "{what}: change the template with `kubectl edit -n {} {}/{name}`, which replaces the pods",
            record.namespace(),
            kind.to_lowercase()
        )),
    };
    let is_same = |it: &&str| {
        is_equivalent(new.pointer(it).unwrap_or_default(), shown.pointer(it).unwrap_or_default())
    };
    if !["/spec", "/metadata/ownerReferences", "/metadata/finalizers"].iter().all(is_same) {
        return Err(in_template("belongs to a workload, so only its metadata can change"));
    }
    let (stored, id) = (snapshot.pod_metadata(record), pod.uid());
    let mut entry = json!({});
    for field in ["labels", "annotations"] {
        let added = texts(stored.pods.get(&id).map_or(&Value::Null, |it| it), field)?;
        let (mut fixed, mut wanted) =
            (texts(&shown["metadata"], field)?, texts(&new["metadata"], field)?);
        fixed.retain(|key, _| !added.contains_key(key));
        if let Some(key) = fixed.keys().find(|key| wanted.get(*key) != fixed.get(*key)) {
            return Err(in_template(&format!("has {key} from its workload")));
        }
        let all = wanted.clone();
        wanted.retain(|key, _| !fixed.contains_key(key));
        if wanted == added {
            continue;
        }
        if field == "labels"
            && let Some(other) = stored.affected(&snapshot.view, &fixed, &all)
            && wanted.iter().any(|(key, value)| added.get(key) != Some(value))
        {
            return Err(in_template(&format!("cannot get a label by which {other} selects")));
        }
        (entry[field], shown["metadata"][field]) = (json!(wanted), json!(all));
    }
    if entry == json!({}) {
        return Ok((Changes::default(), shown));
    }
    if record.is_native() {
        return Err(refusal(&format!(
            "belongs to a native service, whose pods take no labels or annotations: select them with \
             `-l swarm.service={name}`"
        )));
    }
    // The revision of the change is not known yet, so use the lowest possible value: the next revision. No object
    // has had that version so far, so clients see a new version.
    entry["version"] = (snapshot.revision + 1).into();
    Ok((store(snapshot, pod, entry)?, shown))
}

/// Updates the config that stores the added metadata of a workload's pods, with one entry per pod. Copies the
/// fields of `entry` into this pod's entry, and drops the entries of tasks that no longer exist.
fn store(snapshot: &Snapshot, pod: &Pod<'_>, entry: Value) -> Result<Changes, Error> {
    let stored = snapshot.pod_metadata(pod.record);
    let tasks = snapshot.tasks_of(pod.record).iter();
    let tasks: BTreeSet<String> = tasks.map(|it| it.task.id.to_string()).collect();
    let mut pods = stored.pods.clone();
    pods.retain(|id, _| tasks.contains(id));
    let mut fields =
        pods.remove(&pod.uid()).and_then(|it| it.as_object().cloned()).unwrap_or_default();
    fields.extend(entry.as_object().cloned().unwrap_or_default());
    pods.insert(pod.uid(), fields.into());
    let changes = stored.store(&snapshot.view, pods);
    if changes.resources.iter().any(|it| it.body.len() > CONFIG_BYTES_MAX) {
        return Err(Error::bad(format!(
            "the pods of a workload have at most {CONFIG_BYTES_MAX} bytes of metadata"
        )));
    }
    Ok(changes)
}

fn texts(metadata: &Value, field: &str) -> Result<Texts, Error> {
    let texts = serde_json::from_value::<Option<Texts>>(metadata[field].clone());
    texts.map(Option::unwrap_or_default).map_err(|it| Error::bad(format!("metadata.{field}: {it}")))
}
