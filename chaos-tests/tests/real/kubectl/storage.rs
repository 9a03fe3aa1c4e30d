//! PersistentVolumes, their binding and their reclaim policies, judged by the files that pods write.

use anyhow::Result;

use super::node::Node;
use super::traffic::object;
use crate::kubectl::node::with_node;

pub(super) const SIZE: &str = "accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}";

/// A workload whose pods each create a file with their name in the volume `data`.
pub(super) fn writer(kind: &str, name: &str, spec: &str, volumes: &str) -> String {
    let fields = format!("spec: {{{spec}, selector: {{matchLabels: {{app: {name}}}}},
         template: {{metadata: {{labels: {{app: {name}}}}}, spec: {{volumes: [{volumes}], containers: [{{
           name: a, image: 'web:1', command: [sh, -c, 'touch /data/$HOSTNAME && exec serve a'],
           volumeMounts: [{{name: data, mountPath: /data}}]}}]}}}}}}");
    object(kind, name, &fields)
}

fn claim(name: &str, spec: &str) -> String {
    object("PersistentVolumeClaim", name, &format!("spec: {{{SIZE}, {spec}}}"))
}

fn user(name: &str, replicas: u32) -> String {
    let volume = format!("{{name: data, persistentVolumeClaim: {{claimName: {name}}}}}");
    writer("Deployment", name, &format!("replicas: {replicas}"), &volume)
}

pub(super) fn volume(node: &Node, name: &str, size: u32) -> String {
    let spec = format!(
        "spec: {{accessModes: [ReadWriteOnce], capacity: {{storage: {size}Gi}}, hostPath: {{path: {}}}}}",
        node.path(name).display()
    );
    object("PersistentVolume", name, &spec)
}

pub(super) fn replicas_share_a_claim(node: &Node) -> Result<()> {
    node.deploy(&(claim("shared", "") + &user("shared", 2)))?;
    node.deploy(&user("shared", 3))?;
    node.soon_says("swarm exec shared.3 busybox ls /data | wc -w", "^3$")
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS))]
fn claims_bind_volumes_and_keep_their_data() -> Result<()> {
    with_node(|node| {
        node.web_image()?;
        let fixed = |name| claim(name, "storageClassName: ''");
        node.apply(&(fixed("files") + &user("files", 1)), "needs a free PersistentVolume")?;
        node.says_all(
            "kubectl get pvc,sc",
            &["files +Pending", r"local-path \(default\)", "mirrored +swarm/mirror"],
        )?;
        node.deploy(
            &[volume(node, "large", 9), volume(node, "medium", 3), volume(node, "tiny", 1)]
                .concat(),
        )?;
        node.soon_says("ls medium", "^files-")?;
        node.deploy(&(volume(node, "exact", 2) + &fixed("files")))?;
        node.soon_says("kubectl get pv", "^medium +3Gi +RWO +Retain +Bound +default/files")?;

        let template =
            format!("volumeClaimTemplates: [{{metadata: {{name: data}}, spec: {{{SIZE}}}}}]");
        let ephemeral =
            format!("{{name: data, ephemeral: {{volumeClaimTemplate: {{spec: {{{SIZE}}}}}}}}}");
        let sets = ["db", "own"].map(|it| writer("StatefulSet", it, &template, "")).concat();
        node.deploy(
            &[fixed("data-db-0"), sets, writer("Deployment", "scratch", "replicas: 1", &ephemeral)]
                .concat(),
        )?;
        node.soon_says("ls exact", "^db-0$")?;
        node.says("swarm service scale db=2; swarm exec db.2 busybox ls /data | xargs", "^db-1$")?;
        node.write("late.yaml", fixed("data-db-1"))?;
        node.refuses("kubectl create -f late.yaml", "has a claim of this name")?;

        replicas_share_a_claim(node)?;
        node.says(
            "kubectl get pv pvc-data-own-0.default",
            "2Gi +RWO +Delete +Bound +default/data-own-0 +local-path",
        )?;
        node.patch(
            "pv pvc-shared.default",
            r#"{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}"#,
        )?;
        node.delete("deploy/files deploy/shared pvc/files pvc/shared")?;
        node.soon_says("kubectl get pv | grep -c Released", "^2$")?;
        node.says_all("swarm volume ls; ls medium", &["shared", "^files-"])?;
        node.deploy(&(fixed("another") + &fixed("files")))?;
        node.says_all(
            "kubectl get pvc",
            &["^another +Bound +large +9Gi", "^files +Bound +medium "],
        )?;
        retained_volumes_follow_their_claims(node)
    })
}

fn retained_volumes_follow_their_claims(node: &Node) -> Result<()> {
    let renamed = format!("spec: {{{SIZE}, volumeName: pvc-shared.default}}");
    node.apply(&object("PersistentVolumeClaim", "renamed", &renamed), "only a claim named shared")?;
    let patch = "kubectl patch pv pvc-data-own-0.default -p 'spec: {persistentVolumeReclaimPolicy: Retain}'";
    node.says(patch, "also keeps the files of the other pods")?;
    let volume = "/api/v1/persistentvolumes/pvc-data-own-0.default";
    node.delete("sts own")?;
    node.keeps(volume, "/status/phase", "Bound")?;
    node.delete("pvc data-own-0")?;
    node.has(volume, "/status/phase", "Released")
}
