//! Applying several declared objects in one request: either all objects change or none does, and repeating the
//! request changes nothing.
//!
//! A set is a named group of applied objects. With `prune`, a request removes the objects of its set that it no
//! longer declares.

use serde_json::{Value, json};
use swarm_gate::backend::Replica as _;

use crate::Fixture;
use crate::services::spec;

/// The service `web` with `replicas` tasks, and the config `conf` that the service reads.
fn shop(replicas: u32, content: &str) -> Value {
    let mut web = spec("web", json!({"Replicated": {"Replicas": replicas}}));
    web["TaskTemplate"]["Runtime"]["Process"]["Configs"] = json!([{"Name": "conf"}]);
    json!({"Configs": [{"Name": "conf", "Data": content}], "Services": [web]})
}

/// The result for each object, such as `config conf created`.
fn done(answer: &Value) -> Vec<String> {
    let objects = answer["Objects"].as_array().expect("has objects");
    let word = |object: &Value, key: &str| object[key].as_str().expect("a string").to_owned();
    let line = |object| ["Kind", "Name", "Change"].map(|key| word(object, key)).join(" ");
    objects.iter().map(line).collect()
}

async fn apply(it: &Fixture, query: &str, declared: &Value) -> Vec<String> {
    let answer = it.client.post(&format!("/v1/apply{query}"), declared).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    done(&answer.body)
}

#[tokio::test]
async fn missing_objects_are_created_and_different_ones_are_changed_once() {
    let it = Fixture::new(1);
    let made = apply(&it, "", &shop(2, "YQ==")).await;
    assert_eq!(made, ["config conf created", "service web created"]);
    let view = it.backend.view();
    let unchanged = ["config conf unchanged", "service web unchanged"];
    assert_eq!(apply(&it, "", &shop(2, "YQ==")).await, unchanged);
    assert_eq!(*it.backend.view(), *view, "a repeated apply must not create a revision");
    let made = apply(&it, "", &shop(3, "YQ==")).await;
    assert_eq!(made, ["config conf unchanged", "service web updated"]);
    // A service is updated when the content of its config changes.
    let made = apply(&it, "", &shop(3, "Yg==")).await;
    assert_eq!(made, ["config conf updated", "service web updated"]);
    assert_eq!(apply(&it, "", &shop(3, "Yg==")).await, unchanged);
}

#[tokio::test]
async fn changes_by_autoscaling_and_forced_updates_are_no_difference() {
    let it = Fixture::new(1);
    let mut declared = shop(2, "YQ==");
    declared["Services"][0]["Autoscale"] = json!({"Min": 1, "Max": 9, "CPUPercent": 50});
    apply(&it, "", &declared).await;
    let service = it.client.get("/v1/services/web").await.body;
    let mut spec = service["Spec"].clone();
    spec["Mode"]["Replicated"]["Replicas"] = json!(5);
    spec["TaskTemplate"]["ForceUpdate"] = json!(4);
    let updated = it.client.post("/v1/services/web/update", &spec).await;
    assert_eq!(updated.status, 200, "{updated:?}");
    let unchanged = ["config conf unchanged", "service web unchanged"];
    assert_eq!(apply(&it, "", &declared).await, unchanged);
}

#[tokio::test]
async fn autoscaled_kubernetes_workload_gets_the_declared_number_of_tasks() {
    let it = Fixture::new(1);
    for replicas in [2, 4] {
        let mut declared = shop(replicas, "YQ==");
        let service = &mut declared["Services"][0];
        service["Autoscale"] = json!({"Min": 1, "Max": 9, "CPUPercent": 50});
        service["Labels"] = json!({"kubernetes.io/object": "Deployment/default/web"});
        apply(&it, "", &declared).await;
        let service = it.client.get("/v1/services/web").await.body;
        assert_eq!(service["Spec"]["Mode"]["Replicated"]["Replicas"], json!(replicas));
    }
}

#[tokio::test]
async fn all_objects_are_changed_or_none() {
    let it = Fixture::new(1);
    let before = it.backend.view();
    let mut declared = shop(2, "YQ==");
    let mut cycle = spec("a", json!({"Global": {}}));
    cycle["DependsOn"] = json!(["b"]);
    let mut other = spec("b", json!({"Global": {}}));
    other["DependsOn"] = json!(["a"]);
    let services = declared["Services"].as_array_mut().expect("a list");
    services.extend([cycle, other]);
    let refused = it.client.post("/v1/apply", &declared).await;
    assert_eq!(refused.code(), "invalid", "{refused:?}");
    let message = refused.body["Message"].as_str().expect("a string");
    assert!(
        message.contains("DependsOn: services that wait for each other never start"),
        "{message}"
    );
    assert!(before.services.is_empty() && it.backend.view().services.is_empty());
    assert!(it.backend.view().objects.is_empty());
}

#[tokio::test]
async fn a_set_removes_only_objects_that_it_created() {
    let it = Fixture::new(1);
    apply(&it, "", &json!({"Services": [spec("mine", json!({"Global": {}}))]})).await;
    let mut declared = shop(2, "YQ==");
    let mine = spec("mine", json!({"Replicated": {"Replicas": 1}}));
    apply(&it, "?set=shop", &declared).await;
    let refused = it.client.post("/v1/apply?prune=true", &declared).await;
    assert_eq!(refused.code(), "invalid", "prune requires a set: {refused:?}");
    declared["Services"] = json!([mine]);
    let refused = it.client.post("/v1/apply?set=shop", &declared).await;
    assert_eq!(refused.code(), "invalid", "the mode of a service cannot change: {refused:?}");
    // The set changes `mine`, which was created outside of the set. The service stays outside, and is not pruned.
    let mut changed = spec("mine", json!({"Global": {}}));
    changed["TaskTemplate"]["Runtime"]["Process"]["Command"] = json!(["sleep", "2"]);
    declared["Services"] = json!([changed]);
    let done = apply(&it, "?set=shop", &declared).await;
    assert_eq!(done, ["config conf unchanged", "service mine updated"]);
    declared["Services"] = json!([spec("other", json!({"Global": {}}))]);
    let done = apply(&it, "?set=shop&prune=true", &declared).await;
    assert_eq!(done, ["config conf unchanged", "service other created", "service web removed"]);
    let done = apply(&it, "?set=shop&prune=true", &json!({"Services": []})).await;
    assert_eq!(done, ["service other removed", "config conf removed"]);
    assert_eq!(it.client.get("/v1/services/mine").await.status, 200);
}

#[tokio::test]
async fn a_set_keeps_a_volume_that_is_no_longer_declared() {
    let it = Fixture::new(1);
    let declared =
        json!({"Configs": [{"Name": "conf", "Data": "YQ=="}], "Volumes": [{"Name": "data"}]});
    let done = apply(&it, "?set=shop", &declared).await;
    assert_eq!(done, ["config conf created", "volume data created"]);
    assert_eq!(apply(&it, "?set=shop&prune=true", &json!({})).await, ["config conf removed"]);
    let volume = it.client.get("/v1/volumes/data").await.body;
    assert_eq!(volume["Spec"]["Labels"], json!({"swarm.set": "shop"}), "{volume}");
    assert_eq!(volume["Status"]["Removing"], json!(false), "{volume}");
}

#[tokio::test]
async fn an_object_belongs_to_one_set() {
    let it = Fixture::new(1);
    apply(&it, "?set=shop", &shop(2, "YQ==")).await;
    let refused = it.client.post("/v1/apply?set=bank", &shop(2, "YQ==")).await;
    assert_eq!(refused.code(), "invalid");
    let message = refused.body["Message"].as_str().expect("a string");
    assert!(message.contains("conf: Labels: it belongs to the set shop"), "{message}");
    // A request without a set may change the object, which stays in its set.
    apply(&it, "", &shop(3, "YQ==")).await;
    let service = it.client.get("/v1/services/web").await.body;
    assert_eq!(service["Spec"]["Labels"], json!({"swarm.set": "shop"}));
}

#[tokio::test]
async fn a_stack_is_a_set_with_the_label_of_docker() {
    let it = Fixture::new(1);
    let mine = json!({"Services": [spec("mine", json!({"Global": {}}))]});
    apply(&it, "", &mine).await;
    apply(&it, "?stack=shop", &shop(2, "YQ==")).await;
    let service = it.client.get("/v1/services/web").await.body;
    assert_eq!(service["Spec"]["Labels"], json!({"com.docker.stack.namespace": "shop"}));
    for (query, declared, said) in [
        ("set=shop&stack=shop", &mine, "set and stack cannot be combined"),
        ("set=shop", &shop(2, "YQ=="), "it belongs to the stack shop"),
        ("stack=shop", &mine, "it already exists outside of the stack shop"),
    ] {
        let refused = it.client.post(&format!("/v1/apply?{query}"), declared).await;
        let message = refused.body["Message"].as_str().expect("a string");
        assert!(message.contains(said), "{message}");
    }
    let done = apply(&it, "?set=shop&prune=true", &json!({})).await;
    assert_eq!(done, [""; 0], "a set does not remove what belongs to a stack of the same name");
    let done = apply(&it, "?stack=shop&prune=true", &json!({})).await;
    assert_eq!(done, ["service web removed", "config conf removed"]);
}

#[tokio::test]
async fn a_dry_run_shows_the_changes_and_makes_none() {
    let it = Fixture::new(2);
    apply(&it, "", &shop(1, "YQ==")).await;
    let before = it.backend.view();
    let answer = it.client.post("/v1/apply?dry-run=true", &shop(2, "YQ==")).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    assert_eq!(done(&answer.body), ["config conf unchanged", "service web updated"]);
    let differences = json!([{"Field": "Mode.Replicated.Replicas", "From": 1, "To": 2}]);
    assert_eq!(answer.body["Objects"][1]["Differences"], differences);
    let steps = answer.body["Plan"]["Steps"].as_array().expect("has steps");
    assert_eq!(steps.len(), 2, "{steps:?}");
    assert_eq!(*it.backend.view(), *before);
    // A change with `if-revision` is only valid for the state that the dry run has seen.
    let guard = format!("/v1/apply?if-revision={}", answer.body["Revision"]);
    assert_eq!(it.client.post(&guard, &shop(2, "YQ==")).await.status, 200);
    assert_eq!(it.client.post(&guard, &shop(3, "YQ==")).await.code(), "revision_conflict");
}

#[tokio::test]
async fn errors_name_the_object_and_the_field() {
    let it = Fixture::new(1);
    let web = || spec("web", json!({"Global": {}}));
    let mut unknown = web();
    unknown["TaskTemplate"]["Runtime"]["Process"]["Configs"] = json!([{"Name": "nope"}]);
    let mut wish = web();
    let container = json!({"Image": "app:1", "CapabilityAdd": ["NET_WISH"]});
    wish["TaskTemplate"]["Runtime"] = json!({"Container": container});
    let mut priority = web();
    priority["Priority"] = json!(101);
    for (declared, said) in [
        (json!({"Services": [web(), web()]}), "service web is declared twice"),
        (json!({"Services": [unknown]}), "config nope neither exists nor is declared"),
        (json!({"Secrets": [{"Name": "key"}]}), "secret key: Data: a secret cannot be empty"),
        (json!({"Services": vault("")["Services"]}), "secret key neither exists nor is declared"),
        (json!({"Services": [wish]}), "capability NET_WISH does not exist"),
        (json!({"Services": [priority]}), "service web: invalid service: Priority: must be"),
        (json!({"Servces": []}), "there is no field Servces"),
    ] {
        let refused = it.client.post("/v1/apply", &declared).await;
        assert_eq!(refused.code(), "invalid", "{refused:?}");
        let message = refused.body["Message"].as_str().expect("a string");
        assert!(message.contains(said), "{message}");
    }
}

/// The service `web`, and the secret `key` that the service reads.
fn vault(content: &str) -> Value {
    let mut web = spec("web", json!({"Replicated": {"Replicas": 1}}));
    web["TaskTemplate"]["Runtime"]["Process"]["Secrets"] = json!([{"Name": "key"}]);
    json!({"Secrets": [{"Name": "key", "Data": content}], "Services": [web]})
}

#[tokio::test]
async fn a_secret_is_compared_and_never_shown() {
    let it = Fixture::new(1);
    let dry = apply(&it, "?dry-run=true", &vault("c3dvcmQ=")).await;
    assert_eq!(dry, ["secret key created", "service web created"]);
    assert!(it.backend.view().objects.is_empty());
    let made = apply(&it, "?set=shop", &vault("c3dvcmQ=")).await;
    assert_eq!(made, ["secret key created", "service web created"]);
    let view = it.backend.view();
    let service = it.client.get("/v1/services/web").await.body;
    let reference = &service["Spec"]["TaskTemplate"]["Runtime"]["Process"]["Secrets"][0];
    assert_eq!((&reference["Target"], &reference["Mode"]), (&json!("key"), &json!(0o444)));
    let unchanged = ["secret key unchanged", "service web unchanged"];
    assert_eq!(apply(&it, "?set=shop", &vault("c3dvcmQ=")).await, unchanged);
    assert_eq!(*it.backend.view(), *view, "a repeated apply must not create a revision");
    for query in ["?set=shop&dry-run=true", "?set=shop"] {
        let answer = it.client.post(&format!("/v1/apply{query}"), &vault("Z29sZA==")).await;
        assert_eq!(done(&answer.body), ["secret key updated", "service web updated"]);
        let text = answer.body.to_string();
        let contents = ["c3dvcmQ=", "Z29sZA==", "Data"];
        assert!(contents.iter().all(|content| !text.contains(content)), "{text}");
        // The number of the new version is not known before the change is applied.
        let made = &answer.body["Objects"][0]["Version"];
        let made = if made.is_null() { &json!("new") } else { made };
        assert_eq!(answer.body["Objects"][1]["Differences"][0]["To"][0]["Version"], *made);
    }
    let empty = json!({"Services": []});
    let pruned = apply(&it, "?set=shop&prune=true", &empty).await;
    assert_eq!(pruned, ["service web removed", "secret key removed"]);
}

#[tokio::test]
async fn too_many_changes_are_refused_and_unchanged_objects_do_not_count() {
    let it = Fixture::new(1);
    let data = "A".repeat(1_200_000);
    let config = |name: usize| json!({"Name": format!("c{name}"), "Data": data});
    let all: Vec<_> = (0..3).map(config).collect();
    let refused = it.client.post("/v1/apply", &json!({"Configs": all})).await;
    assert_eq!(refused.code(), "too_large", "{:?}", refused.status);
    assert!(it.backend.view().objects.is_empty());
    for some in all.chunks(1) {
        apply(&it, "", &json!({"Configs": some})).await;
    }
    assert_eq!(apply(&it, "", &json!({"Configs": all})).await.len(), 3);
}

#[tokio::test]
async fn a_service_names_its_configs_in_every_request() {
    let it = Fixture::new(1);
    let declared = shop(1, "YQ==");
    let refused = it.client.post("/v1/services/create", &declared["Services"][0]).await;
    assert_eq!(refused.code(), "invalid", "{refused:?}");
    it.client.post("/v1/configs/create", &declared["Configs"][0]).await;
    let made = it.client.post("/v1/services/create", &declared["Services"][0]).await;
    assert_eq!(made.status, 201, "{made:?}");
    let config = it.client.get("/v1/configs/conf").await.body["ID"].clone();
    let service = it.client.get("/v1/services/web").await.body;
    let reference = &service["Spec"]["TaskTemplate"]["Runtime"]["Process"]["Configs"][0];
    assert_eq!((&reference["ConfigID"], &reference["Target"]), (&config, &json!("conf")));
}

#[tokio::test]
async fn a_dry_run_refuses_changes_that_are_too_large() {
    let it = Fixture::new(1);
    let data = "A".repeat(600_000);
    let object = |name: usize| json!({"Name": format!("c{name}"), "Data": data});
    let all: Vec<_> = (0..5).map(object).collect();
    for declared in [json!({"Configs": all}), json!({"Secrets": all})] {
        let refused = it.client.post("/v1/apply?dry-run=true", &declared).await;
        assert_eq!(refused.status, 413);
    }
    assert_eq!(apply(&it, "?dry-run=true", &json!({"Secrets": all[..4]})).await.len(), 4);
}

#[tokio::test]
async fn objects_outside_of_the_set_and_an_empty_set_get_a_warning() {
    let it = Fixture::new(1);
    let declared = shop(1, "YQ==");
    apply(&it, "", &declared).await;
    let answer = it.client.post("/v1/apply?set=shop", &declared).await.body;
    for (at, object) in ["config conf", "service web"].into_iter().enumerate() {
        let said = answer["Warnings"][at].as_str().expect("a warning");
        assert!(
            said.starts_with(&format!("{object} was created outside of the set shop")),
            "{said}"
        );
        assert!(said.ends_with("the label swarm.set=shop"), "{said}");
    }
    let answer = it.client.post("/v1/apply?set=shop&prune=true", &json!({})).await.body;
    assert_eq!(answer["Warnings"], json!(["nothing to do: the set shop has no objects to remove"]));
    let own = json!({"Configs": [{"Name": "own", "Data": "YQ=="}]});
    for _ in 0..2 {
        assert_eq!(it.client.post("/v1/apply?set=shop", &own).await.body["Warnings"], json!([]));
    }
}

#[tokio::test]
async fn a_stack_takes_over_a_volume_of_a_compose_project_but_no_network() {
    let it = Fixture::new(1);
    let objects = |labels: Value| {
        json!({
            "Networks": [{"Name": "shop_default", "Labels": labels}],
            "Volumes": [{"Name": "shop_db", "Labels": labels}],
        })
    };
    let project = objects(json!({"com.docker.compose.project": "shop"}));
    let stack = objects(json!({"com.docker.stack.namespace": "shop"}));
    apply(&it, "", &project).await;
    for query in ["stack=shop", "stack=shop&dry-run=true"] {
        let refused = it.client.post(&format!("/v1/apply?{query}"), &stack).await;
        assert_eq!(refused.status, 409, "{refused:?}");
        assert!(refused.body.to_string().contains("`docker compose down`"), "{refused:?}");
    }
    let volume = json!({"Volumes": stack["Volumes"]});
    assert_eq!(apply(&it, "?stack=shop", &volume).await, ["volume shop_db updated"]);

    // The stack's own network may have the label of Compose.
    let labels =
        json!({"com.docker.compose.project": "shop", "com.docker.stack.namespace": "shop"});
    let own = json!({"Networks": [{"Name": "shop_own", "Labels": labels}]});
    apply(&it, "?stack=shop", &own).await;
    apply(&it, "?stack=shop", &own).await;
}

#[tokio::test]
async fn a_renamed_service_keeps_its_port() {
    let it = Fixture::new(1);
    let file = |name: &str| {
        let template = json!({
            "Runtime": {"Process": {"Command": ["x"], "Networks": [{"Name": "ingress"}]}},
            "Ports": [{"PublishedPort": 8080, "TargetPort": 80, "PublishMode": "ingress"}],
        });
        let service = json!({"Name": name, "Mode": {"Global": {}}, "TaskTemplate": template});
        json!({"Services": [service]})
    };
    let query = "?set=shop&prune=true";
    assert_eq!(apply(&it, query, &file("old")).await, ["service old created"]);
    assert_eq!(
        apply(&it, query, &file("new")).await,
        ["service old removed", "service new created"]
    );
}

#[tokio::test]
async fn a_port_moves_to_a_service_that_is_declared_earlier() {
    let it = Fixture::new(1);
    let service = |name: &str, port: u16| {
        let template = json!({
            "Runtime": {"Process": {"Command": ["x"], "Networks": [{"Name": "ingress"}]}},
            "Ports": [{"PublishedPort": port, "TargetPort": 80, "PublishMode": "ingress"}],
        });
        json!({"Name": name, "Mode": {"Global": {}}, "TaskTemplate": template})
    };
    apply(&it, "", &json!({"Services": [service("a", 8080), service("b", 8081)]})).await;
    let moved =
        json!({"Services": [service("proxy", 8080), service("a", 8081), service("b", 8082)]});
    assert_eq!(
        apply(&it, "", &moved).await,
        ["service b updated", "service a updated", "service proxy created"]
    );
    let swapped = json!({"Services": [service("a", 8082), service("b", 8081)]});
    assert_eq!(apply(&it, "", &swapped).await, ["service a updated", "service b updated"]);
    let ring = [service("proxy", 8082), service("a", 8081), service("b", 8080)];
    assert_eq!(apply(&it, "", &json!({"Services": ring})).await.len(), 3);
    for at in [0, 1] {
        let mut renewed = [service("a", 8080), service("b", 8081)];
        renewed[at]["TaskTemplate"]["Runtime"]["Process"]["Command"] = json!(["y"]);
        assert_eq!(it.client.post("/v1/apply", &json!({"Services": renewed})).await.status, 409);
    }
    let shared = json!({"Services": [service("a", 8080), service("b", 8080)]});
    let refused = it.client.post("/v1/apply", &shared).await;
    assert_eq!(refused.status, 409, "{refused:?}");
}

#[tokio::test]
async fn a_dependency_is_reversed_while_a_port_moves() {
    let it = Fixture::new(1);
    let service = |name: &str, port: u16, needs: &[&str]| {
        let template = json!({
            "Runtime": {"Process": {"Command": ["x"], "Networks": [{"Name": "ingress"}]}},
            "Ports": [{"PublishedPort": port, "TargetPort": 80, "PublishMode": "ingress"}],
        });
        json!({"Name": name, "Mode": {"Global": {}}, "TaskTemplate": template, "DependsOn": needs})
    };
    let before = [service("a", 8080, &["b"]), service("b", 8081, &[]), service("c", 8082, &[])];
    apply(&it, "", &json!({"Services": before})).await;
    let after = [service("a", 8082, &[]), service("b", 8081, &["a"]), service("c", 8083, &[])];
    assert_eq!(
        apply(&it, "", &json!({"Services": after})).await,
        ["service c updated", "service a updated", "service b updated"]
    );
}
