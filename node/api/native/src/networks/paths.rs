//! `/v1/paths`: the network paths that container traffic takes from this node to the other nodes.

use std::net::SocketAddr;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use swarm_gate::remote::checkup_messages::{Checkup, Question};
use swarm_model::id::NodeId;
use swarm_model::ordering::OrderBy as _;
use swarm_model::view::View;
use swarm_network::control::PeerStatus;

use crate::errors::ApiError;
use crate::monitoring::checkup;
use crate::serving::answer;
use crate::serving::request::Params;
use crate::state::Api;

/// Whether containers on this node can reach containers on another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum PathState {
    /// The other node is reachable.
    Up,
    /// The node does not answer. Its tasks get no new connections from this node.
    Silent,
    /// The nodes have not agreed on keys yet.
    Connecting,
    /// The path has a metered link, and no container has used it yet.
    Idle,
}

/// How the packets of containers travel to another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum PathVia {
    /// Straight to the other node's UDP port for networks.
    #[default]
    Direct,
    /// Through the daemons and the cluster port, because the direct path does not answer. This is slower.
    Mesh,
    /// Through the daemons and a TCP connection.
    Tcp,
    /// Through the daemons and that of a third node.
    Relay,
}

/// The path to another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct PathEntry {
    /// The other node.
    #[serde(rename = "NodeID")]
    #[cfg_attr(test, schema(value_type = String))]
    pub node_id: NodeId,
    /// Its host name.
    pub hostname: String,
    /// The address to which packets are sent on the direct path.
    #[cfg_attr(test, schema(value_type = Option<String>))]
    pub address: Option<SocketAddr>,
    /// Whether the other node is reachable.
    pub state: PathState,
    /// How packets travel to the other node.
    #[serde(default)]
    pub via: PathVia,
    /// The host name of the node that relays the packets.
    #[serde(default)]
    pub relay: Option<String>,
    /// Why packets do not travel directly; empty if they do.
    #[serde(default)]
    pub reason: String,
    /// Round-trip time, in microseconds; `None` if the node has not answered.
    pub round_trip_us: Option<u64>,
    /// Packet loss on the path, in thousandths; `None` until it has been measured.
    pub lost_permille: Option<u64>,
    /// The path MTU, in bytes; `None` while it is being measured.
    #[serde(rename = "MTU")]
    pub mtu: Option<usize>,
    /// Bytes sent to the other node since this node's data plane started.
    pub sent_bytes: u64,
    /// Bytes received from the other node.
    pub received_bytes: u64,
    /// Packets from the other node that were refused as forged, replayed or not allowed.
    pub refused_packets: u64,
}

/// Measures the paths to all other nodes. This takes at most two seconds.
#[cfg_attr(test, utoipa::path(get, path = "/v1/paths", tag = "networks",
    params(("node" = Option<String>, Query, description = "the node that measures; default: this one")),
    responses((status = 200, description = "the paths, sorted by host name; empty if the cluster has no networks",
            body = [PathEntry]))))]
pub(crate) async fn list(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    let (view, node) = (api.backend.view(), checkup::node(&api, &params)?);
    if view.networks().next().is_none() {
        return Ok(answer::json(StatusCode::OK, &[(); 0]));
    }
    let found = checkup::ask(&api, node, Question::Paths).await?;
    let mut paths: Vec<_> =
        found.paths.iter().map(|(node, peer)| entry(&view, *node, *peer, &found)).collect();
    paths.order_by(|a, b| (&a.hostname, a.node_id).cmp(&(&b.hostname, b.node_id)));
    Ok(answer::json(StatusCode::OK, &paths))
}

fn entry(view: &View, node_id: NodeId, peer: PeerStatus, found: &Checkup) -> PathEntry {
    let hostname = |id: &NodeId| view.nodes.get(id).map(|it| it.description.hostname.clone());
    let (via, relay, reason) = match found.detours.get(&node_id) {
        _ if !peer.is_relayed => (PathVia::Direct, None, ""),
        None => (PathVia::Mesh, None, "the UDP port for networks does not answer"),
        Some(None) => (PathVia::Tcp, None, "UDP is blocked"),
        Some(Some(relay)) => {
            (PathVia::Relay, hostname(relay), "neither node can connect to the other")
        }
    };
    let state = match peer.key_age_s {
        None if peer.is_metered && !peer.wants_key => PathState::Idle,
        None => PathState::Connecting,
        Some(_) if peer.is_silent => PathState::Silent,
        Some(_) => PathState::Up,
    };
    PathEntry {
        node_id,
        hostname: hostname(&node_id).unwrap_or_default(),
        address: peer.address,
        state,
        via,
        relay,
        reason: reason.to_owned(),
        round_trip_us: peer.round_trip_us,
        lost_permille: peer.lost_permille,
        mtu: peer.mtu,
        sent_bytes: peer.sent_bytes,
        received_bytes: peer.received_bytes,
        refused_packets: peer.refused_frames,
    }
}
