//! Converts autoscalers between their two API versions. All other kinds have only one version. Pure.

use serde_json::{Value, json};

pub(crate) const AUTOSCALER: &str = "HorizontalPodAutoscaler";
const FIRST: &str = "autoscaling/v1";
const SECOND: &str = "autoscaling/v2";
const TARGET: &str = "targetCPUUtilizationPercentage";
/// The target CPU utilization of an autoscaler without metrics, as in Kubernetes.
const DEFAULT_PERCENT: u64 = 80;

/// The target CPU utilization of an autoscaler in either version.
pub(crate) fn cpu_percent(autoscaler: &Value) -> u64 {
    convert(autoscaler.clone(), FIRST)["spec"][TARGET].as_u64().unwrap_or(DEFAULT_PERCENT)
}

/// Converts an object to another API version of its kind.
pub(crate) fn convert(mut object: Value, version: &str) -> Value {
    if object["kind"] != AUTOSCALER || object["apiVersion"] == version {
        return object;
    }
    object["apiVersion"] = version.into();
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
    convert(object, SECOND)
}

/// The stored form of `new`, which replaces the stored object `old`. If `new` is in version 1, which lacks
/// `behavior` and `metrics`, the result keeps the `behavior` of `old`. It also keeps the `metrics` of `old`,
/// unless the CPU target has changed.
pub(crate) fn replacing(old: &Value, new: Value) -> Value {
    if new["apiVersion"] != FIRST || !new["spec"].is_object() {
        return new;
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
