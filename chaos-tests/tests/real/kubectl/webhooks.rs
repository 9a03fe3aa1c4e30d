//! Webhooks and proxies that lead to pods. `original/hooks.txt` compares the protocol with that of Kubernetes.

use anyhow::Result;

use super::manifests::{IDLE, SERVER, object, workload};
use super::node::{Node, with_node};
use super::webhook_server::WebhookServer;

const EVE: &str = "kubectl --kubeconfig eve -n shop";

/// A configuration with one webhook behind the Service `hook`.
fn configuration(
    kind: &str,
    authority: &str,
    path: &str,
    operation: &str,
    resource: &str,
) -> String {
    let hook = format!(
        "webhooks: [{{name: a.hooks.test, sideEffects: None, admissionReviewVersions: [v1], timeoutSeconds: 30,
          clientConfig: {{caBundle: '{authority}', service: {{namespace: default, name: hook, path: /{path}}}}},
          rules: [{{operations: ['{operation}'], apiGroups: ['*'], apiVersions: ['*'],
            resources: ['{resource}']}}]}}]"
    );
    object("admissionregistration.k8s.io/v1", &format!("{kind}WebhookConfiguration"), "own", &hook)
}

#[test(needs(SITE, KUBECTL))]
fn webhooks_in_pods_see_every_way_into_the_cluster() -> Result<()> {
    with_node(|node| {
        let server = WebhookServer::start(node)?;
        let configure = |kind, path, operation, resource| {
            node.apply(&configuration(kind, &server.authority, path, operation, resource), "own")
        };
        let relay = "args: [busybox, nc, -ll, -p, '8443', -e, busybox, nc, 10.66.0.1, '18443']";
        node.apply(&workload("Deployment", "hook", relay, ""), "created")?;
        node.run("kubectl expose deploy hook --port 443 --target-port 8443")?;
        configure("Mutating", "label", "CREATE", "pods")?;
        node.write("web.yaml", workload("Deployment", "web", SERVER, ""))?;
        node.soon_says("kubectl apply -f web.yaml", "created")?;
        node.rolled_out("deploy/web")?;
        node.says("kubectl get pods -l seen=once -o name", "^pod/web-")?;
        proxies_reach_pods(node)?;
        start_editor(node)?;

        configure("Validating", "deny", "*", "pods/*")?;
        node.write("idle.yaml", workload("Deployment", "idle", IDLE, ""))?;
        node.refuses("kubectl apply -f idle.yaml", "denied the request: CREATE Pod .* once")?;
        node.refuses("swarm apply -f idle.yaml", "denied the request: CREATE Pod .* once")?;
        node.refuses("kubectl exec deploy/web -- sh -c :", "CONNECT PodExecOptions v1 pods exec")?;
        node.refuses("kubectl delete pods -l app=web", "denied the request: DELETE Pod")?;
        // The editor sees neither the webhook nor its pod.
        node.refuses(&format!("{EVE} exec deploy/web -- sh -c :"), "CONNECT PodExecOptions v1")?;
        node.refuses(&format!("{EVE} apply -f idle.yaml"), "denied the request: CREATE Pod")?;

        node.apply(&configuration("Validating", "", "warn", "*", "configmaps"), "own")?;
        node.refuses("kubectl create configmap untrusted", "failed calling webhook .*authority")?;
        node.run("kubectl scale deploy/hook --replicas 0")?;
        configure("Validating", "warn", "*", "*/*")?;
        let blocked = "! kubectl create configmap blocked --dry-run=server";
        node.soon_says(blocked, r#"no endpoints available for service "hook""#)?;
        node.run("swarm service scale web=2")?;
        node.delete("validatingwebhookconfiguration own")?;
        node.says("kubectl create configmap free", "created")
    })
}

/// Lets an editor of `shop` deploy `web.yaml`, and reach it through the proxy.
fn start_editor(node: &Node) -> Result<()> {
    node.run(
        "swarm update --api-listen on; kubectl create namespace shop
        swarm user invite eve >code; swarm -n shop grant add editor --to eve
        mkdir home; (unset SWARM_DATA_DIR; export HOME=$PWD/home
        swarm context add eve - <code; swarm --context eve kubeconfig >eve)",
    )?;
    node.says(&format!("{EVE} apply -f web.yaml"), "created")?;
    node.run(&format!("{EVE} expose deploy web --port 80 --target-port 8080"))?;
    let page = "/api/v1/namespaces/shop/services/web:80/proxy/index.html";
    node.soon_says(&format!("{EVE} get --raw {page}"), "^one$")
}

fn proxies_reach_pods(node: &Node) -> Result<()> {
    node.run("kubectl expose deploy web --port 80 --target-port 8080")?;
    let get = "kubectl get --raw /api/v1/namespaces/default";
    node.soon_says(&format!("{get}/services/web:80/proxy/index.html"), "^one$")?;
    let pod = node.field("pods?labelSelector=app=web", "/items/0/metadata/name")?;
    let page = ["^one$", "Content-Security-Policy: sandbox"];
    node.says_all(&format!("{get}/pods/{pod}:8080/proxy/ -v 8"), &page)?;
    node.refuses(&format!("{get}/services/web:81/proxy/"), "no endpoints available")
}
