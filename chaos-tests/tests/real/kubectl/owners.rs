//! Finalizers and owners with running pods and with `swarm apply`, and the limits of an operator's writes.
//! `original/owners.txt` and `original/write.txt` have the cases that kube-apiserver can judge.

use anyhow::Result;
use serde_json::json;

use super::api::JSON;
use super::manifests::{IDLE, object, workload};
use super::node::{Node, with_node};
use super::shell::matches;

const NOTE: &str = "/apis/a.example/v1/namespaces/default/notes/first";
const NOTES: &str = "spec: {group: a.example, scope: Namespaced, names: {plural: notes, kind: Note}, \
    versions: [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: \
    {type: object, properties: {status: {type: object, properties: {phase: {type: string}}}, \
    spec: {type: object, properties: {share: {type: number, maximum: 1}, size: {type: integer, default: 3}}}}}}}]}";
const HOLD: &str = r#"{"metadata": {"finalizers": ["a.example/hold"]}}"#;
const CLEAR: &str = r#"{"metadata": {"finalizers": null}}"#;

fn merge(node: &Node, target: &str, patch: &str) -> Result<()> {
    let answer = node.send("PATCH", target, "application/merge-patch+json", patch.as_bytes())?;
    matches(&answer, "resourceVersion")
}

fn is_gone(node: &Node, collection: &str, name: &str) -> Result<()> {
    node.has(&format!("{collection}?fieldSelector=metadata.name={name}"), "/items", "[]")
}

/// Creates the ConfigMap `owned`.
fn add_dependent(node: &Node, owner: &str) -> Result<()> {
    let owner = node.object(owner)?;
    let reference = json!({
        "apiVersion": owner["apiVersion"], "kind": owner["kind"],
        "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"],
    });
    let body = json!({"metadata": {"name": "owned", "ownerReferences": [reference]}}).to_string();
    matches(&node.send("POST", "configmaps", JSON, body.as_bytes())?, "resourceVersion")
}

#[test(needs(SITE, KUBECTL, CURL))]
fn controllers_and_manifests_share_objects() -> Result<()> {
    with_node(|node| {
        manifests_are_validated_and_keep_what_controllers_write(node)?;
        a_workload_goes_after_its_pods_and_its_finalizers(node)?;
        concurrent_patches_all_take_effect(node)?;
        an_operator_that_writes_in_a_loop_is_slowed_down(node)
    })
}

fn manifests_are_validated_and_keep_what_controllers_write(node: &Node) -> Result<()> {
    let note = |spec| object("a.example/v1", "Note", "first", spec);
    let kind =
        object("apiextensions.k8s.io/v1", "CustomResourceDefinition", "notes.a.example", NOTES);
    let apply = "swarm apply -f notes.yaml";
    for (manifest, why) in [
        (note(""), "line 2: the cluster has no kind Note"),
        (
            note("spec: {share: 1.5}") + &kind,
            "spec.share in body should be less than or equal to 1",
        ),
        (note("spec: {other: 1}") + &kind, "unknown field .spec.other"),
    ] {
        node.write("notes.yaml", manifest)?;
        node.refuses(apply, why)?;
    }
    node.write("notes.yaml", note("spec: {share: 0.5}") + &kind)?;
    node.run(apply)?;
    merge(node, NOTE, HOLD)?;
    merge(node, &format!("{NOTE}/status"), r#"{"status": {"phase": "Done"}}"#)?;
    let version = node.field(NOTE, "/metadata/resourceVersion")?;
    node.run(apply)?;
    node.has(NOTE, "/metadata/resourceVersion", &version)?;
    node.run(&format!("sed -i s/0.5/0.25/ notes.yaml; {apply}"))?;
    node.has(NOTE, "/spec/share /spec/size /status/phase /metadata/generation", "0.25 3 Done 2")?;

    add_dependent(node, NOTE)?;
    node.says(
        &format!("{apply} --delete"),
        "first stays until its finalizers are done: a.example/hold",
    )?;
    merge(node, NOTE, CLEAR)?;
    is_gone(node, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "notes.a.example")?;
    is_gone(node, "configmaps", "owned")
}

fn a_workload_goes_after_its_pods_and_its_finalizers(node: &mut Node) -> Result<()> {
    let web = "deployments/web";
    node.write("web.yaml", workload("Deployment", "web", IDLE, ""))?;
    node.run("swarm apply -f web.yaml")?;
    let pod = node.pods_of("web")?;
    merge(node, web, HOLD)?;
    let mut echo = node.object(web)?;
    echo["metadata"] =
        json!({"name": "web", "labels": {"a": "b"}, "finalizers": ["a.example/hold"]});
    matches(&node.send("PUT", web, JSON, echo.to_string().as_bytes())?, "resourceVersion")?;
    node.has("replicasets", "/items/*/status/replicas", "1")?;
    add_dependent(node, &format!("pods/{pod}"))?;
    node.says("swarm apply -f web.yaml --delete", "stays until its finalizers are done")?;
    node.keeps("configmaps/owned", "/metadata/ownerReferences/0/name", &pod)?;
    node.has("pods", "/items/*/metadata/name /items/*/status/phase", &format!("{pod} Running"))?;

    node.send("DELETE", web, JSON, br#"{"propagationPolicy": "Foreground"}"#)?;
    node.has(web, "/metadata/finalizers/*", "a.example/hold")?;
    merge(node, web, r#"{"spec": {"replicas": 2}}"#)?;
    node.has_no_native("service")?;
    // A new leader finds the garbage.
    node.stop()?;
    node.restart()?;
    is_gone(node, "configmaps", "owned")?;
    merge(node, web, CLEAR)?;
    is_gone(node, "deployments", "web")
}

fn concurrent_patches_all_take_effect(node: &Node) -> Result<()> {
    node.send("POST", "configmaps", JSON, br#"{"metadata": {"name": "busy"}}"#)?;
    node.run(
        r#"seq 32 | xargs -P 16 -I @ curl -fsS --unix-socket n0/kube.sock -X PATCH -d '{"data": {"k@": ""}}' \
            -H content-type:application/merge-patch+json localhost/api/v1/namespaces/default/configmaps/busy"#,
    )?;
    matches(&node.field("configmaps/busy", "/data")?, "^([^k]*k){32}")
}

fn an_operator_that_writes_in_a_loop_is_slowed_down(node: &Node) -> Result<()> {
    node.run("swarm update --api-listen on")?;
    node.soon_says("kubectl get configmap kube-root-ca.crt -o yaml", "BEGIN CERTIFICATE")?;
    node.run("kubectl create token default >token")?;
    node.run("kubectl create clusterrolebinding all --clusterrole cluster-admin --serviceaccount default:default")?;
    node.write("large", vec![b'x'; 3_000_000])?;
    let curl =
        r#"curl -sSik -H "Authorization: Bearer $(cat token)" -H content-type:application/json"#;
    let flood = format!(
        "{curl} -d @large 'https://127.0.0.1:2377/api/v1/namespaces/default/configmaps?n=[1-12]'"
    );
    let lease = format!(
        r#"{curl} -d '{{"metadata": {{"name": "lock"}}}}' \
            https://127.0.0.1:2377/apis/coordination.k8s.io/v1/namespaces/default/leases"#
    );
    node.says_all(
        &format!("{flood}; {lease}"),
        &["TooManyRequests", "^[Rr]etry-[Aa]fter: 1", "^HTTP.* 201"],
    )?;
    let lock = "/apis/coordination.k8s.io/v1/namespaces/default/leases/lock";
    merge(node, lock, r#"{"spec": {"holderIdentity": "a"}}"#)?;
    merge(node, "serviceaccounts/default", HOLD)?;
    node.soon_says("swarm audit --format json", "PATCH.*serviceaccounts")?;
    node.refuses("swarm audit --format json | grep -c leases/lock", "^0$")
}
