//! Keys and tokens, which must not reach a log. Sealing them is the caller's job.

use std::fmt;

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use serde::{Deserialize, Serialize};

/// A text that the debug form does not show. Private keys are PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl Secret {
    pub(crate) fn of(key: &KeyPair) -> Self {
        Self(key.serialize_pem())
    }

    pub(crate) fn key(&self) -> Result<KeyPair, rcgen::Error> {
        // The parser's errors may quote the key.
        KeyPair::from_pem(&self.0).or(Err(rcgen::Error::CouldNotParseKeyPair))
    }
}

pub(crate) fn new_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("the kernel has random numbers")
}
