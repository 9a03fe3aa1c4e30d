//! Encryption of small values that are stored where other nodes can read them.
//!
//! A sealed (encrypted) value consists of a format byte, a salt of 16 bytes, and the ciphertext and tag of
//! ChaCha20-Poly1305. A value is bound to a context, which is a text that names the value's purpose. Each value
//! has its own encryption key, derived from the sealing key and the salt. The salt is an HMAC of the context and
//! the data, so sealing needs no random numbers or counters. Two sealed values are equal only if both their data
//! and their context are equal.

use std::fmt;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::digest::{SHA256, digest};
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use swarm_model::id::SealingKeyId;
use zeroize::Zeroizing;

use super::NodeKey;
use crate::Error;

const FORMAT: u8 = 1;
const SALT: usize = 16;
const WHAT: &str = "sealed value";

/// A key that encrypts and decrypts values. The debug form does not show the key, and its memory is wiped on drop.
#[derive(Clone, PartialEq, Eq)]
pub struct SealKey(Zeroizing<[u8; 32]>);

impl SealKey {
    /// Generates a new key from the system's randomness.
    ///
    /// # Errors
    /// When the system provides no randomness.
    pub fn generate() -> Result<Self, Error> {
        let mut bytes = Zeroizing::new([0; 32]);
        SystemRandom::new()
            .fill(&mut bytes[..])
            .map_err(|error| Error::certificate("new sealing key", error))?;
        Ok(Self(bytes))
    }

    /// The key with these bytes.
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// Derives a key for `purpose` from a node's private key. The derived key is the same after each restart.
    pub fn of_node(node: &NodeKey, purpose: &str) -> Self {
        Self::from_bytes(node.derive(purpose))
    }

    /// The raw bytes, for sending to other managers and for storing on disk.
    pub fn expose(&self) -> &[u8; 32] {
        &self.0
    }

    /// The key's id. It reveals nothing about the key.
    pub fn id(&self) -> SealingKeyId {
        let input = Zeroizing::new([&b"swarm sealing key\0"[..], &self.0[..]].concat());
        let digest = digest(&SHA256, &input);
        let first = digest.as_ref().first_chunk().expect("SHA-256 gives 32 bytes");
        SealingKeyId::from_raw(u128::from_be_bytes(*first))
    }

    /// Encrypts `data`. Only the same key and `context` decrypt it.
    ///
    /// # Errors
    /// When `data` is too long.
    pub fn seal(&self, context: &str, data: &[u8]) -> Result<Vec<u8>, Error> {
        let length = (context.len() as u64).to_be_bytes();
        let salt = self.derive(&[b"salt", &length, context.as_bytes(), data]);
        let (salt, _rest) = salt.split_at(SALT);
        let mut text = Zeroizing::new(Vec::with_capacity(data.len() + CHACHA20_POLY1305.tag_len()));
        text.extend_from_slice(data);
        self.cipher(salt)
            .seal_in_place_append_tag(once(), Aad::from(context.as_bytes()), &mut *text)
            .map_err(|_long| Error::certificate(WHAT, "it is too long"))?;
        Ok([&[FORMAT][..], salt, &text].concat())
    }

    /// Decrypts the output of [`SealKey::seal`].
    ///
    /// # Errors
    /// When key or context differ, or the value is damaged.
    pub fn open(&self, context: &str, sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, Error> {
        let fault = |why| Error::certificate(WHAT, why);
        let (format, rest) = sealed.split_first().ok_or_else(|| fault("it is empty"))?;
        if *format != FORMAT {
            return Err(fault("this program does not know its format"));
        }
        let (salt, text) = rest.split_at_checked(SALT).ok_or_else(|| fault("it is truncated"))?;
        let mut text = Zeroizing::new(text.to_vec());
        let opened =
            self.cipher(salt).open_in_place(once(), Aad::from(context.as_bytes()), &mut text);
        let length = opened
            .map_err(|_unspecified| {
                fault("it was sealed with another key or for another purpose, or it is damaged")
            })?
            .len();
        text.truncate(length);
        Ok(text)
    }

    fn derive(&self, parts: &[&[u8]]) -> Zeroizing<[u8; 32]> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0[..]);
        let mut all = hmac::Context::with_key(&key);
        parts.iter().for_each(|part| all.update(part));
        Zeroizing::new(all.sign().as_ref().try_into().expect("SHA-256 gives 32 bytes"))
    }

    fn cipher(&self, salt: &[u8]) -> LessSafeKey {
        let key = self.derive(&[b"key.", salt]);
        let key = UnboundKey::new(&CHACHA20_POLY1305, &key[..]).expect("a key has 32 bytes");
        LessSafeKey::new(key)
    }
}

/// Each encryption key is used for one value only, so the nonce is constant.
fn once() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

impl fmt::Debug for SealKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealKey(redacted)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: [u8; 32] = [7; 32];

    #[test]
    fn a_value_opens_with_its_key_and_in_its_context_only() {
        let key = SealKey::from_bytes(KEY);
        let sealed = key.seal("secret 1", b"swordfish").expect("sealed");
        assert!(!sealed.windows(5).any(|part| part == b"sword"));
        assert_eq!(key.open("secret 1", &sealed).expect("opened")[..], *b"swordfish");
        assert!(key.open("secret 2", &sealed).is_err());
        assert!(SealKey::from_bytes([8; 32]).open("secret 1", &sealed).is_err());
        for at in 0..sealed.len() {
            let mut other = sealed.clone();
            other[at] ^= 1;
            assert!(key.open("secret 1", &other).is_err(), "byte {at}");
            assert!(key.open("secret 1", &sealed[..at]).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn only_equal_values_in_one_context_have_equal_ciphertexts() {
        let key = SealKey::from_bytes(KEY);
        let seal = |context, data: &[u8]| key.seal(context, data).expect("sealed");
        assert_eq!(seal("a", b"x"), seal("a", b"x"));
        for (context, data) in [("a", &b"y"[..]), ("b", b"x"), ("ax", b""), ("", b"ax")] {
            assert_ne!(seal("a", b"x")[1..17], seal(context, data)[1..17], "{context}");
        }
    }

    #[test]
    fn the_stored_form_never_changes() {
        let key = SealKey::from_bytes(KEY);
        let sealed = key.seal("secret 1", b"swordfish").expect("sealed");
        let hex: String = sealed.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, GOLDEN);
        assert_eq!(key.id().raw(), 0xe3d5_e1f6_1885_a0df_8202_565b_d1a6_db20);
        assert_eq!(format!("{key:?}"), "SealKey(redacted)");
    }

    // Generated with another implementation of the same algorithms.
    const GOLDEN: &str =
        "01d16aa02d565ba287052af00cce2315c7fe77297e3252542bf40b6a7b07babd61557fc71b80afc198f8";
}
