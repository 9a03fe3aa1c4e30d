//! The interface of a task in the networks of the cluster.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use swarm_model::id::ObjectId;

use crate::path_text;

pub use swarm_network::parse_mac;

/// If a task has this variable, its interface gets that MAC address.
pub const MAC_VARIABLE: &str = "SWARM_MAC_ADDRESS";

/// The interface of a task in the networks of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Interface {
    /// Its addresses, by network.
    pub addresses: BTreeMap<ObjectId, Ipv4Addr>,
    /// The directory of the data plane that creates the interface. The runtime sets this field.
    #[serde(with = "path_text")]
    pub data_plane: PathBuf,
}
