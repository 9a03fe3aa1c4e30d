//! What programs expect beyond kubectl: the proxy of pods, other forms of logs and sessions, Events and quotas.

use anyhow::Result;

use super::manifests::{IDLE, object, pod, workload};
use super::node::{Node, with_node};

const CURL: &str = "curl -sS -m 30 --unix-socket n0/kube.sock";
const PODS: &str = "/api/v1/namespaces/default/pods";
/// Prints a long line, and serves a page and a directory.
const SITE_PROGRAM: &str = r#"args: [sh, -c, "busybox printf '%0100000d\\n' 1; busybox mkdir /dir;
  echo '<a href=\"/next\">' >/index.html; exec busybox httpd -f -p 80 -h /"]"#;

#[test(needs(SITE, KUBECTL, OPENSSL))]
fn programs_reach_pods_through_the_proxy_and_older_websockets() -> Result<()> {
    with_node(|node| {
        node.apply(&pod("site", SITE_PROGRAM, ""), "created")?;
        node.wait_for("Ready", "pod/site")?;
        the_proxy_keeps_links_and_redirects_inside(node)?;
        the_proxy_speaks_https(node)?;
        a_long_line_stays_whole(node)?;
        an_ended_pod_keeps_the_event_of_its_start(node)?;
        a_quota_counts_node_ports(node)?;
        new_objects_have_uuids(node)?;
        policies_outlast_orphaned_pods(node)?;
        older_websockets_carry_only_output(node)
    })
}

fn the_proxy_keeps_links_and_redirects_inside(node: &Node) -> Result<()> {
    let path = format!("{PODS}/site/proxy");
    let curl = |options, rest| format!("{CURL} {options} 'http://localhost{path}{rest}'");
    node.soon_says(&curl("", "/?watch=true"), &format!(r#"^<a href="{path}/next">$"#))?;
    node.says_all(&curl("-I", "?a=b"), &[" 301 ", &format!(r"^location: {path}/\?a=b")])?;
    node.says_all(&curl("-i", "/dir"), &[" 302 ", &format!("^location: {path}/dir/")])?;
    // This is the answer of the pod's server.
    node.says(&curl("-i -X DELETE", "/index.html"), "^HTTP/1.1 501 ")
}

fn new_objects_have_uuids(node: &Node) -> Result<()> {
    node.write("web.yaml", workload("Deployment", "web", IDLE, ""))?;
    node.run("swarm apply -f web.yaml; kubectl expose deployment web --port 80")?;
    let kinds = "deployments,replicasets,pods,services,endpoints,endpointslices,configmaps";
    let uids = "{range .items[*]}{.metadata.uid} {.metadata.ownerReferences[*].uid} {end}";
    let uuid = "[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}";
    let line = format!(
        "kubectl get {kinds} --field-selector metadata.name!=kubernetes -o jsonpath='{uids}'"
    );
    node.soon_says(&line, &format!("^({uuid} *){{11,}}$"))
}

fn policies_outlast_orphaned_pods(node: &Node) -> Result<()> {
    let held = object("v1", "ConfigMap", "held, finalizers: [a.example/hold]", "");
    let policy =
        object("networking.k8s.io/v1", "NetworkPolicy", "closed", "spec: {podSelector: {}}");
    node.write("doomed.yaml", workload("Deployment", "web", IDLE, "") + &held + &policy)?;
    node.run(
        "k='kubectl -n doomed'; $k create namespace doomed; $k apply -f doomed.yaml; $k rollout status deploy/web
        $k delete deploy web --cascade=orphan; $k delete namespace doomed --wait=false",
    )?;
    let held = "/api/v1/namespaces/doomed/configmaps/held";
    node.has(held, "/metadata/deletionGracePeriodSeconds", "0")?;
    node.keeps(
        "/apis/networking.k8s.io/v1/namespaces/doomed/networkpolicies/closed",
        "/metadata/name",
        "closed",
    )?;
    node.run(r#"kubectl -n doomed patch configmap held -p '{"metadata": {"finalizers": null}}' --type merge"#)?;
    node.run("kubectl wait --for delete namespace/doomed --timeout 60s").map(drop)
}

fn the_proxy_speaks_https(node: &Node) -> Result<()> {
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem";
    node.run(&format!("openssl req -x509 {key} -subj /CN=other -out cert.pem; echo sealed >page"))?;
    let server = format!(
        "args: [busybox, chroot, /host, /bin/sh, -c, 'cd {}; exec openssl s_server -WWW -key key.pem -cert cert.pem'], \
         volumeMounts: [{{name: host, mountPath: /host, readOnly: true}}]",
        node.path("").display()
    );
    node.apply(&pod("host", &server, "volumes: [{name: host, hostPath: {path: /}}]"), "created")?;
    let get = format!("kubectl get --raw {PODS}");
    node.soon_says(&format!("{get}/https:host:4433/proxy/page"), "^sealed$")?;
    node.refuses(&format!("{get}/https:site:80/proxy/"), "error trying to reach service")?;
    node.refuses(&format!("{get}/ftp:site:80/proxy/"), "must be http or https")
}

fn a_long_line_stays_whole(node: &Node) -> Result<()> {
    let lengths = "awk '{print NF, length($NF)}' | xargs";
    node.says(&format!("kubectl logs site | {lengths}"), "^1 100000$")?;
    node.says(&format!("kubectl logs --timestamps site | {lengths}"), "^2 100000$")
}

fn an_ended_pod_keeps_the_event_of_its_start(node: &Node) -> Result<()> {
    node.apply(&pod("short", "args: [sh, -c, ':']", "restartPolicy: Never"), "created")?;
    node.has("pods/short", "/status/phase", "Succeeded")?;
    node.has("events?fieldSelector=involvedObject.name=short,reason=Started", "/items/*/count", "1")
}

fn a_quota_counts_node_ports(node: &Node) -> Result<()> {
    node.run("kubectl create quota ports --hard services.nodeports=1; kubectl create service clusterip a --tcp 80")?;
    node.refuses(
        "kubectl create service nodeport b --tcp 80,81",
        "requested: services.nodeports=2",
    )?;
    node.run("kubectl create service nodeport b --tcp 80; kubectl label service b still=writable")?;
    node.has("resourcequotas/ports", "/status/used/services.nodeports", "1")?;
    node.refuses(
        r#"kubectl patch service a -p '{"spec": {"type": "NodePort"}}'"#,
        "exceeded quota: ports",
    )
}

fn older_websockets_carry_only_output(node: &Node) -> Result<()> {
    let frames = |protocol, rest| {
        let headers = format!(
            "-H 'Connection: Upgrade' -H 'Upgrade: websocket' -H 'Sec-WebSocket-Version: 13' \
             -H 'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==' -H 'Sec-WebSocket-Protocol: {protocol}'"
        );
        format!(
            "{CURL} {headers} -o frames 'http://localhost{PODS}/site/{rest}'; od -An -tx1 frames | xargs"
        )
    };
    let (exec, close) = ("exec?stdout=1&command=sh&command=-c&command=echo+a", "88 02 03 e8$");
    node.says(&frames("channel.k8s.io", exec), &format!("^82 03 01 61 0a {close}"))?;
    node.says(&frames("binary.k8s.io", "log?limitBytes=2"), &format!("^82 02 30 30 {close}"))
}
