//! What resources mean for traffic: policies, the labels of namespaces, and backends that are not tasks.
//!
//! These values are not stored. Each node derives them from its replica, with a [`Reader`] from its APIs.

use core::net::{IpAddr, Ipv4Addr};
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::labels::Labels;
use crate::namespace::Namespace;
use crate::resource::{ResourceKey, ResourceSpec};

/// The network of all pods outside of tenants. The programs of nodes reach it, too.
pub const POD_NETWORK: &str = "cluster.local";
/// The address at which the programs of a node reach the DNS server of [`POD_NETWORK`].
pub const NODE_DNS_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 53);

/// Finds the meaning of a resource. It parses only the kinds that have one.
pub type Reader = fn(&ResourceSpec) -> Option<Meaning>;

/// The meaning of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Meaning {
    /// A policy for tasks in the resource's namespace.
    Policy(Policy),
    /// The labels of a namespace.
    Labels(Namespace, Labels),
    /// Further backends for the balancer that is made from another resource.
    Backends(ResourceKey, Vec<Backend>),
}

/// An address that a balancer routes to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backend {
    /// The address.
    pub address: Ipv4Addr,
    /// Its name below the name of a balancer without a virtual address.
    pub hostname: Option<String>,
    /// The number for each name of a balancer's port.
    pub ports: Vec<(String, u16)>,
}

/// Limits the connections of some tasks. A connection passes if any policy of the task has a rule for it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Policy {
    /// The tasks that it applies to.
    pub subjects: Vec<Requirement>,
    /// The rules for connections to the tasks; `None` if the policy does not limit them.
    pub incoming: Option<Vec<Rule>>,
    /// The rules for connections from the tasks; `None` if the policy does not limit them.
    pub outgoing: Option<Vec<Rule>>,
}

/// Allows the connections that match one of its peers and one of its ports.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rule {
    /// `None` for all peers.
    pub peers: Option<Vec<Peer>>,
    /// `None` for all ports and protocols.
    pub ports: Option<Vec<Ports>>,
}

/// The other end of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Peer {
    /// Tasks. Those beyond the border of a tenant never match.
    Tasks {
        /// Selects their namespaces.
        namespaces: Vec<Requirement>,
        /// Selects the tasks there.
        tasks: Vec<Requirement>,
    },
    /// Addresses, inside or outside of the cluster.
    Addresses(AddressRange),
}

/// Consecutive addresses of one family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct AddressRange {
    /// The lowest address.
    #[cfg_attr(feature = "schema", schema(value_type = String))]
    pub first: IpAddr,
    /// The highest address.
    #[cfg_attr(feature = "schema", schema(value_type = String))]
    pub last: IpAddr,
}

/// Ports of the destination. Each variant begins with the number of a protocol in the IP header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ports {
    /// The first and the last port.
    Range(u8, u16, u16),
    /// The port whose number is the value of this label of the destination task.
    Labelled(u8, String),
}

/// A condition on a label.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Requirement {
    /// The key of the label; `None` for the name of the namespace.
    pub key: Option<String>,
    /// The values that match; empty if any value does.
    pub values: BTreeSet<String>,
    /// Whether the condition holds exactly if the label is missing or does not match.
    pub is_negated: bool,
}

impl Requirement {
    /// Whether the condition holds for a label with this value.
    pub fn allows(&self, value: Option<&str>) -> bool {
        crate::labels::passes(value, &self.values, self.is_negated)
    }
}
