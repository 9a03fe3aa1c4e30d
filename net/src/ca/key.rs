//! A node's key pair, which defines the node's identity. The private key never leaves the machine.

use std::fmt;

use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ED25519, PublicKeyData};
use ring::hmac;
use rustls::pki_types::PrivatePkcs8KeyDer;
use swarm_model::public_key::PublicKey;
use zeroize::Zeroizing;

use super::certificate;
use crate::Error;

/// An Ed25519 key pair, stored as PKCS #8. Its debug form does not show the key.
///
/// Ed25519 keys and signatures have a fixed length. Messages with certificates therefore have the same length in
/// each run, and a simulation replays exactly even though keys are random.
#[derive(Clone)]
pub struct NodeKey {
    pkcs8: Zeroizing<Vec<u8>>,
}

impl NodeKey {
    /// Generates a new key pair from the system's randomness.
    ///
    /// # Errors
    /// When the system provides no randomness.
    pub fn generate() -> Result<Self, Error> {
        let pair = KeyPair::generate_for(&PKCS_ED25519)
            .map_err(|error| Error::certificate("new key", error))?;
        Ok(Self { pkcs8: Zeroizing::new(pair.serialize_der()) })
    }

    /// Reads a PKCS #8 key.
    ///
    /// # Errors
    /// When `pkcs8` is not an Ed25519 key.
    pub fn from_pkcs8(pkcs8: &[u8]) -> Result<Self, Error> {
        let key = Self { pkcs8: Zeroizing::new(pkcs8.to_vec()) };
        key.pair().map(|_usable| key)
    }

    /// A certificate request (DER). The request only proves possession of the key. It names no node, because the
    /// issuer decides the node's id and role.
    ///
    /// # Errors
    /// When the key cannot sign.
    pub fn request(&self) -> Result<Vec<u8>, Error> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let request = params
            .serialize_request(&self.pair()?)
            .map_err(|error| Error::certificate("certificate request", error))?;
        Ok(request.der().to_vec())
    }

    /// The key as PKCS #8, for TLS and for the file that stores the key.
    pub(crate) fn pkcs8(&self) -> &[u8] {
        &self.pkcs8
    }

    /// The public key.
    ///
    /// # Errors
    /// When the key is damaged.
    pub fn public(&self) -> Result<PublicKey, Error> {
        certificate::ed25519(self.pair()?.der_bytes())
    }

    /// Signs `text`, which must begin with words that name its purpose.
    ///
    /// # Errors
    /// When the key is damaged.
    pub fn sign(&self, text: &[u8]) -> Result<Vec<u8>, Error> {
        rcgen::SigningKey::sign(&self.pair()?, text)
            .map_err(|error| Error::certificate("signature", error))
    }

    /// Derives a secret for one `purpose` from the private key. The secret therefore stays the same across
    /// restarts.
    pub(crate) fn derive(&self, purpose: &str) -> [u8; 32] {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.pkcs8);
        let tag = hmac::sign(&key, purpose.as_bytes());
        tag.as_ref().try_into().expect("SHA-256 gives 32 bytes")
    }

    pub(super) fn pair(&self) -> Result<KeyPair, Error> {
        let pkcs8 = PrivatePkcs8KeyDer::from(&self.pkcs8[..]);
        KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8, &PKCS_ED25519)
            .map_err(|error| Error::certificate("private key", error))
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeKey(redacted)")
    }
}
