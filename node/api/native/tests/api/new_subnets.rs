//! The subnets of new networks, and the routes of the nodes.

use serde_json::json;
use swarm_control::subnets::{Route, Routes};
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_model::id::ObjectId;
use swarm_model::ingress;

use crate::Fixture;
use crate::fake::node_id;
use crate::new_ports::service;

const CREATE: &str = "/v1/networks/create";

/// A cluster whose second node has a route into the first subnet of the pool.
fn with_vpn() -> Fixture {
    let it = Fixture::new(2);
    let route = Route { to: "10.128.0.0/24".parse().unwrap(), interface: "vpn0".to_owned() };
    it.backend.routes.set(Routes::from([(node_id(2), vec![route])])).unwrap();
    it
}

fn subnet(it: &Fixture, name: &str) -> Option<String> {
    let view = it.backend.view();
    let (id, _) = view.networks().find(|(_, spec)| spec.name.as_str() == name)?;
    view.subnet(id).map(|subnet| subnet.to_string())
}

#[tokio::test]
async fn declared_networks_avoid_routes_and_a_second_apply_changes_nothing() {
    let it = with_vpn();
    let named = json!({"Name": "c", "Subnet": "10.128.16.0/24"});
    let file = json!({"Networks": [{"Name": "a"}, {"Name": "b"}, named]});
    let applied = it.client.post("/v1/apply", &file).await;
    assert_eq!(applied.status, 200, "{applied:?}");
    assert_eq!(subnet(&it, "a").as_deref(), Some("10.128.32.0/20"));
    assert_eq!(subnet(&it, "b").as_deref(), Some("10.128.48.0/20"));
    let before = it.backend.view().revision;
    assert_eq!(it.client.post("/v1/apply", &file).await.status, 200);
    assert_eq!(it.backend.view().revision, before);
}

#[tokio::test]
async fn a_subnet_that_is_taken_meanwhile_is_chosen_again() {
    let it = with_vpn();
    let mut other = ingress::network();
    other.subnet = "10.128.16.0/20".parse().ok();
    let other = Op::create_object(ObjectId::from_raw(7), other.into());
    *it.backend.overtaking.lock().unwrap() = Some(other);
    let made = it.client.post(CREATE, &json!({"Name": "shop"})).await;
    assert_eq!(made.status, 201, "{made:?}");
    assert_eq!(subnet(&it, "shop").as_deref(), Some("10.128.32.0/20"));
}

#[tokio::test]
async fn the_ingress_network_avoids_routes_and_a_refused_service_does_not_leave_it_behind() {
    let it = with_vpn();
    let plain = crate::services::spec("plain", json!({"Global": {}}));
    assert_eq!(it.client.post("/v1/services/create", &plain).await.status, 201);
    let refused = it.client.post("/v1/services/create", &service("plain", 80)).await;
    assert_eq!((refused.status, subnet(&it, "ingress")), (409, None), "{refused:?}");
    let guarded = format!("/v1/services/create?if-revision={}", it.backend.view().revision.0);
    let made = it.client.post(&guarded, &service("web", 80)).await;
    assert_eq!(made.status, 201, "{made:?}");
    assert_eq!(subnet(&it, "ingress").as_deref(), Some("10.128.16.0/20"));
}

#[tokio::test]
async fn a_named_subnet_that_overlaps_with_a_route_gets_a_warning_with_node_and_route() {
    let it = with_vpn();
    let named = json!({"Name": "a", "Subnet": "10.128.0.0/25"});
    let file = json!({"Networks": [{"Name": "b", "Subnet": "10.128.0.128/25"}]});
    for (target, body) in [(CREATE, named), ("/v1/apply", file)] {
        let reply = it.client.post(target, &body).await;
        let warning = reply.body["Warnings"][0].as_str().unwrap_or_default();
        assert!(warning.contains("route to 10.128.0.0/24 through vpn0 on node n2"), "{reply:?}");
    }
}

#[tokio::test]
async fn the_names_host_and_none_are_reserved() {
    let it = Fixture::new(1);
    let before = it.backend.view().revision;
    for name in ["host", "none"] {
        let network = json!({"Name": name});
        let file = json!({"Networks": [{"Name": name}]});
        for (target, body) in [(CREATE, network), ("/v1/apply", file)] {
            let reply = it.client.post(target, &body).await;
            assert_eq!((reply.status, reply.code()), (400, "invalid"), "{reply:?}");
            assert!(reply.message().contains("is reserved"), "{reply:?}");
        }
    }
    assert_eq!(it.backend.view().revision, before);
}
