//! The secret that managers share. The secrets in join tokens are derived from this cluster secret, and are never
//! stored.

use std::fmt;

use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use swarm_model::id::TokenId;
use swarm_model::node::Role;
use zeroize::Zeroizing;

use super::certificate::role_word;
use crate::Error;

/// 32 secret bytes. The debug form does not show them, and their memory is wiped on drop.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterSecret(Zeroizing<[u8; 32]>);

impl ClusterSecret {
    /// Generates a new secret from the system's randomness.
    ///
    /// # Errors
    /// When the system provides no randomness.
    pub fn generate() -> Result<Self, Error> {
        let mut bytes = Zeroizing::new([0; 32]);
        SystemRandom::new()
            .fill(&mut bytes[..])
            .map_err(|error| Error::certificate("new secret", error))?;
        Ok(Self(bytes))
    }

    /// The secret with these bytes.
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// The raw bytes, for sending to other managers and for storing on disk.
    pub fn expose(&self) -> &[u8; 32] {
        &self.0
    }

    /// The secret part of the token for `role`. `rotation` counts how often the token has been replaced, and each
    /// value gives another secret. Anyone who has the cluster secret can derive the token secret for any rotation.
    /// [`ClusterSecret::drawn_secret`] does not have this weakness.
    pub fn token_secret(&self, role: Role, rotation: u64) -> [u8; 16] {
        self.derive(&[b"join token 1\0", role_word(role).as_bytes(), &rotation.to_be_bytes()])
    }

    /// Like [`ClusterSecret::token_secret`], but the result also depends on the token's random `id`. So the
    /// cluster secret alone is not enough to derive the result.
    pub fn drawn_secret(&self, role: Role, rotation: u64, id: TokenId) -> [u8; 16] {
        let (rotation, id) = (rotation.to_be_bytes(), id.raw().to_be_bytes());
        self.derive(&[b"join token 2\0", role_word(role).as_bytes(), &rotation, &id])
    }

    fn derive(&self, parts: &[&[u8]]) -> [u8; 16] {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0[..]);
        let mut context = hmac::Context::with_key(&key);
        for part in parts {
            context.update(part);
        }
        let tag = context.sign();
        let (half, _rest) = tag.as_ref().split_at(16);
        half.try_into().expect("SHA-256 gives 32 bytes")
    }
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSecret(redacted)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_role_and_rotation_has_its_own_lasting_token() {
        let secret = ClusterSecret::from_bytes([7; 32]);
        let worker = secret.token_secret(Role::Worker, 0);
        assert_eq!(worker, secret.clone().token_secret(Role::Worker, 0));
        assert_ne!(worker, secret.token_secret(Role::Manager, 0));
        assert_ne!(worker, secret.token_secret(Role::Worker, 1));
        assert_ne!(worker, ClusterSecret::from_bytes([8; 32]).token_secret(Role::Worker, 0));
        assert_eq!(worker[..4], PINNED, "a changed derivation invalidates all tokens");
    }

    const PINNED: [u8; 4] = [71, 75, 205, 121];

    #[test]
    fn a_drawn_token_depends_on_its_id_too() {
        let secret = ClusterSecret::from_bytes([7; 32]);
        let drawn = |role, rotation, id| secret.drawn_secret(role, rotation, TokenId::from_raw(id));
        let worker = drawn(Role::Worker, 1, 5);
        assert_eq!(worker, drawn(Role::Worker, 1, 5));
        assert_ne!(worker, drawn(Role::Worker, 1, 6));
        assert_ne!(worker, drawn(Role::Worker, 2, 5));
        assert_ne!(worker, drawn(Role::Manager, 1, 5));
        assert_eq!(worker[..4], PINNED_DRAWN, "a changed derivation invalidates all tokens");
    }

    const PINNED_DRAWN: [u8; 4] = [100, 130, 5, 22];

    #[test]
    fn secrets_differ_and_debug_forms_do_not_show_them() {
        let one = ClusterSecret::generate().expect("randomness");
        assert_ne!(one, ClusterSecret::generate().expect("randomness"));
        assert_eq!(format!("{one:?}"), "ClusterSecret(redacted)");
    }
}
