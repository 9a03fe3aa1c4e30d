//! The replacement of the cluster's certificate authority (CA), `swarm ca --rotate`.

use serde::{Deserialize, Serialize};

use crate::cluster::LimitedToken;
use crate::config::Data;
use crate::id::{NodeId, ObjectId, TokenId};
use crate::units::Timestamp;

/// The earlier CAs of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Authority {
    /// Number of times the CA has been replaced.
    pub number: u64,
    /// The most recent CAs before the current one, newest first.
    pub former: Vec<FormerAuthority>,
}

/// A CA that was replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct FormerAuthority {
    /// The CA's certificate (DER).
    pub certificate: Vec<u8>,
    /// The successor's certificate (DER), signed by this CA. If this CA's key was lost, the certificate is signed
    /// by an earlier CA. A node that was offline can follow the chain of these certificates to the current CA.
    pub bridge: Vec<u8>,
    /// Whether certificates from this CA are still accepted. They are accepted while some members still use them.
    pub trusted: bool,
}

/// A CA that replaces the current CA. The new CA's key is not included, because only managers may get the key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewAuthority {
    /// The certificate (DER) of the CA that is replaced.
    pub former: Vec<u8>,
    /// The new CA's certificate (DER), self-signed.
    pub certificate: Vec<u8>,
    /// The new CA's certificate (DER), signed by the CA that is replaced.
    pub bridge: Vec<u8>,
    /// The nodes that might have received the new CA's key.
    pub holders: Vec<NodeId>,
    /// The new join tokens. All earlier tokens become invalid.
    pub tokens: Vec<(TokenId, LimitedToken)>,
}

/// The CA of the API's port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct PortAuthority {
    /// The number that the cluster's CA had when this CA was created.
    pub number: u64,
    /// The certificate, DER.
    pub certificate: Vec<u8>,
    /// The private key, encrypted as the secret [`Self::SECRET`]. The API leaves it empty.
    pub sealed_key: Data,
    /// The certificates of the earlier CAs, the newest first.
    pub former: Vec<Vec<u8>>,
    /// For each earlier CA, the certificate that it has signed for its successor.
    pub bridges: Vec<Vec<u8>>,
    /// When this CA has replaced the one before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
}

impl PortAuthority {
    /// An id that no object has.
    pub const SECRET: ObjectId = ObjectId::from_raw(0);
}

impl Authority {
    /// Whether certificates of earlier CAs are still accepted, because the replacement of a CA is still in
    /// progress.
    pub fn is_being_replaced(&self) -> bool {
        self.former.iter().any(|former| former.trusted)
    }
}
