//! The claims of StatefulSets, and orphaned pods, judged by the files that pods write.

use anyhow::Result;

use super::node::{Node, with_node};
use super::storage::{SIZE, volume, writer};
use super::traffic::object;

const NAMES: &str = "/items/*/metadata/name";
const CLAIMS: &str = "persistentvolumeclaims";
const DELETES: &str =
    "persistentVolumeClaimRetentionPolicy: {whenScaled: Delete, whenDeleted: Delete}";

fn set(spec: &str, claim: &str) -> String {
    let template =
        format!("volumeClaimTemplates: [{{metadata: {{name: data}}, spec: {{{SIZE}, {claim}}}}}]");
    writer("StatefulSet", "db", &format!("{spec}, {template}"), "")
}

#[test(needs(SITE, KUBECTL))]
fn a_stateful_set_deletes_surplus_claims_and_adopts_its_orphans() -> Result<()> {
    with_node(|node| {
        node.web_image()?;
        node.deploy(&set("replicas: 4, podManagementPolicy: Parallel", ""))?;
        node.run("swarm service scale db=3")?;
        node.has("pods", NAMES, "db-0 db-1 db-2")?;
        node.deploy(&set(&format!("replicas: 3, {DELETES}"), ""))?;
        node.keeps(CLAIMS, NAMES, "data-db-0 data-db-1 data-db-2 data-db-3")?;
        node.run("kubectl scale sts db --replicas 2")?;
        node.has(CLAIMS, NAMES, "data-db-0 data-db-1 data-db-3")?;
        let files = || {
            node.says(
                "find n0/volumes -name 'db-?' -printf '%f\\n' | sort | xargs",
                "^db-0 db-1 db-3$",
            )
        };
        files()?;

        let uid = node.field("pods/db-1", "/metadata/uid")?;
        node.delete("sts db --cascade=orphan")?;
        node.has(
            "pods",
            "/items/*/status/phase /items/*/metadata/ownerReferences",
            "Running Running",
        )?;
        node.has("deployments", NAMES, "")?;
        node.delete("pod db-0")?;
        node.keeps("pods", NAMES, "db-1")?;
        node.says("kubectl exec db-1 -c a -- busybox ls /data", "^db-1$")?;
        node.deploy(&set("replicas: 2, podManagementPolicy: Parallel", "").replace("2Gi", "5Gi"))?;
        node.has(
            "pods",
            "/items/*/status/phase /items/*/metadata/ownerReferences/0/name",
            "Running Running db db",
        )?;
        node.has("pods/db-1", "/metadata/uid", &uid)?;

        node.delete("sts db --cascade=orphan")?;
        node.delete("pods --all")?;
        node.has_no_native("service")?;
        files()
    })
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS))]
fn each_pod_of_a_stateful_set_runs_at_its_persistent_volume() -> Result<()> {
    let node = Node::on_three_machines()?;
    node.web_image()?;
    let on = |name: &str, host: &str| {
        let term = format!(
            "{{matchExpressions: [{{key: kubernetes.io/hostname, operator: In, values: [{host}]}}]}}"
        );
        let own = format!(
            "storageClassName: manual, nodeAffinity: {{required: {{nodeSelectorTerms: [{term}]}}}}"
        );
        volume(&node, name, 2).replace("hostPath", &format!("{own}, hostPath"))
    };
    let db = set(&format!("replicas: 2, {DELETES}"), "storageClassName: manual");
    node.deploy(&[on("a", "three"), on("b", "three"), on("c", "two"), db].concat())?;
    node.soon_says("echo [a-d]/*", "^a/db-0 c/db-1$")?;
    let uid = node.field("pods/db-0", "/metadata/uid")?;
    // No further pod may write to the volume of another one.
    node.run("swarm service scale --detach db=4")?;
    node.has(CLAIMS, "/items/*/status/phase", "Bound Bound Bound Pending")?;
    node.soon_says("kubectl describe pod db-3", "waits for a free persistent volume")?;
    node.apply(&on("d", "one"), "created")?;
    node.soon_says("echo [a-d]/*", "^a/db-0 b/db-2 c/db-1 d/db-3$")?;
    node.has("pods/db-0", "/metadata/uid", &uid)?;
    node.run("swarm service update --force db; swarm service rollback db")?;
    node.run("rm c/db-1; kubectl delete pod db-1")?;
    node.soon_says("ls c", "^db-1$")?;
    node.has("pods", "/items/*/spec/nodeName", "three two three one")?;

    let share = "spec: {accessModes: [ReadWriteOnce], capacity: {storage: 2Gi}, storageClassName: manual, \
        nfs: {server: 10.66.0.4, path: /fifth}}";
    node.apply(&object("PersistentVolume", "e", share), "created")?;
    node.run("kubectl create quota four --hard count/persistentvolumeclaims=4")?;
    node.run("kubectl scale sts db --replicas 5")?;
    node.soon_says("kubectl describe sts db", "FailedCreate.*data-db-4.*quota")?;
    node.delete("quota four")?;
    node.soon_says("swarm service ps db --format json", "cannot mount .*/fifth")?;
    node.run("kubectl scale sts db --replicas 1")?;
    node.has(CLAIMS, NAMES, "data-db-0")?;
    node.delete("sts db")?;
    node.has(CLAIMS, NAMES, "")?;
    node.says("echo [a-d]/*", "^a/db-0 b/db-2 c/db-1 d/db-3$")
}
