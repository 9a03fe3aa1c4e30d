//! Services, and the pods that they lead to.

use serde_json::{Value, json};
use swarm_node::api::types::TaskEntry;

use super::cluster::metadata;
use super::draft::Draft;
use super::pod::Pod;
use crate::snapshot::{Record, Snapshot};

/// Adds the ports that the cluster has chosen to a Service, and returns its defaults.
pub(super) fn complete(snapshot: &Snapshot, record: &Record, object: &mut Value) -> Option<Value> {
    let (balancer, has_node_ports) =
        (snapshot.balancer(record)?, record.text("/spec/type") == "NodePort");
    for port in
        object.pointer_mut("/spec/ports").and_then(Value::as_array_mut).into_iter().flatten()
    {
        let protocol = port["protocol"].as_str().unwrap_or("TCP").to_owned();
        let mut own = balancer.ports.iter().filter(|it| port["port"] == it.port);
        let own = own.find(|it| it.protocol.to_string().eq_ignore_ascii_case(&protocol));
        if let Some(published) = own.and_then(|it| it.published_port).filter(|_| has_node_ports) {
            port["nodePort"] = published.into();
        }
        port["targetPort"] = port.get("targetPort").unwrap_or(&port["port"]).clone();
        port["protocol"] = protocol.into();
    }
    Some(json!({"spec": {"type": "ClusterIP", "sessionAffinity": "None"}}))
}

/// The Endpoints of each Service, or else its EndpointSlice.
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
    let selects = |it: &TaskEntry| balancer.selects(&it.task.template);
    let workloads = snapshot.workloads().filter(|it| snapshot.tasks_of(it).iter().any(selects));
    let pods: Vec<Pod<'_>> = workloads.flat_map(|it| Pod::of(snapshot, it)).collect();
    let members = pods.iter().filter(|it| it.task.task.takes_work() && selects(it.task));
    let addresses: Vec<String> = members.filter_map(Pod::address).collect();
    let ports = balancer.ports.iter().map(|it| {
        json!({
            "port": it.target_port, "protocol": it.protocol.to_string().to_uppercase(), "name": "",
        })
    });
    let (ports, mut metadata) = (ports.collect::<Value>(), metadata(record.id, &record.meta));
    (metadata["name"], metadata["namespace"]) = (record.name().into(), record.namespace().into());
    metadata["labels"] = json!({"kubernetes.io/service-name": record.name()});
    Some(if is_legacy {
        let addresses: Value = addresses.iter().map(|it| json!({"ip": it})).collect();
        json!({
            "kind": "Endpoints", "apiVersion": "v1", "metadata": metadata,
            "subsets": [{"addresses": addresses, "ports": ports}],
        })
    } else {
        let endpoints: Value = addresses
            .iter()
            .map(|it| json!({"addresses": [it], "conditions": {"ready": true}}))
            .collect();
        json!({
            "kind": "EndpointSlice", "apiVersion": "discovery.k8s.io/v1", "metadata": metadata,
            "addressType": "IPv4", "endpoints": endpoints, "ports": ports,
        })
    })
}
