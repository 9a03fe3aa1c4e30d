//! Shows Kubernetes Services, their addresses, and the pods that they route to.

use std::net::SocketAddr;

use serde_json::{Value, json};
use swarm_model::address::Holder;
use swarm_model::balancer::{BalancerPort, BalancerSpec};
use swarm_model::endpoint::EndpointMode;
use swarm_model::kind::Kind;
use swarm_model::node::Reachability;

use super::cluster::metadata;
use super::draft::Draft;
use super::pod::Pod;
use crate::snapshot::{Record, Snapshot};

/// Completes a Service with the addresses and ports that the cluster has chosen, and returns the default
/// values of the Service's fields.
pub(super) fn complete(snapshot: &Snapshot, record: &Record, object: &mut Value) -> Option<Value> {
    let (balancer, kind) = (snapshot.balancer(record)?, record.text("/spec/type"));
    for port in
        object.pointer_mut("/spec/ports").and_then(Value::as_array_mut).into_iter().flatten()
    {
        let published = own_port(balancer, port).and_then(|it| it.published_port);
        if let Some(published) = published.filter(|it| kind == "NodePort" || port["port"] != *it) {
            port["nodePort"] = published.into();
        }
        port["targetPort"] = port.get("targetPort").unwrap_or(&port["port"]).clone();
        port["protocol"] = protocol(port).into();
    }
    if let Some(address) = cluster_ip(snapshot, balancer) {
        object["spec"]["clusterIPs"] = json!([address]);
        object["spec"]["clusterIP"] = address.into();
    }
    // A published port is reachable on every node.
    let nodes = snapshot.nodes.iter().map(|it| &it.node.status);
    let nodes = nodes.filter(|it| it.reachability == Reachability::Ready);
    let addresses = nodes.filter_map(|it| it.addr.parse::<SocketAddr>().ok());
    let ingress = addresses.map(|it| json!({"ip": it.ip().to_string()}));
    let ingress = (kind == "LoadBalancer").then(|| ingress.collect::<Value>());
    object["status"] = json!({"loadBalancer": {"ingress": ingress}});
    Some(json!({"spec": {"type": "ClusterIP", "sessionAffinity": "None", "ipFamilies": ["IPv4"]}}))
}

fn protocol(port: &Value) -> String {
    port["protocol"].as_str().unwrap_or("TCP").to_owned()
}

/// The balancer port that corresponds to a port of the balancer's Service.
fn own_port<'a>(balancer: &'a BalancerSpec, port: &Value) -> Option<&'a BalancerPort> {
    let mut own = balancer.ports.iter().filter(|it| port["port"] == it.port);
    own.find(|it| it.protocol.to_string().eq_ignore_ascii_case(&protocol(port)))
}

fn cluster_ip(snapshot: &Snapshot, balancer: &BalancerSpec) -> Option<String> {
    if balancer.mode == EndpointMode::Dnsrr {
        return Some("None".to_owned());
    }
    let view = &snapshot.view;
    let network = view.network_of(balancer)?;
    let holder =
        Holder::Balancer(view.object_in(&balancer.namespace, Kind::Balancer, &balancer.name)?.id);
    view.addresses.get(&(network, holder)).map(ToString::to_string)
}

/// The Endpoints of each Service if `is_legacy` is set, and otherwise the EndpointSlice of each Service.
pub(super) fn drafts<'a>(snapshot: &'a Snapshot, is_legacy: bool) -> Vec<Draft<'a>> {
    let draft = |record: &'a Record| {
        Draft::new(record.namespace(), record.name(), move || {
            endpoints(snapshot, record, is_legacy)
        })
    };
    snapshot.of_kind("Service").map(draft).collect()
}

fn endpoints(snapshot: &Snapshot, record: &Record, is_legacy: bool) -> Option<Value> {
    let balancer = snapshot.balancer(record)?;
    let (mut pods, mut version) = (Vec::<Pod<'_>>::new(), record.meta.version);
    for workload in snapshot.workloads().filter(|it| it.namespace() == record.namespace()) {
        let tasks = snapshot.tasks_of(workload).iter().map(|it| &it.task);
        let selected = tasks.filter(|it| balancer.selects(&it.template));
        let Some(newest) = selected.map(|it| it.meta.version).max() else { continue };
        version = version.max(newest);
        pods.extend(Pod::of(snapshot, workload));
    }
    pods.retain(|it| it.task.task.is_active() && balancer.selects(&it.task.task.template));
    let port = |it: &Value| {
        let (name, target) =
            (it["name"].as_str().unwrap_or_default(), own_port(balancer, it)?.target_port);
        Some(json!({"name": name, "port": target, "protocol": protocol(it)}))
    };
    let ports = record.object.json["spec"]["ports"].as_array().into_iter().flatten();
    let (ports, mut metadata) =
        (ports.filter_map(port).collect::<Value>(), metadata(record.id, &record.meta));
    (metadata["name"], metadata["namespace"]) = (record.name().into(), record.namespace().into());
    metadata["resourceVersion"] = version.0.to_string().into();
    metadata["labels"] = record.object.json["metadata"]["labels"].clone();
    metadata["labels"]["kubernetes.io/service-name"] = record.name().into();
    let is_ready = |pod: &Pod<'_>| balancer.include_unready || snapshot.is_ready(&pod.task.task);
    let endpoint = |pod: &Pod<'_>| {
        let target = json!({"kind": "Pod", "namespace": record.namespace(), "name": pod.name, "uid": pod.uid()});
        let mut endpoint = json!({"nodeName": pod.task.node_hostname, "targetRef": target});
        if is_legacy {
            endpoint["ip"] = pod.address()?.into();
        } else {
            endpoint["addresses"] = json!([pod.address()?]);
            endpoint["conditions"] = json!({"ready": is_ready(pod)});
        }
        Some(endpoint)
    };
    if !is_legacy {
        return Some(json!({
            "kind": "EndpointSlice", "apiVersion": "discovery.k8s.io/v1", "metadata": metadata, "ports": ports,
            "addressType": "IPv4", "endpoints": pods.iter().filter_map(endpoint).collect::<Value>(),
        }));
    }
    let those = |ready: bool| {
        pods.iter().filter(|it| is_ready(it) == ready).filter_map(endpoint).collect::<Value>()
    };
    let subset =
        json!({"addresses": those(true), "notReadyAddresses": those(false), "ports": ports});
    let subsets = (!pods.is_empty()).then_some([subset]);
    Some(json!({"kind": "Endpoints", "apiVersion": "v1", "metadata": metadata, "subsets": subsets}))
}
