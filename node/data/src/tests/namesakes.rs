//! Changes that would start without the data of Docker's volumes.

use serde_json::json;
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::volume::VolumeSpec;

use crate::guard::Namesakes;
use crate::sample::view;

fn service(volume: &str, replicas: u32) -> Op {
    let program = json!({"Mounts": [{"Target": "/db", "Source": {"Volume": {"Name": volume}}}]});
    let spec = json!({
        "Name": "db", "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {"Runtime": {"Container": {"Image": "db:1", "Program": program}}},
    });
    Op::CreateService { id: ServiceId::from_raw(1), spec: serde_json::from_value(spec).unwrap() }
}

/// Empty if `op` is allowed, while Docker has the volumes `data` and `pg`, and the cluster has `data`.
fn refusal(op: &Op, is_awaited: bool) -> String {
    let in_docker = |name: &str| ["data", "pg"].contains(&name).then(|| "on box1".to_owned());
    Namesakes::of(&view(&[]), op).judge(in_docker, |_id| is_awaited).err().unwrap_or_default()
}

#[test]
fn only_a_volume_that_the_user_has_created_starts_empty_beside_dockers() {
    assert!(refusal(&service("pg", 1), false).starts_with("volume pg would start empty"));
    assert_eq!(refusal(&service("data", 1), false), "");
    assert_eq!(refusal(&service("other", 1), false), "");
}

#[test]
fn a_stack_cannot_declare_the_volume_before_a_service_mounts_it() {
    let spec = Box::new(VolumeSpec::new("pg".parse().unwrap(), [].into()).into());
    let edits = vec![Edit::CreateObject { id: ObjectId::from_raw(9), spec, key: None }];
    assert!(refusal(&Op::EditAll { edits }, false).contains("on box1"));
}

#[test]
fn no_task_starts_on_the_volume_of_an_unfinished_adoption() {
    assert!(refusal(&service("data", 1), true).contains("unfinished"));
    assert_eq!(refusal(&service("data", 0), true), "");
}
