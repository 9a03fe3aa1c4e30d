//! Upgrades two nodes of version 0.10.0. They have stored settings that they ignore, and that would delete, evict
//! or grant today.

use anyhow::Result;
use swarm_testing::needs::RELEASED_0_10;

use super::manifests::{IDLE, object, pod, workload};
use super::node::Node;
use super::storage::{SIZE, volume};

const NAMES: &str = "/items/*/metadata/name";
const CLAIMS: &str = "persistentvolumeclaims";
const MAY_VIEW: &str = "kubectl auth can-i get pods --as system:serviceaccount:default:a || true";

fn manifest(node: &Node) -> String {
    let set = |name: &str, spec: &str| {
        let claims = format!(
            "volumeClaimTemplates: [{{metadata: {{name: data}}, spec: {{{SIZE}}}}}], {spec}"
        );
        workload(
            "StatefulSet",
            name,
            &format!("{IDLE}, volumeMounts: [{{name: data, mountPath: /d}}]"),
            &claims,
        )
    };
    let copy = "copy, ownerReferences: \
        [{apiVersion: v1, kind: Secret, name: a, uid: 6f1c2b1e-0d5a-4c57-9a53-2f0e6d1b7c44}]";
    let binding = "roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}, \
        subjects: [{kind: Group, name: 'system:authenticated'}]";
    let brief = "nodeSelector: {kubernetes.io/hostname: two}, \
        tolerations: [{key: ill, operator: Exists, effect: NoExecute, tolerationSeconds: 1}]";
    let scaler = "spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 1, \
        behavior: {scaleUp: {selectPolicy: Disabled}}}";
    [
        volume(node, "disk", 2),
        object(
            "v1",
            "PersistentVolumeClaim",
            "data-bound-0",
            &format!("spec: {{{SIZE}, volumeName: disk}}"),
        ),
        object("v1", "PersistentVolumeClaim", copy, &format!("spec: {{{SIZE}}}")),
        set("bound", ""),
        set("db", "replicas: 3, persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}"),
        object("rbac.authorization.k8s.io/v1", "ClusterRoleBinding", "all", binding),
        pod("brief", IDLE, brief),
        workload("Deployment", "web", IDLE, ""),
        object("autoscaling/v2", "HorizontalPodAutoscaler", "web", scaler),
    ]
    .concat()
}

#[test(needs(SITE, KUBECTL, RELEASED_0_10))]
fn an_upgrade_from_0_10_restarts_deletes_and_grants_nothing() -> Result<()> {
    let released = RELEASED_0_10.path().display().to_string();
    let mut node = Node::of_program(Some(released))?;
    node.add_worker()?;
    node.run("umask 077; swarm kubeconfig >.kube/config; kubectl taint node two ill:NoExecute")?;
    node.apply(&manifest(&node), "web created")?;
    node.has("pods", "/items/*/status/phase", &["Running"; 6].join(" "))?;
    let runs = "/items/*/metadata/uid /items/*/status/containerStatuses/0/restartCount";
    let before = node.field("pods", runs)?;
    for (number, count) in [(0, "^1$"), (1, "^0$")] {
        node.upgrade(number)?;
        node.soon_says("kubectl get nodes -o wide | grep -cF 0.10.0 || true", count)?;
        node.run(&format!("kubectl label -f applied.yaml step{number}=a"))?;
        node.says("swarm apply -f applied.yaml", "whenScaled: has no effect")?;
        node.keeps("pods", runs, &before)?;
        node.says(MAY_VIEW, "^no")?;
    }
    node.run("kubectl scale sts db --replicas 2")?;
    node.has("pods?labelSelector=app=db", NAMES, "db-0 db-1")?;
    node.keeps(CLAIMS, NAMES, "copy data-bound-0 data-db-0 data-db-1 data-db-2")?;

    for policy in ["Retain", "Delete"] {
        node.patch(
            "sts db",
            &format!("spec: {{persistentVolumeClaimRetentionPolicy: {{whenScaled: {policy}}}}}"),
        )?;
    }
    for subjects in ["[]", r#"[{kind: Group, name: "system:authenticated"}]"#] {
        node.patch("clusterrolebinding all", &format!("subjects: {subjects}"))?;
    }
    node.says(MAY_VIEW, "^yes")?;
    node.run("kubectl scale sts db --replicas 1")?;
    node.has(CLAIMS, NAMES, "copy data-bound-0 data-db-0 data-db-2")
}
