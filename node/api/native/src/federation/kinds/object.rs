//! What the objects of both kinds have in common.

use std::fmt::Display;
use std::str::FromStr;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use swarm_model::fnv;
use swarm_model::meta::Version;
use swarm_model::name::Name;
use swarm_model::units::Timestamp;

use crate::errors::ApiError;

/// A time in whole seconds.
pub(super) fn time(at: Timestamp) -> String {
    at.to_string().chars().take(19).chain(['Z']).collect()
}

/// Sets the fields that the server owns.
pub(super) fn identify(
    object: &mut Value,
    kind: &str,
    name: &Name,
    created: Timestamp,
    version: Version,
) {
    (object["apiVersion"], object["kind"]) = ("swarm/v1".into(), kind.into());
    let metadata = &mut object["metadata"];
    metadata["name"] = name.as_str().into();
    metadata["uid"] = format!("{:016x}", fnv::hash64(format!("{name} {created}").bytes())).into();
    metadata["creationTimestamp"] = time(created).into();
    metadata["resourceVersion"] = version.to_string().into();
}

/// The named parts of the metadata.
pub(super) fn metadata(object: &Value, names: &[&str]) -> Value {
    names.iter().filter_map(|it| Some((*it, object["metadata"].get(it)?.clone()))).collect()
}

/// The conditions of a status.
pub(super) fn ready(is_ready: bool, reason: &Value, message: &str) -> Value {
    let status = if is_ready { "True" } else { "False" };
    json!([{"type": "Ready", "status": status, "reason": reason, "message": message}])
}

/// Leaves out the fields that are null or empty.
pub(super) fn compact(mut fields: Value) -> Value {
    if let Some(fields) = fields.as_object_mut() {
        fields.retain(|_, it| !it.is_null() && *it != json!([]) && *it != json!({}));
    }
    fields
}

/// The version from which `object` was made; 0 for a new object.
pub(super) fn version(object: &Value) -> Version {
    Version(
        object["metadata"]["resourceVersion"].as_str().and_then(|it| it.parse().ok()).unwrap_or(0),
    )
}

pub(super) fn named<T: FromStr<Err: Display>>(object: &Value, field: &str) -> Result<T, ApiError> {
    let text = object["metadata"][field].as_str().unwrap_or_default();
    text.parse().map_err(|why| ApiError::invalid(format!("metadata.{field}: {why}")))
}

/// Reads the part of an object at `pointer`. A missing part counts as empty.
pub(super) fn part<T: DeserializeOwned>(object: &Value, pointer: &str) -> Result<T, ApiError> {
    let part = object.pointer(pointer).filter(|it| !it.is_null()).cloned();
    serde_json::from_value(compact(part.unwrap_or_else(|| json!({}))))
        .map_err(|why| ApiError::invalid(format!("{}: {why}", pointer[1..].replace('/', "."))))
}
