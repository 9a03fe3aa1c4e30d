//! `/nodes`: the members of the cluster.

use std::collections::BTreeMap;

use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use swarm_model::node::{Availability, Reachability, Role};
use swarm_node::api::types::{CaStatus, ManagerStatus, NodeEntry, NodeUpdate, Written};

use super::call::Call;
use super::error::Error;
use super::filters::Filters;
use super::node::path;
use super::reply::{self, Reply};

/// The settings of a node.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeSpec {
    #[serde(default)]
    labels: BTreeMap<String, String>,
    role: Role,
    availability: Availability,
}

/// A node in Docker's form. `ca` is the cluster's CA: `docker swarm ca --rotate` waits until all nodes show it.
fn to_docker(entry: &NodeEntry, ca: &CaStatus) -> Value {
    let is_outdated = ca.outdated.iter().any(|it| it.node_id == entry.node.id);
    let (node, status) = (&entry.node, &entry.node.status);
    let resources = &node.description.resources;
    let generic = resources
        .generic
        .iter()
        .map(|(kind, count)| json!({ "DiscreteResourceSpec": { "Kind": kind, "Value": count } }));
    let address = status.addr.rsplit_once(':').map_or("", |(address, _port)| address);
    let mut shown = json!({
        "ID": node.id,
        "Version": { "Index": node.meta.version },
        "CreatedAt": node.meta.created_at,
        "UpdatedAt": node.meta.updated_at,
        "Spec": {
            "Labels": node.spec.labels,
            "Role": node.spec.role,
            "Availability": node.spec.availability,
        },
        "Description": {
            "Hostname": node.description.hostname,
            "Platform": { "Architecture": node.description.arch, "OS": node.description.os },
            "Resources": {
                "NanoCPUs": resources.cpu.0.saturating_mul(1_000_000),
                "MemoryBytes": resources.memory.0,
                "GenericResources": generic.collect::<Vec<_>>(),
            },
            "Engine": {
                "EngineVersion": node.description.version,
                "Labels": node.description.labels,
                "Plugins": [],
            },
            "TLSInfo": { "TrustRoot": if is_outdated { "" } else { &ca.certificate } },
        },
        "Status": {
            "State": match status.reachability {
                Reachability::Ready => "ready",
                Reachability::Down => "down",
                Reachability::Unknown => "unknown",
            },
            "Message": status.message,
            "Addr": address.trim_matches(['[', ']']),
        },
    });
    if let Some(manager) = entry.manager_status {
        shown["ManagerStatus"] = json!({
            "Leader": manager == ManagerStatus::Leader,
            "Reachability": match manager {
                ManagerStatus::Leader | ManagerStatus::Reachable | ManagerStatus::Standby => "reachable",
                ManagerStatus::Unreachable => "unreachable",
            },
            "Addr": status.addr,
        });
    }
    shown
}

/// Lists nodes.
pub(crate) async fn list(call: &Call) -> Result<Reply, Error> {
    let filters = Filters::of(&call.query)?.to_text();
    let nodes: Vec<NodeEntry> = call.node.get("/v1/nodes", &[("filters", &filters)]).await?;
    let ca: CaStatus = call.node.get("/v1/ca", &[("stale", "true")]).await?;
    reply::ok(&nodes.iter().map(|entry| to_docker(entry, &ca)).collect::<Vec<_>>())
}

/// Shows one node.
pub(crate) async fn inspect(call: &Call, node: &str) -> Result<Reply, Error> {
    let entry: NodeEntry = call.node.get(&path("nodes", node), &[]).await?;
    reply::ok(&to_docker(&entry, &call.node.get("/v1/ca", &[("stale", "true")]).await?))
}

/// Changes role, availability and labels.
pub(crate) async fn update(call: &mut Call, node: &str) -> Result<Reply, Error> {
    let NodeSpec { labels, role, availability } = call.body::<NodeSpec>().await?.value;
    let before: NodeEntry = call.node.get(&path("nodes", node), &[]).await?;
    let is_gone = |key: &&String| !labels.contains_key(*key);
    let update = NodeUpdate {
        role: Some(role),
        availability: Some(availability),
        labels_remove: before.node.spec.labels.keys().filter(is_gone).cloned().collect(),
        labels_add: labels,
        drain_deadline_ms: None,
    };
    let version = call.query.version()?;
    let target = format!("{}/update", path("nodes", node));
    let _done: Written = call.node.post(&target, &[("version", version)], &update).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Removes a node.
pub(crate) async fn remove(call: &Call, node: &str) -> Result<Reply, Error> {
    let force = call.query.flag("force").to_string();
    call.node.delete(&path("nodes", node), &[("force", &force)]).await?;
    Ok(reply::empty(StatusCode::OK))
}
