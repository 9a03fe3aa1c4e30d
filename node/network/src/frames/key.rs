//! Derives the keys for frames from a *ticket*, which holds the secret that a receiving node issues to a sending
//! node. Each key protects one *epoch*, a fixed number of frames, regardless of how long the ticket is in use.
//! Pure.

use ring::aead::{Algorithm, LessSafeKey, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Prk, Salt};

/// The HKDF context, for domain separation.
const CONTEXT: &[u8] = b"swarm frames of containers, version 1";
/// The number of frames per key. For comparison, TLS 1.3 allows 2^24.5 records per AES-GCM key, and TLS records
/// are larger than frames (RFC 8446, 5.5).
pub(super) const EPOCH: u64 = 1 << 24;

/// Derives the keys, and remembers the newest one.
#[derive(Debug)]
pub(super) struct Keys {
    secret: Prk,
    algorithm: &'static Algorithm,
    newest: Option<(u64, LessSafeKey)>,
}

impl Keys {
    pub(super) fn new(secret: &[u8], salt: &[u8], algorithm: &'static Algorithm) -> Self {
        Self { secret: Salt::new(HKDF_SHA256, salt).extract(secret), algorithm, newest: None }
    }

    /// Calls `work` with the key for the frame whose sequence number is `counter`. The key of a new epoch is
    /// remembered only if `work` succeeds, so forged frames change nothing.
    pub(super) fn with<T>(
        &mut self,
        counter: u64,
        work: impl FnOnce(&LessSafeKey) -> Option<T>,
    ) -> Option<T> {
        let epoch = counter / EPOCH;
        if let Some((newest, key)) = &self.newest
            && *newest == epoch
        {
            return work(key);
        }
        let context = [CONTEXT, &epoch.to_be_bytes()];
        let material = self.secret.expand(&context, self.algorithm).ok()?;
        let key = LessSafeKey::new(UnboundKey::from(material));
        let result = work(&key)?;
        if self.newest.as_ref().is_none_or(|(newest, _)| *newest < epoch) {
            self.newest = Some((epoch, key));
        }
        Some(result)
    }
}
