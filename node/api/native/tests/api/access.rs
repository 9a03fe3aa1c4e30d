//! The network that a service gets, and the warnings that all routes share.

use std::sync::atomic::Ordering;

use serde_json::{Value, json};
use swarm_gate::backend::Replica as _;

use crate::Fixture;

const CREATE: &str = "/v1/services/create";
const UPDATE: &str = "/v1/services/web/update";

/// The service `web` in `networks`. Its image has a digest, so the node needs no registry.
fn web(networks: &[&str], ports: &[u16]) -> Value {
    let networks: Vec<_> = networks.iter().map(|name| json!({"Name": name})).collect();
    let port = |it| json!({"PublishedPort": it, "TargetPort": it, "PublishMode": "ingress"});
    let image = format!("web:1@sha256:{}", "0".repeat(64));
    let container = json!({"Image": image, "Program": {"Networks": networks}});
    let ports: Vec<_> = ports.iter().map(port).collect();
    let template = json!({"Runtime": {"Container": container}, "Ports": ports});
    json!({"Name": "web", "Mode": {"Global": {}}, "TaskTemplate": template})
}

/// Sends a request that has to succeed, and returns its warnings as one text.
async fn send(it: &Fixture, target: &str, body: &Value) -> String {
    let reply = it.client.post(target, body).await;
    assert!(reply.status == 200 || reply.status == 201, "{target}: {reply:?}");
    reply.body["Warnings"].to_string()
}

fn is_isolated(it: &Fixture) -> bool {
    let view = it.backend.view();
    !view.service_named(&"web".parse().unwrap()).unwrap().template.shares_node_network()
}

#[tokio::test]
async fn a_service_stays_isolated_without_its_last_port_or_network() {
    for first in [web(&[], &[80]), web(&["shop"], &[])] {
        let plain = web(&[], &[]);
        for (target, body) in [(UPDATE, plain.clone()), ("/v1/apply", json!({"Services": [plain]}))]
        {
            let it = Fixture::new(1);
            it.backend.upgrade(env!("CARGO_PKG_VERSION"));
            send(&it, "/v1/networks/create", &json!({"Name": "shop"})).await;
            send(&it, CREATE, &first).await;
            assert_eq!(send(&it, target, &body).await, "[]");
            assert!(is_isolated(&it), "{target} after {first}");
        }
    }
}

#[tokio::test]
async fn removing_a_host_mode_port_does_not_open_its_target() {
    let with = |ports: &[(u16, u16)]| {
        let port = |it: &(u16, u16)| json!({"PublishedPort": it.0, "TargetPort": it.1});
        let mut spec = web(&[], &[]);
        spec["TaskTemplate"]["Ports"] = ports.iter().map(port).collect();
        spec
    };
    for (next, isolates) in
        [(with(&[]), true), (with(&[(8082, 80)]), true), (with(&[(8084, 80), (8083, 81)]), false)]
    {
        for (target, body) in [(UPDATE, next.clone()), ("/v1/apply", json!({"Services": [next]}))] {
            let it = Fixture::new(1);
            send(&it, CREATE, &with(&[(8082, 80), (8083, 81)])).await;
            send(&it, target, &body).await;
            assert_eq!(is_isolated(&it), isolates, "{target}: {body}");
        }
    }
}

#[tokio::test]
async fn a_service_that_loses_its_last_internal_network_says_so() {
    let it = Fixture::new(1);
    send(&it, "/v1/networks/create", &json!({"Name": "shop", "Internal": true})).await;
    send(&it, CREATE, &web(&["shop"], &[])).await;
    let said = send(&it, UPDATE, &web(&[], &[])).await;
    assert!(said.contains("has left its internal networks"), "{said}");
}

#[tokio::test]
async fn the_default_network_applies_only_to_new_services() {
    let (it, plain) = (Fixture::new(1), web(&[], &[]));
    it.backend.upgrade(env!("CARGO_PKG_VERSION"));
    send(&it, CREATE, &plain).await;
    send(&it, "/v1/cluster/update", &json!({"DefaultNetwork": "isolated"})).await;
    send(&it, UPDATE, &plain).await;
    assert!(!is_isolated(&it));
    assert_eq!(it.client.delete("/v1/services/web").await.status, 200);
    assert_eq!(send(&it, CREATE, &plain).await, "[]");
    assert!(is_isolated(&it));
}

#[tokio::test]
async fn changes_and_their_plans_have_the_same_warnings() {
    let mut spec = web(&[], &[]);
    spec["TaskTemplate"]["Runtime"]["Container"]["Program"]["Command"] = json!(["web", "$PORT"]);
    let file = json!({"Services": [spec]});
    for (target, body) in [
        (CREATE, spec.clone()),
        ("/v1/plan", json!({"Changes": [{"CreateService": {"Spec": spec}}]})),
        ("/v1/apply", file.clone()),
        ("/v1/apply?dry-run=true", file),
    ] {
        let said = send(&Fixture::new(1), target, &body).await;
        for part in ["shares that of its node", "no shell expands it"] {
            assert_eq!(said.matches(part).count(), 1, "{target}: {said}");
        }
    }
}

#[tokio::test]
async fn a_rollback_that_ends_the_isolation_says_so() {
    let it = Fixture::new(1);
    let made = it.client.post(CREATE, &web(&[], &[])).await;
    send(&it, UPDATE, &web(&[], &[80])).await;
    let rollback = format!("/v1/services/web/rollback?to={}", made.body["Version"]);
    let said = send(&it, &rollback, &Value::Null).await;
    assert!(said.contains("now shares the network of its node"), "{said}");
}

#[tokio::test]
async fn a_stack_asks_about_a_firewall_once_and_warns_for_each_service() {
    let it = Fixture::new(1);
    let asked = it.backend.firewall.get_or_init(Default::default);
    let services = [80, 81, 82].map(|port| {
        let mut spec = web(&["a"], &[port]);
        spec["Name"] = format!("web{port}").into();
        spec
    });
    let file = json!({"Networks": [{"Name": "a"}], "Services": services});
    let warnings = send(&it, "/v1/apply?stack=shop", &file).await;
    assert_eq!(warnings.matches("on this node, ufw is closed").count(), 3, "{warnings}");
    assert_eq!(asked.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn another_order_of_the_lists_of_a_stack_changes_nothing() {
    let it = Fixture::new(1);
    let file = |networks: &[&str], ports: &[u16]| json!({"Networks": [{"Name": "a"}, {"Name": "b"}], "Services": [web(networks, ports)]});
    send(&it, "/v1/apply?stack=shop", &file(&["b", "a"], &[81, 80])).await;
    let before = it.backend.view().revision;
    send(&it, "/v1/apply?stack=shop", &file(&["a", "b"], &[80, 81])).await;
    assert_eq!(it.backend.view().revision, before);
}

#[tokio::test]
async fn the_newer_settings_of_the_cluster_change_only_if_a_request_names_them() {
    let it = Fixture::new(1);
    let set = json!({"DefaultNetwork": "isolated", "Timing": "wan"});
    let reset = json!({"DefaultNetwork": "host", "Timing": null});
    for (body, expect) in [(&set, &set), (&json!({"MaxVoters": 3}), &set), (&reset, &reset)] {
        send(&it, "/v1/cluster/update", body).await;
        let shown = it.client.get("/v1/cluster").await;
        for name in ["DefaultNetwork", "Timing"] {
            assert_eq!(shown.body["Spec"][name], expect[name], "{name} after {body}");
        }
    }
}

#[tokio::test]
async fn an_update_keeps_the_newer_settings_that_it_omits_and_apply_resets_them() {
    let plain = web(&[], &[80]);
    let (mut set, mut reset) = (plain.clone(), plain.clone());
    set["IPv4OnlyPorts"] = plain["TaskTemplate"]["Ports"].clone();
    set["Failover"] = json!({"AfterMs": 1000});
    reset["IPv4OnlyPorts"] = json!([]);
    reset["Failover"] = json!({});
    let file = json!({"Services": [plain]});
    for (target, body, is_kept) in
        [(UPDATE, &plain, true), (UPDATE, &reset, false), ("/v1/apply", &file, false)]
    {
        let it = Fixture::new(1);
        send(&it, CREATE, &set).await;
        send(&it, target, body).await;
        let view = it.backend.view();
        let spec = &view.service_named(&"web".parse().unwrap()).unwrap().spec;
        let kept = [!spec.ipv4_only_ports.is_empty(), !spec.failover.is_default()];
        assert_eq!(kept, [is_kept; 2], "{target}: {body}");
    }
}

#[tokio::test]
async fn isolation_that_an_older_node_would_end_gets_a_warning() {
    let current = env!("CARGO_PKG_VERSION");
    for (version, ports, warns) in
        [("0.6.0", &[][..], true), ("0.6.0", &[80], false), (current, &[], false)]
    {
        let it = Fixture::new(2);
        it.backend.upgrade(version);
        let said = send(&it, CREATE, &web(&["ingress"], ports)).await;
        assert_eq!(said.contains("would end the isolation"), warns, "{version} {ports:?}: {said}");
    }
}

#[tokio::test]
async fn closing_a_port_while_a_node_is_cut_off_gets_a_warning() {
    for (is_cut, ports, warns) in
        [(true, &[81][..], true), (true, &[80, 81], false), (false, &[81], false)]
    {
        let it = Fixture::new(3);
        send(&it, CREATE, &web(&[], &[80])).await;
        it.backend.set_reachable(crate::fake::node_id(3), !is_cut);
        let said = send(&it, UPDATE, &web(&[], ports)).await;
        assert_eq!(said.contains("until it is back: n3"), warns, "{is_cut} {ports:?}: {said}");
    }
}
