//! Logs: merging the output of several nodes, following it, and reporting gaps.

use serde_json::json;
use swarm_gate::backend::Replica as _;
use swarm_model::slot::Slot;
use swarm_model::units::Timestamp;

use crate::Fixture;
use crate::fake::node_id;
use crate::services::spec;

async fn with_service() -> Fixture {
    let it = Fixture::new(3);
    it.client
        .post("/v1/services/create", &spec("web", json!({"Replicated": {"Replicas": 3}})))
        .await;
    it
}

#[tokio::test]
async fn lines_of_all_nodes_are_merged_by_time() {
    let it = with_service().await;
    let one = it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    let two = it.backend.start_task(2, "web", Slot::Replica(2), node_id(2));
    for (task, at) in [(one, 10), (one, 30), (two, 20), (two, 40)] {
        it.backend.write_line(task, at, format!("at {at}"));
    }
    let lines = it.client.stream("/v1/services/web/logs").await.all().await;
    let field =
        |key: &str| lines.iter().map(|line| line[key].as_str().unwrap()).collect::<Vec<_>>();
    assert_eq!(field("Line"), ["at 10", "at 20", "at 30", "at 40"]);
    assert_eq!(field("TaskName"), ["web.1", "web.2", "web.1", "web.2"]);
    assert_eq!(field("NodeHostname"), ["n1", "n2", "n1", "n2"]);
    let lines = it.client.stream("/v1/tasks/web.2/logs").await.column(2, "Line").await;
    assert_eq!(lines, ["at 20", "at 40"]);
}

#[tokio::test]
async fn bytes_that_are_not_text_are_transferred() {
    let it = with_service().await;
    let one = it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    it.backend.write_line(one, 10, b"gr\xf6\xdfe");
    it.backend.write_line(one, 20, "größe");
    let lines = it.client.stream("/v1/services/web/logs").await.all().await;
    assert_eq!(
        (&lines[0]["Line"], &lines[0]["Raw"]),
        (&json!("gr\u{fffd}\u{fffd}e"), &json!("Z3L232U="))
    );
    assert_eq!((&lines[1]["Line"], lines[1].get("Raw")), (&json!("größe"), None));
}

#[tokio::test]
async fn a_node_that_does_not_answer_is_named_and_the_other_lines_are_shown() {
    let it = with_service().await;
    let one = it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    it.backend.start_task(2, "web", Slot::Replica(2), node_id(2));
    it.backend.write_line(one, 10, "here");
    it.backend.set_reachable(node_id(2), false);
    let lines = it.client.stream("/v1/services/web/logs").await.all().await;
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert_eq!(lines[0]["Line"], "here");
    let gap = &lines[1];
    assert_eq!((&gap["NodeHostname"], &gap["MissingTasks"]), (&json!("n2"), &json!(1)));
    assert_eq!(gap["Error"], "cannot be reached", "the error must not repeat the node's name");
}

#[tokio::test]
async fn followers_get_the_lines_of_tasks_that_come_later() {
    let it = with_service().await;
    let one = it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    it.backend.write_line(one, 10, "first");
    let mut lines = it.client.stream("/v1/services/web/logs?follow=true").await;
    assert_eq!(lines.column(1, "Line").await, ["first"]);
    let two = it.backend.start_task(2, "web", Slot::Replica(2), node_id(2));
    it.backend.write_line(two, 20, "second");
    assert_eq!(lines.column(1, "Line").await, ["second"]);
    it.backend.write_line(one, 30, "third");
    assert_eq!(lines.column(1, "Line").await, ["third"]);
}

#[tokio::test]
async fn following_continues_without_gap_or_repetition_when_a_node_returns() {
    let it = with_service().await;
    let one = it.backend.start_task(1, "web", Slot::Replica(1), node_id(2));
    let two = it.backend.start_task(2, "web", Slot::Replica(2), node_id(2));
    for (task, text) in [(one, "a"), (two, "b"), (one, "c")] {
        it.backend.write_line(task, 10, text);
    }
    let mut lines = it.client.stream("/v1/services/web/logs?follow=true").await;
    assert_eq!(lines.column(3, "Line").await, ["a", "b", "c"]);
    it.backend.set_reachable(node_id(2), false);
    let error = lines.next().await.unwrap();
    assert_eq!((&error["NodeHostname"], &error["MissingTasks"]), (&json!("n2"), &json!(2)));
    it.backend.write_line(two, 10, "d");
    it.backend.write_line(one, 11, "e");
    it.backend.set_reachable(node_id(2), true);
    assert_eq!(lines.column(2, "Line").await, ["d", "e"]);
}

#[tokio::test]
async fn following_ends_at_the_requested_time() {
    let it = with_service().await;
    let one = it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    it.backend.write_line(one, 10, "first");
    let now = it.backend.now().as_millis();
    for until in [now, now + 1].map(Timestamp::from_millis) {
        for of in ["services/web", "tasks/web.1"] {
            let target = format!("/v1/{of}/logs?follow=true&until={until}");
            let lines = it.client.stream(&target).await.all().await;
            assert_eq!(lines.len(), 1, "{target}: {lines:?}");
        }
    }
}
