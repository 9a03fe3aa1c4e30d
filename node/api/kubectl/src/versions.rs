//! Converts objects between API versions. Of the built-in kinds, only autoscalers and events have two.

use serde_json::{Value, json};

use crate::node::Node;
use crate::reply::Error;
use crate::resource::Resource;

/// The fields of an event that `v1` and `events.k8s.io/v1` name differently.
pub(crate) const EVENT_FIELDS: [(&str, &str); 7] = [
    ("involvedObject", "regarding"),
    ("message", "note"),
    ("reportingComponent", "reportingController"),
    ("source", "deprecatedSource"),
    ("firstTimestamp", "deprecatedFirstTimestamp"),
    ("lastTimestamp", "deprecatedLastTimestamp"),
    ("count", "deprecatedCount"),
];
pub(crate) const AUTOSCALER: &str = "HorizontalPodAutoscaler";
const FIRST: &str = "autoscaling/v1";
const SECOND: &str = "autoscaling/v2";
const TARGET: &str = "targetCPUUtilizationPercentage";
/// The target CPU utilization of an autoscaler without metrics, as in Kubernetes.
const DEFAULT_PERCENT: u64 = 80;

/// The targets of an autoscaler of any version, for its row in a table.
pub(crate) fn targets(autoscaler: &Value) -> String {
    let all = crate::stored::items(&autoscaler["spec"]["metrics"]).iter().filter_map(|it| {
        let (name, target) = (it["resource"]["name"].as_str()?, &it["resource"]["target"]);
        Some(match target["averageUtilization"].as_u64() {
            Some(percent) => format!("{name}: {percent}%"),
            None => format!("{name}: {}", target["averageValue"].to_string().trim_matches('"')),
        })
    });
    all.reduce(|one, next| format!("{one}, {next}")).unwrap_or_else(|| {
        format!("cpu: {}%", autoscaler["spec"][TARGET].as_u64().unwrap_or(DEFAULT_PERCENT))
    })
}

/// Converts objects of any kind to the version of `wanted`.
///
/// # Errors
/// When a conversion webhook fails.
pub(crate) async fn convert_all(
    node: &Node,
    wanted: &Resource,
    objects: &mut [Value],
) -> Result<(), Error> {
    if wanted.custom().is_some() {
        return crate::conversion::convert(node, wanted, objects).await;
    }
    objects.iter_mut().for_each(|it| *it = convert(it.take(), wanted.version()));
    Ok(())
}

/// Whether [`convert_all`] would leave a stored object as it is.
pub(crate) fn is_as_stored(wanted: &Resource, record: &swarm_model::resource::Resource) -> bool {
    let rest = record.spec.body.strip_prefix(r#"{"apiVersion":""#);
    let has_version =
        rest.and_then(|it| it.strip_prefix(wanted.version())).is_some_and(|it| it.starts_with('"'));
    match (wanted.definition(), wanted.kind()) {
        // A newer definition may have other defaults.
        (Some(it), _) => has_version && record.meta.version > it.record.meta.version,
        (None, AUTOSCALER) => has_version,
        (None, kind) => kind != "Event" || wanted.version() == "v1",
    }
}

/// The version in which an object is stored, if its kind is built in and has two.
fn storage(object: &Value) -> Option<&'static str> {
    match (object["kind"].as_str()?, object["apiVersion"].as_str()?) {
        (AUTOSCALER, FIRST | SECOND) => Some(SECOND),
        ("Event", "v1" | "events.k8s.io/v1") => Some("v1"),
        _ => None,
    }
}

/// Converts an object of a built-in kind to another API version.
pub(crate) fn convert(mut object: Value, version: &str) -> Value {
    let Some(storage) = storage(&object).filter(|_| object["apiVersion"] != version) else {
        return object;
    };
    object["apiVersion"] = version.into();
    if let ("v1", Value::Object(fields)) = (storage, &mut object) {
        for (core, own) in EVENT_FIELDS {
            let (from, to) = if version == "v1" { (own, core) } else { (core, own) };
            if let Some(value) = fields.remove(from) {
                fields.insert(to.to_owned(), value);
            }
        }
        fields.retain(|_, it| version == "v1" || it != "");
        return object;
    }
    let Some(Value::Object(spec)) = object.get_mut("spec") else { return object };
    if version == FIRST {
        spec.remove("behavior");
        let metrics = spec.remove("metrics").unwrap_or_default();
        let cpu = metrics.as_array().into_iter().flatten().find_map(|it| {
            it["resource"]["target"]
                .get("averageUtilization")
                .filter(|_| it["resource"]["name"] == "cpu")
        });
        spec.extend(cpu.map(|it| (TARGET.to_owned(), it.clone())));
    } else if let Some(percent) = spec.remove(TARGET) {
        let target = json!({"type": "Utilization", "averageUtilization": percent});
        let metric = json!({"type": "Resource", "resource": {"name": "cpu", "target": target}});
        spec.insert("metrics".to_owned(), json!([metric]));
    }
    object
}

/// Converts an object to the API version that it is stored in.
pub(crate) fn stored(object: Value) -> Value {
    match storage(&object) {
        Some(version) => convert(object, version),
        None => object,
    }
}

/// The stored form of `new`, which replaces the stored object `old`. If `new` is in version 1, which lacks
/// `behavior` and `metrics`, the result keeps the `behavior` of `old`. It also keeps the `metrics` of `old`,
/// unless the CPU target has changed.
pub(crate) fn replacing(old: &Value, new: Value) -> Value {
    if new["apiVersion"] != FIRST || !new["spec"].is_object() {
        return stored(new);
    }
    let has_same_target = convert(old.clone(), FIRST)["spec"][TARGET] == new["spec"][TARGET];
    let mut new = stored(new);
    for name in ["behavior"].into_iter().chain(has_same_target.then_some("metrics")) {
        if let Some(value) = old["spec"].get(name) {
            new["spec"][name] = value.clone();
        }
    }
    new
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_in_the_first_version_keeps_the_fields_of_the_second() {
        let first = json!({"apiVersion": FIRST, "kind": AUTOSCALER, "spec": {TARGET: 50}});
        let mut old = stored(first.clone());
        old["spec"]["behavior"] = json!({"scaleDown": {"stabilizationWindowSeconds": 5}});
        assert_eq!(convert(old.clone(), FIRST), first);
        assert_eq!(replacing(&old, first.clone()), old);
        let mut changed = first;
        changed["spec"][TARGET] = 70.into();
        old["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] = 70.into();
        assert_eq!(replacing(&old, changed), old);
    }
}
