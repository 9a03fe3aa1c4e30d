//! The real Traefik and Prometheus as pods on three nodes, each from its chart and with the chart's RBAC.

use anyhow::Result;

use super::node::Node;
use super::traffic::{pod, service};
use crate::kubectl::samples;

const ROUTES: &str = "---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: shop}, spec: {rules: [{host: ingress.test,
 http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {name: web}}}}]}}]}}
---
{apiVersion: traefik.io/v1alpha1, kind: Middleware, metadata: {name: strip}, spec: {stripPrefix: {prefixes: [/a]}}}
---
{apiVersion: traefik.io/v1alpha1, kind: IngressRoute, metadata: {name: shop}, spec: {routes: [{kind: Rule,
 match: 'Host(`custom.test`)', middlewares: [{name: strip}], services: [{name: shop, port: 80}]}]}}
---
{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: shop}, spec: {
 parentRefs: [{name: traefik-gateway, namespace: edge}], hostnames: [gateway.test],
 rules: [{backendRefs: [{name: shop, port: 80}]}]}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: edge}, spec: {podSelector: {},
 ingress: [{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: edge}}}]}]}}";
const INSTALL: &str = "helm install -n edge --create-namespace --wait";
/// A client outside asks each node for another kind of route.
const VISIT: &str = "ask() { on 3 curl -sm 2 -H Host:$1.test $2; }
echo $(ask ingress 10.66.0.1; ask custom 10.66.0.2/a/; ask gateway 10.66.0.3)";
/// The job, pod, node and health of each target of Prometheus. The node asks at the address of the Service.
const TARGETS: &str = r#"at=$(kubectl -n edge get svc prometheus-server -o jsonpath={.spec.clusterIP})
curl -sm 5 $at/api/v1/targets | jq -r '.data.activeTargets[] | [(.labels | .job, .pod, .instance), .health] | @sh'"#;

fn traefik(node: &Node) -> Result<()> {
    node.image_of("traefik", "traefik:v3.7.1")?;
    node.run("kubectl apply --server-side -f $SWARM_KUBERNETES/gateway-api")?;
    let values = "image.tag=v3.7.1,providers.kubernetesGateway.enabled=true,gateway.listeners.web.namespacePolicy.from=All";
    node.run(&format!("{INSTALL} traefik $SWARM_KUBERNETES/charts/traefik --set {values}"))?;
    node.deploy(&(pod("red", 80, "nodeName: two") + &pod("blue", 90, "nodeName: three")))?;
    node.apply(&(service("shop", "red", 80, "") + ROUTES), "created")?;
    node.soon_says(VISIT, "^red red red$")?;
    node.apply(&service("shop", "blue", 80, ""), "configured")?;
    node.soon_says(VISIT, "^blue blue blue$")?;
    node.soon_says("kubectl get ingress shop", "10.66.0.1,10.66.0.2,10.66.0.3")?;
    node.wait_for("Programmed", "-n edge gateway/traefik-gateway")?;
    node.soon_says("kubectl get httproute shop -o jsonpath={.status}", "Accepted")?;
    node.says("kubectl -n edge logs deploy/traefik | grep -ciE 'forbidden|failed to (list|watch)' || true", "^0$")
}

fn prometheus(node: &Node) -> Result<()> {
    node.image_of("prometheus", "prometheus:1")?;
    let parts = [
        "alertmanager",
        "kube-state-metrics",
        "prometheus-node-exporter",
        "prometheus-pushgateway",
    ];
    let values = parts.map(|it| format!("{it}.enabled=false")).join(",")
        + ",configmapReload.prometheus.enabled=false,server.image.repository=prometheus,\
           server.global.scrape_interval=2s,server.global.scrape_timeout=2s,server.readinessProbeInitialDelay=1";
    // conda-forge has Prometheus 2.34, which knows only the beta version of EndpointSlices.
    node.run("cp -r $SWARM_KUBERNETES/charts/prometheus .")?;
    node.run("sed -i 's/role: endpointslice/role: endpoints/; s/endpointslice_/endpoint_/' prometheus/values.yaml")?;
    let chart = "./prometheus --set-string server.image.tag=1";
    node.run(&format!("{INSTALL} prometheus {chart} --set {values}"))?;
    node.soon_says(TARGETS, "'kubernetes-pods' 'traefik-.*'up'")?;
    node.says_all(TARGETS, &["'kubernetes-nodes' .*'three'", "'kubernetes-api-?servers' "])?;
    node.run("swarm exec blue.1 touch /tmp/metrics.txt")?;
    node.run(
        "kubectl annotate svc shop prometheus.io/scrape=true prometheus.io/path=/metrics.txt",
    )?;
    node.soon_says(TARGETS, "'kubernetes-service-endpoints' .*:90' 'up'")?;
    node.delete("pod blue")?;
    node.soon_says(&format!("{TARGETS} | grep -c \":90'\" || true"), "^0$")
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS, samples::CHARTS, samples::GATEWAY_API, CURL, PERL))]
fn traefik_serves_routes_and_prometheus_discovers_targets() -> Result<()> {
    let node = Node::on_three_machines()?;
    node.web_image()?;
    traefik(&node)?;
    prometheus(&node)
}
