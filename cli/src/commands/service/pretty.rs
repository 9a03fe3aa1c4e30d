//! Shortens a service for `inspect --pretty`, so that it fits on one screen. Default values and repeated fields
//! are left out.

use std::sync::OnceLock;

use serde_json::{Value, json};
use swarm_model::service::ServiceSpec;
use swarm_native::json;

/// Fields that repeat the spec or contain an earlier spec.
const REPEATED: [&str; 3] = ["Template", "TemplateVersion", "PreviousSpec"];
/// Fields that are always shown, even with their default values.
const SHOWN: [&str; 5] = ["Name", "Mode", "Command", "Image", "Check"];

/// Removes repeated fields, and settings that have their default values.
pub(super) fn brief(service: &mut Value) {
    let Some(fields) = service.as_object_mut() else { return };
    fields.retain(|field, value| !REPEATED.contains(&field.as_str()) && *value != json!(false));
    // An update that has ended is omitted, because `UpdateStatus` already shows its result.
    if fields.get("Update").is_some_and(|update| !update["EndedAt"].is_null()) {
        fields.remove("Update");
    }
    if let Some(spec) = fields.get_mut("Spec") {
        subtract(spec, defaults());
    }
}

/// The default values of a service spec, as JSON. They come from specs in which only the required fields are set.
/// The result covers both runtimes (process and container) and both probes (health and readiness).
fn defaults() -> &'static Value {
    static DEFAULTS: OnceLock<Value> = OnceLock::new();
    DEFAULTS.get_or_init(|| {
        let least = |runtime: Value| {
            let probe = json!({"Check": {"Tcp": {"Port": 1}}});
            let template = json!({"Runtime": runtime, "HealthCheck": probe, "ReadyCheck": probe});
            let least = json!({"Name": "x", "Mode": {"Global": {}}, "TaskTemplate": template});
            let spec = json::from_value::<ServiceSpec>(&least);
            spec.ok().and_then(|spec| serde_json::to_value(spec).ok()).unwrap_or_default()
        };
        let mut both = least(json!({"Process": {"Command": ["x"]}}));
        let mut other = least(json!({"Container": {"Image": "x", "HealthTiming": {}}}));
        both["TaskTemplate"]["Runtime"]["Container"] =
            other["TaskTemplate"]["Runtime"]["Container"].take();
        both
    })
}

/// Removes the fields of `value` that have the same value in `other`, and any objects that become empty as a
/// result.
fn subtract(value: &mut Value, other: &Value) {
    let Value::Object(fields) = value else { return };
    fields.retain(|field, value| {
        if value.is_null() {
            return false;
        }
        // A service's `Mode` is an object and is always shown. An endpoint's `Mode` is a string, and is removed if
        // it has its default value.
        let is_empty = *value == json!([]) || field == "Mode" && value.is_string();
        if SHOWN.contains(&field.as_str()) && !is_empty {
            return true;
        }
        let other = &other[field.as_str()];
        let is_object = value.is_object();
        subtract(value, other);
        let is_empty = value.as_object().is_some_and(serde_json::Map::is_empty);
        if is_object { !is_empty } else { value != other }
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::fake_node;
    use crate::output::inspect::outline;

    #[test]
    fn the_outline_of_a_container_has_its_image_and_the_given_settings() {
        let mut service = fake_node::service("Update", "Completed", "");
        let runtime = json!({"Container": {"Image": "web:1", "ReadOnly": true}});
        service["Spec"]["TaskTemplate"]["Runtime"] = runtime;
        let spec: ServiceSpec = serde_json::from_value(service["Spec"].clone()).expect("a spec");
        service["Spec"] = serde_json::to_value(spec).expect("is json");
        brief(&mut service);
        let text = outline(&service);
        let want = "Container:\n        Image: web:1\n        Read Only: true\n";
        assert!(text.contains(want), "{text}");
    }

    #[test]
    fn an_outline_has_the_given_settings_and_no_defaults() {
        assert!(defaults().is_object(), "the minimal service spec must be valid");
        let mut service = fake_node::service("Update", "Completed", "");
        let spec: ServiceSpec = serde_json::from_value(service["Spec"].clone()).expect("a spec");
        service["Spec"] = serde_json::to_value(spec).expect("is json");
        service["Spec"]["UpdateConfig"]["Parallelism"] = json!(3);
        service["Spec"]["TaskTemplate"]["Runtime"]["Process"]["Env"] = json!({"A": "1"});
        brief(&mut service);
        let want = "Spec:\n  Mode:\n    Replicated:\n      Replicas: 0\n  Name: web\n  Task Template:\n    \
                    Runtime:\n      Process:\n        Command: x\n        Env:\n          A: 1\n  \
                    Update Config:\n    Parallelism: 3\n";
        let text = outline(&service);
        assert!(text.contains(want), "{text}");
        assert!(text.lines().count() < 40, "the outline must fit on one screen: {text}");
    }

    #[test]
    fn an_outline_omits_the_defaults_of_a_probe_and_the_details_of_an_ended_update() {
        let mut service = fake_node::service("Update", "Completed", "");
        service["Update"]["EndedAt"] = json!("2026-12-21T21:33:00Z");
        let probe = json!({"Check": {"Tcp": {"Port": 1}}, "Retries": 7});
        service["Spec"]["TaskTemplate"]["HealthCheck"] = probe;
        let spec: ServiceSpec = serde_json::from_value(service["Spec"].clone()).expect("a spec");
        service["Spec"] = serde_json::to_value(spec).expect("is json");
        brief(&mut service);
        let text = outline(&service);
        let want = "Health Check:\n      Check:\n        Tcp:\n          Port: 1\n      Retries: 7\n    Runtime:";
        assert!(text.contains(want), "{text}");
        assert!(!text.contains("Ready Check") && !text.contains("Phase"), "{text}");
    }
}
