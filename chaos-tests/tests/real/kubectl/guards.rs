//! Changes that would cost data, or get around a namespace's policy.

use anyhow::Result;
use serde_json::json;

use super::manifests::{IDLE, object, pod};
use super::node::with_node;

#[test]
fn an_editor_cannot_change_the_files_of_a_pod_that_violates_the_policy() -> Result<()> {
    with_node(&[], |node| {
        let reader = format!("{IDLE}, envFrom: [{{configMapRef: {{name: script}}}}]");
        let all = [
            object("v1", "Namespace", "shop", ""),
            object("v1", "ConfigMap", "script, namespace: shop", "data: {A: a}"),
            pod("strong, namespace: shop", &reader, "hostPID: true"),
        ];
        node.apply(&all.concat(), "strong created")?;
        node.run(
            "swarm update --api-listen on; swarm user invite eve >code; swarm -n shop grant add editor --to eve
            mkdir home; (unset SWARM_DATA_DIR; export HOME=$PWD/home
            swarm context add eve - <code; swarm --context eve kubeconfig >eve)",
        )?;
        let change = "kubectl --kubeconfig eve -n shop patch configmap script -p";
        node.says(&format!("{change} 'data: {{A: b}}'"), "patched")?;
        node.run("swarm namespace update shop --level baseline")?;
        node.refuses(&format!("{change} 'data: {{A: c}}'"), "change what it mounts")
    })
}

#[test]
fn a_borrowed_mount_cannot_hide_behind_another_one() -> Result<()> {
    with_node(&[], |node| {
        let mounts = "--mount type=tmpfs,target=/a --mount type=bind,source=$PWD/app,target=/b";
        node.run(&format!("swarm service create --pod --name a {mounts} app:1 sleep 86400"))?;
        let spec = node.run("swarm service inspect a --format '{{json .Spec}}'")?;
        let mut spec: serde_json::Value = serde_json::from_str(&spec)?;
        spec["Name"] = "b".into();
        spec["TaskTemplate"]["Runtime"]["Container"]["Pod"] =
            json!({"Lifecycle": {"Borrowed": {"/a": "/b"}}});
        node.write("b.json", json!({"Services": [spec]}).to_string())?;
        node.says("! swarm apply -f b.json 2>&1", "two mounts of container main have the target /a")
    })
}

#[test]
fn an_owner_of_another_cluster_gets_nothing_collected() -> Result<()> {
    with_node(&[], |node| {
        let owned = |name: &str, uid: &str| {
            let owner = format!("{{apiVersion: v1, kind: ConfigMap, name: owner, uid: '{uid}'}}");
            object("v1", "ConfigMap", &format!("{name}, ownerReferences: [{owner}]"), "")
        };
        node.apply(&owned("copied", "6f1c2b1e-0d5a-4c57-9a53-2f0e6d1b7c44"), "created")?;
        node.run("kubectl create configmap owner")?;
        node.apply(&owned("own", &node.field("configmaps/owner", "/metadata/uid")?), "created")?;
        node.delete("configmap owner")?;
        node.has("configmaps?fieldSelector=metadata.name=own", "/items", "[]")?;
        node.says("kubectl get configmaps", "^copied ")
    })
}
