//! Bind mounts whose files exist on one node only.

use std::path::Path;

use serde_json::{Value, json};
use swarm_gate::backend::Replica as _;
use swarm_model::anchor::stores;
use swarm_model::command::Op;
use swarm_model::id::NodeId;
use swarm_model::node::{Availability, NodeSpec};
use swarm_model::slot::Slot;
use swarm_volumes::content::Content::{Data, Files};

use crate::Fixture;
use crate::fake::node_id;
use crate::services::spec;

const ONLY_HERE: &str = "has content on this node";

fn filled() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("rows"), "1").unwrap();
    dir
}

/// The service `db` with a mount that is relative in its Compose file.
fn db(path: &Path, read_only: bool, replicas: u32) -> Value {
    let source = json!({"Bind": {"Path": path, "ReadOnly": read_only, "Create": true}});
    let program = json!({"Mounts": [{"Target": "/data", "Source": source}]});
    let image = format!("db@sha256:{:064}", 0);
    let mut db = spec("db", json!({"Replicated": {"Replicas": replicas}}));
    db["TaskTemplate"]["Runtime"] = json!({"Container": {"Image": image, "Program": program}});
    if !read_only {
        db["Failover"] = json!({"Folders": ["/data"]});
    }
    db
}

/// Applies `service`, and returns the warnings.
async fn deploy(it: &Fixture, query: &str, service: &Value) -> String {
    let answer =
        it.client.post(&format!("/v1/apply{query}"), &json!({"Services": [service]})).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    answer.body["Warnings"].to_string()
}

fn home(it: &Fixture) -> Option<NodeId> {
    let view = it.backend.view();
    let db = view.services.get(&it.backend.service("db")).unwrap();
    let store = stores(&db.spec, &db.template, Slot::Replica(1)).next();
    store.and_then(|store| store.node(&view))
}

#[tokio::test]
async fn new_slot_is_recorded_on_the_node_that_has_its_files() {
    let (it, dir) = (Fixture::new(3), filled());
    // An older leader would ignore the record.
    it.backend.upgrade("0.6.0");
    let said = deploy(&it, "?dry-run=true", &db(dir.path(), false, 1)).await;
    assert!(said.contains(ONLY_HERE), "{said}");
    it.backend.upgrade(env!("CARGO_PKG_VERSION"));
    for query in ["?dry-run=true", ""] {
        assert!(it.backend.view().volume_data.is_empty());
        let said = deploy(&it, query, &db(dir.path(), false, 1)).await;
        assert!(!said.contains(ONLY_HERE), "{said}");
    }
    assert_eq!(home(&it), Some(node_id(1)));
}

#[tokio::test]
async fn content_of_this_node_gets_one_warning_if_a_task_may_start_elsewhere() {
    let (full, empty) = (filled(), tempfile::tempdir().unwrap());
    let file = full.path().join("rows");
    let constrained = |rule: &str| {
        let mut service = db(full.path(), false, 2);
        service["TaskTemplate"]["Placement"] = json!({"Constraints": [rule]});
        service
    };
    for (nodes, mut service, warns) in [
        (3, db(&file, true, 1), true),
        (3, db(full.path(), false, 2), true),
        (3, db(empty.path(), false, 1), false),
        (1, db(&file, true, 1), false),
        (3, constrained("node.hostname==n1"), false),
        (3, constrained("node.hostname==n2"), true),
    ] {
        let it = Fixture::new(nodes);
        let said = deploy(&it, "", &service).await;
        assert_eq!(said.contains(ONLY_HERE), warns, "{service}: {said}");
        assert_eq!(home(&it), None);
        service["TaskTemplate"]["Runtime"]["Container"]["Image"] =
            format!("db@sha256:{:064}", 1).into();
        assert!(!deploy(&it, "", &service).await.contains(ONLY_HERE));
    }
}

#[tokio::test]
async fn new_path_of_a_folder_with_data_gets_a_warning() {
    let (it, old, new) = (Fixture::new(3), filled(), tempfile::tempdir().unwrap());
    it.backend.upgrade(env!("CARGO_PKG_VERSION"));
    deploy(&it, "", &db(old.path(), false, 1)).await;
    let said = deploy(&it, "", &db(new.path(), false, 1)).await;
    let (old, new) = (old.path().display(), new.path().display());
    let expect = format!("folder {old} on n1, which holds its data, and starts with {new}");
    assert!(said.contains(&expect), "{said}");
}

#[tokio::test]
async fn new_slot_starts_on_the_node_with_the_data_of_an_earlier_service() {
    let (full, empty) = (filled(), tempfile::tempdir().unwrap());
    for (dir, others, replicas, node, warning) in [
        (&empty, &[(3, Files)][..], 1, Some(3), ""),
        (&full, &[(3, Files)], 1, Some(1), "files on n1, n3, and the service starts on n1"),
        (
            &full,
            &[(2, Files), (3, Data)],
            1,
            Some(3),
            "on n3, n1, n2, and the service starts on n3",
        ),
        (
            &empty,
            &[(2, Data), (3, Data)],
            1,
            Some(2),
            "files on n2, n3, and the service starts on n2",
        ),
        (&empty, &[(3, Data)], 2, Some(3), "has content on n3, but may be empty"),
        (&empty, &[(3, Data)], 0, Some(3), ""),
    ] {
        let it = Fixture::new(3);
        it.backend.upgrade(env!("CARGO_PKG_VERSION"));
        let path = dir.path().display().to_string();
        let others =
            others.iter().map(|(node, has)| (node_id(*node), [(path.clone(), *has)].into()));
        it.backend.folders.set(others.collect()).unwrap();
        let said = deploy(&it, "", &db(dir.path(), false, replicas)).await;
        assert_eq!(home(&it), node.map(node_id), "{said}");
        assert!(said.contains(warning) && said.contains(&path) != warning.is_empty(), "{said}");
    }
}

#[tokio::test]
async fn node_that_cannot_be_asked_for_its_folder_gets_a_warning() {
    let (it, dir) = (Fixture::new(3), filled());
    it.backend.upgrade(env!("CARGO_PKG_VERSION"));
    it.backend.set_reachable(node_id(3), false);
    let said = deploy(&it, "", &db(dir.path(), false, 1)).await;
    assert!(said.contains("n3 did not answer, and may have data in folder"), "{said}");
    assert_eq!(home(&it), Some(node_id(1)));
}

#[tokio::test]
async fn new_slot_waits_for_a_drained_node_unless_another_has_as_good_a_claim() {
    let (full, empty) = (filled(), tempfile::tempdir().unwrap());
    for (dir, drained, has, node) in
        [(&empty, 3, Files, 3), (&full, 3, Data, 3), (&full, 1, Files, 3), (&full, 3, Files, 1)]
    {
        let it = Fixture::new(3);
        it.backend.upgrade(env!("CARGO_PKG_VERSION"));
        let id = node_id(drained);
        let spec = it.backend.view().nodes[&id].spec.clone();
        let spec = NodeSpec { availability: Availability::Drain, ..spec };
        it.backend.must(Op::UpdateNode { id, version: None, spec, drain_deadline: None });
        let there = [(dir.path().display().to_string(), has)].into();
        it.backend.folders.set([(node_id(2), [].into()), (node_id(3), there)].into()).unwrap();
        let said = deploy(&it, "", &db(dir.path(), false, 1)).await;
        assert_eq!(home(&it), Some(node_id(node)), "{said}");
        assert_eq!(said.contains("so the service waits"), node == drained, "{said}");
    }
}

#[tokio::test]
async fn single_service_starts_on_the_node_with_its_files_too() {
    let (it, dir) = (Fixture::new(3), filled());
    it.backend.upgrade(env!("CARGO_PKG_VERSION"));
    let answer = it.client.post("/v1/services/create", &db(dir.path(), false, 1)).await;
    assert_eq!((answer.status, home(&it)), (201, Some(node_id(1))), "{answer:?}");
}

#[tokio::test]
async fn deploy_from_a_machine_without_a_file_that_the_tasks_read_changes_nothing() {
    let it = Fixture::new(3);
    let mut web = db(Path::new("/shop/nginx.conf"), true, 3);
    web["Labels"] = json!({swarm_model::released_labels::STACK_LABEL: "shop"});
    let mut required = web.clone();
    let create = "/TaskTemplate/Runtime/Container/Program/Mounts/0/Source/Bind/Create";
    *required.pointer_mut(create).unwrap() = false.into();
    deploy(&it, "", &required).await;
    let before = it.backend.view().revision;
    let said = deploy(&it, "", &web).await;
    assert!(said.contains("has required /shop/nginx.conf"), "{said}");
    assert_eq!(it.backend.view().revision, before);
}
