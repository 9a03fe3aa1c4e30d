//! Nodes: references, roles, availability, removal.

use std::sync::atomic::Ordering;

use serde_json::json;
use swarm_model::anchor::stores;
use swarm_model::command::Op;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::node::Reachability;
use swarm_model::public_key::PublicKey;
use swarm_model::service::ServiceSpec;
use swarm_model::slot::Slot;
use swarm_model::volume::VolumeSpec;

use crate::Fixture;
use crate::fake::node_id;

#[tokio::test]
async fn nodes_are_found_by_id_name_prefix_and_self() {
    let it = Fixture::new(3);
    let id = node_id(2).to_string();
    for reference in ["n2", &id, &id[..12]] {
        let found = it.client.get(&format!("/v1/nodes/{reference}")).await;
        assert_eq!(found.body["ID"], id.as_str(), "{reference}");
        assert_eq!((&found.body["Self"], &found.body["Voter"]), (&json!(false), &json!(true)));
    }
    let this = it.client.get("/v1/nodes/self").await.body;
    assert_eq!((&this["Self"], &this["ManagerStatus"]), (&json!(true), &json!("Leader")));
    let ambiguous = it.client.get("/v1/nodes/0").await;
    assert_eq!((ambiguous.status, ambiguous.code()), (409, "ambiguous"));
    assert!(ambiguous.message().contains("(n3)"), "{ambiguous:?}");
}

#[tokio::test]
async fn lists_do_not_collect_the_facts_of_the_machine() {
    let it = Fixture::new(3);
    // The server collects the facts about its machine once, when it starts.
    it.client.get("/v1/ping").await;
    let before = it.backend.facts_read.load(Ordering::Relaxed);
    for target in ["/v1/nodes", "/v1/nodes/self", "/v1/services", "/v1/tasks"] {
        assert_eq!(it.client.get(target).await.status, 200, "{target}");
    }
    assert_eq!(it.backend.facts_read.load(Ordering::Relaxed), before);
}

#[tokio::test]
async fn a_silent_manager_is_unreachable() {
    let it = Fixture::new(3);
    it.backend.set_reachable(node_id(3), false);
    let nodes = it.client.get("/v1/nodes").await;
    assert_eq!(nodes.column("/ManagerStatus"), ["Leader", "Reachable", "Unreachable"]);
}

#[tokio::test]
async fn nodes_are_demoted_drained_and_labelled() {
    let it = Fixture::new(2);
    let update = json!({"Role": "worker", "Availability": "drain", "DrainDeadlineMs": 5000,
        "LabelsAdd": {"zone": "a"}, "LabelsRemove": ["gpu"]});
    let changed = it.client.post("/v1/nodes/n2/update", &update).await;
    assert_eq!(changed.status, 200, "{changed:?}");
    let warnings = changed.body["Warnings"].as_array().expect("a list");
    assert_eq!((warnings.len(), &warnings[0]), (2, &json!("label gpu was not set")));
    assert!(warnings[1].to_string().contains("n2 was a manager"), "{warnings:?}");
    let node = it.client.get("/v1/nodes/n2").await.body;
    assert_eq!(
        node["Spec"],
        json!({"Role": "worker", "Availability": "drain", "Labels": {"zone": "a"}})
    );
    assert_eq!(node["ManagerStatus"], json!(null));
    assert_eq!(node["Drain"]["Deadline"], "1970-01-01T00:16:45.000Z");
    let filter = |filter: &str| format!("/v1/nodes?filters={filter}");
    let list = it.client.get(&filter("%7B%22role%22:[%22worker%22]%7D")).await;
    assert_eq!(list.column("/Description/Hostname"), ["n2"]);
    let list = it.client.get(&filter("%7B%22label%22:%7B%22zone=a%22:true%7D%7D")).await;
    assert_eq!(list.column("/Description/Hostname"), ["n2"]);
    let last = it.client.post("/v1/nodes/n1/update", &json!({"Role": "worker"})).await;
    assert_eq!((last.status, last.code()), (409, "conflict"));
    let stale = it.client.post("/v1/nodes/n2/update?version=1", &json!({"Role": "manager"})).await;
    assert_eq!(stale.code(), "version_conflict");
}

#[tokio::test]
async fn a_node_is_removed_when_down_or_by_force_and_never_by_itself() {
    let it = Fixture::new(3);
    let refused = it.client.delete("/v1/nodes/n2").await;
    assert_eq!((refused.status, refused.code()), (409, "conflict"));
    assert!(refused.message().contains("while it runs"), "{refused:?}");
    it.backend.must(Op::SetReachability {
        id: node_id(2),
        incarnation: Default::default(),
        reachability: Reachability::Down,
        message: String::new(),
    });
    assert_eq!(it.client.delete("/v1/nodes/n2").await.status, 200);
    assert_eq!(it.client.delete("/v1/nodes/n3?force=true").await.status, 200);
    assert_eq!(it.client.get("/v1/nodes").await.column("/Description/Hostname"), ["n1"]);
    assert_eq!(it.client.delete("/v1/nodes/n3").await.code(), "not_found");
    let own = it.client.delete("/v1/nodes/self?force=true").await;
    assert!(own.message().contains("swarm leave"), "{own:?}");
}

#[tokio::test]
async fn the_removal_of_a_running_node_names_the_volumes_that_are_lost() {
    let it = Fixture::new(3);
    let (volume, name) = (ObjectId::from_raw(77), "pgdata".parse().expect("a valid name"));
    let spec = VolumeSpec::new(name, Default::default());
    it.backend.must(Op::create_object(volume, spec.into()));
    it.backend.must(Op::ReportVolume { node: node_id(2), volume, has_data: true });
    let refused = it.client.delete("/v1/nodes/n2").await;
    assert!(refused.message().contains("discards its data of volume pgdata"), "{refused:?}");
    let forced = it.client.delete("/v1/nodes/n2?force=true").await;
    let warnings = forced.body["Warnings"].to_string();
    assert!(warnings.contains("has lost the data of volume pgdata on n2"), "{forced:?}");
    assert!(warnings.contains("n2 sets its volumes aside when it reconnects"), "{forced:?}");
    let other = it.client.delete("/v1/nodes/n3?force=true").await;
    assert!(!other.body["Warnings"].to_string().contains("volume"), "{other:?}");
}

#[tokio::test]
async fn a_folder_is_given_up_only_by_force_and_with_a_warning_while_a_member_is_old() {
    // The members of the fixture report no version, so they count as old.
    let it = Fixture::new(3);
    let mounts = json!([{"Target": "/db", "Source": {"Bind": {"Path": "/srv/db"}}}]);
    let container = json!({"Image": "db:1", "Program": {"Mounts": mounts}});
    let mut spec: ServiceSpec = serde_json::from_value(json!({
        "Name": "db", "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {"Runtime": {"Container": container}},
    }))
    .expect("a spec");
    spec.failover.folders = Some(vec!["/db".to_owned()]);
    let volume = stores(&spec, &spec.task_template, Slot::Replica(1)).next().expect("a folder").id;
    it.backend.must(Op::CreateService { id: ServiceId::from_raw(77), spec: Box::new(spec) });
    it.backend.must(Op::ReportVolume { node: node_id(2), volume, has_data: true });
    it.backend.must(Op::SetReachability {
        id: node_id(2),
        incarnation: Default::default(),
        reachability: Reachability::Down,
        message: String::new(),
    });
    let refused = it.client.delete("/v1/nodes/n2").await;
    assert!(refused.message().contains("n2 has the data of folder /srv/db"), "{refused:?}");
    let forced = it.client.delete("/v1/nodes/n2?force=true").await;
    let warnings = forced.body["Warnings"].to_string();
    assert!(warnings.contains("folder /srv/db on n2: their tasks now start empty"), "{forced:?}");
}

#[tokio::test]
async fn after_a_new_ca_the_nodes_without_a_new_certificate_are_listed() {
    let it = Fixture::new(2);
    for (id, key) in [(1, 7), (2, 8)] {
        let key = PublicKey::from_bytes([key; 32]);
        it.backend.must(Op::PinKey { id: node_id(id), key });
    }
    let before = it.client.get("/v1/ca").await.body;
    assert_eq!((&before["Number"], &before["Outdated"]), (&json!(0), &json!([])));
    let begun = it.client.post("/v1/ca/rotate", &json!(null)).await;
    assert_eq!((begun.status, &begun.body["Number"]), (200, &json!(1)), "{begun:?}");
    assert_eq!(begun.body["IsBeingReplaced"], true);
    assert_ne!(begun.body["Certificate"], before["Certificate"]);
    let mut progress = it.client.stream("/v1/ca/progress?number=1").await;
    let waiting = progress.next().await.expect("a line");
    assert_eq!(waiting["Message"], "new certificates: waiting for n1, n2");
    it.backend.must(Op::ReportCertificate { id: node_id(1), ca: 1 });
    it.backend.must(Op::RetireCa { ca: 1 });
    let end = progress.all().await.pop().expect("a last line");
    assert_eq!((&end["State"], &end["Code"]), (&json!("done"), &json!("ca_replaced")));
    let after = it.client.get("/v1/ca").await.body;
    assert_eq!(after["IsBeingReplaced"], false);
    assert_eq!(after["Outdated"][0]["Hostname"], "n2");
    assert_eq!(after["Outdated"].as_array().map(Vec::len), Some(1));
}
