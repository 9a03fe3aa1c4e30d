//! The inputs of the checks of `swarm doctor`.

use std::net::SocketAddr;
use std::path::PathBuf;

use swarm_gate::remote::finding::PeerClock;
use swarm_model::id::NodeId;
use swarm_model::units::Timestamp;

/// The inputs of the checks.
#[derive(Debug, Clone)]
pub struct Inputs {
    /// The data directory, which need not exist yet.
    pub data_dir: PathBuf,
    /// The address on which the node listens, or will listen.
    pub listen: SocketAddr,
    /// Whether the node's daemon is running, and therefore uses the port.
    pub is_running: bool,
    /// Whether the daemon reports that it has no quorum: it reaches no leader that is backed by a majority of the
    /// voters.
    pub lacks_quorum: bool,
    /// Whether gossip reaches a majority of the voters.
    pub reaches_majority: bool,
    /// The wall clock.
    pub now: Timestamp,
    /// The other members' clocks; empty if they cannot be asked.
    pub peers: Vec<PeerClock>,
    /// Members whose certificate the daemon recently refused, because the certificate's key differed from the
    /// member's recorded key.
    pub impersonated: Vec<NodeId>,
    /// The daemon's message about a rival cluster, if the daemon has had contact with such a cluster. A rival
    /// cluster was split off from this cluster by a second recovery.
    pub rival: Option<String>,
}
