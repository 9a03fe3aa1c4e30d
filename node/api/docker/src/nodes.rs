//! `/nodes`: the members of the cluster.

use std::collections::BTreeMap;

use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_model::id::NodeId;
use swarm_model::labels::Labelled as _;
use swarm_model::node::{Availability, Reachability, Role};
use swarm_native::types::{CaStatus, ManagerStatus, NodeEntry, NodeUpdate};

use super::call::Call;
use super::error::Error;
use super::filters::Filters;
use super::object_meta::ObjectMeta;
use super::reply::{self, Reply};
use super::response_cache::{self, Volatile};

/// The settings of a node.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeSpec {
    #[serde(default)]
    labels: BTreeMap<String, String>,
    role: Role,
    availability: Availability,
}

/// A node in Docker's form.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Shown<'a> {
    #[serde(rename = "ID")]
    id: NodeId,
    #[serde(flatten)]
    stamp: ObjectMeta,
    spec: NodeSpec,
    description: Description<'a>,
    status: Status<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    manager_status: Option<Manager<'a>>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Description<'a> {
    hostname: &'a str,
    platform: Platform<'a>,
    resources: Resources,
    engine: Engine<'a>,
    #[serde(rename = "TLSInfo")]
    tls_info: TlsInfo<'a>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Platform<'a> {
    architecture: &'a str,
    #[serde(rename = "OS")]
    os: &'a str,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Resources {
    #[serde(rename = "NanoCPUs")]
    nano_cpus: u64,
    memory_bytes: u64,
    generic_resources: Vec<Value>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Engine<'a> {
    engine_version: &'a str,
    labels: BTreeMap<String, String>,
    plugins: [(); 0],
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct TlsInfo<'a> {
    trust_root: &'a str,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Status<'a> {
    state: &'a str,
    message: &'a str,
    addr: &'a str,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Manager<'a> {
    leader: bool,
    reachability: &'a str,
    addr: &'a str,
}

/// Translates a node. `ca` is the cluster's CA. A node shows the CA's certificate only if the node's own
/// certificate is up to date. `docker swarm ca --rotate` needs this field, because it waits until all nodes show
/// the new CA.
fn to_docker<'a>(entry: &'a NodeEntry, ca: &'a CaStatus) -> Shown<'a> {
    let is_outdated = ca.outdated.iter().any(|it| it.node_id == entry.node.id);
    let (node, status, description) = (&entry.node, &entry.node.status, &entry.node.description);
    let resources = &description.resources;
    let generic = resources
        .generic
        .iter()
        .map(|(kind, count)| json!({ "DiscreteResourceSpec": { "Kind": kind, "Value": count } }));
    let address = status.addr.rsplit_once(':').map_or("", |(address, _port)| address);
    let mark = node.is_witness().then(|| ("swarm.witness".to_owned(), "true".to_owned()));
    Shown {
        id: node.id,
        stamp: node.meta.into(),
        spec: NodeSpec {
            labels: node.spec.all_labels().into_owned(),
            // Typed clients know only two roles.
            role: if node.is_witness() { Role::Worker } else { node.spec.role },
            availability: node.spec.availability,
        },
        description: Description {
            hostname: &description.hostname,
            platform: Platform { architecture: &description.arch, os: &description.os },
            resources: Resources {
                nano_cpus: resources.cpu.0.saturating_mul(1_000_000),
                memory_bytes: resources.memory.0,
                generic_resources: generic.collect(),
            },
            engine: Engine {
                engine_version: &description.version,
                labels: description.labels.clone().into_iter().chain(mark).collect(),
                plugins: [],
            },
            tls_info: TlsInfo { trust_root: if is_outdated { "" } else { &ca.certificate } },
        },
        status: Status {
            state: match status.reachability {
                Reachability::Ready => "ready",
                Reachability::Down => "down",
                Reachability::Unknown => "unknown",
            },
            message: &status.message,
            addr: address.trim_matches(['[', ']']),
        },
        manager_status: entry.manager_status.filter(|_| !node.is_witness()).map(|manager| {
            Manager {
                leader: manager == ManagerStatus::Leader,
                reachability: match manager {
                    ManagerStatus::Leader | ManagerStatus::Reachable | ManagerStatus::Standby => {
                        "reachable"
                    }
                    ManagerStatus::Unreachable => "unreachable",
                },
                addr: &status.addr,
            }
        }),
    }
}

/// Lists nodes.
pub(crate) async fn list(call: &Call) -> Result<Reply, Error> {
    let mut filters = Filters::of(&call.query)?;
    if filters.clone().take("role").iter().any(|role| role == "worker") {
        filters.add("role", "witness");
    }
    let filters = filters.to_text();
    let reading = call.node.reading().await;
    let (nodes, ca) = (reading.nodes_matching(&filters)?, reading.ca()?);
    let volatile = Volatile::Managers(nodes.iter().map(|entry| entry.manager_status).collect());
    response_cache::reuse(call, reading.view(), volatile, || {
        Ok(nodes.iter().map(|entry| to_docker(entry, &ca)).collect::<Vec<_>>())
    })
}

/// Shows one node.
pub(crate) async fn inspect(call: &Call, node: &str) -> Result<Reply, Error> {
    let reading = call.node.reading().await;
    reply::ok(&to_docker(&reading.node(node)?, &reading.ca()?))
}

/// Changes role, availability and labels.
pub(crate) async fn update(call: &mut Call, node: &str) -> Result<Reply, Error> {
    let NodeSpec { labels, role, availability } = call.body::<NodeSpec>().await?.value;
    let before = call.node.ask().node(node).await?;
    let is_gone = |key: &&String| !labels.contains_key(*key);
    let update = NodeUpdate {
        role: Some(role).filter(|it| !(before.node.is_witness() && *it == Role::Worker)),
        link: None,
        availability: Some(availability),
        labels_remove: before.node.spec.all_labels().keys().filter(is_gone).cloned().collect(),
        labels_add: labels,
        drain_deadline_ms: None,
    };
    let version = call.query.version()?;
    call.node.ask().update_node(node, Some(version), update).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Removes a node.
pub(crate) async fn remove(call: &Call, node: &str) -> Result<Reply, Error> {
    call.node.ask().remove_node(node, call.query.flag("force")).await?;
    Ok(reply::empty(StatusCode::OK))
}
