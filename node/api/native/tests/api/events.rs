//! Events: history, live streams, filters, and where streams end.

use serde_json::json;
use swarm_gate::backend::Replica as _;
use swarm_model::slot::Slot;
use swarm_state::feed::EVENTS_KEPT;

use crate::fake::node_id;
use crate::services::spec;
use crate::{DEADLINE, Fixture};

async fn add(it: &Fixture, name: &str) -> String {
    let made = it.client.post("/v1/configs/create", &json!({"Name": name, "Data": ""})).await;
    made.body["Revision"].to_string()
}

#[tokio::test]
async fn a_stream_continues_after_a_position_and_then_live() {
    let it = Fixture::new(1);
    let first = add(&it, "a").await;
    add(&it, "b").await;
    let mut events = it.client.stream(&format!("/v1/events?since={first}")).await;
    assert_eq!(events.column(1, "Name").await, ["b"]);
    add(&it, "c").await;
    let event = events.next().await.unwrap();
    assert_eq!((&event["Name"], &event["Type"]), (&json!("c"), &json!("config")));
    assert_eq!(event["Action"], "create");
    let mut fresh = it.client.stream("/v1/events").await;
    add(&it, "d").await;
    assert_eq!(fresh.column(1, "Name").await, ["d"], "without `since`, only new events are sent");
}

#[tokio::test]
async fn until_ends_the_stream_at_a_revision_or_a_time() {
    let it = Fixture::new(1);
    add(&it, "a").await;
    let second = add(&it, "b").await;
    add(&it, "c").await;
    let names = |events: Vec<serde_json::Value>| -> Vec<String> {
        let of_configs = events.iter().filter(|event| event["Type"] == "config");
        of_configs.map(|event| event["Name"].as_str().unwrap().to_owned()).collect()
    };
    let events = it.client.stream(&format!("/v1/events?since=0&until={second}")).await;
    assert_eq!(names(events.all().await), ["a", "b"]);
    let now = "1970-01-01T00:16:40Z";
    let events = it.client.stream(&format!("/v1/events?since={now}&until={now}")).await;
    assert_eq!(names(events.all().await), ["a", "b", "c"]);
    let soon = "1970-01-01T00:16:40.050Z";
    let mut events = it.client.stream(&format!("/v1/events?until={soon}")).await;
    add(&it, "d").await;
    assert_eq!(events.column(1, "Name").await, ["d"]);
    it.backend.set_clock(1_000_060);
    add(&it, "late").await;
    assert_eq!(names(events.all().await), Vec::<String>::new());
}

#[tokio::test]
async fn filters_choose_by_type_action_service_and_node() {
    let it = Fixture::new(2);
    add(&it, "web").await;
    it.client
        .post("/v1/services/create", &spec("web", json!({"Replicated": {"Replicas": 2}})))
        .await;
    it.client.post("/v1/services/create", &spec("api", json!({"Global": {}}))).await;
    it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    it.backend.start_task(2, "web", Slot::Replica(2), node_id(2));
    it.backend.start_task(3, "api", Slot::Node(node_id(2)), node_id(2));
    let names = async |filters: &str| {
        let last = it.client.get("/v1/nodes").await.header("swarm-revision").unwrap().to_owned();
        let filters = filters.replace('"', "%22").replace('{', "%7B").replace('}', "%7D");
        let target = format!("/v1/events?since=0&until={last}&filters={filters}");
        let events = it.client.stream(&target).await.all().await;
        let name = |event: &serde_json::Value| event["Name"].as_str().unwrap().to_owned();
        events.iter().map(name).collect::<Vec<_>>()
    };
    let created = names(r#"{"service":["web"],"action":["create"]}"#).await;
    assert_eq!(created, ["web", "web.1", "web.2"]);
    let on_node = names(r#"{"type":["task"],"node":["n2"],"event":["create"]}"#).await;
    assert_eq!(on_node.len(), 2, "{on_node:?}");
    assert_eq!(names(r#"{"type":["config"]}"#).await, ["web"]);
    let refused = it.client.get("/v1/events?filters=%7B%22type%22:[%22pod%22]%7D").await;
    assert!(refused.message().contains("service, task, config"), "{refused:?}");
}

#[tokio::test]
async fn the_tasks_of_a_service_are_found_by_its_name_and_id_even_after_its_removal() {
    let it = Fixture::new(1);
    let job = json!({"ReplicatedJob": {"TotalCompletions": 1}});
    let job = it.client.post("/v1/services/create", &spec("batch", job)).await;
    it.backend.start_task(1, "batch", Slot::Job { run: 1, index: 1 }, node_id(1));
    let once = json!({"Replicated": {"Replicas": 0}});
    let first = it.client.post("/v1/services/create", &spec("web", once.clone())).await;
    let service = it.backend.service("web");
    it.client.delete("/v1/services/web").await;
    it.backend.forget(service);
    it.client.post("/v1/services/create", &spec("web", once)).await;
    it.backend.start_task(2, "web", Slot::Replica(1), node_id(1));
    let last = it.client.get("/v1/nodes").await.header("swarm-revision").unwrap().to_owned();
    let created = async |service: &str| {
        let filters = format!("%7B%22service%22:[%22{service}%22],%22action%22:[%22create%22]%7D");
        let target = format!("/v1/events?since=0&until={last}&filters={filters}");
        let events = it.client.stream(&target).await.all().await;
        let name = |event: &serde_json::Value| event["Name"].as_str().unwrap().to_owned();
        events.iter().map(name).collect::<Vec<_>>()
    };
    assert_eq!(created("batch").await, ["batch", "batch.run1.1"]);
    let whole = job.body["ID"].as_str().unwrap();
    assert_eq!(created(whole).await, ["batch", "batch.run1.1"]);
    let (own, other) = (whole, first.body["ID"].as_str().unwrap());
    let alike = own.bytes().zip(other.bytes()).take_while(|(a, b)| a == b).count();
    assert_eq!(created(&own[..=alike]).await, ["batch", "batch.run1.1"]);
    assert_eq!(created("web").await, ["web", "web", "web.1"], "two services had this name");
    assert_eq!(created(other).await, ["web"], "only the first service had this id");

    let filters = "%7B%22service%22:[%22later%22],%22type%22:[%22task%22]%7D";
    let mut live = it.client.stream(&format!("/v1/events?filters={filters}")).await;
    let one = json!({"Replicated": {"Replicas": 1}});
    it.client.post("/v1/services/create", &spec("later", one)).await;
    it.backend.start_task(3, "later", Slot::Replica(1), node_id(1));
    assert_eq!(live.column(1, "Name").await, ["later.1"]);
}

#[tokio::test]
async fn reading_events_that_are_no_longer_kept_fails() {
    let it = Fixture::new(1);
    flood(&it, EVENTS_KEPT + 1);
    let refused = it.client.get("/v1/events?since=1").await;
    assert_eq!((refused.status, refused.code()), (410, "gone"));
}

/// Creates `count` events.
fn flood(it: &Fixture, count: usize) {
    for _ in 0..count {
        let role = swarm_model::node::Role::Worker;
        it.backend.must(swarm_model::command::Op::RotateToken { role });
    }
}

#[tokio::test]
async fn a_list_that_lacks_old_events_has_the_time_of_the_first_kept_one() {
    let it = Fixture::new(1);
    let kept_from = async |name: &str, since: &str| {
        let last = add(&it, name).await;
        // The filter matches a single event.
        let only = format!("%7B%22name%22:[%22{name}%22]%7D");
        let since = format!("1970-01-01T00:{since}Z");
        let target = format!("/v1/events?since={since}&until={last}&filters={only}");
        let answer = it.client.get(&target).await;
        assert_eq!(answer.body["Name"], name);
        answer.header("swarm-events-from").map(str::to_owned)
    };
    assert_eq!(kept_from("a", "00:01").await, None, "no event was dropped");
    it.backend.set_clock(2_000_000);
    flood(&it, EVENTS_KEPT);
    assert_eq!(kept_from("b", "00:01").await.as_deref(), Some("1970-01-01T00:33:20.000Z"));
    assert_eq!(kept_from("c", "33:20").await, None);
}

#[tokio::test]
async fn a_stream_with_few_events_still_gets_new_positions() {
    let it = Fixture::new(1);
    let services = "filters=%7B%22type%22:[%22service%22]%7D";
    let mut live = it.client.stream(&format!("/v1/events?positions=true&{services}")).await;
    let first = live.next().await.unwrap()["Position"].clone();
    assert_eq!(first, it.backend.view().revision.0, "the current position is sent at once");
    let mut position = first.clone();
    for _ in 0..3 {
        flood(&it, EVENTS_KEPT / 2);
        while position != it.backend.view().revision.0 {
            position = live.next().await.unwrap()["Position"].clone();
        }
    }
    let global = json!({"Global": {}});
    it.client.post("/v1/services/create", &spec("web", global)).await;
    assert_eq!(live.column(1, "Name").await, ["web"]);
    let mut again = it.client.stream(&format!("/v1/events?since={position}&{services}")).await;
    assert_eq!(again.column(1, "Name").await, ["web"]);
    let refused = it.client.get(&format!("/v1/events?since={first}&{services}")).await;
    assert_eq!(refused.code(), "gone", "the stream's first position is too old by now");
}

#[tokio::test]
async fn a_stream_ends_with_the_daemon() {
    let it = Fixture::new(1);
    let events = it.client.stream("/v1/events").await;
    let late = it.tasks.shutdown(DEADLINE).await;
    assert_eq!(late, Vec::<&str>::new());
    assert_eq!(events.all().await, Vec::<serde_json::Value>::new());
}

/// Three tasks are created together, so that one revision has several events.
#[tokio::test]
async fn a_position_can_be_in_the_middle_of_a_revision() {
    let it = Fixture::new(2);
    it.client
        .post("/v1/services/create", &spec("web", json!({"Replicated": {"Replicas": 3}})))
        .await;
    it.backend.place("web", &[1, 2, 3].map(|n| (n.into(), Slot::Replica(n), node_id(1))));
    let last = it.client.get("/v1/nodes").await.header("swarm-revision").unwrap().to_owned();
    let all = it.client.stream(&format!("/v1/events?since=0&until={last}")).await.all().await;
    let cursor = |event: &serde_json::Value| event["Cursor"].as_str().unwrap().to_owned();
    let cursors: Vec<String> = all.iter().map(cursor).collect();
    assert!(cursors.iter().any(|it| it.ends_with(".3")), "one revision has 3 events: {cursors:?}");
    for (index, since) in cursors.iter().enumerate() {
        let rest = it.client.stream(&format!("/v1/events?since={since}&until={last}")).await;
        let rest: Vec<String> = rest.all().await.iter().map(cursor).collect();
        assert_eq!(rest, cursors[index + 1..], "after {since}");
        let head = it.client.stream(&format!("/v1/events?since=0&until={since}")).await;
        let head: Vec<String> = head.all().await.iter().map(cursor).collect();
        assert_eq!(head, cursors[..=index], "up to {since}");
    }
    let mut live = it.client.stream(&format!("/v1/events?since={last}.99")).await;
    add(&it, "new").await;
    assert_eq!(live.column(1, "Name").await, ["new"]);
}
