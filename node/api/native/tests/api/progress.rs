//! The progress streams of services and nodes. A stream has a line for each change, with reasons. It ends at a
//! final state, for example when the service runs or has failed permanently.

use std::time::Duration;

use serde_json::{Value, json};
use swarm_model::slot::Slot;
use swarm_model::task_state::ObservedState;

use crate::Fixture;
use crate::client::Lines;
use crate::fake::node_id;
use crate::services::spec;

/// A cluster with the service `web`. Also returns the version at which the service was created.
async fn with_web(replicas: u32, restart: &str) -> (Fixture, String) {
    let it = Fixture::new(2);
    let mut web = spec("web", json!({"Replicated": {"Replicas": replicas}}));
    web["TaskTemplate"]["RestartPolicy"] = json!({"Condition": restart});
    let made = it.client.post("/v1/services/create", &web).await;
    assert_eq!(made.status, 201, "{made:?}");
    (it, made.body["Version"].to_string())
}

async fn watch(it: &Fixture, version: &str) -> Lines {
    let target = format!("/v1/services/web/progress?monitor-ms=0&version={version}");
    it.client.stream(&target).await
}

fn state(line: &Value) -> (&str, &str, u64, u64) {
    let text = |key: &str| line[key].as_str().unwrap();
    let count = |key: &str| line[key].as_u64().unwrap();
    (text("State"), text("Code"), count("ReadyTasks"), count("DesiredTasks"))
}

#[tokio::test]
async fn each_change_is_a_line_until_all_tasks_run() {
    let (it, version) = with_web(2, "any").await;
    let mut lines = watch(&it, &version).await;
    assert_eq!(state(&lines.next().await.unwrap()), ("starting", "", 0, 2));
    it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    let line = lines.next().await.unwrap();
    assert_eq!(state(&line), ("starting", "", 1, 2));
    assert_eq!(line["Message"], "1 of 2 tasks of web run");
    it.backend.start_task(2, "web", Slot::Replica(2), node_id(2));
    assert_eq!(state(&lines.next().await.unwrap()), ("done", "converged", 2, 2));
    assert_eq!(lines.next().await, None, "the stream ends after the final state");
    let again = watch(&it, &version).await.all().await;
    assert_eq!(again.len(), 1, "a repeated request returns the final state at once: {again:?}");
}

#[tokio::test]
async fn a_task_has_to_run_for_the_monitor_time_though_nothing_changes() {
    let (it, _) = with_web(1, "any").await;
    it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    let lines = it.client.stream("/v1/services/web/progress?monitor-ms=300").await.all().await;
    let states: Vec<_> = lines.iter().map(state).collect();
    assert_eq!(states, [("starting", "", 1, 1), ("done", "converged", 1, 1)]);
}

#[tokio::test]
async fn a_program_that_keeps_failing_is_reported_with_its_last_lines() {
    let (it, version) = with_web(1, "none").await;
    let task = it.backend.start_task(1, "web", Slot::Replica(1), node_id(2));
    it.backend.write_error(task, 10, "no such table");
    it.backend.write_error(task, 11, "run it with RUST_BACKTRACE=1");
    it.backend.fail(task, "exit code 1");
    let lines = watch(&it, &version).await.all().await;
    let last = lines.last().unwrap();
    assert_eq!(state(last).1, "given_up", "{last}");
    let said = last["Message"].as_str().unwrap();
    let want = "service web does not run: web.1: failed on n2: exit code 1: no such table (its output: \
                `swarm service logs web.1`); not restarted: ";
    assert!(said.starts_with(want), "{said}");
    let reason = &last["Reasons"][0];
    assert_eq!((&reason["Code"], &reason["TaskID"]), (&json!("failed"), &json!(task)));
    assert_eq!(reason["LastLine"], "no such table");
}

#[tokio::test]
async fn nothing_ends_while_there_is_no_quorum() {
    let (it, version) = with_web(1, "any").await;
    let mut lines = watch(&it, &version).await;
    assert_eq!(state(&lines.next().await.unwrap()).0, "starting");
    it.backend.set_silence(Duration::from_secs(10));
    it.backend.set_quorum(false);
    it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    let line = lines.next().await.unwrap();
    assert_eq!(state(&line), ("starting", "", 0, 1), "{line}");
    assert_eq!(line["Reasons"][0]["Code"], "no_quorum");
    it.backend.set_quorum(true);
    assert_eq!(state(&lines.next().await.unwrap()).0, "done");
}

#[tokio::test]
async fn a_silent_leader_that_answers_has_a_quorum() {
    let (it, version) = with_web(1, "any").await;
    it.backend.set_leader_silence(Duration::from_secs(10));
    it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    let lines = watch(&it, &version).await.all().await;
    assert_eq!(state(lines.last().unwrap()).0, "done", "{lines:?}");
}

#[tokio::test]
async fn a_service_that_is_removed_ends_the_stream_with_an_error() {
    let (it, version) = with_web(1, "any").await;
    let mut lines = watch(&it, &version).await;
    lines.next().await.unwrap();
    it.client.delete("/v1/services/web").await;
    let last = lines.next().await.unwrap();
    assert_eq!(last["Code"], "not_found");
    assert_eq!(last["Message"], "service web was removed meanwhile");
    assert_eq!(lines.next().await, None);
    let unknown = it.client.get("/v1/services/nothing/progress").await;
    assert_eq!((unknown.status, unknown.code()), (404, "not_found"));
    let wrong = it.client.get("/v1/services/web/progress?monitor-ms=soon").await;
    assert_eq!((wrong.status, wrong.code()), (400, "invalid"));
}

#[tokio::test]
async fn a_download_shows_its_progress() {
    let (it, version) = with_web(1, "any").await;
    it.backend.place("web", &[(1, Slot::Replica(1), node_id(1))]);
    let task = it.backend.tasks_of("web")[0];
    it.backend.say(task, ObservedState::Preparing, "pulling nginx: 3 of 70 MiB", "");
    let line = watch(&it, &version).await.next().await.unwrap();
    assert_eq!(line["Downloads"][0]["Code"], "pulling");
    let said = &line["Downloads"][0]["Message"];
    assert_eq!(said, "web.1: pulling nginx: 3 of 70 MiB on n1");
}

#[tokio::test]
async fn a_drain_ends_with_the_last_task_of_the_node() {
    let (it, _) = with_web(2, "any").await;
    let first = it.backend.start_task(1, "web", Slot::Replica(1), node_id(2));
    let second = it.backend.start_task(2, "web", Slot::Replica(2), node_id(2));
    let active = it.client.stream("/v1/nodes/n2/progress").await.all().await;
    assert_eq!(active.iter().map(state).collect::<Vec<_>>(), [("failed", "not_drained", 0, 0)]);
    it.client.post("/v1/nodes/n2/update", &json!({"Availability": "drain"})).await;
    let mut lines = it.client.stream("/v1/nodes/n2/progress").await;
    assert_eq!(state(&lines.next().await.unwrap()), ("draining", "", 2, 0));
    it.backend.report(first, ObservedState::Shutdown);
    let line = lines.next().await.unwrap();
    assert_eq!(
        (state(&line), &line["Message"]),
        (("draining", "", 1, 0), &json!("1 task is left"))
    );
    it.backend.report(second, ObservedState::Shutdown);
    let line = lines.next().await.unwrap();
    assert_eq!(state(&line), ("done", "drained", 0, 0));
    assert_eq!(line["Message"], "no task runs on n2");
    assert_eq!(lines.next().await, None, "the stream ends after the final state");
}

#[tokio::test]
async fn a_route_without_parameters_says_so() {
    let (it, _) = with_web(1, "any").await;
    let refused = it.client.get("/v1/nodes/self/progress?x=1").await;
    assert!(refused.message().ends_with("this route has no parameters"), "{refused:?}");
}
