//! A name that is used again brings back no right and no history.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use swarm_gate::backend::Replica as _;
use swarm_model::alert::{Alert, AlertEdit, AlertStep};
use swarm_model::command::Op;

use super::kubernetes::{binding, object};
use super::tenants::tenants;
use super::world::{User, service, token};
use crate::idle_containers::IdleContainers;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const SECRETS: &str = "GET /api/v1/namespaces/shop/secrets";

async fn label(root: &User, path: &str) {
    let value = root.fake.view().revision.to_string();
    root.ok(&format!("PATCH {path}"), &json!({"metadata": {"labels": {"a": value}}})).await;
}

#[tokio::test(start_paused = true)]
async fn a_write_of_a_binding_brings_no_revoked_grant_back() {
    let (root, _editor) = tenants().await;
    let [ann, bob, _eve] =
        [root.user("ann", &[]).await, root.user("bob", &[]).await, root.user("eve", &[]).await];
    let (all, mut team) = (
        format!("{RBAC}/namespaces/shop/rolebindings"),
        binding(["ClusterRole", "edit"], ["User", "ann"]),
    );
    team["subjects"] =
        ["ann", "bob", "eve"].iter().map(|it| json!({"kind": "User", "name": it})).collect();
    root.ok(&format!("POST {all}"), &team).await;
    bob.ok(SECRETS, &Value::Null).await;

    let grants = root.get("/v1/grants").await;
    let grant = grants.as_array().unwrap().iter().find(|it| it["Subject"] == "user:bob").unwrap();
    let answer = root
        .ok(&format!("DELETE /v1/grants/{}", grant["ID"].as_str().unwrap()), &Value::Null)
        .await;
    assert!(answer["Warnings"].to_string().contains("RoleBinding b in shop"), "{answer}");
    root.delete("/v1/accounts/user:eve").await;
    let namesake = root.user("eve", &[]).await;
    label(&root, &format!("{all}/b")).await;
    bob.refused(SECRETS, &Value::Null, "403").await;
    namesake.refused(SECRETS, &Value::Null, "403").await;
    ann.ok(SECRETS, &Value::Null).await;
}

#[tokio::test(start_paused = true)]
async fn a_write_of_a_role_brings_no_withdrawn_rule_back() {
    let (root, _editor) = tenants().await;
    let all = format!("{RBAC}/namespaces/shop/roles");
    let rules =
        json!({"rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["list"]}]});
    for name in ["narrowed", "removed"] {
        let role = object("rbac.authorization.k8s.io/v1", "Role", name, rules.clone());
        root.ok(&format!("POST {all}"), &role).await;
    }
    let user = root.user("ann", &["narrowed shop"]).await;
    user.ok(SECRETS, &Value::Null).await;
    let rule = json!({"Verbs": ["list"], "Groups": [""], "Resources": ["pods"]});
    root.ok("POST /v1/roles", &json!({"Name": "narrowed", "Namespace": "shop", "Rules": [rule]}))
        .await;
    label(&root, &format!("{all}/narrowed")).await;
    user.refused(SECRETS, &Value::Null, "403").await;
    root.delete("/v1/roles/removed?namespace=shop").await;
    root.refused(&format!("GET {all}/removed"), &Value::Null, "404").await;
}

#[tokio::test(start_paused = true)]
async fn a_new_tenant_inherits_no_event_sink_policy_or_binding() {
    let (root, former) = tenants().await;
    former.ok("POST /v1/configs/create", &json!({"Name": "former", "Data": "eA=="})).await;
    let sink = |name: &str, namespace: &str| {
        let selector = json!({"Namespaces": [namespace]});
        json!({"Name": name, "Format": "syslog", "URL": "udp://192.0.2.1:514", "Selector": selector})
    };
    root.ok("POST /v1/log-sinks/create", &sink("team", "shop")).await;
    let policy = json!({"Target": "/srv/team", "Password": "x"});
    root.ok("POST /v1/volumes/*shop/backup/policy", &policy).await;
    let mut wide = binding(["ClusterRole", "view"], ["ServiceAccount", "ci"]);
    (wide["kind"], wide["subjects"][0]["namespace"]) = ("ClusterRoleBinding".into(), "shop".into());
    root.ok(&format!("POST {RBAC}/clusterrolebindings"), &wide).await;

    let removal = root.ok("DELETE /v1/namespaces/shop?force=true", &Value::Null).await;
    for named in ["log sink team", "backup policy", "ClusterRoleBinding b"] {
        assert!(removal["Warnings"].to_string().contains(named), "{removal}");
    }
    assert_eq!(root.ok("DELETE /v1/namespaces/shop", &Value::Null).await["Warnings"], json!([]));
    root.ok("POST /v1/log-sinks/create", &sink("early", "shop")).await;
    let creation = root.ok("POST /v1/namespaces", &json!({"Name": "shop"})).await;
    assert!(creation["Warnings"].to_string().contains("log sink early"), "{creation}");
    assert_eq!(
        root.get("/v1/log-sinks/team").await["Selector"]["Namespaces"],
        json!(["shop.removed"])
    );
    assert_eq!(root.get("/v1/volumes/*shop/backup/policy").await["Target"], Value::Null);
    root.ok("POST /v1/credentials", &token(Some("account:shop/ci"), "ci")).await;
    label(&root, &format!("{RBAC}/clusterrolebindings/b")).await;
    root.holding("ci").refused("GET /api/v1/namespaces/blog/pods", &Value::Null, "403").await;

    let heir = root.user("heir", &["editor shop"]).await;
    heir.ok("POST /v1/configs/create", &json!({"Name": "present", "Data": "eA=="})).await;
    for (user, sees_former) in [(heir, false), (root.within("shop"), true)] {
        let (_, events) = user.send("GET /v1/events?since=0", &Value::Null).await;
        assert!(events.contains("present") && events.contains("former") == sees_former, "{events}");
    }
}

#[tokio::test(start_paused = true)]
async fn dockers_events_show_no_container_of_a_former_tenant() {
    let (root, former) = tenants().await;
    root.fake.containers.set(Arc::new(IdleContainers)).unwrap();
    // The cluster records the creation, and only this node the stop.
    let stop = async |user: &User, name: &str| {
        let request =
            json!({"Name": name, "TaskTemplate": service(name, &json!({}))["TaskTemplate"]});
        user.ok("POST /v1/containers/create", &request).await;
        let id = root.fake.service(name);
        root.fake.must(Op::StartRun { id });
        user.ok(&format!("POST /containers/{name}/stop"), &Value::Null).await;
        id
    };
    let id = stop(&former, "former").await;
    root.fake.must(Op::RemoveService { id });
    root.fake.forget(id);
    root.delete("/v1/namespaces/shop?force=true").await;
    root.ok("POST /v1/namespaces", &json!({"Name": "shop"})).await;
    let heir = root.user("heir", &["editor shop"]).await;
    stop(&heir, "present").await;
    for (user, sees_former) in [(heir, false), (root.within("shop"), true)] {
        let (_, events) = user.send("GET /events?since=1", &Value::Null).await;
        for action in ["\"create\"", "\"stop\""] {
            let has = |name| events.lines().any(|it| it.contains(name) && it.contains(action));
            assert_eq!([has("present"), has("former")], [true, sees_former], "{action}: {events}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_tenants_channel_gets_no_alert_of_the_former_one() {
    let (root, _editor) = tenants().await;
    let (shop, at) = ("shop".parse().unwrap(), root.fake.now());
    let problem = swarm_alerts::federation::fleet_empty(&shop, "former");
    let (ended_at, told_at, first_rule) = (None, None, None);
    let alert = Alert { problem, since: at, changed_at: Some(at), ended_at, told_at, first_rule };
    let step = AlertStep { changed: vec![alert.clone()], ..AlertStep::default() };
    root.fake.must(Op::Alerts(AlertEdit::Step(step).into()));
    root.delete("/v1/namespaces/shop?force=true").await;
    root.ok("POST /v1/namespaces", &json!({"Name": "shop"})).await;
    let hook = json!({"Name": "hook", "Kind": "webhook", "URL": "https://shop.example"});
    root.within("shop").ok("POST /v1/alerts/channels", &hook).await;
    let channel = root.fake.view().alerts.channels[0].clone();
    let later = Alert { since: at.after(Duration::from_secs(1)), ..alert.clone() };
    assert!(!channel.gets(&alert) && channel.gets(&later));
}

#[tokio::test(start_paused = true)]
async fn a_taken_port_confirms_no_guess_of_the_other_name() {
    let (root, editor) = tenants().await;
    for name in ["shop", "blog"] {
        let spec = json!({"Name": name, "Allow": ["port=8000"]});
        root.ok(&format!("POST /v1/namespaces/{name}/update"), &spec).await;
    }
    let published = |name| {
        let mut spec = service(name, &json!({}));
        spec["TaskTemplate"]["Ports"] =
            json!([{"TargetPort": 80, "PublishedPort": 8000, "PublishMode": "ingress"}]);
        spec
    };
    let create = "POST /v1/services/create";
    root.within("blog").ok(create, &published("guess")).await;
    editor.ok(create, &service("guess", &json!({}))).await;
    editor.refused(create, &published("web"), "in use in another namespace").await;
}
