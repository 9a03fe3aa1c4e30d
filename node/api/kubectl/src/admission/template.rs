//! Shows the pod template of a workload to the webhooks for pods.
//!
//! The leader creates tasks without the API, so that a failover waits for no webhook. A pod is therefore reviewed
//! when its template is written, and the changes of webhooks become a part of the template.

use serde_json::{Value, json};

use super::review::Review;
use crate::resource::{Resource, Target};

fn pointer(review: &Review<'_>) -> Option<&'static str> {
    let resource = &review.target.resource;
    match resource.kind() {
        _ if !review.target.part.is_empty() => None,
        "CronJob" => Some("/spec/jobTemplate/spec/template"),
        kind => (resource.has_replicas() || matches!(kind, "DaemonSet" | "Job"))
            .then_some("/spec/template"),
    }
}

/// A pod of `workload`, if the request gives it a new template.
pub(super) fn new_pod(review: &Review<'_>, workload: &Value) -> Option<(Target, Value)> {
    let (at, namespace) = (pointer(review)?, review.target.namespace.clone());
    let template = workload.pointer(at)?;
    if review.old.and_then(|it| it.pointer(at)) == Some(template) {
        return None;
    }
    let mut metadata = Value::from(template["metadata"].as_object().cloned().unwrap_or_default());
    let name = workload["metadata"]["name"].as_str().unwrap_or_default();
    metadata["generateName"] = format!("{name}-").into();
    metadata["namespace"] = namespace.as_str().into();
    let pod =
        json!({"kind": "Pod", "apiVersion": "v1", "metadata": metadata, "spec": template["spec"]});
    let resource = Resource::built_in("Pod")?;
    Some((Target { resource, namespace, name: String::new(), part: String::new() }, pod))
}

/// Makes `pod` the template of `workload`.
pub(super) fn adopt(review: &Review<'_>, workload: &mut Value, pod: &Value) {
    let mut metadata = pod["metadata"].as_object().cloned().unwrap_or_default();
    metadata.retain(|field, _| field != "generateName" && field != "namespace");
    if let Some(template) = pointer(review).and_then(|it| workload.pointer_mut(it)) {
        *template = json!({"metadata": metadata, "spec": pod["spec"]});
    }
}
