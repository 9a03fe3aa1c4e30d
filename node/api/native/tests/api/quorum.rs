//! Lost quorum: reads are served from the local replica and marked as stale, and writes fail with the reason.

use std::time::Duration;

use serde_json::json;
use swarm_gate::backend::Replica as _;
use tokio::time::Instant;

use crate::Fixture;
use crate::fake::node_id;
use crate::services::spec;

#[tokio::test]
async fn reads_are_marked_stale_within_two_seconds_and_fresh_again_later() {
    let it = Fixture::new(3);
    let fresh = it.client.get("/v1/nodes").await;
    assert_eq!(fresh.header("swarm-stale"), None);
    let revision = it.backend_revision();
    assert_eq!(fresh.header("swarm-revision"), Some(revision.as_str()));
    let absent = it.client.get("/v1/configs/nothing").await;
    assert_eq!((absent.status, absent.header("swarm-revision")), (404, Some(revision.as_str())));
    it.backend.set_quorum(false);
    let began = Instant::now();
    let stale = it.client.get("/v1/nodes").await;
    assert!(began.elapsed() >= Duration::from_secs(1), "the read waits for an election");
    assert!(began.elapsed() < Duration::from_millis(2500), "{:?}", began.elapsed());
    assert_eq!(stale.header("swarm-stale"), Some("true"));
    assert_eq!(stale.header("swarm-leader-silent-ms"), Some("4321"));
    assert_eq!(stale.body.as_array().unwrap().len(), 3);
    it.backend.set_quorum(true);
    assert_eq!(it.client.get("/v1/nodes").await.header("swarm-stale"), None);
}

/// The leader has just fallen silent, so an election is running.
#[tokio::test]
async fn an_election_is_not_called_a_lost_quorum() {
    let it = Fixture::new(3);
    it.backend.set_silence(Duration::from_millis(120));
    it.backend.set_quorum(false);
    let elected = async {
        tokio::time::sleep(Duration::from_millis(2500)).await;
        it.backend.set_quorum(true);
    };
    let (answer, ()) = tokio::join!(it.client.get("/v1/nodes"), elected);
    assert_eq!(answer.header("swarm-stale"), None);
}

#[tokio::test]
async fn the_client_chooses_between_a_stale_answer_and_an_error() {
    let it = Fixture::new(3);
    it.backend.set_quorum(false);
    let began = Instant::now();
    let stale = it.client.get("/v1/nodes?stale=true").await;
    assert!(began.elapsed() < Duration::from_secs(1), "the answer took {:?}", began.elapsed());
    assert_eq!((stale.status, stale.header("swarm-stale")), (200, Some("true")));
    let refused = it.client.get("/v1/nodes?stale=false").await;
    assert_eq!((refused.status, refused.code()), (503, "no_quorum"));
}

#[tokio::test]
async fn a_failed_write_names_the_silent_voters_and_says_that_nothing_changed() {
    let it = Fixture::new(3);
    it.backend.set_quorum(false);
    let refused = it.client.post("/v1/configs/create", &json!({"Name": "a", "Data": ""})).await;
    assert_eq!((refused.status, refused.code()), (503, "no_quorum"));
    let message = refused.message();
    assert!(message.contains("1 of 3 voters are reachable"), "{message}");
    assert!(message.contains("n2") && message.contains("n3"), "{message}");
    assert!(message.contains("nothing was changed"), "{message}");
    let refused = it.client.delete("/v1/configs/a").await;
    assert_eq!(
        (refused.status, refused.code()),
        (503, "no_quorum"),
        "the status is not 404, because the config may exist on other nodes"
    );
}

#[tokio::test]
async fn the_status_shows_whether_there_is_a_quorum() {
    let it = Fixture::new(3);
    let status = it.client.get("/v1/status").await.body;
    assert_eq!((&status["Quorum"], &status["VotersReachable"]), (&json!(true), &json!(3)));
    assert_eq!(status["Replicas"][2]["Lag"], 0);
    assert_eq!(status["Info"]["Leader"], status["Info"]["NodeID"]);
    assert_eq!(status["DiskBytesPerDay"], json!(null), "the daemon has not run long enough");
    it.backend.set_reachable(node_id(3), false);
    let status = it.client.get("/v1/status").await.body;
    assert_eq!(status["Replicas"][2]["Lag"], json!(null), "the lag of a silent node is unknown");
    it.backend.set_reachable(node_id(3), true);
    it.backend.set_quorum(false);
    let status = it.client.get("/v1/status").await.body;
    assert_eq!((&status["Quorum"], &status["VotersReachable"]), (&json!(false), &json!(1)));
    assert_eq!(status["Replicas"][2]["Lag"], json!(null));
    assert_eq!(status["Info"]["Leader"], json!(null));
}

/// Without a quorum, lost nodes cannot be recorded, so their reachability comes from the local node's gossip.
#[tokio::test]
async fn without_quorum_there_is_no_leader_and_silent_nodes_are_not_ready() {
    let it = Fixture::new(3);
    it.client.post("/v1/services/create", &spec("web", json!({"Global": {}}))).await;
    let all = ["/Status/Reachability", "/ManagerStatus"];
    let shown = async || {
        let nodes = it.client.get("/v1/nodes").await;
        all.map(|column| nodes.column(column))
    };
    assert_eq!(shown().await[0], ["ready", "ready", "ready"]);
    it.backend.keep_leader(node_id(2));
    it.backend.set_quorum(false);
    assert_eq!(
        shown().await,
        [["ready", "unknown", "unknown"], ["Reachable", "Unreachable", "Unreachable"]]
    );
    let status = it.client.get("/v1/status").await.body;
    assert_eq!((&status["NodesReady"], &status["NodesUnknown"]), (&json!(1), &json!(2)));
    assert_eq!(status["Info"]["Leader"], json!(null));
    let explained = it.client.get("/v1/services/web/explain").await;
    let refusals = &explained.body["Nodes"][2]["Refusals"];
    assert_eq!(refusals, &json!(["not heard from"]), "{explained:?}");
    // A read with `stale=true` also shows the two nodes as unknown, once the leader has been silent for a long
    // time.
    let nodes = it.client.get("/v1/nodes?stale=true").await;
    assert_eq!(nodes.column("/Status/Reachability"), ["ready", "unknown", "unknown"]);
}

impl Fixture {
    fn backend_revision(&self) -> String {
        self.backend.view().revision.to_string()
    }
}
