//! The IPv6 addresses of networks. Pure.
//!
//! Each IPv6 address is the prefix of the cluster followed by an IPv4 address, so nothing is allocated or stored.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use swarm_model::id::{ClusterId, ObjectId};
use swarm_model::subnet::Subnet;

/// The networks that have IPv6.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ipv6 {
    /// The prefix of all IPv6 addresses in these networks.
    pub prefix: Prefix,
    /// The ids of the networks.
    pub networks: BTreeSet<ObjectId>,
}

/// The first 96 bits of all IPv6 addresses in a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prefix([u8; Prefix::BYTES]);

impl Prefix {
    /// The length of the prefix.
    pub(crate) const BYTES: usize = 12;
    const BITS: u8 = 96;

    /// A unique local prefix (RFC 4193). Its 40-bit global id is a hash of the cluster's random id.
    pub fn of(cluster: ClusterId) -> Self {
        let hash = digest(&SHA256, &cluster.raw().to_be_bytes());
        let mut bytes = [0; Self::BYTES];
        bytes[0] = 0xfd;
        bytes[1..6].copy_from_slice(&hash.as_ref()[..5]);
        Self(bytes)
    }

    pub(crate) fn octets(self) -> [u8; Self::BYTES] {
        self.0
    }

    /// The IPv6 form of the address `ipv4` of a task or service.
    pub fn address(self, ipv4: Ipv4Addr) -> Ipv6Addr {
        let mut bytes = [0; 16];
        bytes[..Self::BYTES].copy_from_slice(&self.0);
        bytes[Self::BYTES..].copy_from_slice(&ipv4.octets());
        bytes.into()
    }

    /// The reverse of [`Self::address`]; `None` if the address has another prefix.
    pub(crate) fn ipv4(self, address: Ipv6Addr) -> Option<Ipv4Addr> {
        let [prefix @ .., a, b, c, d] = address.octets();
        (prefix == self.0).then(|| Ipv4Addr::new(a, b, c, d))
    }

    /// The IPv6 form of a network's subnet `ipv4`.
    pub fn subnet(self, ipv4: Subnet) -> Ipv6Subnet {
        Ipv6Subnet { first: self.address(ipv4.first()), length: Self::BITS + ipv4.prefix() }
    }
}

/// A range of IPv6 addresses, like `fd12:3456:789a::a09:0/120`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ipv6Subnet {
    pub(crate) first: Ipv6Addr,
    pub(crate) length: u8,
}

impl Ipv6Subnet {
    /// All addresses.
    pub(crate) const ALL: Self = Self { first: Ipv6Addr::UNSPECIFIED, length: 0 };

    pub(crate) fn contains(self, address: Ipv6Addr) -> bool {
        (u128::from(self.first) ^ u128::from(address)).leading_zeros() >= u32::from(self.length)
    }
}

impl fmt::Display for Ipv6Subnet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.first, self.length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_follow_from_the_cluster_and_the_ipv4_address() {
        let [one, other] = [1, 2].map(|id| Prefix::of(ClusterId::from_raw(id)));
        // Nodes of all versions have to derive the same subnet.
        let subnet = one.subnet("10.9.0.0/24".parse().unwrap());
        assert_eq!(subnet.to_string(), "fd7c:3ccd:10bb::a09:0/120");
        let task = Ipv4Addr::new(10, 9, 0, 5);
        assert!(subnet.contains(one.address(task)));
        assert!(!subnet.contains(one.address(Ipv4Addr::new(10, 9, 1, 5))));
        assert_eq!(one.ipv4(one.address(task)), Some(task));
        assert_eq!(one.ipv4(other.address(task)), None);
        assert_eq!(one.ipv4(task.to_ipv6_mapped()), None);
    }
}
