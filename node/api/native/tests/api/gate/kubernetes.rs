//! Kubernetes objects at the gate, and the mapping of roles and bindings.

use serde_json::{Value, json};
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::resource::{ResourceKey, ResourceSpec};

use super::world::{User, token};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop";
const MAPS: &str = "/api/v1/namespaces/shop/configmaps";
const APPLY: &str = "POST /v1/manifests";

pub(super) fn object(version: &str, kind: &str, name: &str, mut rest: Value) -> Value {
    (rest["apiVersion"], rest["kind"], rest["metadata"]) =
        (version.into(), kind.into(), json!({"name": name}));
    rest
}

pub(super) fn config_map(name: &str) -> Value {
    object("v1", "ConfigMap", name, json!({"data": {"key": name}}))
}

pub(super) fn deployment(name: &str) -> Value {
    let container = json!({"name": "c", "image": format!("web:1@sha256:{}", "0".repeat(64))});
    let template =
        json!({"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}});
    let spec = json!({"selector": {"matchLabels": {"app": name}}, "template": template});
    object("apps/v1", "Deployment", name, json!({"spec": spec}))
}

pub(super) fn binding([role_kind, role]: [&str; 2], [kind, name]: [&str; 2]) -> Value {
    let role = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": role_kind, "name": role});
    let rest = json!({"roleRef": role, "subjects": [{"kind": kind, "name": name}]});
    object("rbac.authorization.k8s.io/v1", "RoleBinding", "b", rest)
}

fn file(namespace: &str, object: &Value) -> Value {
    json!({"Namespace": namespace, "Files": [{"Name": "a.json", "Text": object.to_string()}]})
}

#[tokio::test(start_paused = true)]
async fn a_binding_gives_its_role_until_it_is_deleted() {
    let root = User::root();
    let owner = root.user("o", &["owner shop"]).await;
    let rule = json!({"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get", "patch"],
        "resourceNames": ["a", "new"]});
    let role = object("rbac.authorization.k8s.io/v1", "Role", "r", json!({"rules": [rule]}));
    let (bind, subject) = (format!("POST {RBAC}/rolebindings"), ["ServiceAccount", "ci"]);
    owner.refused(&bind, &binding(["ClusterRole", "cluster-admin"], subject), "cannot pass").await;
    owner.ok(&format!("POST {RBAC}/roles"), &role).await;
    owner.ok(&bind, &binding(["Role", "r"], subject)).await;
    owner.ok("POST /v1/credentials", &token(Some("account:shop/ci"), "ci")).await;
    let ci = root.holding("ci");
    for (name, status) in [("a", 200), ("b", 403)] {
        owner.ok(&format!("POST {MAPS}"), &config_map(name)).await;
        assert_eq!(
            ci.send(&format!("PATCH {MAPS}/{name}"), &json!({"data": {"x": "y"}})).await.0,
            status
        );
        let asked =
            json!({"verb": "patch", "resource": "configmaps", "namespace": "shop", "name": name});
        let review = json!({"spec": {"resourceAttributes": asked}});
        let answer =
            ci.ok("POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews", &review).await;
        assert_eq!(answer["status"]["allowed"], status == 200);
    }
    ci.refused(APPLY, &file("shop", &config_map("new")), "may not create").await;
    ci.refused(&format!("PATCH {MAPS}/a"), &json!({"metadata": {"name": "b"}}), "").await;
    owner.delete(&format!("{RBAC}/rolebindings/b")).await;
    ci.refused(&format!("GET {MAPS}/a"), &Value::Null, "403").await;
}

#[tokio::test(start_paused = true)]
async fn a_binding_of_an_earlier_version_has_no_effect_until_it_is_applied_again() {
    let root = User::root();
    let (user, mut stored) =
        (root.user("a", &[]).await, binding(["ClusterRole", "view"], ["User", "a"]));
    stored["metadata"]["namespace"] = json!("shop");
    let (key, body) = (ResourceKey::new("RoleBinding", "shop", "b"), stored.to_string().into());
    let spec = Box::new(ResourceSpec { key, body, ..ResourceSpec::default() });
    root.fake.must(Op::EditAll { edits: vec![Edit::PutResource { id: Default::default(), spec }] });
    user.refused(&format!("GET {MAPS}"), &Value::Null, "403").await;
    root.ok(APPLY, &file("shop", &stored)).await;
    user.get(MAPS).await;
}

#[tokio::test(start_paused = true)]
async fn a_manifest_is_authorized_as_the_objects_that_it_names() {
    let root = User::root();
    let editor = root.user("e", &["editor shop", "viewer blog"]).await;
    let prune = format!("{APPLY}?set=app&prune=true");
    root.ok(&prune, &file("other", &deployment("marker"))).await;
    let plan = editor.ok(&format!("{prune}&dry-run=true"), &file("shop", &deployment("web"))).await;
    assert!(!plan.to_string().contains("marker"), "{plan}");
    editor.ok(&prune, &file("shop", &deployment("web"))).await;
    root.get("/v1/services/marker.other").await;
    editor.refused(APPLY, &file("blog", &deployment("web")), "403").await;
    let mut foreign = config_map("c");
    foreign["metadata"]["namespace"] = json!("blog");
    editor.refused(&format!("POST {MAPS}"), &foreign, "").await;
    editor.refused(&format!("POST {MAPS}"), &deployment("d"), "").await;
    editor
        .ok(APPLY, &file("shop", &object("v1", "Secret", "s", json!({"data": {"k": "eA=="}}))))
        .await;
    let operator = root.user("o", &["operator shop"]).await;
    let web = "PATCH /apis/apps/v1/namespaces/shop/deployments/web";
    operator.ok(&format!("{web}/scale"), &json!({"spec": {"replicas": 2}})).await;
    operator.refused(web, &json!({"spec": {"replicas": 2}}), "403").await;
    operator.refused("GET /api/v1/secrets", &Value::Null, "403").await;
    // Rights in `default` do not extend to the objects that other namespaces show there.
    let mixed = root.user("m", &["editor default", "viewer shop"]).await;
    mixed.get("/v1/services/web.shop").await;
    mixed.refused("DELETE /v1/services/web.shop", &Value::Null, "404").await;
    mixed.refused("POST /v1/apply", &json!({"Removed": ["service/web.shop"]}), "403").await;
}

#[tokio::test(start_paused = true)]
async fn a_prune_warns_of_the_members_that_the_caller_may_not_read() {
    let root = User::root();
    let owner = root.user("o", &["owner shop"]).await;
    let editor = root.user("e", &["editor shop"]).await;
    let stranger = root.user("s", &["editor blog"]).await;
    let (prune, bound) =
        (format!("{APPLY}?set=app&prune=true"), binding(["ClusterRole", "view"], ["User", "e"]));
    let warns = |answer: Value| answer["Warnings"].to_string().contains("not read (RoleBinding)");
    owner.ok(&prune, &file("shop", &bound)).await;

    assert!(warns(editor.ok("POST /v1/apply?set=app&prune=true", &json!({})).await));
    assert!(warns(editor.ok(&prune, &file("shop", &config_map("c"))).await));
    assert!(!warns(stranger.ok(&prune, &file("blog", &config_map("c"))).await));
    owner.get(&format!("{RBAC}/rolebindings/b")).await;
    assert!(!warns(owner.ok(&prune, &file("shop", &config_map("c"))).await));
    assert!(!warns(editor.ok(&prune, &file("shop", &config_map("c"))).await));
}

#[tokio::test(start_paused = true)]
async fn a_rule_reaches_no_other_group_and_no_more_than_its_subresource() {
    let root = User::root();
    root.ok(APPLY, &file("shop", &deployment("web"))).await;
    let rule =
        |group, resource| json!({"Verbs": ["*"], "Groups": [group], "Resources": [resource]});
    root.ok(
        "POST /v1/roles",
        &json!({"Name": "r", "Rules": [rule("", "*"), rule("*", "*/scale")]}),
    )
    .await;
    let (user, web) = (root.user("a", &["r shop"]).await, "namespaces/shop/deployments/web");
    user.refused(&format!("GET /api/apps%2Fv1/{web}"), &Value::Null, "slash").await;
    user.refused(&format!("DELETE /apis/apps/v1/{web}/scale"), &Value::Null, "405").await;
    user.refused(&format!("GET /apis/apps/v1/{web}/scale?watch=1"), &Value::Null, "405").await;
    user.get(&format!("/apis/apps/v1/{web}/scale")).await;
}

#[tokio::test(start_paused = true)]
async fn pruning_spares_the_set_of_the_same_name_in_another_namespace() {
    let (root, prune) = (User::root(), format!("{APPLY}?set=app&prune=true"));
    let role = object("rbac.authorization.k8s.io/v1", "ClusterRole", "r", json!({}));
    let web = "/apis/apps/v1/namespaces/shop/deployments/web";
    root.within("blog").ok(&prune, &file("blog", &role)).await;
    root.within("shop").ok(&prune, &file("shop", &deployment("web"))).await;
    root.ok(&format!("PATCH {web}"), &json!({"spec": {"replicas": 2}})).await;
    root.ok(&prune, &file("default", &deployment("own"))).await;
    root.ok("POST /v1/apply?set=app&prune=true", &json!({})).await;
    root.refused("GET /v1/services/own", &Value::Null, "404").await;
    for path in [web, "/v1/services/web.shop", "/apis/rbac.authorization.k8s.io/v1/clusterroles/r"]
    {
        root.get(path).await;
    }
    root.within("shop").ok(&prune, &file("shop", &config_map("c"))).await;
    root.refused("GET /v1/services/web.shop", &Value::Null, "404").await;
}

#[tokio::test]
async fn aliases_have_one_budget_for_all_files_of_a_request() {
    let text = format!(
        "{{apiVersion: v1, kind: ConfigMap, a: &a {}, b: [{}]}}",
        "x".repeat(20_000),
        "*a,".repeat(1000)
    );
    let files = vec![json!({"Name": "a.yaml", "Text": text}); 6];
    User::root().refused(APPLY, &json!({"Files": files}), "limit of 96 MiB").await;
}

#[tokio::test(start_paused = true)]
async fn a_caller_is_told_exactly_the_kinds_that_it_may_list() {
    let root = super::growth::node("widgets").await;
    root.ok("POST /v1/namespaces", &json!({"Name": "blog"})).await;
    let all = root.get("/api/kinds").await;
    let all = all.as_array().unwrap();
    let count = |kind: &str| all.iter().filter(|it| it["kind"] == kind).count();
    assert_eq!(["Widget", "Event", "HorizontalPodAutoscaler"].map(count), [1; 3]);
    for grant in ["metrics", "viewer", "editor shop", "admin blog"] {
        let user = root.user(&grant.replace(' ', "-"), &[grant]).await;
        for namespace in ["", "blog"] {
            let told = user.get(&format!("/api/kinds?namespace={namespace}")).await;
            for kind in all {
                let [version, plural] =
                    ["apiVersion", "plural"].map(|it| kind[it].as_str().unwrap());
                let api = if version == "v1" { "api" } else { "apis" };
                let is_placed = kind["namespaced"] == true && !namespace.is_empty();
                let place = if is_placed { "/namespaces/blog" } else { "" };
                let line = format!("GET /{api}/{version}{place}/{plural}");
                let (status, text) = user.send(&line, &Value::Null).await;
                let is_told = told.as_array().unwrap().contains(kind);
                assert_eq!(is_told, status == 200, "{grant}: {line}: {text}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_key_of_a_secret_that_a_workload_reads_is_in_use() {
    let (root, mut web) = (User::root(), deployment("web"));
    let user = root.user("e", &["editor shop"]).await.within("shop");
    web["spec"]["template"]["spec"]["containers"][0]["envFrom"] =
        json!([{"secretRef": {"name": "read"}}]);
    let secret = |name| object("v1", "Secret", name, json!({"stringData": {"key": name}}));
    for object in [secret("read"), secret("idle"), web] {
        user.ok(APPLY, &file("shop", &object)).await;
    }
    let secrets = user.get("/v1/secrets").await;
    let id = |name: &str| {
        let mut all = secrets.as_array().unwrap().iter();
        all.find(|it| it["Spec"]["Name"].as_str().unwrap().starts_with(name)).unwrap()["ID"].clone()
    };
    let path = |name| format!("/v1/secrets/{}", id(name).as_str().unwrap());
    user.refused(&format!("DELETE {}", path("read")), &Value::Null, "in use by service web").await;
    let uses = user.get("/v1/summary").await["Services"][0]["Uses"].clone();
    assert!(uses.as_array().unwrap().contains(&id("read")), "{uses}");
    user.delete(&path("idle")).await;
}
