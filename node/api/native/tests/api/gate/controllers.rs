//! A user cannot make a controller do what the user may not do.

use serde_json::{Value, json};

use super::kubernetes::{config_map, deployment, object};
use super::tenants::tenants;
use super::world::User;

const SHOP: &str = "/api/v1/namespaces/shop";

/// A patch that gives an object a new ConfigMap as its owner.
async fn owned(root: &User) -> Value {
    let map = root.ok(&format!("POST {SHOP}/configmaps"), &config_map("owner")).await;
    let uid = &map["metadata"]["uid"];
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid});
    json!({"metadata": {"ownerReferences": [owner]}})
}

/// A user who may do everything but delete with some resources of the cluster.
async fn writer(root: &User, resources: &[&str]) -> User {
    let rule = json!({"Verbs": ["get", "create", "update", "patch"], "Groups": ["*"], "Resources": resources});
    root.ok("POST /v1/roles", &json!({"Name": "writer", "Rules": [rule]})).await;
    root.user("writer", &["writer"]).await
}

#[tokio::test(start_paused = true)]
async fn only_an_administrator_leaves_settings_to_the_garbage_collector() {
    let (root, _editor) = tenants().await;
    let (lead, patch) = (root.user("lead", &["admin shop"]).await, owned(&root).await);
    for (kind, spec) in [
        ("ResourceQuota", json!({"hard": {"limits.memory": "1Gi"}})),
        ("LimitRange", json!({"limits": [{"type": "Container", "default": {"cpu": "1"}}]})),
    ] {
        let all = format!("{SHOP}/{}s", kind.to_lowercase());
        let (why, first) = ("changes the settings", object("v1", kind, "a", json!({"spec": spec})));
        root.ok(&format!("POST {all}"), &first).await;
        lead.refused(&format!("PATCH {all}/a"), &patch, why).await;
        let foreground = json!({"propagationPolicy": "Foreground"});
        lead.refused(&format!("DELETE {all}/a"), &foreground, why).await;

        // A twin changes no setting while the first object exists.
        let mut twin = object("v1", kind, "b", json!({"spec": spec}));
        twin["metadata"]["ownerReferences"] = patch["metadata"]["ownerReferences"].clone();
        lead.refused(&format!("POST {all}"), &twin, why).await;
        twin["spec"] = if kind == "LimitRange" { json!({"limits": []}) } else { json!({}) };
        lead.ok(&format!("POST {all}"), &twin).await;
        lead.refused(&format!("PATCH {all}/b"), &json!({"spec": spec}), why).await;
        root.ok(&format!("PATCH {all}/a"), &patch).await;
    }
}

/// The kind of fault of CVE-2025-5187.
#[tokio::test(start_paused = true)]
async fn an_owner_for_an_existing_object_needs_the_right_to_delete_it() {
    let (root, editor) = tenants().await;
    let (user, patch) = (writer(&root, &["configmaps", "namespaces"]).await, owned(&root).await);
    let (maps, mut new) = (format!("{SHOP}/configmaps"), config_map("new"));
    root.ok(&format!("POST {maps}"), &config_map("old")).await;
    user.refused(&format!("PATCH {maps}/old"), &patch, "may not delete configmaps").await;
    editor.ok(&format!("PATCH {maps}/old"), &patch).await;
    user.ok(&format!("PATCH {maps}/old"), &json!({"data": {"a": "b"}})).await;
    user.ok(&format!("PATCH {maps}/old"), &json!({"metadata": {"ownerReferences": null}})).await;
    new["metadata"]["ownerReferences"] = patch["metadata"]["ownerReferences"].clone();
    user.ok(&format!("POST {maps}"), &new).await;

    root.ok("POST /api/v1/namespaces/implied/configmaps", &config_map("kept")).await;
    let mut namespace = object("v1", "Namespace", "implied", json!({}));
    namespace["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "v1", "kind": "Namespace", "name": "shop", "uid": "shop"}]);
    user.refused("POST /api/v1/namespaces", &namespace, "may not delete namespaces").await;
}

#[tokio::test(start_paused = true)]
async fn a_time_to_live_and_an_autoscaler_need_the_rights_for_their_effects() {
    let (root, editor) = tenants().await;
    let user = writer(&root, &["jobs", "horizontalpodautoscalers"]).await;
    let (jobs, mut template) =
        ("/apis/batch/v1/namespaces/shop/jobs", deployment("job")["spec"]["template"].clone());
    template["spec"]["restartPolicy"] = "Never".into();
    let job = object("batch/v1", "Job", "job", json!({"spec": {"template": template}}));
    editor.ok(&format!("POST {jobs}"), &job).await;
    let ttl = json!({"spec": {"ttlSecondsAfterFinished": 0}});
    user.refused(&format!("PATCH {jobs}/job"), &ttl, "may not delete jobs").await;
    editor.ok(&format!("PATCH {jobs}/job"), &ttl).await;

    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    let spec = json!({"spec": {"scaleTargetRef": target, "maxReplicas": 3}});
    let autoscaler = object("autoscaling/v2", "HorizontalPodAutoscaler", "web", spec);
    let create = "POST /apis/autoscaling/v2/namespaces/shop/horizontalpodautoscalers";
    for version in [json!("apps/v1"), json!("other/v1"), json!(null)] {
        let mut autoscaler = autoscaler.clone();
        autoscaler["spec"]["scaleTargetRef"]["apiVersion"] = version;
        user.refused(create, &autoscaler, "may not update deployments/scale").await;
    }
    editor.ok(create, &autoscaler).await;
}

#[tokio::test(start_paused = true)]
async fn a_retention_policy_needs_the_right_to_delete_claims() {
    let (root, editor) = tenants().await;
    let user = writer(&root, &["statefulsets"]).await;
    let (sets, why) =
        ("/apis/apps/v1/namespaces/shop/statefulsets", "may not delete persistentvolumeclaims");
    for (name, when) in [("a", "whenDeleted"), ("b", "whenScaled")] {
        let mut set = deployment(name);
        set["kind"] = "StatefulSet".into();
        let policy = json!({"persistentVolumeClaimRetentionPolicy": {when: "Delete"}});
        let (patch, one) = (json!({"spec": policy}), format!("PATCH {sets}/{name}"));
        user.ok(&format!("POST {sets}"), &set).await;
        user.refused(&one, &patch, why).await;
        editor.ok(&one, &patch).await;
        user.ok(&one, &json!({"spec": {"replicas": 2}})).await;

        set["metadata"]["name"] = "new".into();
        set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({when: "Delete"});
        user.refused(&format!("POST {sets}"), &set, why).await;
    }
}
