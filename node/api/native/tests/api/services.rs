//! Services and their tasks: created, counted, filtered, explained, removed.

use serde_json::{Value, json};
use swarm_model::slot::Slot;
use swarm_model::task_state::ObservedState;

use crate::Fixture;
use crate::fake::node_id;

pub(crate) fn spec(name: &str, mode: Value) -> Value {
    json!({"Name": name, "Mode": mode, "TaskTemplate": {
        "Runtime": {"Process": {"Command": ["sleep", "1"]}}}})
}

fn replicated(name: &str, replicas: u32) -> Value {
    spec(name, json!({"Replicated": {"Replicas": replicas}}))
}

async fn counts(it: &Fixture, name: &str) -> (u64, u64, u64) {
    let service = it.client.get(&format!("/v1/services/{name}")).await.body;
    let count = |key: &str| service["ServiceStatus"][key].as_u64().unwrap();
    (count("RunningTasks"), count("DesiredTasks"), count("UpdatedTasks"))
}

#[tokio::test]
async fn a_service_counts_slots_that_run() {
    let it = Fixture::new(3);
    let made = it.client.post("/v1/services/create", &replicated("web", 2)).await;
    assert_eq!(made.status, 201, "{made:?}");
    assert_eq!(made.body["Warnings"], json!([]));
    assert_eq!(counts(&it, "web").await, (0, 2, 0));
    let short = it.client.get("/v1/status").await.body["ServicesShort"].clone();
    let want = json!([{"Name": "web", "Namespace": "default", "Running": 0, "Desired": 2, "Reason": "starting"}]);
    assert_eq!(short, want);
    it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    let second = it.backend.start_task(2, "web", Slot::Replica(2), node_id(2));
    assert_eq!(counts(&it, "web").await, (2, 2, 2));
    let target = format!("/v1/services/web/update?version={}", made.body["Version"]);
    let mut changed = replicated("web", 3);
    changed["TaskTemplate"]["Runtime"]["Process"]["Command"] = json!(["sleep", "2"]);
    assert_eq!(it.client.post(&target, &changed).await.status, 200);
    assert_eq!(it.client.post(&target, &changed).await.code(), "version_conflict");
    assert_eq!(counts(&it, "web").await, (2, 3, 0));
    // A slot counts once, even if both its old and its new task run.
    it.backend.start_task(3, "web", Slot::Replica(2), node_id(3));
    assert_eq!(counts(&it, "web").await, (2, 3, 1));
    it.backend.report(second, ObservedState::Failed);
    assert_eq!(counts(&it, "web").await, (2, 3, 1));
}

#[tokio::test]
async fn a_service_can_be_named_create() {
    let it = Fixture::new(1);
    let spec = replicated("create", 1);
    assert_eq!(it.client.post("/v1/services/web", &spec).await.status, 405);
    assert_eq!(it.client.post("/v1/services/create", &spec).await.status, 201);
    assert_eq!(it.client.get("/v1/services/create").await.body["Spec"]["Name"], "create");
}

#[tokio::test]
async fn a_global_service_wants_a_task_on_each_suitable_node() {
    let it = Fixture::new(3);
    it.client.post("/v1/services/create", &spec("agent", json!({"Global": {}}))).await;
    assert_eq!(counts(&it, "agent").await, (0, 3, 0));
    it.backend.start_task(1, "agent", Slot::Node(node_id(1)), node_id(1));
    for (node, availability) in [("n1", "pause"), ("n2", "pause"), ("n3", "drain")] {
        let update = json!({"Availability": availability});
        it.client.post(&format!("/v1/nodes/{node}/update"), &update).await;
    }
    assert_eq!(counts(&it, "agent").await, (1, 1, 1), "a paused node keeps its task");
}

#[tokio::test]
async fn tasks_are_listed_by_slot_newest_first_and_filtered() {
    let it = Fixture::new(2);
    it.client.post("/v1/services/create", &replicated("web", 2)).await;
    it.client.post("/v1/services/create", &replicated("api", 1)).await;
    let first = it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    it.backend.start_task(2, "web", Slot::Replica(2), node_id(2));
    it.backend.start_task(3, "api", Slot::Replica(1), node_id(2));
    it.backend.report(first, ObservedState::Failed);
    let newer = it.backend.start_task(4, "web", Slot::Replica(1), node_id(1));
    let all = it.client.get("/v1/tasks").await;
    assert_eq!(all.column("/Name"), ["api.1", "web.1", "web.1", "web.2"]);
    assert_eq!(all.column("/ID")[1], newer.to_string());
    assert_eq!(all.column("/NodeHostname"), ["n2", "n1", "n1", "n2"]);
    let of_web =
        it.client.get("/v1/tasks?filters=%7B%22service%22:[%22web%22],%22node%22:[%22n2%22]%7D");
    assert_eq!(of_web.await.column("/Name"), ["web.2"]);
    let unknown = it.client.get("/v1/tasks?filters=%7B%22service%22:[%22nope%22]%7D").await;
    assert_eq!(
        (unknown.status, unknown.message()),
        (404, "service nope not found: see `swarm service ls`")
    );
    let bad = it.client.get("/v1/tasks?filters=%7B%22desired-state%22:[%22up%22]%7D").await;
    assert!(bad.message().contains("ready, running, shutdown, remove"), "{bad:?}");
    let in_slot = it.client.get("/v1/tasks/web.1").await.body;
    assert_eq!(in_slot["ID"], newer.to_string().as_str(), "the active task of the slot");
}

#[tokio::test]
async fn a_removed_service_is_gone_at_once_but_its_tasks_are_still_found_by_id() {
    let it = Fixture::new(1);
    let made = it.client.post("/v1/services/create", &replicated("web", 1)).await;
    it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    assert_eq!(it.client.delete("/v1/services/web").await.status, 200);
    assert_eq!(it.client.get("/v1/services/web").await.code(), "not_found");
    assert_eq!(it.client.get("/v1/services").await.body, json!([]));
    let id = made.body["ID"].as_str().unwrap();
    let left = it.client.get(&format!("/v1/tasks?filters=%7B%22service%22:[%22{id}%22]%7D")).await;
    assert_eq!(left.column("/Name"), ["web.1"]);
    assert_eq!(it.client.post("/v1/services/create", &replicated("web", 1)).await.status, 201);
}

#[tokio::test]
async fn an_update_of_a_removed_service_is_refused_and_creates_none() {
    let it = Fixture::new(1);
    let made = it.client.post("/v1/services/create", &replicated("web", 1)).await;
    it.backend.start_task(1, "web", Slot::Replica(1), node_id(1));
    it.client.delete("/v1/services/web").await;
    for reference in ["web", made.body["ID"].as_str().unwrap()] {
        let target = format!("/v1/services/{reference}/update?version={}", made.body["Version"]);
        let refused = it.client.post(&target, &replicated("web", 5)).await;
        assert_eq!((refused.status, refused.code()), (404, "not_found"), "{refused:?}");
        assert!(
            refused.message().contains(&format!("service {reference} not found")),
            "{refused:?}"
        );
    }
    assert_eq!(it.client.get("/v1/services").await.body, json!([]));
}

#[tokio::test]
async fn a_service_that_no_node_can_run_causes_a_warning() {
    let it = Fixture::new(2);
    let mut huge = replicated("huge", 1);
    huge["TaskTemplate"]["Resources"] = json!({"Reservations": {"MemoryBytes": 8_u64 << 30}});
    let made = it.client.post("/v1/services/create", &huge).await;
    let warning = made.body["Warnings"][0].as_str().unwrap();
    assert!(warning.contains("no node is large enough for 8GiB of memory"), "{warning}");
    let mut far = replicated("far", 1);
    far["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.labels.zone==mars"]});
    let made = it.client.post("/v1/services/create", &far).await;
    let warning = made.body["Warnings"][0].as_str().unwrap();
    assert!(warning.contains("node.labels.zone==mars"), "{warning}");
    let why = it.client.get("/v1/services/far/explain").await.body;
    assert_eq!(why["ServiceName"], "far");
    assert_eq!(why["Nodes"].as_array().unwrap().len(), 2);
    assert!(why["Refusal"].as_str().unwrap().contains("zone==mars"), "{why}");
}

#[tokio::test]
async fn a_minimum_above_the_number_of_tasks_causes_a_warning() {
    let it = Fixture::new(1);
    let scaled = json!({"Min": 1, "Max": 5, "CPUPercent": 70});
    for (name, replicas, share, autoscale, warned) in [
        ("more", 3, json!({"Count": 5}), Value::Null, true),
        ("same", 3, json!({"Count": 3}), Value::Null, false),
        ("part", 3, json!({"Percent": 100}), Value::Null, false),
        ("none", 0, json!({"Count": 1}), Value::Null, false),
        ("grows", 1, json!({"Count": 5}), scaled.clone(), false),
        ("bound", 1, json!({"Count": 6}), scaled, true),
    ] {
        let mut spec = replicated(name, replicas);
        spec["MinAvailable"] = share;
        spec["Autoscale"] = autoscale;
        let made = it.client.post("/v1/services/create", &spec).await;
        assert_eq!(made.status, 201, "{made:?}");
        let warnings = made.body["Warnings"].to_string();
        assert_eq!(warnings.contains("no task can ever be stopped"), warned, "{name}: {warnings}");
    }
}

#[tokio::test]
async fn a_container_is_pinned_to_a_digest_and_gets_its_port() {
    let it = Fixture::new(1);
    let image = format!("web:1@sha256:{}", "a".repeat(64));
    let spec = |image: &str, target: u16| {
        let mut spec = replicated(&format!("web-{target}"), 1);
        spec["TaskTemplate"]["Runtime"] = json!({"Container": {"Image": image}});
        let port = json!({"PublishedPort": 8080, "TargetPort": target});
        spec["TaskTemplate"]["Ports"] = json!([port]);
        spec
    };
    for (target, warned) in [(80, true), (8080, false)] {
        let made = it.client.post("/v1/services/create", &spec(&image, target)).await;
        assert_eq!(made.status, 201, "{made:?}");
        let warnings = made.body["Warnings"].to_string();
        let why = "because the kernel is old: on this node, the program has to listen at port 8080, not 80";
        assert_eq!(warnings.contains(why), warned, "{warnings}");
    }
    // This node has no image store, so it cannot resolve a tag.
    let refused = it.client.post("/v1/services/create", &spec("web:1", 81)).await;
    assert_eq!(
        (refused.status, &refused.body["Code"]),
        (503, &json!("unavailable")),
        "{refused:?}"
    );
    let refused = it.client.post("/v1/services/create", &spec("Web:1", 82)).await;
    assert_eq!(refused.status, 400, "{refused:?}");
}

#[tokio::test]
async fn the_endpoints_are_the_published_ports_of_ready_tasks() {
    let it = Fixture::new(3);
    let mut web = replicated("web", 3);
    let port = |published, target| json!({"PublishedPort": published, "TargetPort": target});
    web["TaskTemplate"]["Ports"] = json!([port(8080, 80), port(8443, 443)]);
    it.client.post("/v1/services/create", &web).await;
    let endpoints = async || it.client.get("/v1/services/web/endpoints").await.body;
    assert_eq!(endpoints().await, json!([]));
    it.backend.start_task(2, "web", Slot::Replica(2), node_id(3));
    it.backend.start_task(1, "web", Slot::Replica(1), node_id(2));
    let ended = it.backend.start_task(3, "web", Slot::Replica(3), node_id(1));
    it.backend.report(ended, ObservedState::Failed);
    let found = endpoints().await;
    let found = found.as_array().unwrap();
    let addresses: Vec<_> = found.iter().map(|it| (&it["Name"], &it["Address"])).collect();
    let expect = [
        (json!("web.1"), json!("127.0.0.2:8080")),
        (json!("web.1"), json!("127.0.0.2:8443")),
        (json!("web.2"), json!("127.0.0.3:8080")),
        (json!("web.2"), json!("127.0.0.3:8443")),
    ];
    assert!(addresses.into_iter().eq(expect.iter().map(|(name, at)| (name, at))), "{found:?}");
    let first = &found[0];
    assert_eq!((&first["IP"], &first["Port"]), (&json!("127.0.0.2"), &json!(8080)));
    assert_eq!((&first["TargetPort"], &first["NodeHostname"]), (&json!(80), &json!("n2")));
}

/// A service with these placement rules.
fn placed(constraints: &[&str], preferences: &[&str]) -> Value {
    let mut spec = replicated("web", 1);
    let placement = json!({"Constraints": constraints, "Preferences": preferences});
    spec["TaskTemplate"]["Placement"] = placement;
    spec
}

#[tokio::test]
async fn constraints_accept_node_names_and_store_complete_ids() {
    let it = Fixture::new(3);
    let (first, second) = (node_id(1).to_string(), node_id(2).to_string());
    let gone = node_id(77).to_string();
    let rules = async || {
        let service = it.client.get("/v1/services/web").await.body;
        service["Spec"]["TaskTemplate"]["Placement"].clone()
    };
    let short = format!("node.id=={}", &first[..12]);
    let preferred = format!("affinity=node.id=={}:7", &second[..12]);
    let apart = format!("node.id!={gone}");
    let made = placed(&[&short, &apart, "node.id in n1,self"], &[&preferred]);
    let reply = it.client.post("/v1/services/create", &made).await;
    assert_eq!(reply.status, 201, "{reply:?}");
    assert_eq!(reply.body["Warnings"], json!([]));
    let whole = format!("node.id=={first}");
    let kept = json!([whole, apart, format!("node.id in {first},{first}")]);
    assert_eq!(rules().await["Constraints"], kept);
    assert_eq!(rules().await["Preferences"], json!([format!("affinity=node.id=={second}:7")]));
    let again = it.client.post("/v1/services/web/update", &placed(&[&whole, &short], &[])).await;
    assert_eq!(again.status, 200, "{again:?}");
    assert_eq!(rules().await["Constraints"], json!([whole]), "both forms are the same rule");
    for unclear in ["node.id==zzz", "node.id!=nobody", "node.id in n1,nobody"] {
        let update = placed(&[unclear], &[]);
        let planned = json!({"Changes": [{"UpdateService": {"Service": "web", "Spec": update}}]});
        for (target, body) in [("/v1/services/web/update", &update), ("/v1/plan", &planned)] {
            let refused = it.client.post(target, body).await;
            assert_eq!(refused.code(), "invalid", "{unclear}: {refused:?}");
            assert!(refused.message().contains("`swarm node inspect self`"), "{refused:?}");
        }
    }
}

#[tokio::test]
async fn wrong_specs_name_the_field() {
    let it = Fixture::new(1);
    let mut none = replicated("web", 1);
    none["TaskTemplate"]["Runtime"]["Process"]["Command"] = json!([]);
    let refused = it.client.post("/v1/services/create", &none).await;
    assert_eq!((refused.status, refused.code()), (400, "invalid"));
    assert!(refused.message().contains("Process.Command"), "{refused:?}");
    it.client.post("/v1/services/create", &replicated("web", 1)).await;
    let renamed = it.client.post("/v1/services/web/update", &replicated("api", 1)).await;
    assert!(renamed.message().contains("the name of a service cannot change"), "{renamed:?}");
    let mode = spec("web", json!({"Global": {}}));
    let changed = it.client.post("/v1/services/web/update", &mode).await;
    assert!(changed.message().contains("cannot change: remove the service"), "{changed:?}");
}

/// A service with the restart policy `policy` and one task on n1. The task has ended with `state`.
async fn ended(policy: Value, state: ObservedState) -> Fixture {
    let it = Fixture::new(1);
    let mut once = replicated("once", 1);
    once["TaskTemplate"]["RestartPolicy"] = policy;
    it.client.post("/v1/services/create", &once).await;
    let task = it.backend.start_task(1, "once", Slot::Replica(1), node_id(1));
    it.backend.report(task, state);
    it
}

#[tokio::test]
async fn all_answers_say_that_a_task_is_not_restarted() {
    let reason = "not restarted: its restarts are used up (at most 0)";
    let it = ended(json!({"MaxAttempts": 0}), ObservedState::Failed).await;
    let task = &it.client.get("/v1/tasks").await.body[0];
    assert_eq!((&task["Outlook"], &task["Note"]), (&json!("GivenUp"), &json!(reason)));
    assert_eq!(task["Desired"], it.client.get("/v1/tasks/once.1").await.body["Desired"]);
    let listed = async |state: &str| {
        let filters = format!("%7B%22desired-state%22:[%22{state}%22]%7D");
        it.client.get(&format!("/v1/tasks?filters={filters}")).await.column("/Outlook")
    };
    assert_eq!(listed("shutdown").await, ["GivenUp"]);
    assert_eq!(listed("running").await, [""; 0]);
    let short = &it.client.get("/v1/status").await.body["ServicesShort"][0];
    assert!(short["Reason"].as_str().unwrap().ends_with(reason), "{short}");
    let explained = it.client.get("/v1/services/once/explain").await.body;
    assert_eq!(explained["Waiting"][0]["Reason"], reason);
}

#[tokio::test]
async fn a_task_that_succeeded_is_shown_as_done() {
    let it = ended(json!({"Condition": "on-failure"}), ObservedState::Complete).await;
    let task = &it.client.get("/v1/tasks").await.body[0];
    assert_eq!((&task["Outlook"], &task["Note"]), (&json!("Done"), &json!("")));
}

#[tokio::test]
async fn nodes_with_the_same_name_have_distinct_names_in_lists_and_match_one_filter() {
    let it = Fixture::new(3);
    it.client.post("/v1/services/create", &replicated("web", 3)).await;
    for number in [1, 2, 3] {
        let slot = Slot::Replica(u32::try_from(number).unwrap());
        it.backend.start_task(number, "web", slot, node_id(number));
    }
    it.backend.rename(node_id(1), "vm");
    it.backend.rename(node_id(2), "vm");
    let tasks = it.client.get("/v1/tasks").await;
    assert_eq!(tasks.column("/NodeHostname"), ["vm", "vm", "n3"]);
    let shared = tasks.body.as_array().unwrap().iter().map(|task| &task["NodeHostnameShared"]);
    assert_eq!(shared.collect::<Vec<_>>(), [true, true, false]);
    let on_vm = it.client.get("/v1/tasks?filters=%7B%22node%22:[%22vm%22]%7D").await;
    assert_eq!(on_vm.column("/Name"), ["web.1", "web.2"]);
    let nowhere = it.client.get("/v1/tasks?filters=%7B%22node%22:[%22pc%22]%7D").await;
    assert_eq!(nowhere.code(), "not_found");
    assert!(nowhere.message().ends_with("see `swarm node ls`"), "{nowhere:?}");
}

#[tokio::test]
async fn exec_accepts_tasks_that_run_or_are_not_healthy_yet() {
    let it = Fixture::new(1);
    it.client.post("/v1/services/create", &replicated("web", 1)).await;
    it.backend.place("web", &[(1, Slot::Replica(1), node_id(1))]);
    let task = swarm_model::id::TaskId::from_raw(1 << 64);
    for (state, code) in [
        (ObservedState::Preparing, "conflict"),
        // The API accepts these two states. The request then fails in the runtime, because the test runs no real
        // task.
        (ObservedState::Starting, "unavailable"),
        (ObservedState::Running, "unavailable"),
        (ObservedState::Failed, "conflict"),
    ] {
        it.backend.report(task, state);
        let reply = it.client.upgrade("/v1/tasks/web.1/exec", &json!({"Command": ["id"]})).await;
        assert_eq!(reply.code(), code, "{state}: {reply:?}");
    }
}

#[tokio::test]
async fn a_path_to_a_config_that_the_service_lacks_causes_a_warning() {
    let it = Fixture::new(1);
    let mut wanted = spec("web", json!({"Global": {}}));
    let command = &mut wanted["TaskTemplate"]["Runtime"]["Process"]["Command"];
    *command = json!(["web", "--config={{.Configs}}/web.conf"]);
    let made = it.client.post("/v1/services/create", &wanted).await;
    let warnings = made.body["Warnings"].to_string();
    assert!(warnings.contains("{{.Configs}}/web.conf will not exist"), "{warnings}");
    assert!(
        warnings.contains("n1 runs version"),
        "a warning is expected because the fake nodes report no version: {warnings}"
    );
    wanted["TaskTemplate"]["Runtime"]["Process"]["Command"] =
        json!(["web", "{{.Config}}/web.conf"]);
    let refused = it.client.post("/v1/services/create", &wanted).await;
    assert!(refused.message().contains(".Configs .Secrets"), "{refused:?}");
}

#[tokio::test]
async fn a_removal_needs_more_than_two_characters_of_an_id() {
    let it = Fixture::new(1);
    let made = it.client.post("/v1/services/create", &replicated("web", 1)).await;
    let id = made.body["ID"].as_str().expect("an id").to_owned();
    let path = |length: usize| format!("/v1/services/{}", &id[..length]);
    assert_eq!(it.client.get(&path(1)).await.status, 200, "one character is enough for a read");
    let refused = it.client.delete(&path(2)).await;
    assert_eq!(refused.code(), "ambiguous");
    assert!(refused.message().contains("If you mean web, give its name"), "{refused:?}");
    assert_eq!(it.client.delete(&path(3)).await.status, 200);
}

#[tokio::test]
async fn the_name_of_a_service_is_no_prefix_of_a_task_id() {
    let it = Fixture::new(1);
    it.client.post("/v1/services/create", &replicated("web", 1)).await;
    let task = it.backend.start_task(0xe000_0000_0000_0000, "web", Slot::Replica(1), node_id(1));
    let id = task.to_string();
    let (name, longer) = (&id[..2], &id[..3]);
    let path = format!("/v1/tasks/{name}");
    assert_eq!(it.client.get(&path).await.body["ID"], id.as_str());
    assert_eq!(it.client.post("/v1/services/create", &replicated(name, 1)).await.status, 201);
    assert_eq!(it.client.get(&path).await.code(), "not_found");
    assert_eq!(it.client.get(&format!("/v1/tasks/{longer}")).await.body["ID"], id.as_str());
}
