//! The return path of connections from the outside to a container on another node. The packets keep the client's
//! address, so replies have to return through the entry node.
//!
//! Each node has a number, which is part of the source MAC address of its packets. The kernel stores the number as
//! the connection mark, and routes replies by that mark. So this process keeps no state for connections.

use std::net::Ipv4Addr;

use swarm_model::id::NodeId;

use crate::kernel::{Ethernet, PolicyRoute};

/// The interface for such packets.
pub(super) const INTERFACE: &str = "ingress";
/// Its own address.
pub(super) const OWN: Ethernet = [2, 0, 0, 0, 0, 1];
/// A number is also the address of a next hop, so it lies in the reserved range 240.0.0.0/5.
const FIRST: u32 = u32::from_be_bytes([240, 0, 0, 0]);
const BITS: u32 = 27;

/// The number of a node: 27 bits of its random id, so a collision is unlikely.
pub(super) fn number(node: NodeId) -> u32 {
    let raw = node.raw();
    let mixed = (0..4).fold(0, |mixed, part| mixed ^ raw >> (part * 32));
    let all = (1_u128 << BITS) - 1;
    FIRST | u32::try_from(mixed & all).unwrap_or_default()
}

/// The Ethernet address of a node. The kernel reads the number from it as it is.
pub(super) fn ethernet(number: u32) -> Ethernet {
    let [a, b, c, d] = number.to_ne_bytes();
    [2, 0, a, b, c, d]
}

/// The number in such an address.
pub(super) fn number_in([_, _, a, b, c, d]: Ethernet) -> u32 {
    u32::from_ne_bytes([a, b, c, d])
}

/// The route for replies to the entry node with this number.
pub(super) fn policy_route(number: u32) -> PolicyRoute<'static> {
    let (hop, ethernet) = (Ipv4Addr::from(number), ethernet(number));
    PolicyRoute { mark: number, interface: INTERFACE, hop, ethernet }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_addresses_without_another_use() {
        for raw in [0, 1, 1 << 96, u128::MAX, 0x1234_5678 << 64] {
            let number = number(NodeId::from_raw(raw));
            assert_eq!(number_in(ethernet(number)), number);
            let hop = policy_route(number).hop;
            assert!((240..248).contains(&hop.octets()[0]), "{hop}");
        }
        assert_ne!(number(NodeId::from_raw(1 << 96)), number(NodeId::from_raw(2 << 96)));
    }
}
