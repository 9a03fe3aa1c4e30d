//! Objects as the cluster stores them: without `uid`, `resourceVersion` and `creationTimestamp`, which are the id
//! and the times of their resources. Also has accessors that cannot panic on JSON of any shape.

use serde_json::{Value, json};
use swarm_kube::links;
use swarm_model::meta::Meta;
use swarm_model::resource::Resource;

/// The metadata that is not part of a stored body.
pub(crate) const IDENTITY: [&str; 3] = ["uid", "resourceVersion", "creationTimestamp"];

/// The stored body.
pub(crate) fn body(resource: &Resource) -> Value {
    serde_json::from_str(&resource.spec.body).unwrap_or_default()
}

/// The stored body with its [`IDENTITY`].
pub(crate) fn object(resource: &Resource) -> Value {
    let mut object = body(resource);
    identify(&mut object, &resource.id.uid().to_string(), &resource.meta);
    object
}

pub(crate) fn identify(object: &mut Value, uid: &str, meta: &Meta) {
    set_meta(object, "uid", uid.into());
    set_meta(object, "resourceVersion", meta.version.to_string().into());
    set_meta(object, "creationTimestamp", meta.created_at.to_string().into());
}

/// The generation of a workload. Versions before 0.10.0 store none, and show the version instead.
pub(crate) fn generation(body: &Value, meta: &Meta) -> u64 {
    body["metadata"]["generation"].as_u64().unwrap_or(meta.version.0)
}

pub(crate) fn is_terminating(resource: &Resource) -> bool {
    resource.spec.links.iter().any(|it| it == links::TERMINATING)
}

/// Adds the status that clients have written to the status that the cluster derives.
pub(crate) fn merge_status(shown: &mut Value, body: &Value) {
    if body["kind"] == "Namespace" && body["metadata"]["deletionTimestamp"].is_string() {
        set(shown, &["status", "phase"], "Terminating".into());
    }
    for (name, written) in body["status"].as_object().into_iter().flatten() {
        let own = &shown["status"][name];
        let merged = match name.as_str() {
            "conditions" => {
                let is_new = |it: &&Value| items(own).iter().all(|own| own["type"] != it["type"]);
                items(own).iter().chain(items(written).iter().filter(is_new)).cloned().collect()
            }
            "loadBalancer" if *written != json!({}) => written.clone(),
            _ if own.is_null() => written.clone(),
            _ => continue,
        };
        set(shown, &["status", name], merged);
    }
}

/// Sets a field, and creates the objects above it. Null removes the field. Does nothing below a value that is no
/// object.
pub(crate) fn set(object: &mut Value, path: &[&str], value: Value) {
    if object.is_null() && !value.is_null() {
        *object = json!({});
    }
    let Value::Object(fields) = object else { return };
    match path {
        [] => {}
        [name] if value.is_null() => drop(fields.remove(*name)),
        [name] => drop(fields.insert((*name).to_owned(), value)),
        [name, rest @ ..] => match fields.get_mut(*name) {
            Some(inner) => set(inner, rest, value),
            None if value.is_null() => {}
            None => set(fields.entry(*name).or_insert(Value::Null), rest, value),
        },
    }
}

/// Sets a field of the metadata. An empty list removes it, too.
pub(crate) fn set_meta(object: &mut Value, name: &str, value: Value) {
    let is_empty = value.as_array().is_some_and(Vec::is_empty);
    set(object, &["metadata", name], if is_empty { Value::Null } else { value });
}

/// Gives `object` these fields of the metadata of `source`.
pub(crate) fn copy_meta(object: &mut Value, source: &Value, names: &[&str]) {
    names.iter().for_each(|name| set_meta(object, name, source["metadata"][name].clone()));
}

/// The items of a list; none for any other value.
pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// A string; empty for any other value.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The fields of an object; none for any other value.
pub(crate) fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}
