//! The history of workloads: ReplicaSets, ControllerRevisions, `rollout undo`, and changes by `swarm service`.

use anyhow::Result;

use super::manifests::{SERVER, workload};
use super::node::{Node, with_node};

/// Rolls out a revision whose pod prints `word`.
fn deploy(node: &Node, kind: &str, name: &str, word: &str) -> Result<()> {
    let manifest = workload(kind, name, &SERVER.replace("one", word), "");
    let cause = format!("metadata: {{annotations: {{kubernetes.io/change-cause: says {word}}}, ");
    node.apply(&manifest.replacen("metadata: {", &cause, 1), "created|configured")?;
    node.rolled_out(&format!("{kind}/{name}"))
}

/// Rolls back to a revision whose pod prints `word`.
fn undo(node: &Node, workload: &str, options: &str, word: &str) -> Result<()> {
    node.says(&format!("kubectl rollout undo {workload} {options}"), "rolled back")?;
    node.rolled_out(workload)?;
    node.soon_says(&format!("kubectl logs {workload}"), &format!("^{word}$"))
}

#[test(needs(SITE, KUBECTL))]
fn a_deployment_returns_to_any_of_its_revisions() -> Result<()> {
    with_node(|node| {
        for word in ["one", "two", "three"] {
            deploy(node, "Deployment", "web", word)?;
        }
        let history = "kubectl rollout history deploy/web | xargs";
        node.says(history, "CAUSE 1 says one 2 says two 3 says three$")?;
        node.says("kubectl rollout history deploy/web --revision 2", r"WORD:\s+two")?;
        revisions_are_shown_as_replica_sets(node)?;
        undo(node, "deploy/web", "", "two")?;
        undo(node, "deploy/web", "--to-revision 1", "one")?;
        node.says(history, "CAUSE 3 says three 4 says two 5 says one$")?;
        node.has("pods", "/items/*/status/phase", "Running")?;
        node.says("kubectl rollout undo deploy/web --to-revision 5", "skipped rollback")?;
        let renumbered = "kubectl rollout undo deploy/web --to-revision 1";
        node.refuses(renumbered, "unable to find specified revision")?;
        native_changes_are_shown_and_survive_a_patch(node)?;
        node.soon_says("kubectl describe deploy web", "Normal +RolloutCompleted")?;
        node.delete("deploy --all")?;
        node.soon_says(
            "kubectl get all --field-selector metadata.name!=kubernetes",
            "No resources found",
        )
    })
}

fn revisions_are_shown_as_replica_sets(node: &Node) -> Result<()> {
    node.shows("replicasets", "^web-[0-9a-f]{10} 1 1 1 ")?;
    let newest = r"NewReplicaSet: +web-[0-9a-f]{10} \(1/1 replicas created\)";
    node.says("kubectl describe deploy web", newest)?;
    node.says("kubectl describe rs", "Controlled By: +Deployment/web")?;
    let field = "jsonpath={.items[?(@.spec.replicas==1)].metadata.labels.pod-template-hash}";
    let hash = node.run(&format!("kubectl get rs -o '{field}'"))?;
    let describe = format!("kubectl describe pods -l pod-template-hash={hash}");
    node.says(&describe, &format!("Controlled By: +ReplicaSet/web-{hash}"))?;
    let scale = format!("kubectl scale rs/web-{hash} --replicas 2");
    node.refuses(&scale, "revision of the Deployment web")
}

fn native_changes_are_shown_and_survive_a_patch(node: &Node) -> Result<()> {
    let container = "/spec/template/spec/containers/0";
    let fields = format!("{container}/image {container}/env/0/value");
    node.run("swarm service update web --image app:2 --env-add WORD=native --limit-memory 64MiB")?;
    node.has("deployments/web", &fields, "app:2 native")?;
    node.has("deployments/web", &format!("{container}/resources/limits/memory"), "64Mi")?;
    node.says("kubectl rollout history deploy/web", "^6 +swarm service update")?;
    node.has("pods", "/items/*/spec/containers/0/image", "app:2")?;
    let pod = node.pods_of("web")?;
    node.says("kubectl label deploy web tier=front", "labeled")?;
    node.rolled_out("deploy/web")?;
    node.has("pods", "/items/*/metadata/name", &pod)?;
    node.run("swarm service rollback --detach web")?;
    node.rolled_out("deploy/web")?;
    node.has("deployments/web", &fields, "app:1 one")?;
    deploy(node, "Deployment", "web", "two")?;
    node.soon_says("kubectl logs deploy/web", "^two$")
}

#[test(needs(SITE, KUBECTL))]
fn stateful_sets_and_daemon_sets_return_to_their_last_revision() -> Result<()> {
    with_node(|node| {
        for (kind, name) in [("StatefulSet", "db"), ("DaemonSet", "agent")] {
            deploy(node, kind, name, "one")?;
            deploy(node, kind, name, "two")?;
            let workload = format!("{kind}/{name}");
            undo(node, &workload, "", "one")?;
            let history = format!("kubectl rollout history {workload} | xargs");
            node.says(&history, "CAUSE 2 says two 3 says ")?;
            node.delete(&workload)?;
        }
        node.soon_says(
            "kubectl get all,controllerrevisions --field-selector metadata.name!=kubernetes",
            "No resources found",
        )
    })
}
