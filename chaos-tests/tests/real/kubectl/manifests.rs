//! Small manifests in the flow style of YAML. Documents can be concatenated.

/// The fields of a container that does nothing.
pub(super) const IDLE: &str = "args: [sleep, '86400']";
/// The fields of a container that prints the word "one", and serves it on port 8080.
pub(super) const SERVER: &str = "args: [app], env: [{name: WORD, value: one}]";
/// The template of a Job whose pod prints "done".
pub(super) const JOB_TEMPLATE: &str = "template: {spec: {restartPolicy: Never,
    containers: [{name: a, image: 'app:1', args: [sh, -c, echo done]}]}}";
/// The fields of a claim.
pub(super) const STORAGE: &str = "spec: {resources: {requests: {storage: 1Gi}}}";
/// The value of the first variable of each pod in a list.
pub(super) const WORDS: &str = "/items/*/spec/containers/0/env/0/value";

/// The target that lists the running pods of a [`workload`].
pub(super) fn running(name: &str) -> String {
    format!("pods?labelSelector=app={name}&fieldSelector=status.phase=Running")
}

/// A document. Other fields of the metadata may follow the name.
pub(super) fn object(version: &str, kind: &str, name: &str, fields: &str) -> String {
    format!("---\n{{apiVersion: {version}, kind: {kind}, metadata: {{name: {name}}}, {fields}}}\n")
}

/// The spec of a pod that stops at once, with the fields of its container `main` and its own fields.
pub(super) fn pod_spec(container: &str, fields: &str) -> String {
    let containers = format!("containers: [{{name: main, image: 'app:1', {container}}}]");
    format!("spec: {{terminationGracePeriodSeconds: 0, {containers}, {fields}}}")
}

pub(super) fn pod(name: &str, container: &str, fields: &str) -> String {
    object("v1", "Pod", name, &pod_spec(container, fields))
}

/// A workload whose pods have the label `app=NAME`. `fields` belong to the workload's spec.
pub(super) fn workload(kind: &str, name: &str, container: &str, fields: &str) -> String {
    workload_of(kind, name, &pod_spec(container, ""), fields)
}

/// The same as [`workload`], with the whole spec of the pods.
pub(super) fn workload_of(kind: &str, name: &str, pod_spec: &str, fields: &str) -> String {
    let selector = format!("selector: {{matchLabels: {{app: {name}}}}}");
    let template = format!("template: {{metadata: {{labels: {{app: {name}}}}}, {pod_spec}}}");
    object("apps/v1", kind, name, &format!("spec: {{{selector}, {template}, {fields}}}"))
}

/// A patch of the pod template of a workload.
pub(super) fn template_patch(pod_spec: &serde_json::Value) -> String {
    serde_json::json!({"spec": {"template": {"spec": pod_spec}}}).to_string()
}
