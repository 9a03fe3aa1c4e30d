//! What the users of a tenant do without an administrator, and what their refusals advise.

use serde_json::{Value, json};
use swarm_gate::backend::Replica as _;
use swarm_model::alert::AlertChannel;

use super::kubernetes::object;
use super::tenants::tenants;
use super::world::service;

const QUOTAS: &str = "/api/v1/namespaces/shop/resourcequotas";

#[tokio::test(start_paused = true)]
async fn no_refusal_advises_a_way_out_of_the_tenant() {
    let (_root, editor) = tenants().await;
    for (namespace, line) in [
        ("shop", "GET /v1/system/df"),
        ("shop", "GET /api/v1/persistentvolumes"),
        ("shop", "POST /v1/namespaces"),
        ("default", "POST /v1/services/create"),
        ("blog", "GET /v1/secrets"),
    ] {
        let (status, text) = editor.within(namespace).send(line, &Value::Null).await;
        assert!(status == 403 && text.contains("outside of the tenant shop"), "{line}: {text}");
    }
    editor.refused("GET /v1/audit", &Value::Null, "grant add owner --to user:dev -n shop`").await;
    for (path, read_only, is_advised) in [
        ("/srv/shop", false, true),
        ("/etc/localtime", true, true),
        ("/etc/localtime", false, false),
        ("/etc", true, false),
        ("/var/lib", true, false),
    ] {
        let mount =
            json!({"Target": "/x", "Source": {"Bind": {"Path": path, "ReadOnly": read_only}}});
        let spec = service("web", &json!({"Mounts": [mount]}));
        let (status, text) = editor.send("POST /v1/services/create", &spec).await;
        assert_eq!((status, text.contains("--allow")), (403, is_advised), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn helm_finds_the_classes_and_its_namespace() {
    let (_root, editor) = tenants().await;
    let classes = editor.get("/apis/storage.k8s.io/v1/storageclasses").await;
    assert_eq!(classes["items"][0]["metadata"]["name"], "local-path");
    let namespace = |name: &str, label: &str| {
        let mut all = object("v1", "Namespace", name, json!({"spec": {}, "status": {}}));
        all["metadata"]["labels"] = json!({label: name});
        all
    };
    let applying = editor.with("content-type", "application/apply-patch+yaml");
    let apply = |name| format!("PATCH /api/v1/namespaces/{name}?fieldManager=helm");
    editor.refused("POST /api/v1/namespaces", &namespace("shop", "name"), "AlreadyExists").await;
    applying.ok(&apply("shop"), &namespace("shop", "name")).await;
    applying.refused(&apply("shop"), &namespace("shop", "team"), "403").await;
    for name in ["blog", "absent"] {
        editor.refused("POST /api/v1/namespaces", &namespace(name, "name"), "403").await;
        applying.refused(&apply(name), &namespace(name, "name"), "403").await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_settings_of_a_tenant_are_shown_as_a_quota() {
    let (root, editor) = tenants().await;
    assert_eq!(editor.get(QUOTAS).await["items"], json!([]));
    for (name, tasks) in [("blog", 9), ("shop", 2), ("shop", 3)] {
        let spec = json!({"Name": name, "Quota": {"Tasks": tasks, "StorageBytes": 8 << 20}});
        root.ok(&format!("POST /v1/namespaces/{name}/update"), &spec).await;
    }
    editor.ok("POST /v1/services/create", &service("web", &json!({}))).await;
    let status =
        json!({"hard": {"pods": "3", "swarm/storage-per-node": "8Mi"}, "used": {"pods": "1"}});
    for path in [QUOTAS, "/api/v1/resourcequotas"] {
        let items = editor.get(path).await["items"].take();
        assert_eq!((&items[0]["status"], &items[1]), (&status, &Value::Null), "{items}");
    }
    let own = format!("{QUOTAS}/swarm-tenant");
    assert_eq!(editor.get(&own).await["status"], status);
    root.refused(&format!("DELETE {own}"), &Value::Null, "swarm namespace update").await;
    root.refused(&format!("PATCH {own}"), &json!({"spec": {"hard": {"pods": "9"}}}), "derived")
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_load_balancer_names_its_closed_port() {
    let (root, editor) = tenants().await;
    root.ok("POST /v1/namespaces/shop/update", &json!({"Name": "shop", "Allow": ["port=8000"]}))
        .await;
    let spec = json!({"spec": {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]}});
    let all = "/api/v1/namespaces/shop/services";
    let answer = editor.open(&format!("POST {all}"), &object("v1", "Service", "web", spec)).await;
    assert!(format!("{:?}", answer.headers()).contains("port 80 stays closed"), "{answer:?}");
    let shown = editor.get(&format!("{all}/web")).await;
    assert_eq!(
        shown["status"]["loadBalancer"]["ingress"][0]["ports"][0]["error"],
        "swarm/OnlyNodePort"
    );
}

#[tokio::test(start_paused = true)]
async fn users_neither_flush_nor_flood_a_target() {
    let (root, editor) = tenants().await;
    let displacing =
        [("last", "hours=1,last=3"), ("hourly", "hours=1,hourly=24"), ("daily", "daily=7")];
    for (name, keep) in displacing.into_iter().chain([("own", "hours=24,daily=7")]) {
        editor.ok("POST /v1/volumes/create", &json!({"Name": name})).await;
        let policy = json!({"Target": "/srv/backups", "Password": "x", "Keep": keep});
        root.within("shop").ok(&format!("POST /v1/volumes/{name}/backup/policy"), &policy).await;
    }
    for (name, _) in displacing {
        let start = format!("POST /v1/volumes/{name}/backup/points");
        editor.refused(&start, &json!({}), "would displace").await;
    }
    let start = "POST /v1/volumes/own/backup/points";
    for _ in 0..6 {
        editor.refused(start, &json!({}), "no node has data").await;
    }
    editor.restarted().refused(start, &json!({}), "at most 6 backups").await;
    root.fake.set_clock(root.fake.now().as_millis() + 24 * 3_600_000);
    editor.refused(start, &json!({}), "no node has data").await;
}

#[tokio::test(start_paused = true)]
async fn an_owner_manages_the_channels_of_its_tenant_alone() {
    const ALL: &str = "/v1/alerts/channels";
    let (root, editor) = tenants().await;
    let owner = root.user("lead", &["owner shop"]).await;
    let hook = |name: &str, host: &str| {
        let url = format!("https://{host}.example");
        json!({"Name": name, "Kind": "webhook", "URL": url})
    };
    let (add, remove) = (&format!("POST {ALL}"), &format!("DELETE {ALL}/hook"));
    let users = [(&root, "cluster"), (&owner, "shop"), (&root.within("blog"), "blog")];
    for (user, host) in users {
        user.ok(add, &hook("hook", host)).await;
    }
    for (user, host) in users {
        let all = user.get(ALL).await;
        assert_eq!((&all[0]["Host"], &all[1]), (&json!(format!("{host}.example")), &Value::Null));
    }
    editor.refused(add, &hook("a", "a"), "grant add owner --to user:dev -n shop").await;
    for namespace in ["blog", "default", "*"] {
        owner.within(namespace).refused(remove, &Value::Null, "403").await;
    }
    let rule = json!({"Verbs": ["*"], "Groups": ["swarm"], "Resources": ["alerts", "alertchannels/tenant"]});
    root.ok("POST /v1/roles", &json!({"Name": "pager", "Rules": [rule]})).await;
    root.user("pager", &["pager shop"]).await.refused(add, &hook("a", "a"), "pods/log").await;

    for url in ["http://10.1.2.3:8080/a", "http://[fd00::1]/a", "http://127.0.0.1/a"] {
        let inside = json!({"Name": "a", "Kind": "webhook", "URL": url});
        owner.refused(add, &inside, "a private address").await;
    }
    owner.refused(add, &hook("a", &"a".repeat(20_000)), "at most 16 KiB").await;
    for name in ["a", "b", "c"] {
        owner.ok(add, &hook(name, "shop")).await;
    }
    owner.refused(add, &hook("d", "shop"), "the tenant has 4 channels").await;
    owner.ok(remove, &Value::Null).await;
    root.ok(remove, &Value::Null).await;
    root.delete("/v1/namespaces/shop").await;
    let left = Vec::from_iter(root.fake.view().alerts.channels.iter().map(AlertChannel::title));
    assert_eq!(left, ["blog/hook"]);
}

#[tokio::test]
async fn a_change_of_all_alerts_is_refused_if_it_seems_to_be_for_one_tenant() {
    let (root, _) = tenants().await;
    for (line, body) in [
        ("POST /v1/alerts/silences", json!({"Rule": "service-down", "DurationMs": 60_000})),
        ("POST /v1/alerts/rules/service-down", json!({"Enabled": false})),
    ] {
        root.within("shop").refused(line, &body, "would apply to all namespaces").await;
        root.ok(line, &body).await;
    }
}
