//! The list of incoming connections, grouped by node. The list is used to disconnect nodes, and to limit each
//! node's connections.
//!
//! A *lane* is a class of traffic with its own connection. Each node has a *budget* for each lane, which limits
//! the memory that the node's requests and messages use.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use quinn::Connection;
use swarm_model::id::NodeId;

use super::budget::Budget;
use super::{codes, limits};
use crate::rpc::Lane;
use crate::tunnel::switch::Way;

#[derive(Default)]
pub(crate) struct Inbound {
    by_node: Mutex<HashMap<NodeId, Guest>>,
}

/// One node's connections. The node's budgets are kept for as long as the node has a connection.
#[derive(Default)]
struct Guest {
    connections: Vec<Connection>,
    budgets: BTreeMap<Lane, Budget>,
    /// The id of the newest connection on the raft lane.
    raft: Option<usize>,
}

impl Inbound {
    fn lock(&self) -> MutexGuard<'_, HashMap<NodeId, Guest>> {
        self.by_node.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a connection, and closes the node's oldest connection if there are too many. Returns the node's budget
    /// on `lane`, which all of the node's connections share.
    pub(crate) fn add(&self, node: NodeId, lane: Lane, connection: Connection) -> Budget {
        let mut by_node = self.lock();
        let Guest { connections, budgets, raft } = by_node.entry(node).or_default();
        if lane == Lane::Raft {
            *raft = Some(connection.stable_id());
        }
        if connections.len() >= limits::CONNECTIONS_PER_MEMBER {
            connections.remove(0).close(codes::TOO_MANY, b"too many connections");
        }
        connections.push(connection);
        budgets.entry(lane).or_insert_with(|| Budget::new(limits::MEMBER_BYTES)).clone()
    }

    /// Removes a closed connection.
    pub(crate) fn remove(&self, node: NodeId, connection: &Connection) {
        let mut by_node = self.lock();
        if let Some(guest) = by_node.get_mut(&node) {
            guest.connections.retain(|known| known.stable_id() != connection.stable_id());
            if guest.connections.is_empty() {
                by_node.remove(&node);
            }
        }
    }

    /// The source addresses of the node's connections, except those through relays.
    pub(crate) fn sources(&self, node: NodeId) -> BTreeSet<SocketAddr> {
        let by_node = self.lock();
        let connections = by_node.get(&node).into_iter().flat_map(|guest| &guest.connections);
        connections
            .map(Connection::remote_address)
            .filter(|it| Way::of(*it) != Way::Relay)
            .collect()
    }

    /// The node's connection with the shortest round trip.
    pub(crate) fn nearest(&self, node: NodeId) -> Option<Connection> {
        self.lock().get(&node)?.connections.iter().min_by_key(|it| it.rtt()).cloned()
    }

    /// The node's connection on the raft lane.
    pub(crate) fn of_raft(&self, node: NodeId) -> Option<Connection> {
        let by_node = self.lock();
        let guest = by_node.get(&node)?;
        guest.connections.iter().find(|it| Some(it.stable_id()) == guest.raft).cloned()
    }

    /// Every connection.
    pub(crate) fn all(&self) -> Vec<Connection> {
        self.lock().values().flat_map(|guest| guest.connections.iter().cloned()).collect()
    }

    /// Closes all connections; their peers dial again.
    pub(crate) fn reconnect(&self) {
        for connection in self.all() {
            connection.close(codes::DONE, codes::SUSPENDED);
        }
    }

    /// Closes all connections of a node that was removed from the cluster. `words` is sent to the node as the
    /// reason.
    pub(crate) fn cut(&self, node: NodeId, words: &[u8]) {
        for connection in self.lock().remove(&node).unwrap_or_default().connections {
            connection.close(codes::REMOVED, words);
        }
    }
}
