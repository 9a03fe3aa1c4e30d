//! The addresses and events that the API derives from balancers and tasks.

use anyhow::Result;

use super::manifests::{IDLE, SERVER, workload};
use super::node::{Node, with_node};

const CRASH: &str = "args: [sh, -c, exit 3]";

#[test(needs(SITE, KUBECTL, CURL))]
fn a_running_workload_has_addresses_and_events() -> Result<()> {
    with_node(|node| {
        let container = format!("{SERVER}, ports: [{{name: http, containerPort: 8080}}]");
        node.apply(&workload("Deployment", "web", &container, ""), "created")?;
        node.rolled_out("deploy/web")?;
        services_show_addresses_that_work(node)?;
        let describe = r"kubectl describe pods -l app=web | tr '\n' ' '";
        node.says(describe, "Normal +Scheduled .* Normal +Started ")?;
        node.says(
            "kubectl describe rs -l app=web",
            "Normal +SuccessfulCreate .*Created pod: web-",
        )?;
        node.says("kubectl describe nodes", "Normal +NodeReady")?;

        let _watch =
            node.spawn("kubectl get pods -l app=web -w --output-watch-events", "watched")?;
        node.file_has("watched", "^ADDED +web-.* Running")?;
        node.says("kubectl scale deploy/web --replicas 0", "scaled")?;
        node.file_has("watched", "^DELETED +web-")?;
        node.delete("deploy,svc --field-selector metadata.name!=kubernetes")?;
        node.soon_says("kubectl get all -o name | xargs", "^service/kubernetes$")
    })
}

fn services_show_addresses_that_work(node: &Node) -> Result<()> {
    for options in [
        "--port 80 --target-port http",
        "--name headless --cluster-ip None",
        "--name outside --type LoadBalancer --port 8088 --target-port 8080",
    ] {
        node.says(&format!("kubectl expose deploy web {options}"), "exposed")?;
    }
    node.shows("services", "^headless ClusterIP None <none>")?;
    node.shows("services", r"^outside LoadBalancer 10\.[0-9.]+ 127.0.0.1 8088:[0-9]+/TCP")?;
    let outside = node.field("services/outside", "/status/loadBalancer/ingress/0/ip")?;
    node.soon_says(&format!("curl -sS http://{outside}:8088/"), "^one$")?;
    let inside = node.field("services/web", "/spec/clusterIP")?;
    node.soon_says(&format!("swarm exec web.1 wget -qO- http://{inside}/"), "^one$")?;
    let pod = node.field("pods", "/items/0/status/podIP")?;
    node.soon_says("kubectl get endpoints", &format!("^web +{pod}:8080 "))?;
    node.says("kubectl describe svc web", r"Endpoints: +10\..*:8080")
}

#[test(needs(SITE, KUBECTL))]
fn the_status_has_a_workload_that_runs_but_has_lost_its_readiness() -> Result<()> {
    with_node(|node| {
        let check = "exec: {command: [sh, -c, '! test -e /off']}";
        let container = format!("{IDLE}, readinessProbe: {{{check}, periodSeconds: 1}}");
        node.apply(&workload("Deployment", "shy", &container, ""), "created")?;
        node.rolled_out("deploy/shy")?;
        node.patch("deploy shy", r#"{"spec": {"progressDeadlineSeconds": 3}}"#)?;
        node.run("kubectl exec deploy/shy -- sh -c ': >/off'")?;
        let short = "swarm status --format '{{json .ServicesShort}}' || true";
        node.soon_says(short, r#"shy.*"Running":1|"Running":1.*shy"#)
    })
}

#[test(needs(SITE, KUBECTL))]
fn warnings_say_why_a_workload_does_not_run() -> Result<()> {
    with_node(|node| {
        let idle = |name, more| workload("Deployment", name, &format!("{IDLE}, {more}"), "");
        let workloads = [
            idle("stuck", ""),
            idle("large", "resources: {requests: {cpu: 999}}"),
            idle("early", "envFrom: [{configMapRef: {name: none}}]"),
            idle("shy", "readinessProbe: {tcpSocket: {port: 1}, periodSeconds: 1}"),
            workload("Deployment", "broken", CRASH, ""),
        ];
        node.apply(&workloads.concat(), "early created")?;
        node.rolled_out("deploy/stuck")?;
        node.apply(&workload("Deployment", "stuck", CRASH, ""), "configured")?;
        node.patch("deploy stuck", r#"{"spec": {"progressDeadlineSeconds": 3}}"#)?;
        for (objects, warning) in [
            ("pods -l app=large", "Warning +FailedScheduling .*(CPU|cpu)"),
            ("pods -l app=broken", "Warning +BackOff .*exit code 3"),
            ("pods -l app=early", "Warning +Failed .*configmap .none. not found"),
            ("pods -l app=shy", "Warning +Unhealthy"),
            ("deploy stuck", "Warning +ProgressDeadlineExceeded"),
        ] {
            node.shows("events", warning)?;
            node.soon_says(&format!("kubectl describe {objects}"), warning)?;
        }
        node.says("kubectl rollout undo deploy/stuck", "rolled back")?;
        node.soon_says("kubectl rollout status deploy/stuck", "successfully rolled out")?;
        let warnings = "kubectl get events --field-selector type=Warning";
        node.soon_says(warnings, "Warning +BackOff +pod/broken-.*exit code 3")?;
        let unscheduled = "events?fieldSelector=reason=FailedScheduling";
        node.has(unscheduled, "/items/*/involvedObject/kind", "Pod")?;
        let unplaced = "kubectl get pods -o name --field-selector spec.nodeName= | xargs";
        node.soon_says(unplaced, "^pod/large-[0-9a-z]+$")?;
        node.delete("deploy large broken early shy stuck")
    })
}
