//! Checks the lane and the certificate of an accepted connection before the peer may send calls. The lane is the
//! class of traffic that the connection carries.
//!
//! `rpc::admission` checks each call again, since roles can change while a connection is open.

use quinn::Connection;
use quinn::VarInt;
use quinn::crypto::rustls::HandshakeData;
use rustls::pki_types::CertificateDer;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::public_key::PublicKey;
use swarm_model::units::Timestamp;

use super::shared::Shared;
use super::{codes, epochs};
use crate::ca::certificate::NodeCertificate;
use crate::rpc::{Lane, Refusal, RefusalCode, admission};

/// The other end of an accepted connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guest {
    /// An unauthenticated caller on the join lane.
    Stranger,
    /// A node, identified by its certificate.
    Node {
        /// The node.
        id: NodeId,
        /// The node's role when the certificate was issued.
        role: Role,
        /// The certificate's expiry.
        expires_at: Timestamp,
        /// Its public key.
        key: PublicKey,
    },
}

/// Why a connection is closed at once.
#[derive(Debug)]
pub(crate) struct Rejection {
    pub(crate) code: VarInt,
    pub(crate) reason: String,
    /// For a peer that was removed from the cluster: the message that is sent instead of `reason`.
    pub(crate) closing_message: Option<Vec<u8>>,
}

impl Rejection {
    /// Closes the connection.
    pub(crate) fn close(&self, connection: &Connection) {
        connection
            .close(self.code, self.closing_message.as_deref().unwrap_or(self.reason.as_bytes()));
    }
}

fn reject(code: VarInt, reason: impl ToString) -> Rejection {
    Rejection { code, reason: reason.to_string(), closing_message: None }
}

pub(crate) fn admit(shared: &Shared, connection: &Connection) -> Result<(Lane, Guest), Rejection> {
    let lane = connection
        .handshake_data()
        .and_then(|data| data.downcast::<HandshakeData>().ok())
        .and_then(|data| data.protocol)
        .and_then(|protocol| Lane::from_protocol(&protocol))
        .ok_or_else(|| reject(codes::NOT_ADMITTED, "unknown protocol"))?;
    if lane == Lane::Join {
        return Ok((lane, Guest::Stranger));
    }
    let chain = connection
        .peer_identity()
        .and_then(|identity| identity.downcast::<Vec<CertificateDer<'static>>>().ok())
        .unwrap_or_default();
    let leaf = chain
        .first()
        .ok_or_else(|| reject(codes::NOT_ADMITTED, "a certificate is needed on this lane"))?;
    let certificate =
        NodeCertificate::read(leaf).map_err(|error| reject(codes::NOT_ADMITTED, error))?;
    if certificate.cluster_id != shared.cluster_id {
        return Err(reject(codes::NOT_ADMITTED, "the certificate belongs to another cluster"));
    }
    if certificate.node_id == shared.me {
        return Err(reject(
            codes::NOT_ADMITTED,
            "the certificate is this node's own: a copy of this node is running",
        ));
    }
    let NodeCertificate { node_id: id, role, expires_at, public_key: key, .. } = certificate;
    admission::admit(&*shared.members, id, role, Some(key))
        .map_err(|refusal| dismissal(shared, &refusal))?;
    Ok((lane, Guest::Node { id, role, expires_at, key }))
}

/// The rejection that closes a connection after its peer was refused with `refusal`.
pub(crate) fn dismissal(shared: &Shared, refusal: &Refusal) -> Rejection {
    if refusal.code == RefusalCode::Removed {
        Rejection {
            closing_message: Some(epochs::removal(shared)),
            ..reject(codes::REMOVED, refusal)
        }
    } else {
        reject(codes::OTHER_KEY, refusal)
    }
}
