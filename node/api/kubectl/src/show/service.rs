//! Shows Services with the addresses and ports that the cluster has chosen.

use std::net::{IpAddr, SocketAddr};

use serde_json::{Value, json};
use swarm_model::address::Holder;
use swarm_model::balancer::{BalancerPort, BalancerSpec};
use swarm_model::endpoint::EndpointMode;
use swarm_model::kind::Kind;
use swarm_model::node::Reachability;

use crate::snapshot::{Record, Snapshot};
use crate::stored::{items, set};

/// Completes a Service, and returns the default values of its fields.
pub(super) fn complete(snapshot: &Snapshot, record: &Record, object: &mut Value) -> Option<Value> {
    let (balancer, kind) = (snapshot.balancer(record)?, record.text("/spec/type"));
    for port in
        object.pointer_mut("/spec/ports").and_then(Value::as_array_mut).into_iter().flatten()
    {
        let published = own_ports(balancer, port).filter_map(|it| it.published_port).last();
        if let Some(published) = published.filter(|it| kind == "NodePort" || port["port"] != *it) {
            set(port, &["nodePort"], published.into());
        }
        let target = port
            .get("targetPort")
            .filter(|it| **it != 0 && *it != "")
            .unwrap_or(&port["port"])
            .clone();
        set(port, &["targetPort"], target);
    }
    set(object, &["status"], json!({"loadBalancer": {}}));
    if kind == "ExternalName" {
        return Some(json!({}));
    }
    if let Some(address) = cluster_ip(snapshot, balancer) {
        set(object, &["spec", "clusterIPs"], json!([address]));
        set(object, &["spec", "clusterIP"], address.into());
    }
    let mut spec = json!({"ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack"});
    spec["internalTrafficPolicy"] = "Cluster".into();
    if matches!(kind, "NodePort" | "LoadBalancer") {
        spec["externalTrafficPolicy"] = "Cluster".into();
    }
    if kind == "LoadBalancer" {
        spec["allocateLoadBalancerNodePorts"] = true.into();
        set(object, &["status", "loadBalancer", "ingress"], ingress(snapshot, record, balancer));
    }
    Some(json!({"spec": spec}))
}

/// The floating address of a LoadBalancer, or else those of the nodes; null while it is pending.
fn ingress(snapshot: &Snapshot, record: &Record, balancer: &BalancerSpec) -> Value {
    let (view, ports) = (&snapshot.view, items(&record.object.json["spec"]["ports"]));
    if let Some(address) =
        balancer.address.filter(|it| view.allows_floating(&balancer.namespace, *it))
    {
        return json!([{"ip": address.to_string(), "ipMode": "VIP"}]);
    }
    let is_open =
        |port: &Value| own_ports(balancer, port).any(|it| it.published_port == Some(it.port));
    // A tenant's Service answers at its node ports, and `helm --wait` needs an address.
    let is_published = view.is_sandboxed(&balancer.namespace) || ports.iter().all(is_open);
    let nodes = view
        .nodes
        .values()
        .filter(|it| is_published && it.status.reachability == Reachability::Ready);
    let mut all: Vec<_> =
        nodes.filter_map(|it| Some(it.status.addr.parse::<SocketAddr>().ok()?.ip())).collect();
    all.sort_unstable();
    if all.is_empty() {
        return Value::Null;
    }
    let status = |port: &Value| {
        let protocol = port["protocol"].as_str().unwrap_or("TCP");
        let mut status = json!({"port": port["port"], "protocol": protocol});
        set(&mut status, &["error"], (!is_open(port)).then_some("swarm/OnlyNodePort").into());
        status
    };
    let statuses: Value =
        if ports.iter().all(is_open) { Value::Null } else { ports.iter().map(status).collect() };
    let entry = |ip: &IpAddr| {
        let mut entry = json!({"ip": ip.to_string(), "ipMode": "VIP"});
        set(&mut entry, &["ports"], statuses.clone());
        entry
    };
    all.iter().map(entry).collect()
}

/// The ports of a balancer that stand for one port of its Service.
pub(super) fn own_ports<'a>(
    balancer: &'a BalancerSpec,
    port: &Value,
) -> impl Iterator<Item = &'a BalancerPort> {
    let protocol = port["protocol"].as_str().unwrap_or("TCP");
    balancer.ports.iter().filter(move |it| {
        port["port"] == it.port && it.protocol.to_string().eq_ignore_ascii_case(protocol)
    })
}

fn cluster_ip(snapshot: &Snapshot, balancer: &BalancerSpec) -> Option<String> {
    if balancer.mode == EndpointMode::Dnsrr {
        return Some("None".to_owned());
    }
    let view = &snapshot.view;
    let holder =
        Holder::Balancer(view.object_in(&balancer.namespace, Kind::Balancer, &balancer.name)?.id);
    view.addresses.get(&(view.network_of(balancer)?, holder)).map(ToString::to_string)
}
