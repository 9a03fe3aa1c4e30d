//! Ten times the input costs at most 15 times as much. Each route of the three APIs gets bodies that are wide, long
//! or deep at each place of a sample, and the allocator counts the work of all threads. The cost of the smallest
//! body is subtracted, since it would hide the growth.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt as _;
use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};
use swarm_distribution::NodeImages;
use swarm_fleet::{Site, SiteAdmission, store};
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_testing::meter::Team;
use tokio::time::timeout;

use super::kubernetes::{config_map, deployment};
use super::matrix::{about, kubernetes_routes};
use super::world::{User, service};
use crate::idle_containers::IdleContainers;

const JSON: &str = "application/json";
const PATCHES: [&str; 4] = [
    "application/strategic-merge-patch+json",
    "application/apply-patch+yaml",
    "application/merge-patch+json",
    "application/json-patch+json",
];

/// Runs a test on a runtime whose threads are counted together.
pub(super) fn counted(test: impl AsyncFnOnce(&'static Team)) {
    let team: &Team = Box::leak(Box::default());
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().start_paused(true).on_thread_start(|| team.join());
    team.join();
    builder.build().unwrap().block_on(test(team));
}

#[derive(Debug, Clone, Copy)]
enum Shape {
    /// A list or map has many entries.
    Wide,
    Long,
    /// An unknown field has many levels.
    Deep,
    /// A schema has many levels of properties.
    Nested,
    /// Many values are below a long name.
    Named,
}

/// The entries and levels of a body.
type Size = (usize, usize);

/// The places of a sample that can grow: the lists, maps and strings with a `#` in their first entry.
fn places(value: &Value, pointer: &str, found: &mut Vec<(String, Shape)>) {
    let has_mark = |it: &Value| it.as_str().is_some_and(|it| it.contains('#'));
    let below: Vec<(String, &Value)> = match value {
        Value::Array(items) => items.iter().take(1).map(|it| ("0".to_owned(), it)).collect(),
        Value::Object(fields) if fields.contains_key("title") => {
            return found.push((pointer.to_owned(), Shape::Nested));
        }
        Value::Object(fields) => fields.iter().map(|(name, it)| (name.clone(), it)).collect(),
        _ => return found.extend((value == "long").then(|| (pointer.to_owned(), Shape::Long))),
    };
    for (name, part) in below {
        let is_marked =
            has_mark(part) || part.as_object().is_some_and(|it| it.values().any(has_mark));
        if name.contains('#') || value.is_array() && is_marked {
            found.push((pointer.to_owned(), Shape::Wide));
        }
        places(part, &format!("{pointer}/{}", name.replace('/', "~1")), found);
    }
}

/// A copy of an entry, which has `number` in place of the `#`.
fn numbered(entry: &Value, number: usize) -> Value {
    let text = entry.to_string().replace("\"#\"", "#");
    text.replace('#', &(10_000 + number).to_string()).parse().unwrap()
}

/// The sample, grown at one place.
fn grown(sample: &Value, (pointer, shape): &(String, Shape), (size, levels): Size) -> Value {
    let mut whole = sample.clone();
    let place = whole.pointer_mut(pointer).unwrap();
    match (shape, &*place) {
        (Shape::Wide, Value::Array(items)) => {
            *place = (0..size).map(|it| numbered(&items[0], it)).collect()
        }
        (Shape::Wide, _) => {
            let fields = (0..size).flat_map(|it| numbered(place, it).as_object().unwrap().clone());
            *place = Value::Object(fields.collect());
        }
        (Shape::Long, _) => *place = "x".repeat(size * 20).into(),
        (Shape::Deep, _) => place["deep"] = (0..levels).fold(json!(0), |it, _| json!({"a": it})),
        (Shape::Nested, _) => {
            for _ in 0..levels / 2 {
                *place = json!({"type": "object", "properties": {"a": place}});
            }
        }
        (Shape::Named, _) => {
            let fields = (0..size).map(|it| (format!("f{it}"), json!(1)));
            place["x".repeat(size)] = Value::Object(fields.collect());
        }
    }
    numbered(&whole, 0)
}

fn workload() -> Value {
    let mut it = deployment("it");
    it["metadata"]["labels"] = json!({"l#": "a"});
    it["metadata"]["annotations"] = json!({"a#": "long"});
    it["metadata"]["finalizers"] = json!(["a.example/f#"]);
    let pod = &mut it["spec"]["template"]["spec"];
    pod["volumes"] = json!([{"name": "v#", "emptyDir": {}}]);
    pod["tolerations"] = json!([{"key": "t#", "operator": "Exists"}]);
    pod["nodeSelector"] = json!({"n#": "a"});
    pod["hostAliases"] = json!([{"ip": "192.0.2.1", "hostnames": ["h#"]}]);
    let container = &mut pod["containers"][0];
    container["name"] = "c#".into();
    container["env"] = json!([{"name": "E#", "value": "long"}]);
    container["args"] = json!(["a#"]);
    container["ports"] = json!([{"containerPort": "#"}]);
    container["volumeMounts"] = json!([{"name": "v10000", "mountPath": "/m#"}]);
    it
}

fn definition() -> Value {
    let field = json!({"type": "string", "description": "long", "pattern": "^a+$"});
    let properties = json!({"p#": field, "nested": {"type": "string", "title": "a"}});
    let rules = json!([{"rule": "self.size() != 0 || 'a' != 'r#'"}]);
    let text = json!({"type": "string", "enum": ["e#"], "x-kubernetes-validations": rules});
    let spec = json!({"type": "object", "properties": properties});
    let schema = json!({"type": "object", "properties": {"spec": spec, "text": text}});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}});
    let names = json!({"plural": "it", "kind": "Thing", "shortNames": ["s#"]});
    json!({"group": "b.example", "scope": "Namespaced", "names": names, "versions": [version]})
}

/// A valid body for the routes that do the most with it. The others get a body that they can only parse.
fn sample(route: &str) -> Value {
    let image = format!("web:1@sha256:{}", "0".repeat(64));
    let (labels, env) = (json!({"l#": "long"}), json!(["E#=1"]));
    let object = |version: &str, kind: &str, mut rest: Value| {
        (rest["apiVersion"], rest["kind"]) = (version.into(), kind.into());
        rest["metadata"] = json!({"name": "it"});
        rest
    };
    let mut native = service("s#", &json!({"Command": ["a#"], "Env": {"E#": "long"}}));
    native["Labels"] = labels.clone();
    let container = json!({"Image": image, "Env": env, "Args": ["a#"], "Hosts": ["192.0.2.1 h#"],
        "Mounts": [{"Type": "tmpfs", "Target": "/m#"}]});
    let rbac = "rbac.authorization.k8s.io/v1";
    let path = route.split(' ').nth(1).unwrap().trim_end_matches("/*");
    match path.strip_prefix("/api").map_or(path, |it| it.rsplit('/').next().unwrap()) {
        "deployments" | "/v1/manifests" => workload(),
        "configmaps" => object("v1", "ConfigMap", json!({"data": {"k#": "long"}})),
        "serviceaccounts" => object("v1", "ServiceAccount", json!({"secrets": [{"name": "s#"}]})),
        "services" => {
            let spec = json!({"selector": {"l#": "a"}, "ports": [{"name": "p#", "port": "#"}]});
            object("v1", "Service", json!({"spec": spec}))
        }
        "roles" => {
            let rule = json!({"apiGroups": [""], "resources": ["r#"], "verbs": ["get"]});
            object(rbac, "Role", json!({"rules": [rule]}))
        }
        "rolebindings" => {
            let role = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"});
            let subjects = json!([{"kind": "ServiceAccount", "name": "s#"}]);
            object(rbac, "RoleBinding", json!({"roleRef": role, "subjects": subjects}))
        }
        "customresourcedefinitions" => {
            let spec = json!({"spec": definition()});
            let mut it = object("apiextensions.k8s.io/v1", "CustomResourceDefinition", spec);
            it["metadata"]["name"] = "it.b.example".into();
            it
        }
        "fleets" if route.starts_with("POST") => {
            let file = json!({"services": {"s#": {"image": image, "environment": env}}});
            let spec = json!({"sites": "name==a", "files": {"compose.yaml": file}});
            object("swarm/v1", "Fleet", json!({"spec": spec}))
        }
        "networkpolicies" => {
            let rule = json!({"ports": [{"port": "#"}], "from": [{"podSelector": {"matchLabels": labels}}]});
            object("networking.k8s.io/v1", "NetworkPolicy", json!({"spec": {"ingress": [rule]}}))
        }
        "widgets" => {
            object("a.example/v1", "Widget", json!({"spec": [{"name": "n#", "tags": labels}]}))
        }
        "/v1/services/create" => native,
        "/v1/services/{ref}/update" => {
            native["Name"] = "it".into();
            native
        }
        "/v1/containers/create" => {
            json!({"Name": "it", "TaskTemplate": native["TaskTemplate"]})
        }
        "/v1/plan" => json!({"Changes": [{"CreateService": {"Spec": native}}]}),
        "/v1/apply" => {
            json!({"Services": [native], "Configs": [{"Name": "c#", "Data": "long", "Labels": labels}]})
        }
        "/v1/deploy" => {
            let service =
                json!({"image": image, "environment": env, "labels": labels, "command": ["a#"]});
            json!({"services": {"s#": service}})
        }
        "/services/create" | "/services/*/update" => {
            json!({"Name": "it", "Labels": labels, "TaskTemplate": {"ContainerSpec": container}})
        }
        "/containers/create" => {
            let host = json!({"ExtraHosts": ["h#:192.0.2.1"], "Tmpfs": {"/m#": ""}});
            json!({"Image": "web:1", "Env": env, "Cmd": ["a#"], "Labels": labels, "HostConfig": host,
                "ExposedPorts": {"#/tcp": {}}})
        }
        _ => json!({"Labels": labels}),
    }
}

fn encoded(route: &str, media: &str, body: &Value) -> String {
    match route {
        "POST /v1/manifests" => {
            json!({"Namespace": "shop", "Files": [{"Name": "a", "Text": body.to_string()}]})
        }
        "POST /v1/deploy" => json!({"Name": "it", "Text": body.to_string()}),
        _ if let Some(file) =
            body.pointer("/spec/files/compose.yaml").filter(|it| it.is_object()) =>
        {
            let mut fleet = body.clone();
            fleet["spec"]["files"]["compose.yaml"] = file.to_string().into();
            return encoded(route, media, &fleet);
        }
        _ if media.ends_with("json-patch+json") => {
            let fields = body.as_object().unwrap().iter();
            fields
                .map(|(name, it)| json!({"op": "add", "path": format!("/{name}"), "value": it}))
                .collect()
        }
        _ => body.clone(),
    }
    .to_string()
}

/// Sends a body, and reads the answer. Returns its status.
pub(super) async fn send(user: &User, line: &str, media: &str, body: String) -> u16 {
    let answer = async {
        let (head, body) = user.open_raw(line, media, body.into()).await.into_parts();
        body.collect().await.map_or(0, |_| head.status.as_u16())
    };
    timeout(Duration::from_secs(60), answer).await.unwrap_or(0)
}

/// Root in `shop` on a new node. It has the kind Widget if `route` needs it.
pub(super) async fn node(route: &str) -> User {
    let root = User::root();
    if !route.contains("widgets") {
        return root.within("shop");
    }
    let tags = json!({"type": "object", "additionalProperties": {"type": "string"}});
    let item = json!({"type": "object", "required": ["name"],
        "properties": {"name": {"type": "string"}, "tags": tags}});
    let spec = json!({"type": "array", "items": item, "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["name"],
        "x-kubernetes-validations": [{"rule": "self.map(it, it.name + '.').all(it, it != '')"}]});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    let spec = json!({"group": "a.example", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}]});
    let definition = json!({"metadata": {"name": "widgets.a.example"}, "spec": spec});
    root.ok("POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition).await;
    root.ok("POST /api/v1/namespaces/shop/configmaps", &config_map("first")).await;
    root.within("shop")
}

/// Creates the object that `route` changes. Returns the line of the change.
async fn prepare(user: &User, (route, media): (&str, &str), body: &mut Value) -> String {
    let line = about(route, body["metadata"]["name"].as_str().unwrap_or("it"));
    let create = match route.split_once(' ').unwrap() {
        ("PUT" | "PATCH", path) => format!("POST {}", path.trim_end_matches("/*")),
        (_, "/v1/services/{ref}/update") => "POST /v1/services/create".to_owned(),
        (_, "/services/*/update") => "POST /services/create".to_owned(),
        // This node cannot seal a release.
        (_, path) if path.ends_with("/fleets") => return line + "?dryRun=All",
        _ => return line,
    };
    // A change is more work than a repetition.
    let earlier = encoded(&create, JSON, body).replace("\"long\"", "\"more\"");
    send(user, &create, JSON, earlier).await;
    if let Some(path) = line.strip_prefix("PUT ") {
        let (_, stored) = user.send(&format!("GET {path}"), &Value::Null).await;
        let stored: Value = stored.parse().unwrap();
        body["metadata"]["resourceVersion"] = stored["metadata"]["resourceVersion"].clone();
    }
    let query = match route {
        "POST /services/*/update" => format!("?version={}", user.fake.view().revision.0),
        _ if media.ends_with("yaml") => "?fieldManager=b&force=true".to_owned(),
        _ => String::new(),
    };
    line + &query
}

/// One route with one media type.
struct Case<'a> {
    team: &'a Team,
    /// The node for bodies that can only be parsed. For valid ones, the node that has the image `web:1`.
    shared: &'a User,
    route: &'a str,
    media: &'a str,
    is_valid: bool,
    /// Makes one figure of the allocated bytes and the processor time.
    cost: fn(usize, Duration) -> usize,
}

impl Case<'_> {
    /// Sends `body`, to a new node if it is valid. Returns the status and the cost.
    async fn measure(&self, body: &Value) -> (u16, usize) {
        let Self { team, shared, route, media, .. } = *self;
        let (mut user, mut line, mut body) = (shared.clone(), about(route, "it"), body.clone());
        if self.is_valid {
            user = node(route).await;
            if route.contains("/containers/") || route.contains("/fleets") {
                user.fake.images.set(shared.fake.images.get().unwrap().clone()).unwrap();
                user.fake.containers.set(Arc::new(IdleContainers)).unwrap();
            }
            if route.contains("/default/fleets") {
                let site = Site { admission: SiteAdmission::Approved, ..Site::default() };
                let edit = store::put(&user.fake.view().records, "site/a", &site);
                user.fake.must(Op::EditRecords(vec![edit]));
            }
            line = prepare(&user, (route, media), &mut body).await;
        }
        let text = encoded(route, media, &body);
        let time = || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap();
        let began = time();
        let (status, bytes, _) = team.measure(Box::pin(send(&user, &line, media, text))).await;
        (status, (self.cost)(bytes, time() - began))
    }

    /// The places that cost more than 15 times as much, and `noise`, at ten times `size`.
    async fn findings(&self, sample: &Value, size: usize, noise: usize) -> Vec<String> {
        let Self { route, media, .. } = *self;
        let mut all = vec![(String::new(), Shape::Deep), (String::new(), Shape::Named)];
        places(sample, "", &mut all);
        let (mut findings, least) = (Vec::new(), self.measure(&numbered(sample, 0)).await);
        if self.is_valid && least.0 / 100 != 2 {
            findings.push(format!("{route} {media}: the sample is outdated: {}", least.0));
        }
        let grows = |[least, small, large]: [(u16, usize); 3]| {
            // A body that is refused shares no fixed cost with one that is accepted. Fixed costs vary, so a tenth
            // of the small cost always counts as growth.
            let fixed = if least.0 == small.0 { least.1.min(small.1 / 10 * 9) } else { 0 };
            large.1.saturating_sub(fixed) > 15 * (small.1 - fixed) + noise
        };
        for place in &all {
            let cost = async |size| self.measure(&grown(sample, place, size)).await;
            let (small, large) = (cost((size, 8)).await, cost((10 * size, 80)).await);
            // A suspect is measured again, with its own smallest form.
            if grows([(small.0, least.1), small, large])
                && let costs =
                    [cost((1, 0)).await, cost((size, 8)).await, cost((10 * size, 80)).await]
                && grows(costs)
            {
                findings.push(format!("{route} {media} {place:?}: {costs:?}"));
            }
        }
        findings
    }
}

async fn findings(
    team: &Team,
    (size, noise): (usize, usize),
    cost: fn(usize, Duration) -> usize,
) -> Vec<String> {
    let (shared, dir) = (node("widgets").await, tempfile::tempdir().unwrap());
    let (images, mut files) =
        (NodeImages::open(dir.path()).unwrap(), tar::Builder::new(Vec::new()));
    files.append_dir("a", dir.path()).unwrap();
    let (files, name) = (files.into_inner().unwrap(), "web:1".parse().unwrap());
    images.here().import(files.as_slice(), &name, Default::default()).unwrap();
    let with_image = node("").await;
    with_image.fake.images.set(images).unwrap();

    let declared = swarm_native::needs().into_iter().chain(swarm_docker::needs());
    let mut routes = Vec::from_iter(declared.map(|(method, path, _)| format!("{method} {path}")));
    routes.extend(kubernetes_routes(&shared).await);
    let mut findings = Vec::new();
    // Only a hub can put another namespace on its sites.
    routes.iter_mut().for_each(|it| *it = it.replace("/shop/fleets", "/default/fleets"));
    for route in routes.iter().filter(|it| it.starts_with('P')) {
        let sample = sample(route);
        let is_valid = sample.as_object().unwrap().keys().any(|it| it != "Labels");
        let medias = match route.starts_with("PATCH") {
            true if ["configmaps", "serviceaccounts", "widgets"]
                .iter()
                .any(|it| route.contains(it)) =>
            {
                &PATCHES[usize::from(route.contains("widgets"))..]
            }
            true if route.contains("deployments") || route.contains("/services/") => &PATCHES[..2],
            true if is_valid => &PATCHES[1..2],
            true => &PATCHES[..1],
            false => &[JSON],
        };
        let shared = if is_valid { &with_image } else { &shared };
        for media in medias {
            let case = Case { team, shared, route, media, is_valid, cost };
            findings.extend(Box::pin(case.findings(&sample, size, noise)).await);
        }
    }
    findings
}

#[test]
fn ten_times_the_body_takes_at_most_15_times_the_allocations() {
    // A list that doubles has the same slack at 17 and at 170 entries.
    counted(async |team| {
        assert_eq!(findings(team, (17, 32 << 10), |bytes, _| bytes).await, [""; 0])
    });
}

#[test]
#[ignore = "finds searches that allocate nothing, but takes a minute and needs an idle machine"]
fn ten_times_the_body_takes_at_most_15_times_the_processor_time() {
    let micros = |_, time: Duration| usize::try_from(time.as_micros()).unwrap();
    counted(async |team| assert_eq!(findings(team, (300, 50_000), micros).await, [""; 0]));
}
