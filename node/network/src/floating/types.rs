//! What the daemon and the data plane tell each other about floating addresses.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddrV4};

use serde::{Deserialize, Serialize};
use swarm_model::id::NodeId;
use swarm_model::port::Protocol;

/// The floating addresses of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Floating {
    /// This node.
    pub node: NodeId,
    /// The addresses.
    pub addresses: BTreeSet<IpAddr>,
    /// Why this node must not hold any; `None` if it may.
    pub obstacle: Option<String>,
}

/// A port of one floating address, and the published port that it leads to.
pub type FloatingPort = (Protocol, SocketAddrV4, u16);

/// The state of a floating address on one node. The most telling state sorts first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Standing {
    /// The node holds the address on this interface.
    Held(String),
    /// The address has another user, which the text names.
    InUse(String),
    /// The node can take the address.
    Standby,
    /// The node is in the subnet, but cannot take the address for this reason.
    Unable(String),
    /// No Ethernet interface of the node is in the subnet.
    Outside,
}
