//! Adds the default values of Kubernetes to the spec of a pod. Without these defaults, `kubectl describe` prints
//! zeros, and `kubectl debug` crashes.

use serde_json::{Value, json};

/// Adds the defaults to a Pod.
pub(super) fn add(pod: &mut Value) {
    let spec = &mut pod["spec"];
    fill(spec, &json!({"securityContext": {}, "restartPolicy": "Always"}));
    for list in ["initContainers", "containers"] {
        items(spec, list).for_each(container);
    }
}

fn container(container: &mut Value) {
    items(container, "ports").for_each(|it| fill(it, &json!({"protocol": "TCP"})));
    let references = items(container, "env").filter_map(|it| it.pointer_mut("/valueFrom/fieldRef"));
    references.for_each(|it| fill(it, &json!({"apiVersion": "v1"})));
    for name in ["livenessProbe", "readinessProbe", "startupProbe"] {
        let Some(probe) = container.get_mut(name) else { continue };
        let defaults = json!({
            "timeoutSeconds": 1, "periodSeconds": 10, "successThreshold": 1, "failureThreshold": 3,
        });
        fill(probe, &defaults);
        if let Some(request) = probe.get_mut("httpGet") {
            fill(request, &json!({"scheme": "HTTP"}));
        }
    }
}

fn items<'a>(object: &'a mut Value, list: &str) -> impl Iterator<Item = &'a mut Value> {
    object.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
}

fn fill(object: &mut Value, defaults: &Value) {
    let Some(fields) = object.as_object_mut() else { return };
    for (name, default) in defaults.as_object().into_iter().flatten() {
        fields.entry(name).or_insert_with(|| default.clone());
    }
}
