//! The messages between a node and the managers that help it to unlock.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use swarm_model::config::Data;
use swarm_model::id::{NodeId, SealingKeyId};

/// An address, and the length of its network's prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnlockSubnet(pub(crate) IpAddr, pub(crate) u8);

impl UnlockSubnet {
    pub(super) fn contains(self, ip: IpAddr) -> bool {
        let shared = match (self.0.to_canonical(), ip.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(ip)) => (own.to_bits() ^ ip.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(ip)) => (own.to_bits() ^ ip.to_bits()).leading_zeros(),
            _ => return false,
        };
        shared >= u32::from(self.1)
    }
}

/// A running node asks for a [`LockGrant`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LockAsk {
    pub(crate) key: SealingKeyId,
    pub(crate) subnets: Vec<UnlockSubnet>,
}

/// The keys of two slots of one node. They reveal neither the unlock key nor the keys of other nodes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockGrant {
    pub(super) key: SealingKeyId,
    pub(super) by_key: [u8; 32],
    pub(super) by_peers: [u8; 32],
    pub(super) ticket: Data,
}

impl LockGrant {
    /// An example for the fuzzer.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn sample() -> Self {
        let key = SealingKeyId::from_raw(7);
        Self { key, by_key: [1; 32], by_peers: [2; 32], ticket: vec![1; 40].into() }
    }
}

impl fmt::Debug for LockGrant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LockGrant(redacted)")
    }
}

/// A locked node asks for the managers' half of its key.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct UnlockAsk {
    pub(crate) node: NodeId,
    pub(crate) key: SealingKeyId,
    pub(crate) ticket: Data,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subnet_has_only_the_addresses_with_its_prefix() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let has = |own, length, other| UnlockSubnet(ip(own), length).contains(ip(other));
        assert!(has("10.0.0.7", 24, "10.0.0.255") && has("10.0.0.7", 32, "::ffff:10.0.0.7"));
        assert!(has("fd00::7", 64, "fd00::1:2") && !has("fd00::7", 64, "fd00:0:0:1::7"));
        assert!(!has("10.0.0.7", 24, "10.0.1.7") && !has("10.0.0.7", 0, "fd00::7"));
    }
}
