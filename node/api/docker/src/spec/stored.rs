//! A service's spec as Docker's daemon stores and returns it. Pure.
//!
//! The daemon omits zero values, keeps empty objects, and fills in a few defaults. Tools compare the result with
//! their own configuration, so an empty object and a missing one differ for them.

use serde_json::{Map, Value, json};

use crate::body::is_set;

/// The fields whose values are maps with keys that users choose.
pub(super) const MAPS: [&str; 4] = ["Labels", "Sysctls", "Options", "DriverOpts"];

/// Whether Docker keeps a zero value in the field `name` of the object `parent`.
fn keeps_zero(parent: &str, name: &str) -> bool {
    matches!(
        (parent, name),
        ("ContainerSpec", "Init" | "StopGracePeriod")
            | ("RestartPolicy", "Delay" | "Window")
            | ("Replicated" | "ReplicatedJob" | "Ulimits" | "File", _)
            | ("SELinuxContext" | "CredentialSpec", _)
    )
}

/// The values that Docker gives to the missing fields of the object `name`.
fn defaults(name: &str) -> Vec<(&'static str, Value)> {
    match name {
        "Spec" => vec![("Labels", json!({}))],
        "TaskTemplate" => vec![("ForceUpdate", json!(0)), ("Runtime", json!("container"))],
        "Mounts" => vec![("Type", json!("bind"))],
        "RestartPolicy" => vec![("Condition", json!("any")), ("MaxAttempts", json!(0))],
        "UpdateConfig" | "RollbackConfig" => vec![
            ("Parallelism", json!(0)),
            ("FailureAction", json!("pause")),
            ("MaxFailureRatio", json!(0)),
        ],
        "EndpointSpec" => vec![("Mode", json!("vip"))],
        "Ports" => vec![("Protocol", json!("tcp")), ("PublishMode", json!("ingress"))],
        _ => Vec::new(),
    }
}

/// The stored form of `value`, which is the value of the field `name`.
pub(crate) fn field(name: &str, value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(|item| field(name, item)).collect(),
        Value::Object(fields) if !MAPS.contains(&name) => Value::Object(object(name, fields)),
        other => other,
    }
}

fn object(name: &str, fields: Map<String, Value>) -> Map<String, Value> {
    let mut stored = Map::new();
    for (mut key, value) in fields {
        // Docker ignores the case of field names, and some clients write `replicated`.
        if let Some(first) = key.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        let is_kept = match &value {
            Value::Null => false,
            Value::Object(map) => !map.is_empty() || !MAPS.contains(&key.as_str()),
            other => is_set(other) || keeps_zero(name, &key),
        };
        if is_kept && key != "Consistency" {
            let value = field(&key, value);
            stored.insert(key, value);
        }
    }
    for (key, value) in defaults(name) {
        stored.entry(key).or_insert(value);
    }
    stored
}

/// The stored form of a spec that a client has sent.
pub(crate) fn request(sent: Value) -> Value {
    let mut spec = field("Spec", sent);
    // Older API versions have the networks beside the task template.
    let networks = spec.as_object_mut().and_then(|fields| fields.remove("Networks"));
    if let (Some(Value::Array(networks)), Some(Value::Object(template))) =
        (networks, spec.get_mut("TaskTemplate"))
    {
        template.entry("Networks").or_insert(Value::Array(networks));
    }
    if let Some(Value::Object(container)) = spec.pointer_mut("/TaskTemplate/ContainerSpec")
        && container.get("Isolation").is_some_and(|it| it == "default")
    {
        container.remove("Isolation");
    }
    spec
}

/// Adds the fields that Docker returns although they say nothing.
pub(super) fn complete(spec: &mut Value) {
    let Some(Value::Object(container)) = spec.pointer_mut("/TaskTemplate/ContainerSpec") else {
        return;
    };
    container.entry("Isolation").or_insert_with(|| json!("default"));
    if let Some(Value::Object(privileges)) = container.get_mut("Privileges") {
        for name in ["CredentialSpec", "SELinuxContext"] {
            privileges.entry(name).or_insert(Value::Null);
        }
    }
}
