//! Remembers the key files that were opened. A derivation takes 16 MiB, and about a second on a small board.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use crate::crypto::{Id, Key};
use crate::error::Error;

const KEYS_MAX: usize = 256;

/// The keys that were derived last, by the hash of file and password. Clones share them.
#[derive(Clone, Default)]
pub struct KnownKeys(Arc<Mutex<VecDeque<(Id, Key)>>>);

impl fmt::Debug for KnownKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KnownKeys")
    }
}

impl KnownKeys {
    /// The same result as [`Key::from_file`].
    pub(crate) fn open(&self, file: &[u8], password: &str) -> Result<Key, Error> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let id = Id::of(&[&Id::of(file).0, password.as_bytes()].concat());
        if let Some((_, key)) = lock().iter().find(|(known, _)| *known == id) {
            return Ok(key.clone());
        }
        let key = Key::from_file(file, password)?;
        let mut known = lock();
        known.push_front((id, key.clone()));
        known.truncate(KEYS_MAX);
        Ok(key)
    }
}
