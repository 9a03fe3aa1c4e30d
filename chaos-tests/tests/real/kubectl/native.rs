//! How kubectl shows the services and objects that `swarm` has created.

use anyhow::Result;

use super::manifests::object;
use super::node::{Node, with_node};

#[test(needs(SITE, KUBECTL))]
fn native_services_are_shown_and_scaled_but_not_changed() -> Result<()> {
    with_node(|node| {
        for words in [
            "plain --env WORD=first --limit-memory 32MiB app:1 sh -c 'echo $WORD; exec sleep 999'",
            "everywhere --mode global app:1 sleep 86400",
            "once --mode replicated-job app:1 sh -c 'echo once'",
            "nightly --mode replicated-job --schedule '0 0 29 2 *' app:1 sh -c 'echo nightly'",
        ] {
            node.run(&format!("swarm service create -d --stop-grace-period 0s --name {words}"))?;
        }
        services_are_shown_as_workloads(node)?;
        node.says("kubectl scale deploy/plain --replicas 3", "scaled")?;
        node.rolled_out("deploy/plain")?;
        node.soon_says("swarm service ls", "plain .* 3/3")?;
        node.soon_says("kubectl scale deploy/plain --current-replicas 3 --replicas 0", "scaled")?;
        node.soon_says("swarm service ls", "plain .* 0/0")?;
        node.run("swarm service update -d plain --replicas 1 --env-add WORD=second")?;
        let history = "kubectl rollout history deploy/plain | xargs";
        node.says(history, "CAUSE [0-9]+ <none> [0-9]+ <none>$")?;
        node.soon_says(
            "kubectl describe deploy plain",
            r"NewReplicaSet: +plain-[0-9a-f]{10} \(1/1",
        )?;
        node.refuses("kubectl set image deploy/plain plain=app:2", "swarm service update plain")?;
        node.refuses("kubectl rollout undo deploy/plain", "swarm service rollback plain")?;
        node.refuses("kubectl delete ds everywhere", "swarm service rm everywhere")?;
        node.run("swarm service rm plain everywhere once nightly")?;
        an_object_from_swarm_apply_equals_its_file(node)?;
        node.soon_says(
            "kubectl get all,controllerrevisions --field-selector metadata.name!=kubernetes",
            "No resources found",
        )
    })
}

fn services_are_shown_as_workloads(node: &Node) -> Result<()> {
    node.shows("deployments", "^plain 1/1")?;
    node.shows("daemonsets", "^everywhere 1/1")?;
    node.shows("jobs", "^once Complete 1/1")?;
    node.shows("cronjobs", "^nightly 0 0 29 2")?;
    let rows = ["deployment.apps/plain +1/1 ", "daemonset.apps/everywhere +1/1 "];
    node.says_all("kubectl get all", &rows)?;
    let fields = ["image", "env/0/value", "resources/limits/memory"];
    let fields = fields.map(|it| format!("/spec/template/spec/containers/0/{it}"));
    node.has("deployments/plain", &fields.join(" "), "app:1 first 32Mi")?;
    node.soon_says("kubectl logs deploy/plain", "^first$")?;
    node.says("kubectl logs job/once", "^once$")?;
    node.says("kubectl describe ds,job,cronjob", "Name: +nightly")
}

fn an_object_from_swarm_apply_equals_its_file(node: &Node) -> Result<()> {
    node.write("plain.yaml", object("v1", "ConfigMap", "plain", ""))?;
    node.run("swarm apply -f plain.yaml; kubectl diff -f plain.yaml")?;
    node.delete("-f plain.yaml")
}
