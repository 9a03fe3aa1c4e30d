//! Identities: the cluster's certificate authority, node identities, join tokens.
//!
//! Keys stay in memory and in files of mode 0600. The member list, not the certificate, decides whether a node
//! still belongs to the cluster.

mod authorities;
mod base36;
pub(crate) mod certificate;
mod file;
mod identity;
mod key;
mod root;
mod seal;
mod secret;
mod token;

pub use authorities::Authorities;
pub use certificate::{CLOCK_SKEW, is_older, is_signed_by, validity};
pub use identity::{IDENTITY_FILE, Identity};
pub use key::NodeKey;
pub use root::{Root, certificate_pem, digest, holder, requested_key};
pub use seal::SealKey;
pub use secret::ClusterSecret;
pub use token::JoinToken;

/// The name in a node's certificate, which its peers expect.
pub(crate) fn server_name(node: swarm_model::id::NodeId) -> String {
    format!("{node}.node.swarm")
}
