//! Guards: the lists of connections that a container or a published port is limited to, as plain data.
//!
//! A guard only takes away. A connection that it permits still has to pass all other rules.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use swarm_model::id::ObjectId;
use swarm_model::traffic::AddressRange;

/// A new connection passes if it matches one of the permits.
pub type Guard = BTreeSet<Permit>;

/// Names a set of containers, or of their ports. Guards stay the same while the members come and go.
pub type Group = ObjectId;

/// Some connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Permit {
    /// The other end.
    pub peers: Peers,
    /// The ports of the destination.
    pub ports: Ports,
}

/// The other end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Peers {
    /// Any address.
    All,
    /// The containers of a group.
    Group(Group),
    /// Some addresses.
    Range(AddressRange),
}

/// The ports of a destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Ports {
    /// Any port of any protocol.
    All,
    /// The ports of a group.
    Group(Group),
    /// The number of a protocol, and the first and the last port.
    Range(u8, u16, u16),
}

/// Puts an address into a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Membership {
    /// For [`Peers::Group`].
    Address(Group),
    /// For [`Ports::Group`], with the numbers of a protocol and a port.
    Port(Group, u8, u16),
}

impl Permit {
    /// Whether some DNS server may match.
    pub(crate) fn may_cover_dns(&self) -> bool {
        match self.ports {
            Ports::All | Ports::Group(_) => true,
            Ports::Range(_, first, last) => (first..=last).contains(&53),
        }
    }
}
