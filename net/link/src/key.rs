//! The key by which a hub and a site recognise each other. It never expires, and does not depend on the CA.

use std::fmt;

use ring::hmac;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use serde::{Deserialize, Serialize};
use swarm_model::public_key::PublicKey;
use swarm_net::ca::SealKey;

/// What precedes the seed in the PKCS #8 form of an Ed25519 key (RFC 8410, section 7).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// A private Ed25519 key. Its serialized form must be stored encrypted.
#[derive(Clone, Serialize, Deserialize)]
pub struct ClusterKey([u8; 32]);

impl ClusterKey {
    /// A new key.
    pub fn generate() -> Self {
        Self(rand::random())
    }

    /// The key with this seed.
    pub fn from_seed(seed: [u8; 32]) -> Self {
        Self(seed)
    }

    /// The half that the other cluster pins.
    pub fn public(&self) -> PublicKey {
        PublicKey::from_bytes(
            self.pair().public_key().as_ref().try_into().expect("a key has 32 bytes"),
        )
    }

    /// Signs `data`. The signature is valid only for `purpose`.
    pub fn sign(&self, purpose: &str, data: &[u8]) -> Vec<u8> {
        self.pair().sign(&statement(purpose, data)).as_ref().to_vec()
    }

    /// The symmetric key that the site with this key gives its hub at the join.
    pub fn secret(&self) -> SealKey {
        SealKey::from_bytes(self.derive("site secret", &[]))
    }

    pub(crate) fn derive(&self, purpose: &str, data: &[u8]) -> [u8; 32] {
        derive(&self.0, purpose, data)
    }

    pub(crate) fn pkcs8(&self) -> Vec<u8> {
        [PKCS8_PREFIX, &self.0].concat()
    }

    fn pair(&self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&self.0).expect("a seed has 32 bytes")
    }

    /// The hub's half for `node`, which has connected with `key`.
    pub fn unlock_half(&self, node: swarm_model::id::NodeId, key: PublicKey) -> [u8; 32] {
        self.derive("unlock", &[&node.raw().to_be_bytes()[..], &key.as_bytes()[..]].concat())
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(redacted)")
    }
}

/// Checks the result of [`ClusterKey::sign`].
pub fn verify(key: &PublicKey, purpose: &str, data: &[u8], signature: &[u8]) -> bool {
    UnparsedPublicKey::new(&ED25519, key.as_bytes())
        .verify(&statement(purpose, data), signature)
        .is_ok()
}

pub(crate) fn derive(secret: &[u8], purpose: &str, data: &[u8]) -> [u8; 32] {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), &statement(purpose, data));
    tag.as_ref().try_into().expect("SHA-256 gives 32 bytes")
}

/// No statement is valid in a TLS handshake, whose signed text begins with spaces.
fn statement(purpose: &str, data: &[u8]) -> Vec<u8> {
    [b"swarm link\0", purpose.as_bytes(), b"\0", data].concat()
}
