//! Changes that would cost data, or get around a namespace's policy.

use anyhow::Result;
use serde_json::json;
use swarm_model::service::ServiceSpec;

use super::manifests::{IDLE, object, pod, workload};
use super::node::{Node, with_node};

const EVE: &str = "env -u SWARM_DATA_DIR HOME=$PWD/home swarm --context eve";

#[test(needs(SITE, KUBECTL))]
fn an_editor_cannot_change_the_files_of_a_pod_that_violates_the_policy() -> Result<()> {
    with_node(|node| {
        let reader = format!("{IDLE}, envFrom: [{{configMapRef: {{name: script}}}}]");
        let all = [
            object("v1", "Namespace", "shop", ""),
            object("v1", "ConfigMap", "script, namespace: shop", "data: {A: a}"),
            object("v1", "ConfigMap", "other, namespace: shop", ""),
            pod("visited, namespace: shop", &reader.replace("script", "other"), ""),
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
        node.has("/api/v1/namespaces/shop/pods/visited", "/status/phase", "Running")?;
        node.run("kubectl -n shop debug visited --image app:1 --profile netadmin -- sleep 999")?;
        node.run("swarm namespace update shop --level baseline")?;
        let other = format!("{} 'data: {{A: c}}'", change.replace("script", "other"));
        node.refuses(&other, "NET_ADMIN.*change what it mounts")?;
        node.refuses(
            "kubectl --kubeconfig eve -n shop set image pod/visited main=app:2",
            "NET_ADMIN.*change it",
        )?;
        node.refuses(&format!("{change} 'data: {{A: c}}'"), "change what it mounts")
    })
}

#[test(needs(SITE, KUBECTL))]
fn a_borrowed_mount_cannot_hide_behind_another_one() -> Result<()> {
    with_node(|node| {
        let mounts = "--mount type=tmpfs,target=/a --mount type=bind,source=$PWD/app,target=/b";
        node.run(&format!("swarm service create --pod --name a {mounts} app:1 sleep 86400"))?;
        let spec = node.run("swarm service inspect a --format '{{json .Spec}}'")?;
        let mut spec: serde_json::Value = serde_json::from_str(&spec)?;
        spec["Name"] = "b".into();
        spec["TaskTemplate"]["Runtime"]["Container"]["Pod"] =
            json!({"Lifecycle": {"Borrowed": {"/a": "/b"}}});
        let on_replicas = serde_json::from_value::<ServiceSpec>(spec.clone())?.validate();
        anyhow::ensure!(on_replicas.is_ok(), "a log of 0.10.0 may have this spec: {on_replicas:?}");
        node.write("b.json", json!({"Services": [spec]}).to_string())?;
        node.refuses("swarm apply -f b.json", "two mounts of container main have the target /a")
    })
}

#[test(needs(SITE, KUBECTL))]
fn side_doors_to_data_and_rights_are_closed() -> Result<()> {
    with_node(|node| {
        a_copied_owner_deletes_no_data(node)?;
        a_status_sets_no_label_with_an_effect(node)?;
        node.run(
            "swarm update --api-listen on; swarm user invite eve >code; swarm -n default grant add editor --to eve
            mkdir home; env -u SWARM_DATA_DIR HOME=$PWD/home swarm context add eve - <code",
        )?;
        a_controller_counts_with_the_accounts_that_it_reaches(node)?;
        all_accounts_are_those_on_one_side_of_a_border(node)?;
        native_commands_respect_webhooks(node)
    })
}

#[test(needs(SITE, KUBECTL))]
fn manifests_are_admitted_although_the_socket_of_kubernetes_is_missing() -> Result<()> {
    with_node(|node| {
        node.stop()?;
        node.run("rm -f n0/kube.sock; mkdir n0/kube.sock")?;
        node.restart()?;
        let owner = "{apiVersion: v1, kind: Secret, name: a, uid: '0123456789abcdefghjkmnpqr'}";
        let name = format!("copy, ownerReferences: [{owner}]");
        node.write("copy.yaml", object("v1", "PersistentVolumeClaim", &name, "spec: {}"))?;
        node.refuses("swarm apply -f copy.yaml", "its data would be deleted")
    })
}

fn a_copied_owner_deletes_no_data(node: &Node) -> Result<()> {
    let owned = |name: &str, uid: &str| {
        format!(
            "{name}, ownerReferences: [{{apiVersion: v1, kind: Secret, name: a, uid: '{uid}'}}]"
        )
    };
    let exported = owned("exported", "6f1c2b1e-0d5a-4c57-9a53-2f0e6d1b7c44");
    node.apply(&object("v1", "ConfigMap", &exported, ""), "created")?;
    let name = owned("copy", "0123456789abcdefghjkmnpqr");
    node.write("copy.yaml", object("v1", "PersistentVolumeClaim", &name, "spec: {}"))?;
    node.refuses("swarm apply -f copy.yaml", "its data would be deleted")?;
    node.apply(&object("v1", "ConfigMap", &name, ""), "ConfigMap copy will be deleted")?;
    node.has("configmaps?fieldSelector=metadata.name=copy", "/items", "[]")?;
    node.says("kubectl get configmaps", "^exported ")
}

fn a_status_sets_no_label_with_an_effect(node: &Node) -> Result<()> {
    node.apply(&object("v1", "Service", "db", "spec: {ports: [{port: 1}]}"), "created")?;
    let patch = br#"{"metadata": {"labels": {"a": "b", "swarm.set": "other"}}}"#;
    node.send("PATCH", "services/db/status", "application/merge-patch+json", patch)?;
    node.has("services/db", "/metadata/labels", r#"{"a":"b"}"#)
}

fn a_controller_counts_with_the_accounts_that_it_reaches(node: &Node) -> Result<()> {
    let create = format!("{EVE} service create --detach --replicas 0 --account filler --name");
    node.run(&format!(
        "kubectl create clusterrole nodes --verb get --resource nodes; swarm grant add nodes --to eve
        kubectl create clusterrolebinding a --clusterrole nodes --serviceaccount default:filler
        kubectl create rolebinding a --clusterrole edit --serviceaccount default:filler
        {create} a app:1 true
        kubectl create clusterrolebinding b --clusterrole cluster-admin --serviceaccount default:strong"
    ))?;
    node.refuses(
        &format!("{create} b app:1 true"),
        "can change the files of account:default/strong",
    )
}

fn all_accounts_are_those_on_one_side_of_a_border(node: &Node) -> Result<()> {
    let list = format!("{EVE} -n other service ls");
    node.refuses(&list, "may not")?;
    node.run(&format!(
        "kubectl create clusterrolebinding all --clusterrole view --group system:authenticated; {list}
        swarm namespace create shop; swarm user invite tom; swarm -n shop grant add editor --to tom
        kubectl -n shop create rolebinding own --clusterrole edit --group system:serviceaccounts"
    ))?;
    node.says(
        "for who in eve tom system:serviceaccount:{default,shop}:a; do
            for what in 'get pods -n other' 'get secrets -n shop'; do
                kubectl auth can-i $what --as $who --as-group system:authenticated | cut -c1 || true
            done
        done | xargs",
        "^y n n y y n n y$",
    )
}

fn native_commands_respect_webhooks(node: &Node) -> Result<()> {
    let hook = "webhooks: [{name: a.b.example, sideEffects: None, admissionReviewVersions: [v1], \
        clientConfig: {service: {namespace: default, name: db}}, \
        rules: [{operations: [UPDATE, DELETE], apiGroups: [apps], apiVersions: [v1], resources: [deployments]}]}]";
    let hook =
        object("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "policy", hook);
    node.apply(&(workload("Deployment", "web", IDLE, "") + &hook), "see neither native services")?;
    node.run(&format!("{EVE} service scale --detach web=0"))?;
    for change in ["update --detach --env-add A=b", "rm"] {
        node.refuses(&format!("{EVE} service {change} web"), "the webhooks of policy")?;
        node.says(&format!("swarm service {change} web"), "warning: the webhooks of policy")?;
    }
    Ok(())
}

#[test(needs(SITE, KUBECTL))]
fn a_closed_pipe_changes_neither_the_work_nor_the_exit_code() -> Result<()> {
    with_node(|node| {
        node.says(
            "mkfifo pipe; exec 3<>pipe 4>pipe 3<&-
            swarm service create --name a --runtime process -- /bin/sh -c 'echo a; exec sleep 900' >&4
            for words in 'service ls' 'service logs --follow a' 'events --since 1h' 'service rm a b'; do
                swarm $words >&4 2>/dev/null && echo 0 || echo $?
            done | xargs",
            "^0 0 0 3$",
        )?;
        node.has_no_native("service")
    })
}
