//! What the provisioner of a storage class sees, and when it may delete a volume. The test plays its part.

use anyhow::Result;

use super::manifests::{IDLE, object, pod_spec, workload_of};
use super::node::{Node, with_node};

const CLAIM: &str = "persistentvolumeclaims/files";

/// Makes the volume `name` for the claim with this uid.
fn provision(node: &Node, name: &str, uid: &str) -> Result<()> {
    let spec = format!(
        "spec: {{storageClassName: nas, accessModes: [ReadWriteOnce], capacity: {{storage: 1Gi}},
         persistentVolumeReclaimPolicy: Delete, hostPath: {{path: {}}},
         claimRef: {{namespace: default, name: files, uid: '{uid}'}}}}",
        node.path(name).display()
    );
    let name = format!("{name}, annotations: {{pv.kubernetes.io/provisioned-by: example.com/nas}}");
    node.apply(&object("v1", "PersistentVolume", &name, &spec), "created")
}

#[test(needs(SITE, KUBECTL))]
fn a_provisioner_is_asked_for_a_volume_and_gets_it_back_after_its_last_pod() -> Result<()> {
    with_node(|node| {
        let name = "nas, annotations: {storageclass.kubernetes.io/is-default-class: 'true'}";
        node.run("kubectl get storageclass local-path")?;
        let class =
            object("storage.k8s.io/v1", "StorageClass", name, "provisioner: example.com/nas");
        node.apply(&class, "created")?;
        provision(node, "copied", "d9607e19-f88f-41e6-a518-42010a800195")?;
        node.has("/api/v1/persistentvolumes/copied", "/status/phase", "Failed")?;
        node.delete("pv copied")?;

        let spec = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}";
        node.write("claim.yaml", object("v1", "PersistentVolumeClaim", "files", spec))?;
        let asked = "/spec/storageClassName /metadata/annotations/volume.kubernetes.io~1storage-provisioner \
                     /status/phase";
        for _ in 0..2 {
            node.run("swarm apply -f claim.yaml")?;
            node.has(CLAIM, asked, "nas example.com/nas Pending")?;
        }
        let mount = format!("{IDLE}, volumeMounts: [{{name: data, mountPath: /data}}]");
        let pod =
            pod_spec(&mount, "volumes: [{name: data, persistentVolumeClaim: {claimName: files}}]");
        node.apply(&workload_of("Deployment", "user", &pod, ""), "created")?;
        provision(node, "first", &node.field(CLAIM, "/metadata/uid")?)?;
        node.rolled_out("deployment/user")?;
        node.has("/api/v1/persistentvolumes/first", "/status/phase", "Bound")?;

        node.write("user.yaml", workload_of("Deployment", "user", &pod, ""))?;
        node.run("swarm apply --delete -f user.yaml -f claim.yaml")?;
        node.has("/api/v1/persistentvolumes/first", "/status/phase", "Failed")?;
        node.run("swarm apply -f claim.yaml -f user.yaml")?;
        node.has(CLAIM, "/spec/volumeName", "first")?;

        node.says("kubectl delete pvc files --wait=false 2>&1", "deletes the volume first")?;
        node.keeps("/api/v1/persistentvolumes/first", "/status/phase", "Bound")?;
        node.run("kubectl scale deployment user --replicas 0")?;
        node.has("/api/v1/persistentvolumes/first", "/status/phase", "Released")?;
        node.run("kubectl apply -f claim.yaml")?;
        node.has(CLAIM, asked, "nas example.com/nas Pending")?;
        provision(node, "second", &node.field(CLAIM, "/metadata/uid")?)?;
        node.has(CLAIM, "/spec/volumeName", "second")
    })
}
