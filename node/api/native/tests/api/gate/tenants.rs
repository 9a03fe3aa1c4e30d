//! What a tenant learns of another one, and the limits that every tenant has.

use std::time::Duration;

use serde_json::{Value, json};
use swarm_access::Caller;
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_model::id::SealingKeyId;
use tokio::time::Instant;

use super::kubernetes::{config_map, deployment};
use super::world::{User, service};
use crate::fake::node_id;

/// Root, and an editor of the tenant `shop`. The tenant `blog` has the object `private` of each kind.
pub(super) async fn tenants() -> (User, User) {
    let root = User::root();
    for name in ["shop", "blog"] {
        root.ok("POST /v1/namespaces", &json!({"Name": name})).await;
    }
    let filled = json!([{"Name": "private", "Data": "eA=="}]);
    let all = json!({"Volumes": [{"Name": "private"}], "Configs": filled, "Secrets": filled, "Services": [service("private", &json!({}))]});
    root.within("blog").ok("POST /v1/apply", &all).await;
    root.fake.must(Op::SetSealingKey { id: SealingKeyId::from_raw(1), holders: vec![node_id(1)] });
    let editor = root.user("dev", &["editor shop"]).await;
    (root, editor)
}

#[tokio::test]
async fn tenant_chooses_no_target_for_backups_and_restores_no_other_volume() {
    let (root, editor) = tenants().await;
    editor.ok("POST /v1/volumes/create", &json!({"Name": "own"})).await;
    let other = root.within("blog").get("/v1/volumes/private").await["ID"].clone();
    for (route, body, expected) in [
        ("backup/policy", json!({"Target": "/srv/backups", "Password": "x"}), 403),
        ("backup/points", json!({"Init": true}), 403),
        ("backup/points", json!({}), 409),
        ("snapshots", json!({"With": [other]}), 404),
        ("restore", json!({"With": [other]}), 404),
    ] {
        let (status, text) = editor.send(&format!("POST /v1/volumes/own/{route}"), &body).await;
        assert_eq!(status, expected, "{route}: {text}");
    }
}

#[tokio::test]
async fn ids_guesses_and_suggestions_reveal_nothing() {
    let (root, editor) = tenants().await;
    let blog = root.within("blog");
    let id = async |plural: &str| blog.get(&format!("/v1/{plural}/private")).await["ID"].clone();
    let volume = json!({"Volume": {"VolumeID": id("volumes").await, "Name": "private"}});
    let programs = [
        json!({"Secrets": [{"SecretID": id("secrets").await, "Name": "private", "Target": "x"}]}),
        json!({"Configs": [{"ConfigID": id("configs").await, "Name": "private", "Target": "x"}]}),
        json!({"Mounts": [{"Target": "/x", "Source": volume}]}),
    ];
    for (at, program) in programs.iter().enumerate() {
        let spec = service(&format!("s{at}"), program);
        blog.ok("POST /v1/services/create", &spec).await;
        let (status, text) = editor.send("POST /v1/services/create", &spec).await;
        if status < 400 {
            // The name wins over the id, and declares the tenant's own volume.
            assert_ne!(
                editor.get("/v1/volumes/private").await["ID"],
                id("volumes").await,
                "{text}"
            );
        }
        assert!(status >= 400 || at == 2, "{text}");
    }
    let viewer = root.user("reader", &["viewer blog", "editor shop"]).await.within("blog");
    for user in [&editor, &viewer] {
        let mut answers = Vec::new();
        for guess in ["eA==", "eQ=="] {
            let secrets = json!({"Secrets": [{"Name": "private", "Data": guess}]});
            let (status, text) = user.send("POST /v1/apply?dry-run=true", &secrets).await;
            answers.push((status, text.contains("unchanged")));
        }
        assert_eq!(answers[0], answers[1]);
    }
    assert!(!editor.send("GET /v1/services/privatt", &Value::Null).await.1.contains("private"));
}

#[tokio::test]
async fn a_workload_that_waits_gets_no_rights_from_the_user_who_releases_it() {
    let (root, editor) = tenants().await;
    let mut workload = deployment("web");
    let container = &mut workload["spec"]["template"]["spec"]["containers"][0];
    container["securityContext"] = json!({"privileged": true});
    container["volumeMounts"] = json!([{"name": "v", "mountPath": "/v"}]);
    workload["spec"]["template"]["spec"]["volumes"] =
        json!([{"name": "v", "persistentVolumeClaim": {"claimName": "later"}}]);
    editor.ok("POST /apis/apps/v1/namespaces/shop/deployments", &workload).await;
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "later"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    root.refused("POST /api/v1/namespaces/shop/persistentvolumeclaims", &claim, "Privileged").await;
    assert_eq!(editor.get("/v1/services").await, json!([]));
}

#[tokio::test(start_paused = true)]
async fn state_writes_and_streams_are_limited() {
    let (root, editor) = tenants().await;
    let config =
        |at: usize, size: usize| json!({"Name": format!("c{at}"), "Data": "eHh4".repeat(size)});
    let started = Instant::now();
    for at in 0..300 {
        editor.ok("POST /v1/configs/create", &config(at, 1)).await;
    }
    assert!(started.elapsed() >= Duration::from_millis(900));
    for at in 300..316 {
        editor.ok("POST /v1/configs/create", &config(at, 333_000)).await;
    }
    editor.refused("POST /v1/configs/create", &config(316, 333_000), "exceeded quota").await;
    let mut streams = Vec::new();
    let watch = "GET /api/v1/namespaces/shop/pods?watch=true";
    for _ in 0..384 {
        streams.push(editor.open(watch, &Value::Null).await);
    }
    editor.refused(watch, &Value::Null, "429").await;
    for _ in 0..128 {
        streams.push(editor.open("GET /v1/events", &Value::Null).await);
    }
    editor.refused("GET /v1/services", &Value::Null, "429").await;
    root.user("other", &["editor blog"]).await.get("/v1/services").await;
}

#[tokio::test]
async fn a_limit_range_sets_default_limits_and_names_the_services_that_get_them() {
    let (root, _editor) = tenants().await;
    let text = "{apiVersion: v1, kind: LimitRange, metadata: {name: r}, spec: {limits: [{default: {memory: 64Mi}}]}}";
    let answer = root
        .within("blog")
        .ok("POST /v1/manifests", &json!({"Files": [{"Name": "r", "Text": text}]}))
        .await;
    assert!(answer["Warnings"].to_string().contains("new tasks of private"), "{answer}");
    assert_eq!(root.get("/v1/namespaces/blog").await["Used"]["MemoryBytes"], 64 << 20);
}

#[tokio::test(start_paused = true)]
async fn only_a_caller_who_may_write_gets_the_state_of_a_translation() {
    let (root, editor) = tenants().await;
    root.ok("POST /api/v1/namespaces/blog/configmaps", &config_map("hidden")).await;
    let viewer = root.user("v", &["viewer shop"]).await;
    for user in [&viewer, &root.user("n", &[]).await, &root.being(Caller::Anonymous)] {
        let pass = user.native.backend();
        assert!(pass.admit_translation().is_err());
        for view in [pass.definitions(), pass.access_sources()] {
            assert!(view.services.is_empty() && view.objects.is_empty());
            assert!(view.resources.of_kind("ConfigMap", None).next().is_none());
        }
        let hidden = root.fake.view().services.keys().copied().next().unwrap();
        assert!(pass.networks_of(hidden).is_empty());
    }
    assert!(!editor.native.backend().admit_translation().unwrap().view().services.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_first_request_of_a_tenant_can_be_for_a_token_of_its_default_account() {
    let (root, _) = tenants().await;
    let request = "POST /api/v1/namespaces/shop/serviceaccounts/default/token";
    let (status, text) = root.send(request, &json!({"spec": {}})).await;
    assert_eq!(status, 503, "only the signing fails, because this backend has no key: {text}");
    assert!(root.within("shop").get("/v1/accounts").await.to_string().contains("shop/default"));
}
