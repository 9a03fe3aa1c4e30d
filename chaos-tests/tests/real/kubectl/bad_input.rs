//! Invalid and unsupported objects and requests, and how `kubectl explain` announces the limits.

use anyhow::Result;
use serde_json::json;

use super::api::JSON;
use super::manifests::{IDLE, object, workload};
use super::node::{Node, with_node};
use super::shell::matches;

const APPLY: &str = "application/apply-patch+yaml";

#[test(needs(SITE, KUBECTL))]
fn unsupported_input_is_explained_and_refused() -> Result<()> {
    with_node(|node| {
        for (field, note) in [
            ("deployment.spec.template.spec.volumes.csi", "Refused: "),
            ("deployment.spec.revisionHistoryLimit", "Differs from Kubernetes: at least one"),
            ("cronjob --recursive", r"image\s+<string> -required-"),
            ("ingress", "unless you install a controller"),
        ] {
            node.says(&format!("kubectl explain {field}"), note)?;
        }
        let web = workload("Deployment", "web", IDLE, "replicas: 0");
        node.apply(&web, "created")?;
        bad_manifests_are_refused(node, &web)?;
        bad_requests_are_refused(node, &web)?;
        huge_input_is_refused(node)
    })
}

fn bad_manifests_are_refused(node: &Node, web: &str) -> Result<()> {
    let check = |command: &str, manifest: &str, why| {
        node.write("bad.yaml", manifest)?;
        node.refuses(&format!("{command} -f bad.yaml"), why)
    };
    check(
        "kubectl create",
        &workload("Deployment", "other", IDLE, "replica: 1"),
        r#"BadRequest.*strict decoding error: unknown field "spec.replica" \(did you mean replicas"#,
    )?;
    let custom = object("apiregistration.k8s.io/v1", "APIService", "v1.example.com", "");
    check("kubectl apply", &custom, "no aggregated APIs: use a CustomResourceDefinition")?;
    let driver = object("storage.k8s.io/v1", "CSIDriver", "a", "");
    check("kubectl create", &driver, "no CSI plug-ins: use the default StorageClass")?;
    let plugin = super::manifests::pod(
        "net",
        IDLE,
        "volumes: [{name: a, hostPath: {path: /etc/cni/net.d}}]",
    );
    check("swarm apply", &plugin, "no CNI plug-ins: the pod network")?;
    let old = web.replace("apps/v1", "extensions/v1beta1");
    check(
        "kubectl apply",
        &old,
        r#"no matches for kind "Deployment" in version "extensions/v1beta1""#,
    )?;
    let widget = object("example.com/v1", "Widget", "a", "");
    check("kubectl apply", &widget, r#"no matches for kind "Widget""#)?;
    let machine = object("v1", "Node", "a", "");
    check("kubectl create", &machine, "Node is read-only: nodes join with")?;
    let staged = object("v1", "ConfigMap", "plain, namespace: stage", "");
    check("swarm apply -n prod", &staged, "ConfigMap/plain is in the namespace stage, not in prod")
}

fn bad_requests_are_refused(node: &Node, web: &str) -> Result<()> {
    let removed = "/apis/extensions/v1beta1/namespaces/default/deployments";
    let answer = node.send("POST", removed, JSON, b"{}")?;
    matches(&answer, "was removed from Kubernetes: use apps/v1.*NotFound")?;
    let answer = node.send("POST", "/apis/example.com/v1/widgets", JSON, b"{}")?;
    matches(&answer, "could not find the requested resource.*NotFound")?;
    let answer = node.send("PATCH", "deployments/web", APPLY, web.as_bytes())?;
    matches(&answer, "fieldManager must have.*Invalid")?;
    let options = br#"{"preconditions": {"uid": "other"}}"#;
    let answer = node.send("DELETE", "deployments/web", JSON, options)?;
    matches(&answer, "Precondition failed.*Conflict")?;
    let secret = b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Secret\x12\x07\x0a\x03\x0a\x01a\x78\x01";
    let answer = node.send("POST", "secrets", "application/vnd.kubernetes.protobuf", secret)?;
    matches(&answer, "field number 15 of Secret is unknown.*BadRequest")
}

fn huge_input_is_refused(node: &Node) -> Result<()> {
    let item = |name| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}});
    let items: Vec<_> = (0..10_000).map(|number| item(format!("c{number}"))).collect();
    let many = json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string();
    let answer = node.send("POST", "configmaps", JSON, many.as_bytes())?;
    matches(&answer, "the body has 10000 objects.*BadRequest")?;
    node.write("many.json", many)?;
    node.refuses("swarm apply -f many.json", "10000 objects are more than the 500")?;

    let mut bomb =
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: bomb}\na0: &a0 [x, x]\n".to_owned();
    bomb.extend((0..30).map(|last| format!("a{0}: &a{0} [*a{last}, *a{last}]\n", last + 1)));
    let answer = node.send("PATCH", "configmaps/bomb?fieldManager=me", APPLY, bomb.as_bytes())?;
    matches(&answer, "with aliases.*BadRequest")?;
    node.write("bomb.yaml", bomb)?;
    node.refuses("swarm apply -f bomb.yaml", "with aliases")
}
