//! The parts of a Pod and a Job that the API does not change. `swarm apply` may change them, which starts the pods
//! again. Pure.

use serde_json::Value;
use swarm_kube::is_equivalent;

use crate::invalid::Cause;
use crate::stored::{items, set};

const OF_JOB: [&str; 6] = [
    "template",
    "completionMode",
    "podFailurePolicy",
    "successPolicy",
    "backoffLimitPerIndex",
    "managedBy",
];
/// What a queue may set in the template of a Job that has not started.
const SCHEDULING: [&[&str]; 4] = [
    &["template", "metadata"],
    &["template", "spec", "nodeSelector"],
    &["template", "spec", "tolerations"],
    &["template", "spec", "affinity"],
];
const POD_RULE: &str = "pod updates may not change fields other than `spec.containers[*].image`,\
    `spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing \
    tolerations)";

/// Why `old` cannot become `new`.
pub(crate) fn immutable(kind: &str, new: &Value, old: &Value) -> Option<Cause> {
    if !matches!(kind, "Job" | "Pod") {
        return None;
    }
    let mut both = [new, old].map(|it| it["spec"].clone());
    if kind == "Job" {
        for spec in both.iter_mut().filter(|_| old["status"]["startTime"].is_null()) {
            SCHEDULING.iter().for_each(|path| set(spec, path, Value::Null));
        }
        let field = OF_JOB.iter().find(|it| !is_equivalent(&both[0][it], &both[1][it]))?;
        return Some(Cause::new(
            "FieldValueInvalid",
            &format!("spec.{field}"),
            "field is immutable",
            "",
        ));
    }
    let is_kept =
        items(&both[1]["tolerations"]).iter().all(|it| items(&both[0]["tolerations"]).contains(it));
    for spec in &mut both {
        // A manifest that is sent again lacks what the cluster has filled in.
        for name in ["activeDeadlineSeconds", "tolerations", "nodeName", "ephemeralContainers"] {
            set(spec, &[name], Value::Null);
        }
        for list in ["containers", "initContainers"] {
            for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
            {
                ["image", "imagePullPolicy"]
                    .iter()
                    .for_each(|it| set(container, &[it], Value::Null));
            }
        }
    }
    (!is_kept || !is_equivalent(&both[0], &both[1])).then(|| Cause::forbidden("spec", POD_RULE))
}
