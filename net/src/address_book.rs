//! The addresses for dialing other nodes. Each node has up to two addresses: the address that the node announces,
//! and the source address of its packets.
//!
//! A wrong address costs only a failed dial, because the peer's certificate proves which node has answered.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{PoisonError, RwLock};

use swarm_model::id::NodeId;

/// The addresses of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NodeAddresses {
    /// The address to dial first.
    pub(crate) first: SocketAddr,
    /// The source address of the node's packets, if that address differs from `first`. The addresses differ if the
    /// node has moved or is behind a router.
    pub(crate) other: Option<SocketAddr>,
}

/// The addresses of all nodes.
#[derive(Debug, Default)]
pub(crate) struct AddressBook(RwLock<HashMap<NodeId, NodeAddresses>>);

impl AddressBook {
    pub(crate) fn of(&self, node: NodeId) -> Option<NodeAddresses> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
    }

    pub(crate) fn count(&self) -> usize {
        self.0.read().unwrap_or_else(PoisonError::into_inner).len()
    }

    pub(crate) fn all(&self) -> Vec<(NodeId, NodeAddresses)> {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        all.iter().map(|(node, known)| (*node, *known)).collect()
    }

    /// Records the address that the node announces. Returns true if this changes the address to dial first.
    pub(crate) fn announced(&self, node: NodeId, addr: SocketAddr) -> bool {
        if self.of(node).is_some_and(|known| known.first == addr) {
            return false;
        }
        self.write(node, NodeAddresses { first: addr, other: None });
        true
    }

    /// Records that packets of the node came from this address. Returns true if the address is new.
    pub(crate) fn met(&self, node: NodeId, addr: SocketAddr) -> bool {
        let known = match self.of(node) {
            None => NodeAddresses { first: addr, other: None },
            Some(known) if known.first == addr || known.other == Some(addr) => return false,
            Some(known) => NodeAddresses { other: Some(addr), ..known },
        };
        self.write(node, known);
        true
    }

    /// Records that the node answered at this address. The address is dialed first from now on.
    pub(crate) fn answered(&self, node: NodeId, addr: SocketAddr) {
        if let Some(known) = self.of(node).filter(|known| known.first != addr) {
            self.write(node, NodeAddresses { first: addr, other: Some(known.first) });
        }
    }

    pub(crate) fn forget(&self, node: NodeId) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).remove(&node);
    }

    fn write(&self, node: NodeId, known: NodeAddresses) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).insert(node, known);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_dialed_at_its_announced_address_until_it_answers_at_another() {
        let (addresses, node) = (AddressBook::default(), NodeId::from_raw(1));
        let addr = |last| SocketAddr::from(([10, 0, 0, last], 2377));
        let check = |first, other: Option<u8>| {
            let known = NodeAddresses { first: addr(first), other: other.map(addr) };
            assert_eq!(addresses.of(node), Some(known));
        };
        assert!(addresses.announced(node, addr(1)) && !addresses.announced(node, addr(1)));
        assert!(!addresses.met(node, addr(1)));
        check(1, None);
        assert!(addresses.met(node, addr(2)) && !addresses.met(node, addr(2)));
        check(1, Some(2));
        addresses.answered(node, addr(2));
        check(2, Some(1));
        assert!(addresses.announced(node, addr(3)));
        check(3, None);
        addresses.forget(node);
        addresses.answered(node, addr(2));
        assert_eq!(addresses.of(node), None);
        assert!(addresses.met(node, addr(2)));
        check(2, None);
    }
}
