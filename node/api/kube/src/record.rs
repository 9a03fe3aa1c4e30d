//! Records: resources that store the applied objects as JSON. Each field has the JSON type that Kubernetes defines
//! for it. The record of a Secret has the Secret's keys, but no values.

use serde_json::{Map, Value as Json};
use swarm_manifest::tree::Value;
use swarm_model::name::Name;
use swarm_model::resource::ResourceSpec;
use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::links;
use crate::names::Key;
use crate::names::Names as _;
use crate::object::Object;
use crate::object_index::{ObjectIndex, WORKLOADS};
use crate::table::TYPES;

/// The placeholder for each non-empty value of a Secret: `(hidden)` in base64.
pub const HIDDEN: &str = "KGhpZGRlbik=";
/// An annotation in which kubectl keeps a copy of the whole object.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// The size limit of a record, as in Kubernetes.
pub const OBJECT_BYTES_MAX: usize = 1536 << 10;

/// An object as the cluster keeps it.
#[derive(Debug, Clone)]
pub struct Recorded {
    /// The object.
    pub json: Json,
    /// The name of the service, balancer or volume that is made from the object.
    pub native: Name,
    /// Whether the object waits for other objects, which were missing when it was applied.
    pub waits: bool,
}

impl Recorded {
    /// The object that a resource stores; `None` for the annex of a workload.
    pub fn of(spec: &ResourceSpec, view: &View) -> Option<Self> {
        if spec.owner.is_some() {
            return None;
        }
        let json = repaired(serde_json::from_str(&spec.body).ok()?);
        Some(Self { json, native: spec.key.native(view), waits: spec.waits })
    }
}

/// A stored object without the parts that have the wrong shape. Users of earlier releases could store any
/// JSON. Setting a field of a JSON value panics unless the value is an object or null.
pub(crate) fn repaired(mut object: Json) -> Json {
    let kind = object["kind"].as_str().unwrap_or_default().to_owned();
    clear_wrong_shapes(&mut object, &kind);
    // The table does not describe every kind.
    for (name, form) in [("metadata", "Metadata"), ("spec", "{}any")] {
        if let Some(part) = object.get_mut(name) {
            clear_wrong_shapes(part, form);
        }
    }
    object
}

/// Replaces a value with null if `form` requires a list or an object, and the value is something else. Does the
/// same for all parts of the value. `form` is a type as written in `table/fields.txt`.
pub(crate) fn clear_wrong_shapes(value: &mut Json, form: &str) {
    match (value, form.strip_prefix("[]"), form.strip_prefix("{}"), TYPES.get(form)) {
        (Json::Array(items), Some(inner), _, _) => {
            items.iter_mut().for_each(|it| clear_wrong_shapes(it, inner));
        }
        (Json::Object(fields), _, Some(inner), _) => {
            fields.values_mut().for_each(|it| clear_wrong_shapes(it, inner));
        }
        (Json::Object(fields), _, _, Some(known)) => {
            for (name, part) in fields {
                for field in known.iter().filter(|it| it.name == name) {
                    clear_wrong_shapes(part, field.form);
                }
            }
        }
        (_, None, None, None) => {}
        (wrong, _, _, _) => *wrong = Json::Null,
    }
}

/// Converts an object to JSON, with the field types that Kubernetes defines. A Secret keeps its values, but copies
/// of the values in its annotations are removed.
pub fn typed(object: &Object) -> Json {
    let findings = Default::default();
    let root = Cursor::root(object, &findings);
    let mut json = json(&root, &object.key.kind);
    json["metadata"] = self::json(&root.get("metadata"), "Metadata");
    if object.key.kind == "Secret" {
        hide_copies(&mut json);
    }
    json
}

/// An object as JSON, without the fields that only the server sets.
pub fn declared(object: &Object) -> Json {
    const DECLARED: [&str; 6] =
        ["name", "generateName", "labels", "annotations", "finalizers", "ownerReferences"];
    let (key, mut json) = (&object.key, typed(object));
    if let Some(Json::Object(meta)) = json.get_mut("metadata") {
        meta.retain(|name, _| DECLARED.contains(&name.as_str()));
        if !key.namespace.is_empty() {
            meta.insert("namespace".to_owned(), key.namespace.clone().into());
        }
    }
    if let Json::Object(fields) = &mut json
        && !key.kind.contains('.')
    {
        fields.remove("status");
    }
    json
}

/// The text that is stored of an object.
pub(crate) fn body(object: &Object) -> String {
    storable(&object.key, object.admitted.clone().unwrap_or_else(|| declared(object))).to_string()
}

/// An object without what no record may have, above all the values of a Secret.
pub fn storable(key: &Key, mut json: Json) -> Json {
    forget_revision(&mut json);
    if key.kind == "Secret" {
        hide_copies(&mut json);
        hide(&mut json);
    }
    json
}

/// The record of the object at `root`, without its body.
pub(crate) fn indexed(
    world: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    set: Option<String>,
) -> ResourceSpec {
    let key = root.key().clone();
    let is_plain = crate::kinds::is_plain(&key.kind);
    let mut all = if is_plain { Default::default() } else { links::of(root, &world.resources) };
    let admitted = world.given.get(&key).and_then(|it| it.admitted.as_ref());
    all.extend(links::of_json(&key, admitted.unwrap_or_default()));
    all.extend(set.as_deref().map(links::member_of));
    // A bare Pod may go on with the labels that it was started with.
    for service in world.view.services_owned_by(Some(&key)).filter(|_| key.kind == "Pod") {
        let labels = service.template.runtime.container().into_iter().flat_map(|it| &it.labels);
        all.extend(labels.map(|it| links::has(&key.namespace, it)));
    }
    let primary = match key.kind.as_str() {
        "Service" => Some(key.native(world.view)),
        kind => WORKLOADS.contains(&kind).then(|| world.service_name(&key)),
    };
    ResourceSpec { key, set, primary, links: all.into_iter().collect(), ..ResourceSpec::default() }
}

/// A resource that is stored beside the record of a workload, and is removed with it.
pub(crate) fn annex(workload: &Key, suffix: &str, body: &str) -> ResourceSpec {
    ResourceSpec {
        key: workload.annex(suffix),
        body: body.into(),
        owner: Some(workload.clone()),
        ..ResourceSpec::default()
    }
}

/// Removes the annotation with a Deployment's revision number. Clients send this annotation back with the rest of
/// the Deployment, but it must not be stored.
fn forget_revision(object: &mut Json) {
    if let Some(Json::Object(meta)) = object.get_mut("metadata")
        && let Some(Json::Object(annotations)) = meta.get_mut("annotations")
        && annotations.remove(crate::names::REVISION_ANNOTATION).is_some()
        && annotations.is_empty()
    {
        meta.remove("annotations");
    }
}

/// If the name of an annotation contains one of these words, the annotation may reveal a Secret's values. Tools
/// use such annotations to store a copy of the object, or the command that changed the object.
const COPIES: [&str; 3] = ["original", "applied", "change-cause"];

/// The fields of a Secret that have values.
const VALUES: [&str; 2] = ["data", "stringData"];

/// The keys in a field of a Secret, with placeholders for their values.
fn hidden(values: &Json) -> Map<String, Json> {
    let hidden = |value: &Json| if value == "" { "" } else { HIDDEN };
    let values = values.as_object().into_iter().flatten();
    values.map(|(key, value)| (key.clone(), hidden(value).into())).collect()
}

/// Replaces the values of a Secret with placeholders. All keys end up in `data`.
fn hide(secret: &mut Json) {
    let Some(fields) = secret.as_object_mut() else { return };
    let parts = VALUES.into_iter().filter_map(|name| fields.remove(name));
    let keys: Map<_, _> = parts.flat_map(|part| hidden(&part)).collect();
    fields.insert("data".to_owned(), keys.into());
}

/// Reduces kubectl's copy of a Secret to the keys and labels, and removes the copies that other tools have stored.
pub fn hide_copies(secret: &mut Json) {
    let Some(Json::Object(annotations)) = secret.pointer_mut("/metadata/annotations") else {
        return;
    };
    annotations
        .retain(|name, _| name == LAST_APPLIED || !COPIES.iter().any(|it| name.contains(it)));
    let Some(copy) = annotations.get_mut(LAST_APPLIED) else { return };
    let whole: Json = serde_json::from_str(copy.as_str().unwrap_or_default()).unwrap_or_default();
    let mut reduced = serde_json::json!({});
    for name in VALUES.into_iter().filter(|name| whole[name].is_object()) {
        reduced[name] = hidden(&whole[name]).into();
    }
    if let Some(labels) = whole.pointer("/metadata/labels") {
        reduced["metadata"]["labels"] = labels.clone();
    }
    *copy = reduced.to_string().into();
}

/// Converts a value to JSON. `form` is the value's type, as written in `table/fields.txt`. If `form` is `any`, a
/// YAML scalar keeps its own type.
pub(crate) fn json(at: &Cursor<'_>, form: &str) -> Json {
    let Some(node) = at.node else { return if form == "text" { "".into() } else { Json::Null } };
    let at = at.for_reading();
    let inner = form.get(2..).filter(|_| form.starts_with(['[', '{']));
    let typed = match (&node.value, form) {
        (Value::List(_), _) => {
            return at.items().iter().map(|it| json(it, inner.unwrap_or("any"))).collect();
        }
        (Value::Fields(_), _) => {
            let table = TYPES.get(form);
            let known = |name| table?.iter().find(|it| it.name == name).map(|it| it.form);
            let fields =
                at.fields().into_iter().filter(|(_, it)| it.node.is_some() || inner.is_some());
            let fields = fields.map(|(name, it)| {
                (name.to_owned(), json(&it, inner.or(known(name)).unwrap_or("any")))
            });
            return fields.collect::<Map<_, _>>().into();
        }
        (_, "int" | "port" | "port-or-name" | "share") => at.int().map(Json::from),
        (_, "bool") => at.flag().map(Json::from),
        (Value::Word(word), "any") => {
            let fraction = || word.parse().ok().map(Json::Number);
            at.int().map(Json::from).or(at.flag().map(Json::from)).or_else(fraction)
        }
        _ => None,
    };
    typed.unwrap_or_else(|| at.str().into())
}
