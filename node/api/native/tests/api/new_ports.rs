//! New published ports: those without a number, and those on which another program of the node already listens.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarm_gate::backend::Replica as _;
use swarm_model::port::{HostPort, Port, Protocol};

use crate::Fixture;
use crate::client::Reply;
use crate::services::spec;

const CREATE: &str = "/v1/services/create";
const TAKEN: HostPort = HostPort { number: 80, protocol: Protocol::Tcp };

/// A service that publishes `port` on all nodes.
pub(crate) fn service(name: &str, port: u16) -> Value {
    let template = json!({
        "Runtime": {"Process": {"Command": ["x"], "Networks": [{"Name": "ingress"}]}},
        "Ports": [{"PublishedPort": port, "TargetPort": 8080, "PublishMode": "ingress"}],
    });
    json!({"Name": name, "Mode": {"Global": {}}, "TaskTemplate": template})
}

/// Creates a service, and returns the path for its first update.
async fn create(it: &Fixture, service: &Value) -> String {
    let made = it.client.post(CREATE, service).await;
    assert_eq!(made.status, 201, "{made:?}");
    let name = service["Name"].as_str().unwrap();
    format!("/v1/services/{name}/update?version={}", made.body["Version"])
}

#[track_caller]
fn names_the_program(reply: &Reply) {
    assert_eq!((reply.status, reply.code()), (409, "in_use"), "{reply:?}");
    let expected = "port 80/tcp is in use by nginx (process 812) on node n1";
    assert!(reply.message().starts_with(expected), "{reply:?}");
}

#[tokio::test]
async fn a_new_port_that_a_program_has_taken_is_refused_with_the_name_of_the_program() {
    let it = Fixture::new(1);
    it.backend.taken_port.set(TAKEN).unwrap();
    let update = create(&it, &service("web", 81)).await;
    let before = it.backend.view().revision;
    let file = json!({"Services": [service("front", 80)]});
    let balancer = json!({"Name": "front", "Network": "ingress", "Selector": {"app": "web"},
        "Ports": [{"Port": 80, "TargetPort": 8080, "PublishedPort": 80}]});
    for (target, body) in [
        (CREATE, service("front", 80)),
        (update.as_str(), service("web", 80)),
        ("/v1/apply", file.clone()),
        ("/v1/apply?dry-run=true", file),
        ("/v1/balancers/create", balancer),
    ] {
        names_the_program(&it.client.post(target, &body).await);
    }
    assert_eq!(it.backend.view().revision, before);
}

#[tokio::test]
async fn the_udp_ports_of_the_cluster_are_refused() {
    let it = Fixture::new(1);
    for port in [2377, 4789] {
        let mut web = service("web", port);
        web["TaskTemplate"]["Ports"][0]["Protocol"] = json!("udp");
        let reply = it.client.post(CREATE, &web).await;
        assert_eq!((reply.status, reply.code()), (409, "in_use"), "{reply:?}");
        assert!(reply.message().contains("reserved for the traffic between nodes"), "{reply:?}");
    }
    create(&it, &service("web", 4789)).await;
}

#[tokio::test]
async fn a_port_that_is_already_published_is_not_checked_again() {
    let it = Fixture::new(1);
    let mut web = service("web", 80);
    let update = create(&it, &web).await;
    it.backend.taken_port.set(TAKEN).unwrap();
    web["Labels"] = json!({"tier": "front"});
    let updated = it.client.post(&update, &web).await;
    assert_eq!(updated.status, 200, "{updated:?}");
    let second = it.client.post(CREATE, &service("other", 80)).await;
    assert!(second.message().contains("in use by service web"), "{second:?}");
}

/// The ports in the stored spec of a service.
fn stored(it: &Fixture, name: &str) -> Vec<Port> {
    let view = it.backend.view();
    view.service_named(&name.parse().unwrap()).unwrap().spec.task_template.ports.clone()
}

#[tokio::test]
async fn an_ingress_port_without_a_number_gets_a_free_one_and_keeps_it() {
    let it = Fixture::new(1);
    let mut web = service("web", 0);
    create(&it, &web).await;
    let first = stored(&it, "web")[0];
    assert!(first.is_ingress() && (30_000..=32_767).contains(&first.published), "{first:?}");
    web["TaskTemplate"]["Runtime"]["Process"]["Command"] = json!(["y"]);
    let applied = it.client.post("/v1/apply", &json!({"Services": [web]})).await;
    assert_eq!((applied.status, stored(&it, "web")), (200, vec![first]), "{applied:?}");

    // One other service has the number that `web` prefers, and another one asks for the next number.
    let it = Fixture::new(1);
    create(&it, &service("old", first.published)).await;
    let file = json!({"Services": [web, service("new", first.published + 1)]});
    let applied = it.client.post("/v1/apply", &file).await;
    assert_eq!(applied.status, 200, "{applied:?}");
    assert_eq!(stored(&it, "web")[0].published, first.published + 2);
}

#[tokio::test]
async fn all_ports_of_one_request_get_different_numbers() {
    let it = Fixture::new(1);
    let with_ports = |name: &str| {
        let port = |target: u16| json!({"TargetPort": target, "PublishMode": "ingress"});
        let mut spec = service(name, 0);
        spec["TaskTemplate"]["Ports"] = (1..=3).map(port).collect();
        spec
    };
    let file = json!({"Services": [with_ports("one"), with_ports("two")]});
    let applied = it.client.post("/v1/apply", &file).await;
    assert_eq!(applied.status, 200, "{applied:?}");
    let ports = [stored(&it, "one"), stored(&it, "two")].concat();
    let numbers: BTreeSet<u16> = ports.iter().map(|port| port.published).collect();
    assert_eq!(numbers.len(), 6, "{ports:?}");
}

#[tokio::test]
async fn a_port_without_a_number_stays_with_each_task_in_the_host_network_and_in_an_old_service() {
    let it = Fixture::new(1);
    let mut on_host = service("program", 0);
    on_host["TaskTemplate"]["Runtime"]["Process"]["Networks"] = json!([]);
    create(&it, &on_host).await;
    let web = service("web", 0);
    let mut old = web.clone();
    old["TaskTemplate"]["Ports"][0]["PublishMode"] = json!("host");
    let update = create(&it, &old).await;
    let updated = it.client.post(&update, &web).await;
    assert_eq!(updated.status, 200, "{updated:?}");
    for name in ["program", "web"] {
        let port = stored(&it, name)[0];
        assert!(port.is_free() && !port.is_ingress(), "{name}: {port:?}");
    }
}

#[tokio::test]
async fn a_port_in_host_mode_is_left_to_the_node_of_the_task() {
    let it = Fixture::new(1);
    it.backend.taken_port.set(TAKEN).unwrap();
    let mut web = spec("web", json!({"Global": {}}));
    web["TaskTemplate"]["Ports"] = json!([{"PublishedPort": 80, "TargetPort": 80}]);
    create(&it, &web).await;
}
