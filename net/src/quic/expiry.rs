//! Closes connections whose certificates have become invalid since the handshake. A certificate becomes invalid
//! when it expires, when its CA is replaced, or when a different key is recorded for its node.
//!
//! Each call is already checked when it is served, so this module is needed only to close long-running streams.

use std::sync::Arc;

use quinn::Connection;
use rustls::pki_types::CertificateDer;

use super::shared::Shared;
use super::{codes, limits, trust};
use crate::ca::certificate::NodeCertificate;
use crate::rpc::admission::{is_impostor, other_key};
use crate::tick;

/// The closing message for a peer whose certificate has expired.
pub(crate) const REASON: &[u8] = b"the certificate has expired: it must be renewed";

/// Periodically closes connections whose peer's certificate has become invalid, until the mesh closes.
pub(crate) async fn run(shared: Arc<Shared>) {
    let looking = async {
        loop {
            tick::sleep(limits::EXPIRY_CHECK).await;
            sweep(&shared);
        }
    };
    tokio::select! {
        () = shared.closing.cancelled() => {}
        () = looking => {}
    }
}

/// Checks every connection once, dialed or accepted.
///
/// A retired CA is a CA that was replaced and is no longer trusted. A connection with a certificate from a retired
/// CA stays open only if the certificate names a member and contains that member's recorded key. Such a connection
/// is safe, because only the member has the private key. It is kept because closing it would disturb consensus.
/// The check is repeated periodically, because a handshake that began before the CA was retired may complete
/// afterwards.
pub(crate) fn sweep(shared: &Shared) {
    let (now, roots) = (shared.clock.0.now(), shared.roots());
    for connection in shared.inbound.all().into_iter().chain(shared.pool.all()) {
        let Some(chain) = chain(&connection) else { continue };
        let Some(shown) = chain.first().and_then(|leaf| NodeCertificate::read(leaf).ok()) else {
            continue;
        };
        let is_member = || shared.members.key(shown.node_id) == Some(shown.public_key);
        if now > shown.expires_at {
            tracing::info!(peer = %shown.node_id, "the peer's certificate has expired");
            connection.close(codes::EXPIRED, REASON);
        } else if is_impostor(&*shared.members, shown.node_id, Some(shown.public_key)) {
            connection.close(codes::OTHER_KEY, other_key(shown.node_id).as_bytes());
        } else if !is_member() && !trust::is_signed(&chain, &roots, trust::unix(now)) {
            connection.close(codes::DONE, b"the certificate was signed by a CA that was replaced");
        }
    }
}

fn chain(connection: &Connection) -> Option<Vec<CertificateDer<'static>>> {
    let chain = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    Some(*chain)
}

/// The other end's certificate (DER), which the handshake has verified, and its contents.
pub(crate) fn certificate(connection: &Connection) -> Option<(Vec<u8>, NodeCertificate)> {
    let leaf = chain(connection)?.into_iter().next()?;
    let read = NodeCertificate::read(&leaf).ok()?;
    Some((leaf.to_vec(), read))
}
