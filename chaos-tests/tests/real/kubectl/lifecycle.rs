//! An application with each kind of workload, from `kubectl apply` to `kubectl delete`.

use anyhow::Result;

use super::node::{Node, with_node};

const SHOP: &str = include_str!("shop.yaml");

#[test(needs(SITE, KUBECTL, CURL))]
fn an_application_is_applied_shown_changed_and_deleted() -> Result<()> {
    with_node(|node| {
        node.write("shop.yaml", SHOP)?;
        node.says("kubectl apply -f shop.yaml", "deployment.apps/front created")?;
        for workload in ["deploy/front", "sts/db", "ds/agent"] {
            node.rolled_out(workload)?;
        }
        node.wait_for("complete", "job/once")?;
        node.soon_says("curl -sS http://127.0.0.1:30080/", "hello swordfish")?;
        node.says("kubectl apply -f shop.yaml", "deployment.apps/front unchanged")?;
        objects_are_shown(node)?;
        changes_take_effect(node)?;
        wrong_changes_are_refused(node)?;
        deletion_leaves_nothing(node)
    })
}

fn objects_are_shown(node: &Node) -> Result<()> {
    node.says("kubectl get all", "front +2/2 +2 +2")?;
    node.says("kubectl get pods -o wide -l 'app in (db)'", r"db-0 +1/1 +Running +0 .* 10\.")?;
    node.says("kubectl get svc front", "80:30080/TCP")?;
    node.says("kubectl describe svc front", r"Endpoints: +10\..*:8080,10\.")?;
    node.says(
        "kubectl describe deploy front",
        r"2 desired \| 2 updated \| 2 total \| 2 available",
    )?;
    node.says("kubectl describe pod db-0", "Controlled By: +StatefulSet/db")?;
    node.says("kubectl describe sts,ds,job,secret,node,ns", "Name: +once")?;
    node.soon_says("kubectl logs deploy/front -c web", "^hello swordfish$")?;
    node.soon_says("kubectl logs deploy/front -c side --tail 5", "^beside$")?;
    node.says("kubectl logs -f job/once", "^done$")?;
    let stamped = "kubectl logs deploy/front -c side --timestamps --since 1h";
    node.soon_says(stamped, "^20[0-9-]+T[^ ]+ beside$")?;
    node.wait_for("available", "deploy/front")?;
    node.wait_for("ready", "pod -l app=db")?;
    let _watch = node.spawn("kubectl get pods -w", "watched")?;
    node.file_has("watched", "^db-0 +1/1")
}

fn changes_take_effect(node: &Node) -> Result<()> {
    node.says("kubectl label secret keys a=b", "labeled")?;
    node.says("kubectl get secret keys -o 'jsonpath={.data.PASS}'", "^c3dvcmRmaXNo$")?;
    node.says("kubectl scale deploy/front --replicas 3", "scaled")?;
    node.soon_says("swarm service ls", "3/3")?;
    node.run("swarm service scale --detach front=1")?;
    node.has("deployments/front", "/spec/replicas", "1")?;
    let changed = SHOP.replace(r#"hello}, {name: OLD, value: "1"}"#, "bye}");
    node.write("shop.yaml", changed.replace("swordfish, SPARE: x", "goldfish"))?;
    node.refuses("kubectl diff -f shop.yaml", r"^\+ +value: bye")?;
    node.says("kubectl apply -f shop.yaml", "front configured")?;
    // The Secret comes later in the file, so the first new pod may have its old value.
    node.says("kubectl rollout restart deploy/front", "restarted")?;
    node.rolled_out("deploy/front")?;
    node.soon_says("curl -sS http://127.0.0.1:30080/", "bye goldfish")?;
    node.has("deployments/front", "/spec/template/spec/containers/0/env/*/name", "GREETING")?;
    node.soon_says("swarm secret ls --format {{.Name}}", "^keys.PASS$")?;
    node.says("kubectl rollout restart ds/agent", "restarted")?;
    node.says("kubectl rollout undo ds/agent", "rolled back")?;
    node.soon_says("kubectl rollout history ds/agent", "^3 ")?;
    node.says("kubectl exec db-0 -- sh -c 'echo inside'", "^inside$")?;
    node.soon_says("kubectl top pod db-0", "^db-0 +[0-9]+m ")?;
    node.says("kubectl cordon -l kubernetes.io/os=linux", " cordoned")?;
    let drain = "kubectl drain -l kubernetes.io/os=linux --ignore-daemonsets --dry-run=server";
    node.soon_says(drain, r"drained \(server dry run\)")?;
    node.says("kubectl uncordon -l kubernetes.io/os=linux", "uncordoned")
}

fn wrong_changes_are_refused(node: &Node) -> Result<()> {
    let typo = r#"kubectl patch deploy front -p '{"spec":{"replica":1}}'"#;
    node.says_all(typo, &["unknown field .spec.replica.*did you mean replicas", "no change"])?;
    for (patch, why) in [
        (
            r#"{"spec":{"template":{"spec":{"schedulerName":"other"}}}}"#,
            "schedulerName: not supported",
        ),
        (r#"{"metadata":{"resourceVersion":"1"}}"#, "Conflict"),
    ] {
        node.refuses(&format!("kubectl patch deploy front -p '{patch}'"), why)?;
    }
    node.refuses("kubectl create -f shop.yaml", "AlreadyExists")?;
    node.refuses("kubectl get deploy other", "NotFound")
}

fn deletion_leaves_nothing(node: &Node) -> Result<()> {
    node.says("kubectl create namespace shop", "created")?;
    node.says("kubectl -n shop create secret generic db --from-literal a=b", "created")?;
    node.says("kubectl -n shop create configmap db --from-literal a=b", "created")?;
    node.says("kubectl get configmaps -A", "shop +db +1")?;
    node.says("kubectl delete namespace shop --dry-run=server", "server dry run")?;
    node.soon_says("swarm secret ls --format {{.Name}}", "^db.shop.a$")?;
    node.delete("namespace shop")?;
    node.says("kubectl delete -f shop.yaml --timeout 60s", r#"job.batch "once" deleted"#)?;
    node.shows("pods", "^$")?;
    let own = "--field-selector metadata.name!=kubernetes,metadata.name!=kube-root-ca.crt";
    node.soon_says(&format!("kubectl get all,secrets,configmaps -A {own}"), "No resources found")?;
    ["secret", "config", "balancer"].into_iter().try_for_each(|noun| node.has_no_native(noun))
}
