//! Which data kubectl deletes with claims and namespaces on two nodes, and which data it keeps.

use anyhow::{Result, ensure};

use super::manifests::{STORAGE, object, pod_spec, workload_of};
use super::node::{Node, with_node};

/// Prints the lines that pods have written to all volumes, sorted, on one line.
const FILES: &str =
    "{ find n?/volumes -name f -exec cat {} + 2>/dev/null || true; } | sort | xargs";
/// A container that appends the name of its pod, without a random suffix, to its volume.
const WRITER: &str = "args: [sh, -c, 'n=$(hostname); echo ${n%%-?????*} >>/d/f; exec sleep 1000'],
    volumeMounts: [{name: data, mountPath: /d}]";
/// Docker's client on each node.
const DOCKERS: [&str; 2] =
    ["docker -H unix://$HOME/n0/docker.sock", "docker -H unix://$HOME/n1/docker.sock"];

/// Adds the second node, and writes the manifests. Their pods take a while to stop.
fn prepare(node: &mut Node) -> Result<()> {
    node.add_worker()?;
    node.run("swarm update --worker-changes allow")?;
    node.run("swarm --data-dir n1 image import app.tar app:1")?;
    let writer = |fields| pod_spec(WRITER, fields).replace("Seconds: 0", "Seconds: 2");
    node.write("claim.yaml", object("v1", "PersistentVolumeClaim", "files", "spec: {}"))?;
    let up = writer("volumes: [{name: data, persistentVolumeClaim: {claimName: files}}]");
    node.write("up.yaml", workload_of("Deployment", "up", &up, ""))?;
    let db =
        format!("replicas: 2, volumeClaimTemplates: [{{metadata: {{name: data}}, {STORAGE}}}]");
    node.write("db.yaml", workload_of("StatefulSet", "db", &writer(""), &db))
}

/// Checks the name and the status of all claims.
fn claims_are(node: &Node, options: &str, expected: &str) -> Result<()> {
    let list = format!("kubectl get pvc --no-headers {options} | awk '{{print $1, $2}}' | xargs");
    node.says(&list, &format!("^{expected}$"))
}

fn db_is_ready(node: &Node, namespace: &str) -> Result<()> {
    let db = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/db");
    node.has(&db, "/status/readyReplicas", "2")
}

/// Waits until no container runs, and then prunes the volumes in every way.
fn prune(node: &Node) -> Result<()> {
    node.has("/api/v1/pods", "/items", "[]")?;
    for docker in DOCKERS {
        node.soon_says(&format!("{docker} ps --quiet"), "^$")?;
    }
    node.run("swarm volume prune --force")?;
    for docker in DOCKERS {
        // Before version 23, the client has no `--all`, and prunes named volumes without it.
        node.run(&format!("{docker} volume prune --all --force || {docker} volume prune --force"))?;
    }
    Ok(())
}

#[test(needs(SITE, KUBECTL, DOCKER))]
fn a_claim_protects_its_volume_and_a_new_claim_is_empty() -> Result<()> {
    with_node(|node| {
        prepare(node)?;
        node.run("kubectl apply -f claim.yaml -f up.yaml")?;
        node.soon_says(FILES, "^up$")?;
        node.says("kubectl delete pvc files --wait=false", "stay until .*Deployment/up")?;
        claims_are(node, "", "files Terminating")?;
        node.run("kubectl label pvc files a=b; kubectl apply --server-side -f claim.yaml")?;
        claims_are(node, "-l a=b", "files Terminating")?;
        node.says("swarm apply -f claim.yaml", "cancelled")?;
        node.delete("deployment up")?;
        prune(node)?;
        for docker in DOCKERS {
            let remove = format!("{docker} volume rm files");
            node.refuses(&remove, "claimed by PersistentVolumeClaim/default/files")?;
        }
        claims_are(node, "", "files Bound")?;
        node.delete("pvc files --dry-run=server")?;
        node.says(FILES, "^up$")?;

        // The workload is first deleted with its claim, and then only scaled down.
        node.run("kubectl apply -f up.yaml")?;
        node.soon_says(FILES, "^up up$")?;
        node.delete("-f claim.yaml -f up.yaml")?;
        node.run("kubectl apply -f claim.yaml -f up.yaml")?;
        node.soon_says(FILES, "^up$")?;
        node.has("deployments/up", "/status/readyReplicas", "1")?;
        node.run("kubectl scale deployment up --replicas 0")?;
        node.delete("pvc files")?;
        node.says(FILES, "^$")?;
        node.run("kubectl apply -f claim.yaml -f up.yaml; kubectl scale deploy up --replicas 1")?;
        node.soon_says(FILES, "^up$")?;
        node.delete("-f up.yaml -f claim.yaml")?;
        node.has_no_native("volume")
    })
}

#[test(needs(SITE, KUBECTL, DOCKER))]
fn the_claims_of_a_stateful_set_are_deleted_one_by_one_and_outlive_it() -> Result<()> {
    with_node(|node| {
        prepare(node)?;
        let both_run =
            || node.soon_says(FILES, "^db-0 db-1$").and_then(|()| db_is_ready(node, "shop"));
        node.run("kubectl apply -n shop -f db.yaml")?;
        both_run()?;
        let table = r"AGE data-db-0 Bound( \S+){4} data-db-1 Bound( \S+){4}$";
        node.says("kubectl get -n shop pvc -l app=db | xargs", table)?;
        let claim = "/api/v1/namespaces/shop/persistentvolumeclaims/data-db-1";
        node.has(claim, "/spec/resources/requests/storage", "1Gi")?;
        node.says("kubectl describe -n shop pvc data-db-1", "Used By: +db-1")?;
        for claim in ["data-db-0", "data-db-1"] {
            let delete = format!("kubectl delete -n shop pvc {claim}");
            node.refuses(&delete, "in use by a pod of StatefulSet/db")?;
        }
        node.run("kubectl scale -n shop statefulset db --replicas 1")?;
        claims_are(node, "-n shop", "data-db-0 Bound data-db-1 Bound")?;
        node.delete("-n shop pvc data-db-1")?;
        node.says(FILES, "^db-0$")?;
        claims_are(node, "-n shop", "data-db-0 Bound")?;
        node.run("kubectl scale -n shop statefulset db --replicas 2")?;
        both_run()?;

        // A pod that waits for the node with its data does not use its claim.
        let home = node.field("/api/v1/namespaces/shop/pods/db-0", "/spec/nodeName")?;
        node.run(&format!("kubectl cordon {home}"))?;
        node.delete("-n shop pod db-0")?;
        node.write(&node.run("find n?/volumes -path '*/0/f'")?, "marked\n")?;
        node.delete("-n shop pvc data-db-0")?;
        node.run(&format!("kubectl uncordon {home}"))?;
        both_run()?;

        node.delete("-n shop statefulset db")?;
        prune(node)?;
        claims_are(node, "-n shop -l app=db", "data-db-0 Bound data-db-1 Bound")?;
        node.delete("-n shop pvc -l app=db")?;
        node.says(FILES, "^$")?;
        node.says("kubectl get -n shop pvc", "No resources found")?;
        node.has_no_native("volume")
    })
}

#[test(needs(SITE, KUBECTL))]
fn deleting_a_namespace_frees_the_data_that_nothing_else_uses() -> Result<()> {
    with_node(|node| {
        prepare(node)?;
        let unused = object("v1", "PersistentVolumeClaim", "kept, namespace: old", STORAGE);
        node.apply(&unused, "created")?;
        node.delete("namespace old")?;
        node.refuses("swarm volume inspect kept.old", "kept.old")?;

        node.run("kubectl create namespace shop")?;
        node.run("kubectl apply -n shop -f db.yaml -f claim.yaml -f up.yaml")?;
        node.soon_says(FILES, "^db-0 db-1 up$")?;
        let backup = "--name backup --replicas 0 --volume files.shop:/d app:1 sleep 1000";
        node.run(&format!("swarm service create --detach {backup}"))?;
        let warning = "Warning: the volume files.shop stays, because service backup uses it";
        node.says("kubectl delete --timeout 60s namespace shop", warning)?;
        node.run("kubectl apply -n shop -f db.yaml")?;
        db_is_ready(node, "shop")?;
        node.soon_says(FILES, "^db-0 db-1 up$")?;
        node.run("swarm service rm backup")?;
        node.delete("namespace shop")?;
        node.soon_says(FILES, "^$")?;
        node.has_no_native("volume")?;
        a_new_claim_never_gets_data_that_are_being_deleted(node)
    })
}

fn a_new_claim_never_gets_data_that_are_being_deleted(node: &Node) -> Result<()> {
    // These pods end only when the test creates the file `f.end` in their volumes.
    let hold =
        "s|Seconds: 2|Seconds: 80|; s|exec sleep 1000|until test -e /d/f.end; do sleep 0.2; done|";
    node.run(&format!("sed -i '{hold}' db.yaml; kubectl apply -n slow -f db.yaml"))?;
    db_is_ready(node, "slow")?;
    node.soon_says(FILES, "^db-0 db-1$")?;
    node.delete("namespace slow --wait=false")?;
    node.refuses("kubectl apply -n slow -f db.yaml", "because it is being terminated")?;
    node.says("kubectl get namespaces", "slow +Terminating")?;
    node.says(FILES, "^db-0 db-1$")?;
    let mut delete = node.spawn("kubectl delete --timeout 60s namespace slow", "said")?;
    node.file_has("said", "deleted")?;
    node.run("for file in $(find n?/volumes -name f); do touch $file.end; done")?;
    ensure!(node.block_on(delete.wait())?.success(), "the namespace stays");
    node.soon_says(FILES, "^$")
}
