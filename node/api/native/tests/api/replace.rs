//! Replacing one task, with and without a minimum number of tasks for the service.

use serde_json::json;
use swarm_gate::backend::Replica as _;
use swarm_model::slot::Slot;
use swarm_model::task_state::DesiredState;

use crate::Fixture;
use crate::fake::node_id;
use crate::services::spec;

#[tokio::test]
async fn a_task_is_stopped_unless_its_service_has_to_keep_it() {
    let it = Fixture::new(1);
    let mut web = spec("web", json!({"Replicated": {"Replicas": 3}}));
    web["MinAvailable"] = json!(swarm_model::share::Share::Count(2));
    assert_eq!(it.client.post("/v1/services/create", &web).await.status, 201);
    let start =
        |slot: u32| it.backend.start_task(slot.into(), "web", Slot::Replica(slot), node_id(1));
    let tasks = [1, 2, 3].map(start);
    let stopped = || tasks.map(|id| it.backend.view().tasks[&id].desired == DesiredState::Shutdown);
    let replace = async |at: usize, query: &str| {
        let path = format!("/v1/tasks/{}/replace?{query}", tasks[at]);
        let reply = it.client.post(&path, &json!({})).await;
        (reply.status, reply.body)
    };
    assert_eq!(replace(0, "dry-run=true").await, (200, json!(true)));
    assert_eq!(stopped(), [false; 3]);
    assert_eq!(replace(0, "keep-available=true").await, (200, json!(true)));
    assert_eq!(replace(0, "keep-available=true").await, (200, json!(false)));
    let (status, body) = replace(1, "keep-available=true").await;
    assert_eq!(status, 409);
    assert_eq!(body["Message"], "service web needs 2 ready tasks, but only 1 would be left");
    assert_eq!(stopped(), [true, false, false]);
    assert_eq!(replace(1, "keep-available=false").await, (200, json!(true)));
    assert_eq!(stopped(), [true, true, false]);
}
