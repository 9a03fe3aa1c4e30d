//! Keeps nodes of different epochs apart. Each recovery of a cluster begins a new epoch, and two separate
//! recoveries create rival epochs. Each connection begins with a comparison of epochs, before any request. The
//! node with the older epoch learns the newer epoch.
//!
//! How a node reacts to a newer epoch is decided elsewhere.

use std::net::SocketAddr;

use quinn::{Connection, ConnectionError};
use swarm_model::epoch::{Encounter, Epoch};
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use tokio::time::timeout;

use super::hello::{Hello, closing_message, read_closing_message};
use super::shared::Shared;
use super::{codes, expiry, limits};
use crate::ca::server_name;
use crate::frame;
use crate::rpc::Lane;
use crate::transport::{Foreign, Membership, other_epoch};

/// The closing message to a removed node. The message contains the epoch, so that the node knows which epoch it
/// was removed from.
pub(super) fn removal(shared: &Shared) -> Vec<u8> {
    let ours = shared.members.epoch();
    ours.map_or_else(|| b"removed from the cluster".to_vec(), |ours| closing_message(ours, true))
}

/// Compares epochs with the dialed node, and closes the connection if the epochs differ.
///
/// # Errors
/// When the epochs differ. The error names both epochs.
pub(super) fn compare(
    shared: &Shared,
    node: NodeId,
    connection: &Connection,
    theirs: Option<Epoch>,
) -> Result<(), String> {
    let (Some(ours), Some(theirs)) = (shared.members.epoch(), theirs) else { return Ok(()) };
    let newer = match ours.meet(theirs) {
        Encounter::Same => return Ok(()),
        Encounter::Older => false,
        Encounter::Newer | Encounter::Rival => true,
    };
    let removed = shared.members.membership(node) == Membership::Removed;
    connection.close(codes::OTHER_EPOCH, &closing_message(ours, removed));
    if newer {
        tell(shared, node, connection, (theirs, false));
    }
    Err(other_epoch(ours, theirs))
}

/// Handles the closing message that `node` sent when it closed the connection.
pub(super) fn heed(
    shared: &Shared,
    node: NodeId,
    connection: &Connection,
    error: &ConnectionError,
) {
    shared.note_close(node, error);
    let ConnectionError::ApplicationClosed(close) = error else { return };
    if close.error_code != codes::OTHER_EPOCH && close.error_code != codes::REMOVED {
        return;
    }
    let Some((epoch, left_out)) = read_closing_message(&close.reason) else { return };
    let matters = match shared.members.epoch().map(|ours| ours.meet(epoch)) {
        Some(Encounter::Newer | Encounter::Rival) => true,
        // The peer's epoch is not newer, so the message matters only if it says that this node was removed. This
        // node may be unaware of its removal if it has lost its replica or has founded a cluster of its own.
        Some(Encounter::Same | Encounter::Older) | None => left_out,
    };
    if matters {
        tell(shared, node, connection, (epoch, left_out));
    }
}

/// Dials `node` at `addr`, so that `node` learns this node's epoch. Returns whether the dial failed because the
/// certificate of `node` has expired.
pub(super) async fn tell_epoch(shared: &Shared, node: NodeId, addr: SocketAddr) -> bool {
    let mut has_expired = false;
    let comparing = async {
        let config = shared.dial_config(Lane::Rpc);
        let dialed = shared.endpoint.connect_with(config, addr, &server_name(node));
        let connection = dialed.map_err(|error| error.to_string())?.await;
        let connection = connection.map_err(|error| {
            has_expired = codes::found_expired(&error);
            error.to_string()
        })?;
        // The dialed node refuses the connection if it considers this node excluded. In that case, the dialed node
        // belongs to a rival epoch or to a newer epoch.
        let turned_away = |error: &ConnectionError| {
            if codes::says_expired(error) {
                // The handshake has proven the peer's identity. This node records the peer's address, because it
                // needs the address to renew its own expired certificate.
                shared.seen(node, addr);
            }
            heed(shared, node, &connection, error);
            error.to_string()
        };
        let mut first_stream =
            connection.accept_uni().await.map_err(|error| turned_away(&error))?;
        let hello = first_stream.read_to_end(limits::HELLO_SIZE).await.map_err(|error| {
            connection.close_reason().map_or_else(|| error.to_string(), |why| turned_away(&why))
        })?;
        let hello: Hello = frame::decode(&hello).map_err(|error| error.to_string())?;
        let compared = compare(shared, node, &connection, hello.epoch);
        connection.close(codes::DONE, b"");
        if compared.is_ok() {
            shared.seen(node, addr);
        }
        compared
    };
    match timeout(limits::DIAL_DEADLINE + shared.allowance(node), comparing).await {
        Ok(Ok(())) => tracing::debug!(peer = %node, "epochs compared"),
        Ok(Err(reason)) => {
            tracing::debug!(peer = %node, reason, "epochs differ, or the dial failed")
        }
        Err(_elapsed) => {
            tracing::debug!(peer = %node, "the node was not told about this epoch: no answer")
        }
    }
    if has_expired {
        tell_expired(shared, node, addr).await;
    }
    has_expired
}

/// Sends this manager's epoch to `node`, if `node` is in an older epoch. Its certificate has expired, or is from a
/// CA that was replaced.
///
/// This is needed after a backup was restored. The restored manager is a new node, and a worker renews its
/// certificate with that manager only after the worker has adopted the manager's epoch. The connection to `node`
/// carries no calls, and this node records nothing that `node` says.
pub(super) async fn tell_expired(shared: &Shared, node: NodeId, addr: SocketAddr) {
    let Some(ours) = shared.members.epoch().filter(|ours| *ours != Epoch::FIRST) else { return };
    if shared.members.membership(shared.me) != Membership::Member(Role::Manager) {
        return;
    }
    let telling = async {
        let config = shared.expired_dial_config();
        let dialed = shared.endpoint.connect_with(config, addr, &server_name(node)).ok()?;
        let connection = dialed.await.ok()?;
        // The handshake checks no name under an unknown CA, and another node may have the address by now.
        expiry::certificate(&connection).filter(|(_, shown)| shown.node_id == node)?;
        let mut first_stream = connection.accept_uni().await.ok()?;
        let hello = first_stream.read_to_end(limits::HELLO_SIZE).await.ok()?;
        let hello: Hello = frame::decode(&hello).ok()?;
        let is_older = hello.epoch.is_some_and(|theirs| ours.meet(theirs) == Encounter::Older);
        if is_older {
            let removed = shared.members.membership(node) == Membership::Removed;
            connection.close(codes::OTHER_EPOCH, &closing_message(ours, removed));
        } else {
            connection.close(codes::DONE, b"");
        }
        Some(is_older)
    };
    if timeout(limits::DIAL_DEADLINE + shared.allowance(node), telling).await == Ok(Some(true)) {
        tracing::debug!(peer = %node, "a node with an expired certificate was told about this epoch");
    }
}

/// Tells the member list that the peer belongs to another epoch, or that the peer considers this node excluded.
fn tell(shared: &Shared, node: NodeId, connection: &Connection, (epoch, left_out): (Epoch, bool)) {
    let Some((certificate, shown)) = expiry::certificate(connection) else { return };
    let role = shown.role;
    shared.members.met(Foreign { node, role, certificate, epoch, left_out });
}
