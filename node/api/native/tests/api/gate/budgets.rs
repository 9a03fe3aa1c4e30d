//! The limits of a request's values and memory, and the threads on which it runs.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use swarm_distribution::NodeImages;
use swarm_images::memory::Reservation;
use swarm_testing::meter::allocations;
use tokio::time::{Instant, sleep, timeout};

use super::growth::{counted, node, send};
use super::kubernetes::config_map;
use super::world::{User, token};

const JSON: &str = "application/json";
const ACCOUNTS: &str = "/api/v1/namespaces/shop/serviceaccounts";
const REVIEW: &str = "POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews";

/// Root, and the editors of two tenants.
async fn tenants() -> [User; 3] {
    let root = User::root();
    for name in ["shop", "blog"] {
        root.ok("POST /v1/namespaces", &json!({"Name": name})).await;
    }
    let (one, other) =
        (root.user("a", &["editor shop"]).await, root.user("b", &["editor blog"]).await);
    [root, one.within("shop"), other.within("blog")]
}

fn account(secrets: usize) -> Value {
    let secrets = Vec::from_iter((0..secrets).map(|it| json!({"name": format!("s{it}")})));
    json!({"metadata": {"name": "a"}, "secrets": secrets})
}

#[test]
fn too_many_values_are_refused_in_each_format_before_they_are_built() {
    counted(async |team| {
        let [root, editor, _] = tenants().await;
        let wide = format!(r#"{{"spec":{{}},"rows":[{}0]}}"#, r#"{"a":{"a":0}},"#.repeat(50_000));
        let yaml = format!(
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\nb: &b [{}]\nc: [{}]",
            "{a: 0},".repeat(200),
            "*b,".repeat(150)
        );
        // A ServiceAccount of 320,000 bytes, which are references to a Secret.
        let head = b"k8s\0\x0a\x14\x0a\x02v1\x12\x0eServiceAccount\x12\x80\xc4\x13";
        let protobuf = [head.to_vec(), b"\x12\x02\x1a\0".repeat(80_000)].concat();
        let file = |text: &str| json!({"Files": [{"Name": "a", "Text": text}]}).to_string();
        let create = format!("POST {ACCOUNTS}");
        for (line, media, body) in [
            (REVIEW, JSON, wide.clone().into_bytes()),
            ("POST /v1/apply", JSON, wide.clone().into()),
            ("POST /services/create", JSON, wide.clone().into()),
            ("POST /v1/manifests", JSON, file(&wide).into()),
            ("POST /v1/manifests", JSON, file(&yaml).into()),
            (&create, "application/yaml", yaml.clone().into()),
            (&create, "application/vnd.kubernetes.protobuf", protobuf),
        ] {
            let (answer, _, peak) = team.measure(editor.open_raw(line, media, body.into())).await;
            let (head, text) = answer.into_parts();
            let text = format!("{:?}", text.collect().await.unwrap().to_bytes());
            assert!(
                head.status == 413 && text.contains("limit of 8 MiB"),
                "{line} {media}: {text}"
            );
            assert!(peak < 16 << 20, "{line} {media}: {peak} bytes");
        }
        assert_eq!(send(&root, "POST /v1/apply", JSON, wide).await, 400, "root has a higher limit");
    });
}

#[test]
fn the_largest_requests_of_a_tenant_take_turns() {
    counted(async |team| {
        let [_, editor, _] = tenants().await;
        editor.ok(&format!("POST {ACCOUNTS}"), &account(5000)).await;
        let (line, body) = (format!("PUT {ACCOUNTS}/a?dryRun=All"), account(4000).to_string());
        let (_, _, one) = team.measure(send(&editor, &line, JSON, body.clone())).await;
        let all = join_all((0..3).map(|_| send(&editor, &line, JSON, body.clone())));
        let (statuses, _, peak) = team.measure(all).await;
        assert!(statuses == [200; 3] && peak < 2 * one, "{statuses:?}: {one} and {peak} bytes");
    });
}

#[tokio::test]
async fn a_large_body_or_object_is_not_parsed_on_the_threads_of_the_cluster() {
    let [root, editor, _] = tenants().await;
    let (create, body) = (format!("POST {ACCOUNTS}"), account(3000).to_string());
    for user in [&root, &editor] {
        let before = allocations();
        assert_eq!(send(user, &create, JSON, body.clone()).await, 201);
        assert_eq!(send(user, &format!("GET {ACCOUNTS}/a"), JSON, String::new()).await, 200);
        assert!(allocations() - before < 3000, "{} allocations", allocations() - before);
        root.delete(&format!("{ACCOUNTS}/a")).await;
    }
}

#[tokio::test]
async fn rules_run_for_a_party_whose_one_thread_polls_its_large_requests() {
    let root = node("widgets").await;
    let rule = json!({"apiGroups": ["a.example"], "resources": ["widgets"], "verbs": ["create"]});
    let role = json!({"metadata": {"name": "widgets"}, "rules": [rule]});
    root.ok("POST /apis/rbac.authorization.k8s.io/v1/clusterroles", &role).await;
    let user = root.user("a", &["widgets shop"]).await;
    let create = "POST /apis/a.example/v1/namespaces/shop/widgets?dryRun=All";
    let widgets = [1, 1000, 1000].map(|count| {
        let spec = Vec::from_iter((0..count).map(|it| json!({"name": format!("n{it}")})));
        json!({"metadata": {"name": "a"}, "spec": spec})
    });
    join_all(widgets.iter().map(|it| user.ok(create, it))).await;
}

#[tokio::test]
async fn unread_responses_stop_the_large_reads_of_their_party_alone() {
    let [_, editor, other] = tenants().await;
    let mut large = config_map("a");
    large["data"]["key"] = "x".repeat(1_000_000).into();
    let maps = |namespace: &str| format!("/api/v1/namespaces/{namespace}/configmaps");
    editor.ok(&format!("POST {}", maps("shop")), &large).await;
    other.ok(&format!("POST {}", maps("blog")), &large).await;
    let (read, mut unread) = (format!("GET {}/a", maps("shop")), Vec::new());
    while let response = editor.open(&read, &Value::Null).await
        && response.status() == 200
    {
        unread.push(response);
        assert!(unread.len() < 40);
    }
    editor.refused(&read, &Value::Null, "32 MiB of unread responses").await;
    other.get(&format!("{}/a", maps("blog"))).await;
    editor.get("/v1/whoami").await;
    join_all(unread.into_iter().map(|it| it.into_body().collect())).await;
    editor.ok(&read, &Value::Null).await;
}

#[tokio::test(start_paused = true)]
async fn unread_responses_take_memory_from_the_largest_requests() {
    let [_, editor, _] = tenants().await;
    put_map(&editor, "a", 1_000_000).await;
    let mut unread = Vec::new();
    for _ in 0..25 {
        unread.push(editor.open(&format!("GET {MAPS}/a"), &Value::Null).await);
    }
    let (deploy, file) =
        ("POST /v1/deploy?dry-run=true", json!({"Name": "a", "Text": "services: {}"}));
    editor.refused(deploy, &file, "80 MiB of memory for unread responses").await;
    editor.ok(&format!("POST {MAPS}"), &config_map("small")).await;
    drop(unread);
    editor.ok(deploy, &file).await;
}

#[tokio::test(start_paused = true)]
async fn the_builds_of_a_tenant_take_memory_from_its_large_requests_alone() {
    let ([root, editor, other], dir) = (tenants().await, tempfile::tempdir().unwrap());
    let images = NodeImages::open(dir.path()).unwrap();
    root.fake.images.set(images.clone()).unwrap();
    editor.get("/v1/images").await;
    let _entered = images.all().last().unwrap().here().memory().enter();
    let mut build = Reservation::default();
    build.grow(90 << 20).unwrap();

    let (create, large) = (format!("POST {ACCOUNTS}"), account(5000));
    editor.refused(&create, &large, "open requests and builds").await;
    editor.ok(&format!("POST {MAPS}"), &config_map("small")).await;
    other.ok(&create.replace("shop", "blog"), &large).await;
    drop(build);
    editor.ok(&create, &large).await;
}

#[tokio::test]
async fn the_names_in_a_saved_archive_count_as_memory_of_their_tenant() {
    let ([root, editor, _], dir) = (tenants().await, tempfile::tempdir().unwrap());
    let (images, mut files) =
        (NodeImages::open(dir.path()).unwrap(), tar::Builder::new(Vec::new()));
    root.fake.images.set(images.clone()).unwrap();
    editor.get("/v1/images").await;
    let own = images.all().pop().unwrap();
    files.append_dir("a", dir.path()).unwrap();
    let (files, name) = (files.into_inner().unwrap(), "a".parse().unwrap());
    own.here().import(files.as_slice(), &name, Default::default()).unwrap();
    let _entered = own.here().memory().enter();
    let mut build = Reservation::default();
    build.grow(95 << 20).unwrap();

    let save = |count| format!("GET /v1/images/save?{}", vec!["name=a"; count].join("&"));
    assert_eq!(editor.open(&save(10), &Value::Null).await.status(), 200);
    editor.refused(&save(1000), &Value::Null, "limit of 96 MiB").await;
}

#[tokio::test]
async fn patches_do_not_grow_an_object_beyond_the_limit_of_a_request() {
    let [root, editor, _] = tenants().await;
    editor.ok(&format!("POST {ACCOUNTS}"), &account(6000)).await;
    let (line, more) = (format!("PATCH {ACCOUNTS}/a"), account(6000)["secrets"].take());
    editor.refused(&line, &json!({"imagePullSecrets": more}), "limit of 8 MiB").await;
    root.ok(&line, &json!({"imagePullSecrets": more})).await;
    editor.ok(&line, &json!({"secrets": null})).await;
}

#[tokio::test]
async fn the_accounts_of_a_tenant_are_one_party_and_so_are_those_without_grants() {
    let [root, editor, other] = tenants().await;
    let party = |user: &User| user.native.backend().party().unwrap();
    root.ok("POST /v1/credentials", &token(Some("account:shop/ci"), "ci")).await;
    let guest = root.user("guest", &["viewer shop", "owner blog"]).await;
    for user in [&editor, &root.holding("ci"), &guest] {
        assert_eq!(party(user), "the tenant shop");
    }
    assert_eq!(party(&other), "the tenant blog");
    assert_eq!(party(&root.user("c", &[]).await), party(&root.user("d", &[]).await));
    assert_eq!(party(&root.user("e", &["viewer"]).await), "user:e");
}

/// Announces a body of 16 MiB, and sends `bytes` of it in each second. Returns the status.
async fn trickle(user: &User, bytes: usize) -> u16 {
    let piece = move |()| async move {
        sleep(Duration::from_secs(1)).await;
        Ok::<_, Infallible>(vec![b' '; bytes])
    };
    let body = Body::from_stream(stream::repeat(()).then(piece));
    let user = user.with("content-length", &(16 << 20).to_string());
    user.open_streamed("POST /v1/apply", JSON, body).await.status().as_u16()
}

#[tokio::test(start_paused = true)]
async fn a_body_that_falls_behind_gives_up_its_room() {
    let [_, editor, _] = tenants().await;
    for (bytes, status, seconds) in [(1, 408, 5), (1 << 20, 413, 16)] {
        let began = Instant::now();
        assert_eq!((trickle(&editor, bytes).await, began.elapsed().as_secs()), (status, seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn slow_bodies_of_two_tenants_delay_no_object_of_a_third() {
    let [root, editor, other] = tenants().await;
    root.ok("POST /v1/namespaces", &json!({"Name": "wiki"})).await;
    let (third, mut large) = (root.user("c", &["editor wiki"]).await, config_map("a"));
    large["data"]["key"] = "x".repeat(500_000).into();
    let create = async {
        sleep(Duration::from_secs(1)).await;
        let line = "POST /api/v1/namespaces/wiki/configmaps";
        third.open(line, &large).await.status()
    };
    tokio::select! {
        _ = join_all([&editor, &other].map(|it| trickle(it, 1 << 20))) => panic!("it has waited"),
        status = create => assert_eq!(status, 201),
    }
}

#[tokio::test(start_paused = true)]
async fn searches_of_the_audit_log_take_turns_by_tenant_even_if_their_clients_leave() {
    let [root, ..] = tenants().await;
    let (one, other) =
        (root.user("c", &["owner shop"]).await, root.user("d", &["owner blog"]).await);
    let slow = || one.open("GET /v1/audit?caller=slow", &Value::Null);
    assert!(timeout(Duration::from_secs(1), slow()).await.is_err());
    one.refused("GET /v1/audit", &Value::Null, "429").await;
    root.get("/v1/audit").await;
    let later = async {
        sleep(Duration::from_secs(1)).await;
        other.get("/v1/audit").await
    };
    tokio::select! {
        _ = join_all([slow(), slow()]) => panic!("the backlog of one tenant came first"),
        _ = later => {}
    }
}

#[tokio::test]
async fn aliases_do_not_expand_beyond_the_limit_of_text() {
    let [_, editor, _] = tenants().await;
    let text = format!(
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\nb: &b {}\nc: [{}]",
        "x".repeat(100_000),
        "*b,".repeat(85)
    );
    let files = json!({"Files": [{"Name": "a", "Text": text}]});
    editor.refused("POST /v1/manifests", &files, "limit of 8 MiB").await;
}

const MAPS: &str = "/api/v1/namespaces/shop/configmaps";

/// A watch of the ConfigMaps that a test creates.
fn watch() -> String {
    format!("GET {MAPS}?watch=true&fieldSelector=metadata.name!%3Dkube-root-ca.crt")
}

async fn put_map(user: &User, name: &str, bytes: usize) {
    let mut map = config_map(name);
    map["data"]["key"] = "x".repeat(bytes).into();
    user.ok(&format!("POST {MAPS}"), &map).await;
}

#[test]
fn streams_that_wake_together_wait_for_the_unread_ones_of_their_party() {
    counted(async |team| {
        let [root, editor, other] = tenants().await;
        let (line, mut watches) = (watch(), Vec::new());
        for _ in 0..120 {
            watches.push(editor.open(&line, &Value::Null).await.into_body());
        }
        let change = async {
            put_map(&root, "a", 900_000).await;
            sleep(Duration::from_secs(1)).await;
        };
        let (_, _, peak) = team.measure(change).await;
        assert!(peak < 64 << 20, "{peak} bytes");
        editor.refused(&line, &Value::Null, "32 MiB of unread responses").await;
        other.get(&MAPS.replace("shop", "blog")).await;
        let events = watches.iter_mut().map(async |watch| {
            while !watch.frame().await.unwrap().unwrap().into_data().unwrap().ends_with(b"\n") {}
        });
        join_all(events).await;
        editor.get(MAPS).await;
    });
}

#[tokio::test(start_paused = true)]
async fn a_stream_beside_unread_ones_gets_small_pieces_late_and_breaks_at_a_large_one() {
    let [root, editor, _] = tenants().await;
    let line = watch();
    let read = format!("{line},metadata.name!%3Da");
    let (mut read, mut unread) = (editor.open(&read, &Value::Null).await, Vec::new());
    put_map(&root, "a", 900_000).await;
    while let response = editor.open(&line, &Value::Null).await
        && response.status() == 200
    {
        unread.push(response);
        assert!(unread.len() < 50);
        sleep(Duration::from_millis(1)).await;
    }
    put_map(&root, "small", 1).await;
    assert!(read.frame().await.unwrap().is_ok());
    put_map(&root, "large", 100_000).await;
    assert!(timeout(Duration::from_secs(1), read.collect()).await.unwrap().is_err());
}

#[tokio::test(start_paused = true)]
async fn the_documents_and_streams_of_a_party_share_a_pace_that_delays_no_other() {
    let [root, editor, other] = tenants().await;
    put_map(&root, "a", 1_000_000).await;
    let mut map = config_map("a");
    map["data"]["key"] = "x".repeat(100_000).into();
    root.ok(&format!("POST {}", MAPS.replace("shop", "blog")), &map).await;
    let time = async |user: &User, path: &str, count: usize| {
        let began = Instant::now();
        join_all((0..count).map(|_| user.get(path))).await;
        began.elapsed().as_millis()
    };

    let document = format!("{MAPS}/a");
    let others = document.replace("shop", "blog");
    let (documents, lists, others, roots) = tokio::join!(
        time(&editor, &document, 10),
        time(&editor, MAPS, 10),
        time(&other, &others, 1),
        time(&root, &document, 10),
    );
    assert!([documents, lists].iter().all(|it| (150..250).contains(it)), "{documents}, {lists}");
    assert_eq!([others, roots], [0, 0]);
}

#[tokio::test]
async fn a_watch_takes_a_large_collection_or_revision_in_batches() {
    let [_, editor, _] = tenants().await;
    let apply = async |bytes: usize| {
        let map = |number| {
            let mut map = config_map(&format!("m{number:03}"));
            map["data"]["key"] = "x".repeat(bytes).into();
            map.to_string()
        };
        let text = Vec::from_iter((0..40).map(map)).join("\n---\n");
        editor.ok("POST /v1/manifests", &json!({"Files": [{"Name": "a", "Text": text}]})).await;
    };
    apply(10_000).await;
    let mut watch = editor.open(&watch(), &Value::Null).await;
    apply(10_001).await;
    let mut text = Vec::new();
    while text.iter().filter(|it| **it == b'\n').count() < 80 || !text.ends_with(b"\n") {
        let frame = timeout(crate::DEADLINE, watch.frame()).await.unwrap();
        text.extend(frame.unwrap().unwrap().into_data().unwrap());
    }
    let events = serde_json::Deserializer::from_slice(&text).into_iter::<Value>().flatten();
    let events = events.map(|it| format!("{} {}", it["type"], it["object"]["metadata"]["name"]));
    let all = |what| (0..40).map(move |it| format!(r#""{what}" "m{it:03}""#));
    assert_eq!(Vec::from_iter(events), Vec::from_iter(all("ADDED").chain(all("MODIFIED"))));
}

#[tokio::test]
async fn a_compose_file_does_not_expand_beyond_the_limit_of_text() {
    let [_, editor, _] = tenants().await;
    let service = |it| format!("s{it}: {{image: a, environment: {{A: $A}}}}");
    let text = format!("services: {{{}}}", Vec::from_iter((0..100).map(service)).join(", "));
    let file = json!({"Name": "a", "Text": text, "Variables": {"A": "x".repeat(100_000)}});
    editor.refused("POST /v1/deploy", &file, "limit of 8 MiB").await;
}

/// A request with `text` as its file, which a comment fills to 7 MB.
fn heavy_file(text: &str) -> Value {
    json!({"Files": [{"Name": "a", "Text": format!("{text}\n#{}", "x".repeat(7_000_000))}]})
}

#[tokio::test]
async fn a_deploy_that_waits_for_its_hook_holds_no_memory_of_the_pools() {
    let [_, editor, other] = tenants().await;
    let hook = "apiVersion: batch/v1\nkind: Job\nmetadata: {name: a, annotations: {helm.sh/hook: pre-install}}\n\
                spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: IMAGE}]}}}";
    let hook = hook.replace("IMAGE", &format!("'a@sha256:{}'", "0".repeat(64)));
    let map = config_map("a").to_string();
    let waiting = heavy_file(&format!("{map}\n---\n{hook}"));
    let others = async {
        let began = Instant::now();
        while editor.get("/v1/services").await == json!([]) {
            assert!(began.elapsed() < crate::DEADLINE, "the hook has not started");
            sleep(Duration::from_millis(20)).await;
        }
        other.ok("POST /v1/manifests?dry-run=true", &heavy_file(&map)).await;
        let compose = json!({"Name": "a", "Text": "services: {}"});
        editor.ok("POST /v1/deploy?dry-run=true", &compose).await;
    };
    tokio::select! {
        ended = editor.send("POST /v1/manifests", &waiting) => panic!("no hook waits: {ended:?}"),
        () = others => {}
    }
}

#[tokio::test]
async fn unread_responses_count_once_for_all_requests_of_their_party() {
    let [_, editor, _] = tenants().await;
    put_map(&editor, "a", 1_000_000).await;
    let mut unread = Vec::new();
    for _ in 0..31 {
        unread.push(editor.open(&format!("GET {MAPS}/a"), &Value::Null).await);
    }
    let file = json!({"Files": [{"Name": "a", "Text": format!("#{}", "x".repeat(2_000_000))}]});
    let all = join_all((0..4).map(|_| editor.send("POST /v1/manifests?dry-run=true", &file))).await;
    assert!(all.iter().all(|(status, _)| *status != 429), "{all:?}");
}
