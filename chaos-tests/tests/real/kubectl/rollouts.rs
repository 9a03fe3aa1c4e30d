//! Changes that are refused or have to wait: immutable fields, pauses, partitions, taints and missing keys.

use anyhow::{Result, ensure};
use serde_json::json;

use super::manifests::{SERVER, WORDS, object, running, template_patch, workload};
use super::node::{Node, with_node};

#[test(needs(SITE, KUBECTL))]
fn a_rollout_waits_for_its_resumption_and_for_a_node() -> Result<()> {
    with_node(|node| {
        let web = workload("Deployment", "web", SERVER, "replicas: 2");
        node.apply(&(web + &workload("DaemonSet", "agent", SERVER, "")), "created")?;
        the_selector_is_immutable(node, "deploy/web")?;
        the_selector_is_immutable(node, "ds/agent")?;
        a_paused_deployment_is_scaled_with_its_old_template(node)?;
        rollouts_wait_for_a_tainted_node_beyond_their_deadline(node)?;
        node.delete("deploy,ds --all")
    })
}

#[test(needs(SITE, KUBECTL, CURL))]
fn a_rollout_stops_at_its_partition_and_waits_for_a_key() -> Result<()> {
    with_node(|node| {
        let db =
            workload("StatefulSet", "db", SERVER, "replicas: 2, podManagementPolicy: Parallel");
        node.apply(&db, "created")?;
        the_selector_is_immutable(node, "sts/db")?;
        let relabel = "kubectl label pod db-0 app=other --overwrite";
        node.refuses(relabel, "change the template with .*statefulset/db")?;
        let remove =
            "curl -sS --unix-socket n0/swarm.sock -X DELETE http://localhost/v1/tasks/db.1";
        node.says(remove, "does not belong to a job")?;
        node.apply(
            &object("v1", "ConfigMap", "fixed", "immutable: true, data: {a: b}"),
            "created",
        )?;
        let change = r#"kubectl patch configmap fixed -p '{"data": {"a": "c"}}'"#;
        node.refuses(change, "data: Forbidden: field is immutable")?;

        node.patch(
            "sts db",
            r#"{"spec": {"updateStrategy": {"rollingUpdate": {"partition": 1}}}}"#,
        )?;
        node.says("kubectl set env sts/db WORD=two", "updated")?;
        let status = "kubectl rollout status sts/db --timeout 60s";
        node.says(status, "partitioned roll out complete: 1 new")?;
        node.keeps(&running("db"), WORDS, "one two")?;
        node.patch(
            "sts db",
            r#"{"spec": {"updateStrategy": {"rollingUpdate": {"partition": 0}}}}"#,
        )?;
        node.has(&running("db"), WORDS, "two two")?;
        a_workload_waits_for_a_key_and_keeps_its_value(node)?;
        node.delete("deploy,sts,configmap,secret --all")
    })
}

#[test(needs(SITE, KUBECTL))]
fn a_stuck_rollout_replaces_and_adds_pods_in_the_old_version() -> Result<()> {
    with_node(|node| {
        node.apply(&workload("Deployment", "web", SERVER, "replicas: 2"), "created")?;
        node.rolled_out("deploy/web")?;
        let old = node.pods_of("web")?;
        let nowhere = template_patch(&json!({"nodeSelector": {"disk": "none"}}));
        node.says(&format!("kubectl patch deploy web -p '{nowhere}'"), "patched")?;
        node.shows("pods", "0/1 Pending")?;

        node.says(&format!("kubectl delete pod {old}"), "deleted")?;
        node.has(&running("web"), WORDS, "one one")?;
        node.says("kubectl scale deploy/web --replicas 3", "scaled")?;
        node.has(&running("web"), WORDS, "one one one")?;

        node.says("kubectl label node one disk=none", "labeled")?;
        node.rolled_out("deploy/web")?;
        node.delete("deploy --all")
    })
}

fn the_selector_is_immutable(node: &Node, workload: &str) -> Result<()> {
    node.rolled_out(workload)?;
    let patch = json!({"spec": {
        "selector": {"matchLabels": {"a": "b"}},
        "template": {"metadata": {"labels": {"a": "b"}}},
    }});
    let change = format!("kubectl patch {workload} -p '{patch}'");
    node.refuses(&change, "is invalid: spec.selector: field is immutable")?;
    node.soon_says(&format!("kubectl get {workload} -o yaml | kubectl replace -f -"), "replaced")
}

fn a_paused_deployment_is_scaled_with_its_old_template(node: &Node) -> Result<()> {
    node.apply(&workload("Deployment", "late", SERVER, "paused: true"), "no pod starts until")?;
    node.says("kubectl rollout pause deploy/web", "paused")?;
    node.says("kubectl set env deploy/web WORD=two", "updated")?;
    node.says("kubectl scale deploy/web --replicas 3", "scaled")?;
    node.keeps(&running("web"), WORDS, "one one one")?;
    ensure!(node.field(&running("late"), WORDS)?.is_empty(), "a paused Deployment has started");
    let reason = r#"jsonpath={.status.conditions[?(@.type=="Progressing")].reason}"#;
    node.says(&format!("kubectl get deploy/web -o '{reason}'"), "^DeploymentPaused$")?;
    node.says_all(
        "kubectl rollout resume deploy/web deploy/late",
        &["web resumed", "late resumed"],
    )?;
    node.rolled_out("deploy/web")?;
    node.has(&running("web"), WORDS, "two two two")?;
    node.has(&running("late"), WORDS, "one")
}

fn rollouts_wait_for_a_tainted_node_beyond_their_deadline(node: &Node) -> Result<()> {
    let status = "kubectl rollout status deploy/web --timeout 60s";
    node.patch("deploy/web", r#"{"spec": {"progressDeadlineSeconds": 5}}"#)?;
    node.says("kubectl taint node one busy:NoSchedule", "tainted")?;
    node.says("kubectl set env deploy/web ds/agent WORD=three", "updated")?;
    node.refuses(status, "exceeded its progress deadline")?;
    node.has(&running("web"), WORDS, "two two two")?;
    node.has(&running("agent"), WORDS, "one")?;
    node.has("daemonsets/agent", "/status/numberMisscheduled", "1")?;
    node.says("kubectl taint node one busy-", "untainted")?;
    node.has(&running("web"), WORDS, "three three three")?;
    node.soon_says(status, "successfully rolled out")?;
    node.has(&running("agent"), WORDS, "three")
}

fn a_workload_waits_for_a_key_and_keeps_its_value(node: &Node) -> Result<()> {
    node.apply(&workload("Deployment", "late", SERVER, ""), "created")?;
    node.says("kubectl create secret generic keys --from-literal other=x", "created")?;
    node.has(&running("late"), WORDS, "one")?;
    let key =
        json!({"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "keys", "key": "word"}}});
    let patch = template_patch(&json!({"containers": [{"name": "main", "env": [key]}]}));
    let change = format!("kubectl patch deploy late -p '{patch}'");
    node.says(&change, "patched")?;
    node.shows("pods", "^late-[a-z0-9]+ 0/1 CreateContainerConfigError")?;
    for patch in [r#"{"stringData": {"word": "secret"}}"#, r#"{"data": {"word": null}}"#] {
        node.patch("secret keys", patch)?;
        node.soon_says("kubectl exec deploy/late -- sh -c 'echo $KEY'", "^secret$")?;
    }
    Ok(())
}
