//! The parts of a machine that have stopped working.

use swarm_model::namespace::Namespace;

/// What a node has found broken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// The disk with this [name](crate::Disk::name) accepts no writes.
    ReadOnly(String),
    /// A disk fails or does not answer.
    Disk {
        /// Its mount point or its volume.
        name: String,
        /// The error.
        why: String,
    },
    /// The server of a volume fails or does not answer.
    Share {
        /// The namespace of the volume.
        namespace: Namespace,
        /// Its name.
        volume: String,
        /// The error.
        why: String,
    },
    /// The data plane or the node's own firewall keeps networks from working, for this reason.
    Networks(String),
    /// Other nodes do not answer on the port for networks.
    Paths {
        /// Their names.
        nodes: Vec<String>,
        /// This node's port.
        port: u16,
    },
    /// No node holds a floating address.
    Unheld {
        /// The address.
        address: String,
        /// What keeps the nodes from it.
        why: String,
        /// Whether another device uses it.
        is_taken: bool,
    },
    /// The HTTP proxy does not serve all routes, for this reason.
    Proxy(String),
    /// This manager cannot use the identity provider.
    Provider {
        /// Its URL.
        issuer: String,
        /// The error.
        why: String,
    },
}
