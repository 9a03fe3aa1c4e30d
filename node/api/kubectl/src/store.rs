//! The last step of a write: one command, which is conditional on what the write has read.

use std::time::Duration;

use http::StatusCode;
use serde_json::Value;
use swarm_kube::{Changes, Finding, OBJECT_BYTES_MAX, Object, Request, links};
use swarm_model::edit::{Edit, Query};
use swarm_model::id::ObjectId;
use swarm_model::meta::Revision;
use swarm_model::released_labels::SET_LABEL;
use swarm_model::resource::{Resource, ResourceKey, ResourceSpec};
use swarm_model::view::View;
use swarm_native::{OUTDATED, Reading, Refusal};

use crate::invalid::{self, Cause};
use crate::node::Node;
use crate::reply::Error;
use crate::resource::Target;
use crate::stored::{self, IDENTITY};

/// How often a write starts again because another one was faster.
const TRIES: u32 = 40;
const OVERTAKEN: &str = "other clients keep changing the object, or what it depends on: try again";

/// The error of an attempt whose premises no longer hold.
pub(crate) fn outdated() -> Error {
    Error::new(StatusCode::CONFLICT, OVERTAKEN)
}

/// Whether a write should start again after `error`. A random pause lets competing writes take turns.
pub(crate) async fn retries(node: &Node, error: &Error, tries: &mut u32) -> bool {
    if error.message != OVERTAKEN || *tries == TRIES {
        return false;
    }
    if *tries > 0 {
        let pause = node.0.backend().draw_id() % u128::from(*tries * 8);
        tokio::time::sleep(Duration::from_millis(pause.try_into().unwrap_or_default())).await;
    }
    *tries += 1;
    true
}

fn refused(refusal: Refusal) -> Error {
    match refusal.status {
        _ if refusal.body.code == OUTDATED => outdated(),
        // kubectl would take a 404 to be about the target, but it is about another object, such as an image.
        StatusCode::NOT_FOUND => Error::bad(refusal.body.message),
        _ => refusal.into(),
    }
}

/// The record with this body. It keeps what a translation has noted in the `old` one.
pub(crate) fn spec(key: &ResourceKey, old: Option<&Resource>, body: &Value) -> ResourceSpec {
    let mut spec = old.map(|it| it.spec.clone()).unwrap_or_default();
    let mut all = links::of_json(key, body);
    let is_kept = |it: &String| it != links::PROVIDED && !it.starts_with(links::OWNED_BY);
    all.extend(spec.links.drain(..).filter(is_kept));
    if let Some(set) = old.and(body["metadata"]["labels"][SET_LABEL].as_str()) {
        spec.set.iter().for_each(|it| drop(all.take(&links::member_of(it))));
        spec.set = (!set.is_empty()).then(|| set.to_owned());
        all.extend(spec.set.as_deref().map(links::member_of));
    }
    (spec.key, spec.links) = (key.clone(), all.into_iter().collect());
    swarm_kube::dormant::pass_on(old.map(|it| &it.spec), body, &mut spec);
    let body = serde_json::to_string(body).unwrap_or_default().into();
    ResourceSpec { body, ..spec }
}

/// Refuses a record that grows beyond the limit of an object.
pub(crate) fn check_size(spec: &ResourceSpec, old: Option<&Resource>) -> Result<(), Error> {
    let bytes = spec.body.len();
    if bytes <= OBJECT_BYTES_MAX.max(old.map_or(0, |it| it.spec.body.len())) {
        return Ok(());
    }
    let message = format!(
        "the request is too large: {bytes} bytes are more than the {OBJECT_BYTES_MAX} of an object"
    );
    Err(Error::new(StatusCode::PAYLOAD_TOO_LARGE, message))
}

pub(crate) fn new_id(node: &Node) -> ObjectId {
    node.0.backend().draw_resource_id()
}

/// What must be unchanged for a write of the object `key`.
pub(crate) fn premises(view: &View, key: &ResourceKey) -> Vec<Query> {
    let mut all = vec![Query::Resource(key.clone())];
    all.extend((key.kind == "ConfigMap").then(|| Query::Link(links::uses(key))));
    // The policies of a tenant have a common limit.
    if key.kind == "NetworkPolicy" && view.is_tenant(&key.home()) {
        all.push(Query::Kind { kind: key.kind.clone(), namespace: Some(key.namespace.clone()) });
    }
    // Nothing exceeds a quota. A change of a Service can add ports.
    let is_new = view.resources.get(key).is_none();
    if (is_new || key.kind == "Service")
        && !crate::namespace_limits::counts(view, &key.kind, &key.namespace).is_empty()
    {
        all.push(Query::Kind { kind: key.kind.clone(), namespace: Some(key.namespace.clone()) });
    }
    // Nothing is created while its namespace or its definition is being deleted.
    if is_new {
        let definition = key.kind.contains('.').then_some((crate::definition::KIND, &key.kind));
        let parents = definition.into_iter().chain([("Namespace", &key.namespace)]);
        all.extend(parents.map(|(kind, name)| Query::Resource(ResourceKey::new(kind, "", name))));
    }
    all
}

/// Makes edits of resources, unless one of them has changed since `view`.
pub(crate) async fn edit(
    node: &Node,
    view: &View,
    mut edits: Vec<Edit>,
    is_dry: bool,
) -> Result<Revision, Error> {
    let queries = edits.iter().flat_map(|edit| match edit {
        Edit::PutResource { spec, .. } => {
            let mut all = premises(view, &spec.key);
            all.extend(spec.owner.clone().map(Query::Resource));
            all
        }
        Edit::RemoveResource { key } => premises(view, key),
        _ => Vec::new(),
    });
    let premises =
        queries.map(|it| (view.digest(&it), it)).map(|(digest, it)| (it, digest)).collect();
    edits.insert(0, Edit::Require { premises });
    node.0.store(edits, is_dry).await.map_err(refused)
}

/// Replaces the body of `old`, without admission or translation.
pub(crate) async fn amend(node: &Node, old: &Resource, mut body: Value) -> Result<(), Error> {
    let (view, key) = (node.0.backend().view(), &old.spec.key);
    if view.resources.get(key).is_none_or(|it| it.meta != old.meta) {
        return Err(outdated());
    }
    stored::copy_meta(&mut body, &Value::Null, &IDENTITY);
    let spec = Box::new(spec(key, Some(old), &swarm_kube::storable(key, body)));
    if spec.body == old.spec.body {
        return Ok(());
    }
    edit(node, &view, vec![Edit::PutResource { id: old.id, spec }], false).await.map(drop)
}

/// The input of the translation for an admitted object.
pub(crate) fn translatable(key: &ResourceKey, mut body: Value) -> Result<Object, Error> {
    // The managers are half of the text, and the translation does not read them.
    let managers = body.pointer_mut("/metadata/managedFields").map(Value::take).unwrap_or_default();
    let mut object = crate::edit::only(&body.to_string(), &key.namespace)?;
    stored::set_meta(&mut body, "managedFields", managers);
    (object.key, object.admitted) = (key.clone(), Some(body));
    Ok(object)
}

pub(crate) fn translate(
    target: &Target,
    objects: Vec<Object>,
    delete: bool,
    view: &View,
) -> Result<Changes, Error> {
    // kubectl sends the objects of a file one by one, in any order, so a workload may have to wait for objects
    // that it needs.
    let request = Request { objects, delete, may_wait: true, ..Request::default() };
    swarm_kube::translate(&request, view).map_err(|mistakes| {
        let cause = |it: &Finding| match it.reason.as_str() {
            "is required" => Cause::required(field_path(it), ""),
            reason => Cause::new("FieldValueInvalid", &field_path(it), reason, ""),
        };
        invalid::error(target, mistakes.iter().map(cause).collect())
    })
}

fn field_path(finding: &Finding) -> String {
    match finding.file.is_empty() || finding.path.is_empty() {
        true => format!("{} {}", finding.object, finding.path).trim_end().to_owned(),
        false => finding.path.clone(),
    }
}

/// Fails if the object, or what was made from it, differs between the state that was `admitted` and `now`.
pub(crate) fn check_unchanged(admitted: &View, now: &View, key: &ResourceKey) -> Result<(), Error> {
    let mut all = premises(admitted, key).into_iter().chain([Query::Owned(key.clone())]);
    if all.all(|it| admitted.digest(&it) == now.digest(&it)) { Ok(()) } else { Err(outdated()) }
}

/// Stores a translation, unless the target or anything that it has read has changed since `reading`. Returns the
/// warnings.
pub(crate) async fn commit(
    node: &Node,
    reading: &Reading,
    target: &Target,
    mut changes: Changes,
    is_dry: bool,
) -> Result<Vec<String>, Error> {
    for query in
        premises(reading.view(), &target.key()).into_iter().chain([Query::Owned(target.key())])
    {
        changes.require(reading.view(), query);
    }
    let warnings =
        changes.warnings.iter().map(|it| format!("{}: {}", field_path(it), it.reason)).collect();
    Ok([warnings, node.0.commit(reading, changes, is_dry).await.map_err(refused)?].concat())
}
