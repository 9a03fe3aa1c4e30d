//! Keys for ECDSA P-256 with SHA-256, in PEM. A signature is DER in base64.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING as P256, EcdsaKeyPair, KeyPair as _,
    UnparsedPublicKey,
};
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The DER of a P-256 public key up to its point (RFC 5480).
const KEY_START: &[u8] =
    b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
const POINT_BYTES: usize = 65;

/// A key that verifies signatures. It is serialized as PEM.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PublicKey(Vec<u8>);

impl PublicKey {
    /// Reads the first key of a text.
    ///
    /// # Errors
    /// When it is not a public key for ECDSA P-256.
    pub fn parse(pem: &str) -> Result<Self, Error> {
        let der = der(pem, "-----BEGIN PUBLIC KEY-----").unwrap_or_default();
        match der.strip_prefix(KEY_START) {
            Some(point) if point.len() == POINT_BYTES => Ok(Self(point.to_vec())),
            _ if pem.contains("PRIVATE KEY-----") => {
                Err(Error::Key("this is a private key, not a public key: keep it off the nodes"))
            }
            _ => {
                Err(Error::Key("this is not a public key for ECDSA P-256 in PEM, like cosign.pub"))
            }
        }
    }

    /// The key as cosign writes it.
    pub fn to_pem(&self) -> String {
        let text = STANDARD.encode(self.der());
        let (first, second) = text.split_at(64);
        format!("-----BEGIN PUBLIC KEY-----\n{first}\n{second}\n-----END PUBLIC KEY-----\n")
    }

    /// A name for people: the first 12 digits of the SHA-256 of the key's DER.
    pub fn fingerprint(&self) -> String {
        let hash = digest(&SHA256, &self.der());
        let start = hash.as_ref()[..6].iter().fold(0, |all, byte| all << 8 | u64::from(*byte));
        format!("{start:012x}")
    }

    /// Whether `signature` is this key's for `payload`.
    pub fn has_signed(&self, payload: &[u8], signature: &str) -> bool {
        let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &self.0);
        STANDARD.decode(signature).is_ok_and(|it| key.verify(payload, &it).is_ok())
    }

    fn der(&self) -> Vec<u8> {
        [KEY_START, self.0.as_slice()].concat()
    }
}

impl TryFrom<String> for PublicKey {
    type Error = Error;

    fn try_from(pem: String) -> Result<Self, Error> {
        Self::parse(&pem)
    }
}

impl From<PublicKey> for String {
    fn from(key: PublicKey) -> Self {
        key.to_pem()
    }
}

/// A key that signs.
#[derive(Debug)]
pub struct PrivateKey(EcdsaKeyPair);

impl PrivateKey {
    /// A new random key.
    pub fn generate() -> Self {
        let der = EcdsaKeyPair::generate_pkcs8(&P256, &SystemRandom::new());
        der.ok().and_then(|it| Self::of_der(it.as_ref())).expect("the kernel has randomness")
    }

    /// Reads an unencrypted key: PKCS #8, or SEC 1 as `openssl ecparam -genkey` writes it.
    ///
    /// # Errors
    /// When it is not such a key for ECDSA P-256.
    pub fn parse(pem: &str) -> Result<Self, Error> {
        let key = der(pem, "PRIVATE KEY-----").and_then(|it| Self::of_der(&it));
        key.ok_or(Error::Key("this is not a private key for ECDSA P-256 in PEM"))
    }

    fn of_der(der: &[u8]) -> Option<Self> {
        let random = SystemRandom::new();
        // In SEC 1, the scalar follows the version, and the point is last (RFC 5915).
        let (scalar, point) = (der.get(7..39)?, der.last_chunk::<POINT_BYTES>()?);
        let key = EcdsaKeyPair::from_pkcs8(&P256, der, &random).or_else(|_other| {
            EcdsaKeyPair::from_private_key_and_public_key(&P256, scalar, point, &random)
        });
        key.ok().map(Self)
    }

    /// The key that verifies this key's signatures.
    pub fn public(&self) -> PublicKey {
        PublicKey(self.0.public_key().as_ref().to_vec())
    }

    /// The signature of `payload`.
    pub fn sign(&self, payload: &[u8]) -> String {
        STANDARD
            .encode(self.0.sign(&SystemRandom::new(), payload).expect("the kernel has randomness"))
    }
}

/// The key among `keys` that has made `signature`.
pub(crate) fn signer<'a>(
    keys: &'a [PublicKey],
    payload: &[u8],
    signature: &str,
) -> Result<&'a PublicKey, Error> {
    keys.iter().find(|key| key.has_signed(payload, signature)).ok_or(Error::Untrusted)
}

fn der(pem: &str, start: &str) -> Option<Vec<u8>> {
    let body = pem.split_once(start)?.1.split_once("-----END")?.0;
    STANDARD.decode(body.split_whitespace().collect::<String>()).ok()
}
