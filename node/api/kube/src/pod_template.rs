//! The pod template in the different kinds of workloads.

use std::collections::BTreeMap;

use crate::cursor::Cursor;

/// The metadata and the spec of a workload's pods.
pub(crate) fn template<'a>(root: &Cursor<'a>) -> Cursor<'a> {
    match root.key().kind.as_str() {
        "Pod" => root.clone(),
        "CronJob" => root.get("spec.jobTemplate.spec.template"),
        _ => root.get("spec.template"),
    }
}

/// The labels of a workload's pods.
pub(crate) fn pod_labels(root: &Cursor<'_>) -> BTreeMap<String, String> {
    let mut labels = template(root).get("metadata.labels").map();
    if root.key().kind == "Job" {
        labels.insert("job-name".to_owned(), root.key().name.clone());
    }
    labels
}
