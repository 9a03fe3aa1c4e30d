//! Rollouts whose new pods are not ready, or crash.

use anyhow::Result;
use serde_json::json;

use super::manifests::{SERVER, WORDS, object, running, template_patch, workload, workload_of};
use super::node::{Node, with_node};

fn probe(kind: &str, script: &str) -> String {
    format!(
        "{kind}Probe: {{exec: {{command: [sh, -c, '{script}']}}, periodSeconds: 1, timeoutSeconds: 9}}"
    )
}

#[test(needs(SITE, KUBECTL))]
fn a_rollout_keeps_the_old_pod_until_the_live_new_one_is_ready() -> Result<()> {
    with_node(|node| {
        let ready = probe("readiness", "test $WORD = one -o -e /ready");
        let container = format!("{SERVER}, {}, {ready}", probe("liveness", ":"));
        node.apply(&workload("Deployment", "warm", &container, ""), "created")?;
        node.rolled_out("deploy/warm")?;
        let old = node.pods_of("warm")?;
        node.says("kubectl set env deploy/warm WORD=two", "updated")?;
        node.shows("pods", "^warm-[a-z0-9]+ 0/1 Running")?;
        node.keeps_showing("pods", &format!("^{old} 1/1 Running"))?;
        let new = node.pods_of("warm")?.replace(&old, "");
        node.run(&format!("kubectl exec {new} -- sh -c ': >/ready'"))?;
        node.rolled_out("deploy/warm")?;
        node.delete("deploy/warm")?;
        a_rollout_continues_by_itself_after_a_crash(node)
    })
}

fn a_rollout_continues_by_itself_after_a_crash(node: &Node) -> Result<()> {
    node.apply(&workload("Deployment", "frail", SERVER, "replicas: 2"), "created")?;
    node.rolled_out("deploy/frail")?;
    node.run("mkdir gate")?;
    let gated = json!({
        "volumes": [{"name": "gate", "hostPath": {"path": node.path("gate")}}],
        "containers": [{
            "name": "main",
            "args": ["sh", "-c", "test -e /gate/open && exec sleep 86400"],
            "volumeMounts": [{"name": "gate", "mountPath": "/gate", "readOnly": true}],
        }],
    });
    node.patch("deploy frail", &template_patch(&gated))?;
    node.refuses(
        "kubectl rollout status deploy/frail --timeout 3s",
        "timed out|deadline exceeded",
    )?;
    node.shows("deployments", "^frail 2/2 ")?;
    node.write("gate/open", "")?;
    node.rolled_out("deploy/frail")?;
    node.delete("deploy/frail")
}

#[test(needs(SITE, KUBECTL))]
fn stateful_pods_find_unready_peers_and_their_rollout_stops_at_an_unready_pod() -> Result<()> {
    with_node(|node| {
        let headless =
            "spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: quorum}}";
        let lookup = "busybox nslookup -type=a quorum-1.quorum.default.svc.cluster.local";
        let ready = probe("readiness", &format!("test $WORD = one && exec {lookup}"));
        let fields = "replicas: 2, serviceName: quorum, podManagementPolicy: Parallel";
        let quorum = workload("StatefulSet", "quorum", &format!("{SERVER}, {ready}"), fields);
        node.apply(&(object("v1", "Service", "quorum", headless) + &quorum), "created")?;
        node.rolled_out("sts/quorum")?;
        node.says("kubectl set env sts/quorum WORD=two", "updated")?;
        node.shows("pods", "^quorum-1 0/1 Running")?;
        node.keeps(&running("quorum"), WORDS, "one two")?;
        node.delete("sts/quorum svc/quorum")
    })
}

const PAIR: &str = "spec: {terminationGracePeriodSeconds: 0, containers: [
    {name: main, image: 'app:1', args: [app]},
    {name: app, image: 'app:1', command: [sh, -c, 'until test -e /crash; do sleep 0.2; done']}]}";

#[test(needs(SITE, KUBECTL))]
fn a_crashing_second_container_holds_a_rollout_back() -> Result<()> {
    with_node(|node| {
        node.apply(&workload_of("Deployment", "pair", PAIR, ""), "created")?;
        node.rolled_out("deploy/pair")?;
        let old = node.pods_of("pair")?;
        node.says(&format!("kubectl expose pod {old} --name pair --port 80"), "exposed")?;
        node.shows("endpoints", r"^pair 10\.[0-9.]+:80 ")?;
        node.says("kubectl get endpointslices", r"^pair +IPv4 +80 +10\.")?;
        for command in [json!(["sh", "-c", "exit 1"]), json!(["/missing"])] {
            let crashing = json!({"containers": [{"name": "app", "command": command}]});
            node.patch("deploy pair", &template_patch(&crashing))?;
            node.refuses(
                "kubectl rollout status deploy/pair --timeout 4s",
                "timed out|deadline exceeded",
            )?;
            node.shows("pods", "^pair-[a-z0-9]+ 1/2 CrashLoopBackOff")?;
            node.shows("pods", &format!("^{old} 2/2 Running"))?;
        }
        node.shows("events", "BackOff .*container app")?;
        // The container can end before the command does.
        let _crash =
            node.spawn(&format!("kubectl exec {old} -c app -- sh -c ': >/crash'"), "said")?;
        node.shows("pods", &format!("^{old} 2/2 Running 1"))?;
        // Only the second restart has a delay.
        let _again =
            node.spawn(&format!("kubectl exec {old} -c app -- sh -c ': >/crash'"), "said")?;
        node.shows("pods", &format!("^{old} 1/2 CrashLoopBackOff"))?;
        node.shows("endpoints", "^pair <none>")?;
        node.shows("pods", &format!("^{old} 2/2 Running"))?;
        node.delete("deploy/pair svc/pair")
    })
}
