//! Viewers and operators see no values through any route, and the placeholder is never stored.

use serde_json::{Value, json};
use swarm_gate::backend::Replica as _;
use swarm_model::slot::Slot;

use super::kubernetes::{binding, config_map, deployment};
use super::matrix::{about, kubernetes_routes};
use super::world::{User, service, token};
use crate::fake::node_id;

/// A value, and its base64.
const MARKERS: [&str; 2] = ["sesame", "c2VzYW1l"];
const CORE: &str = "/api/v1/namespaces/shop";
const WORKLOADS: &str = "/apis/apps/v1/namespaces/shop/deployments";

fn has_marker(text: &impl ToString) -> bool {
    let text = text.to_string();
    MARKERS.iter().any(|it| text.contains(it))
}

fn as_applied(mut object: Value) -> Value {
    object["metadata"]["annotations"] =
        json!({"kubectl.kubernetes.io/last-applied-configuration": object.to_string()});
    object
}

/// Root in `shop`, which has native objects called `it`, and Kubernetes objects called `k`, with histories.
async fn planted() -> User {
    let root = User::root().within("shop");
    let mut map = config_map("k");
    (map["data"], map["binaryData"]) = (json!({"key": MARKERS[0]}), json!({"raw": MARKERS[1]}));
    root.ok(&format!("POST {CORE}/configmaps"), &as_applied(map)).await;
    for (value, line) in
        [("sesame1", format!("POST {WORKLOADS}")), ("sesame2", format!("PUT {WORKLOADS}/k"))]
    {
        let filled = json!([{"Name": "it", "Data": MARKERS[1]}]);
        let services = [service("it", &json!({"Env": {"A": value}}))];
        root.ok(
            "POST /v1/apply",
            &json!({"Configs": filled, "Secrets": filled, "Services": services}),
        )
        .await;
        let mut workload = deployment("k");
        let pod = &mut workload["spec"]["template"]["spec"];
        let container = |name: &str| {
            json!({
                "name": name, "image": pod["containers"][0]["image"], "args": ["--word=$(A)", "$(key)"],
                "env": [{"name": "A", "value": value}], "envFrom": [{"configMapRef": {"name": "k"}}],
                "volumeMounts": [{"name": "v", "mountPath": "/v"}],
            })
        };
        *pod = json!({
            "containers": [container("a"), container("b")], "initContainers": [container("c")],
            "volumes": [{"name": "v", "configMap": {"name": "k"}}],
        });
        root.ok(&line, &as_applied(workload)).await;
    }
    let share = json!({"type": "cifs", "device": "//nas/x", "o": "username=a,password=sesame"});
    root.ok("POST /volumes/create", &json!({"Name": "it", "DriverOpts": share})).await;
    let options = json!({"DriverConfig": {"Options": share}});
    let mount =
        json!({"Type": "volume", "Source": "nas", "Target": "/n", "VolumeOptions": options});
    let container = json!({"Image": format!("web:1@sha256:{}", "0".repeat(64)), "Mounts": [mount]});
    let template = json!({"ContainerSpec": container});
    root.ok("POST /services/create", &json!({"Name": "nas", "TaskTemplate": template})).await;
    for (number, name) in [(1, "it"), (2, "k.shop")] {
        root.fake.start_task(number, name, Slot::Replica(1), node_id(1));
    }
    root
}

#[tokio::test(start_paused = true)]
async fn no_route_shows_a_value_to_a_viewer_or_an_operator() {
    let root = planted().await;
    let declared = swarm_native::needs().into_iter().chain(swarm_docker::needs());
    let mut routes: Vec<_> = declared.map(|(method, path, _)| format!("{method} {path}")).collect();
    routes.extend(kubernetes_routes(&root).await);
    routes.retain(|it| it.starts_with("GET "));
    routes.extend(["GET /v1/events?since=1", "GET /events?since=1"].map(str::to_owned));
    routes.push(format!("DELETE {CORE}/pods/*?dryRun=All"));
    let pods = root.get(&format!("{CORE}/pods")).await;
    let names = ["it", "k", "k.shop", pods["items"][1]["metadata"]["name"].as_str().unwrap()];
    let mut lines: Vec<_> =
        routes.iter().flat_map(|it| names.map(|name| about(it, name))).collect();
    lines.dedup();
    let viewer = root.user("v", &["viewer", "editor blog"]).await;
    let tables = viewer.within("*").with("accept", "application/json;as=Table;v=v1;g=meta.k8s.io");
    let readers = [viewer.within("shop"), tables, root.user("o", &["operator shop"]).await];
    let (editor, mut shown) = (root.user("e", &["viewer", "editor shop"]).await.within("shop"), 0);
    for line in &lines {
        shown += usize::from(has_marker(&editor.send(line, &Value::Null).await.1));
        for reader in &readers {
            let (_, text) = reader.send(line, &Value::Null).await;
            assert!(!has_marker(&text), "{line}: {text}");
        }
    }
    assert!(shown >= 30, "only {shown} routes show an editor the values");
    let revisions = "/apis/apps/v1/namespaces/shop/replicasets";
    let name = |list: Value| list["items"][1]["metadata"]["name"].as_str().unwrap().to_owned();
    assert_eq!(name(viewer.get(revisions).await), name(root.get(revisions).await));
}

#[tokio::test(start_paused = true)]
async fn an_operator_steers_services_and_their_values_stay() {
    let root = planted().await;
    let operator = root.user("o", &["operator shop"]).await;
    let back = json!({"Changes": [{"RollbackService": {"Service": "it"}}]});
    let plan = operator.ok("POST /v1/plan", &back).await;
    assert!(!has_marker(&plan));
    assert_eq!(plan["Services"], root.ok("POST /v1/plan", &back).await["Services"]);
    let of_pods = json!({"Changes": [{"RollbackService": {"Service": "k.shop"}}]});
    assert!(!has_marker(&operator.ok("POST /v1/plan", &of_pods).await));
    let paths =
        ["it", "k.shop", "nas"].map(|it| [format!("/v1/services/{it}"), format!("/services/{it}")]);
    for path in paths.as_flattened() {
        for field in ["/Mode/Replicated/Replicas", "/TaskTemplate/ForceUpdate"] {
            let mut read = operator.get(path).await;
            let number = read["Spec"].pointer_mut(field).unwrap();
            *number = (number.as_u64().unwrap() + 1).into();
            let version =
                read["Version"]["Index"].as_u64().or(read["Meta"]["Version"].as_u64()).unwrap();
            operator.ok(&format!("POST {path}/update?version={version}"), &read["Spec"]).await;
        }
    }
    let scale =
        operator.ok(&format!("PATCH {WORKLOADS}/k/scale"), &json!({"spec": {"replicas": 7}})).await;
    assert!(!has_marker(&scale));
    operator.ok("POST /v1/services/it/rollback", &Value::Null).await;
    let all = root.get("/v1/services").await;
    assert!(has_marker(&all) && !all.to_string().contains("(hidden)"), "{all}");
}

#[tokio::test(start_paused = true)]
async fn what_a_viewer_has_read_cannot_be_stored() {
    let root = planted().await;
    let viewer = root.user("v", &["viewer shop"]).await;
    let (before, refusal) = (root.fake.view().revision, "give the real value");
    for kind in ["services", "configs", "volumes"] {
        let mut spec = viewer.get(&format!("/v1/{kind}/it")).await["Spec"].take();
        spec["Name"] = "copy".into();
        root.refused(&format!("POST /v1/{kind}/create"), &spec, refusal).await;
    }
    let renamed = service("it", &json!({"Env": {"B": "(hidden)"}}));
    root.refused("POST /v1/services/it/update", &renamed, refusal).await;
    for path in [format!("{WORKLOADS}/k"), format!("{CORE}/configmaps/k")] {
        root.refused(&format!("PUT {path}"), &viewer.get(&path).await, refusal).await;
    }
    assert_eq!(root.fake.view().revision, before);
}

#[tokio::test(start_paused = true)]
async fn the_roles_of_charts_show_values_and_a_viewer_cannot_make_such_a_role() {
    let root = planted().await;
    let role = |name: &str, verb: &str, resource: &str| json!({"Name": name, "Namespace": "shop", "Rules": [{"Verbs": [verb], "Groups": [if verb == "*" { "*" } else { "" }], "Resources": [resource]}]});
    root.ok("POST /v1/roles", &role("maps", "get", "configmaps")).await;
    let (reader, map) =
        (root.user("r", &["maps shop", "viewer"]).await, format!("{CORE}/configmaps/k"));
    assert!(has_marker(&reader.get(&map).await) && !has_marker(&reader.get(WORKLOADS).await));
    let view = binding(["ClusterRole", "view"], ["ServiceAccount", "app"]);
    root.ok("POST /apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings", &view).await;
    root.ok("POST /v1/credentials", &token(Some("account:shop/app"), "app")).await;
    assert!(has_marker(&root.holding("app").get(&map).await));
    root.ok("POST /v1/roles", &role("author", "*", "roles")).await;
    let author = root.user("a", &["author shop", "viewer shop"]).await;
    author.ok("POST /v1/roles", &role("own", "get", "events")).await;
    author.refused("POST /v1/roles", &role("own", "get", "configmaps"), "cannot pass").await;
}
