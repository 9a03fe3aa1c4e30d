//! The return path of connections from the outside to a container on another node. The *entry node* is the node
//! that the client has connected to. The packets keep the client's address, so replies have to return through the
//! entry node.
//!
//! This process gives each peer node a number, and puts that number into the source MAC address of the packets
//! from the peer. The kernel stores the number as the connection mark, and routes replies by that mark. As a
//! result, this process keeps no state for connections.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use swarm_model::id::NodeId;

use crate::kernel::{Ethernet, PolicyRoute};

/// The interface for the packets of connections that entered through another node.
pub(super) const INTERFACE: &str = "ingress";
/// The MAC address of [`INTERFACE`].
pub(super) const OWN: Ethernet = [2, 0, 0, 0, 0, 1];
/// A node's number also serves as the IPv4 address of a next hop, so the numbers lie in the reserved range
/// 240.0.0.0/5.
const FIRST: u32 = u32::from_be_bytes([240, 0, 0, 0]);
const BITS: u32 = 27;

/// These bits of a node's number are the conntrack zone of the connections that entered through the node. All
/// other connections are in zone 0.
const ZONE: u32 = 0xffff;

/// The numbers of the other nodes. Each number has a different conntrack zone. Only this node uses the numbers.
///
/// Open connections depend on these numbers. The numbers are therefore derived from the node ids alone, and
/// survive a restart. If several nodes prefer the same zone, the node with the smallest id gets it, and the other
/// nodes get zones that no node prefers.
pub(super) fn numbers<T>(nodes: &BTreeMap<NodeId, T>) -> BTreeMap<NodeId, u32> {
    let mut zones = BTreeSet::from([0]);
    let all = nodes.keys().map(|node| (*node, preferred(*node)));
    let (mut numbers, others): (BTreeMap<_, _>, BTreeMap<_, _>) =
        all.partition(|(_, number)| zones.insert(number & ZONE));
    for (node, number) in others {
        let free = (1..=ZONE).map(|step| (number + step) & ZONE).find(|zone| zones.insert(*zone));
        numbers.extend(free.map(|zone| (node, number & !ZONE | zone)));
    }
    numbers
}

/// The node's preferred number, with 27 bits that are derived from its random id. The node gets this number unless
/// another node has taken the number's zone.
fn preferred(node: NodeId) -> u32 {
    let raw = node.raw();
    let mixed = (0..4).fold(0, |mixed, part| mixed ^ raw >> (part * 32));
    let all = (1_u128 << BITS) - 1;
    FIRST | u32::try_from(mixed & all).unwrap_or_default()
}

/// The Ethernet address of the node with this number. The kernel copies the number from the address without
/// conversion, so the bytes are in native order.
pub(super) fn ethernet(number: u32) -> Ethernet {
    let [a, b, c, d] = number.to_ne_bytes();
    [2, 0, a, b, c, d]
}

/// The node number in an address that [`ethernet`] has built.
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
            let number = preferred(NodeId::from_raw(raw));
            assert_eq!(number_in(ethernet(number)), number);
            let hop = policy_route(number).hop;
            assert!((240..248).contains(&hop.octets()[0]), "{hop}");
        }
        assert_ne!(preferred(NodeId::from_raw(1 << 96)), preferred(NodeId::from_raw(2 << 96)));
    }

    #[test]
    fn nodes_that_prefer_one_zone_get_different_ones_and_displace_nobody() {
        // The first two ids prefer the number 5. The third prefers another number in zone 5, and the fourth
        // prefers zone 6. The fifth prefers zone 0, which is reserved. The last two prefer the highest zone.
        let ids = [5, 5 << 32, 0x1_0005, 6 << 64, 0x2_0000, 0xffff, 0xffff << 32];
        let all = numbers(&ids.map(|id| (NodeId::from_raw(id), ())).into());
        let found = ids.map(|id| all[&NodeId::from_raw(id)] - FIRST);
        assert_eq!(found, [5, 8, 0x1_0007, 6, 0x2_0001, 0xffff, 2]);
    }
}
