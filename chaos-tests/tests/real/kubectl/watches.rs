//! Watches of derived objects, on other nodes, of tenants and of slow clients; and programs that rely on watches.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use swarm_chaos::real::wait_until;

use super::api::JSON;
use super::node::{Node, with_node};
use crate::support::LONG;

const WEB: &str = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 2,
  selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: {
    terminationGracePeriodSeconds: 1,
    containers: [{name: app, image: 'app:1', command: [/bin/app], env: [{name: WORD, value: hello}]}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 8080}]}}";
const MERGE: &str = "application/merge-patch+json";
const VERSION: &str = "/metadata/resourceVersion";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";

/// Begins a watch on the node with the data directory `dir`. The events are read on demand.
fn watch(
    node: &Node,
    dir: &str,
    path: &str,
    query: &str,
) -> Result<impl Iterator<Item = Value> + use<>> {
    let mut socket = UnixStream::connect(node.path(dir).join("kube.sock"))?;
    socket.set_read_timeout(Some(LONG))?;
    write!(socket, "GET {path}?watch=1&{query} HTTP/1.0\r\n\r\n")?;
    let mut lines = BufReader::new(socket).lines().map_while(Result::ok);
    lines.find(String::is_empty).context("no response")?;
    Ok(lines.map_while(|it| serde_json::from_str(&it).ok()))
}

fn create(node: &Node, path: &str, object: &Value) -> Result<()> {
    let said = node.send("POST", path, JSON, object.to_string().as_bytes())?;
    ensure!(!said.contains("Failure"), "{said}");
    Ok(())
}

#[test(needs(SITE, KUBECTL, CURL))]
fn watches_are_complete_and_separate() -> Result<()> {
    with_node(|node| {
        node.add_worker()?;
        node.run("swarm node update --availability drain two")?;
        derived_objects_have_the_same_history_on_each_node(node)?;
        a_tenant_watches_only_its_own_until_its_grant_ends(node)
    })
}

fn derived_objects_have_the_same_history_on_each_node(node: &Node) -> Result<()> {
    let since = format!("resourceVersion={}", node.field("pods", VERSION)?);
    node.apply(WEB, "created")?;
    node.has("deployments/web", "/status/readyReplicas", "2")?;
    let subject = json!({"kind": "Deployment", "namespace": "default", "name": "web"});
    let event = json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": "own"}, "involvedObject": subject, "reason": "Mine"});
    create(node, "events", &event)?;
    let reasons = node.field("events", "/items/*/reason")?;
    ensure!(reasons.contains("Mine") && reasons.contains("Scheduled"), "{reasons}");
    node.delete("deployment,service web")?;
    node.has("pods", "/items", "[]")?;
    for (path, count, when_ready) in [
        ("/api/v1/pods", 2, r#""ready":true"#),
        ("/apis/apps/v1/deployments", 1, r#""readyReplicas":2"#),
        ("/apis/apps/v1/replicasets", 1, r#""readyReplicas":2"#),
        ("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", 1, r#""ready":true"#),
    ] {
        let history = |dir| {
            let (mut events, mut all) = (watch(node, dir, path, &since)?, Vec::<Value>::new());
            while all.iter().filter(|it| it["type"] == "DELETED").count() < count {
                let next = events.next().with_context(|| format!("{path} on {dir}: {all:?}"))?;
                all.push(next);
            }
            anyhow::Ok(all)
        };
        let version = |it: &Value| it["object"].pointer(VERSION)?.as_str()?.parse::<u64>().ok();
        let events = history("n0")?;
        ensure!(events.is_sorted_by_key(version), "{events:?}");
        ensure!(events.iter().filter(|it| it["type"] == "ADDED").count() == count, "{events:?}");
        ensure!(events.iter().any(|it| it.to_string().contains(when_ready)), "{events:?}");
        ensure!(history("n1")? == events, "the worker has other events of {path}");
    }
    Ok(())
}

fn a_tenant_watches_only_its_own_until_its_grant_ends(node: &Node) -> Result<()> {
    node.run(
        "swarm update --api-listen on; swarm namespace create shop; swarm namespace create bank
         swarm user invite eve; swarm grant add viewer --to user:eve -n shop
         swarm access-token create --for user:eve >token",
    )?;
    let curl = "curl -sSkN --oauth2-bearer $(cat token) https://127.0.0.1:2377/api/v1/configmaps";
    node.soon_says(&curl.replace("configmaps", "pods"), "PodList")?;
    let both = |name: &str| {
        ["bank", "shop"].into_iter().try_for_each(|namespace| {
            let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"a": "tuna"}});
            create(node, &format!("/api/v1/namespaces/{namespace}/configmaps"), &map)
        })
    };
    let since = node.field("pods", VERSION)?;
    both("earlier")?;
    let mut watch = node.spawn(&format!("{curl}'?watch=1&resourceVersion={since}'"), "seen")?;
    node.file_has("seen", "earlier.*shop")?;
    both("later")?;
    node.file_has("seen", "later.*shop")?;
    node.says("grep -cE 'bank|tuna' seen || true", "^0$")?;
    // Watches do not take the places of other requests. On a busy machine, 140 handshakes at once would exceed the
    // time that a connection has for its login.
    let (twenty, mut clients) = (
        format!("{curl}'?watch=1&n=[1-20]' -Z --parallel-immediate --no-progress-meter"),
        Vec::new(),
    );
    for batch in 0..7 {
        clients.push(node.spawn(&twenty, &format!("many{batch}"))?);
        node.soon_says(&format!("grep -o later many{batch} | wc -l"), "^20$")?;
    }
    node.says(curl, "ConfigMapList")?;
    node.run("swarm grant rm $(swarm grant ls -n shop | awk '/user:eve/ {print $1}')")?;
    node.block_on(wait_until("the watch ends", LONG, async || watch.try_wait().ok()?)).map(drop)
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS))]
fn a_slow_watcher_gets_410_and_the_others_miss_nothing() -> Result<()> {
    with_node(|node| {
        let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "a"}});
        let since = format!("resourceVersion={}", node.field("secrets", VERSION)?);
        create(
            node,
            "secrets",
            &json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}}),
        )?;
        create(node, LEASES, &lease)?;
        let (slow, mut quick) =
            (watch(node, "n0", LEASES, "")?, watch(node, "n0", LEASES, "")?.skip(1));
        for round in 1..=200 {
            let patch = json!({"metadata": {"annotations": {"a": "x".repeat(200_000)}}, "spec": {"leaseTransitions": round}});
            node.send("PATCH", &format!("{LEASES}/a"), MERGE, patch.to_string().as_bytes())?;
            ensure!(
                quick.next().is_some_and(|it| it["object"]["spec"]["leaseTransitions"] == round)
            );
        }
        let mut events: Vec<Value> = slow.skip(1).collect();
        ensure!(events.pop().is_some_and(|it| it["object"]["code"] == 410), "no 410");
        ensure!(
            events
                .iter()
                .zip(1..)
                .all(|(it, round)| it["object"]["spec"]["leaseTransitions"] == round)
        );
        let quiet = watch(node, "n0", "/api/v1/namespaces/default/secrets", &since)?.next();
        ensure!(quiet.is_some_and(|it| it["type"] == "ADDED"), "another kind has lost its changes");
        Ok(())
    })
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS))]
fn stern_k9s_and_lightkube_work() -> Result<()> {
    with_node(|node| {
        let _stern = node.spawn("stern --color never web", "stern.log")?;
        node.apply(WEB, "created")?;
        node.soon_says("grep -c '^web-.* app hello' stern.log", "^2$")?;
        node.says("stern --no-follow --timestamps --tail 1 deployment/web", "app 20.* hello")?;
        k9s_shows_and_follows(node)?;
        node.write("client.py", include_str!("lightkube_client.py"))?;
        node.says("python client.py", "^done$")?;
        node.file_has("stern.log", "^- web-")
    })
}

fn k9s_shows_and_follows(node: &Node) -> Result<()> {
    node.run("mkfifo keys; mkdir -p .config/k9s; echo 'k9s: {skipLatestRevCheck: true}' >.config/k9s/config.yaml")?;
    let k9s = "stty cols 200 rows 50; USER=root TERM=xterm exec k9s --splashless --logFile k9s.log -c pods";
    let _k9s = node.spawn(&format!("script -qfc '{k9s}' /dev/null <>keys"), "screen")?;
    for (keys, shown) in [
        ("", "Running"),
        ("l", "hello"),
        (r"\e", ""),
        ("d", "Controlled"),
        (r":deploy\r", "2/2"),
        (r":svc\r", "ClusterIP"),
        (r":nodes\r", "control-plane"),
        (r":events\r", "Scheduled"),
        (r":cm\r", "kube-root"),
    ] {
        node.run(&format!("printf '{keys}' >keys; sleep 1"))?;
        node.soon_says(&format!("grep -ac '{shown}' screen"), "")?;
    }
    node.run("kubectl create configmap newcomer")?;
    node.soon_says("grep -ac newcomer screen", "")?;
    node.says("echo $(grep -a ERR k9s.log)", "^$")
}
