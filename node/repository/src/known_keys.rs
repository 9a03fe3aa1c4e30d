//! Remembers the key files that were opened. A derivation takes 16 MiB, and about a second on a small board.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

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
    fn lock(&self) -> MutexGuard<'_, VecDeque<(Id, Key)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The same result as [`Key::from_file`].
    pub(crate) fn open(&self, file: &[u8], password: &str) -> Result<Key, Error> {
        let id = id_of(file, password);
        if let Some((_, key)) = self.lock().iter().find(|(known, _)| *known == id) {
            return Ok(key.clone());
        }
        Key::from_file(file, password).inspect(|key| self.remember(file, password, key))
    }

    pub(crate) fn remember(&self, file: &[u8], password: &str, key: &Key) {
        let mut known = self.lock();
        known.push_front((id_of(file, password), key.clone()));
        known.truncate(KEYS_MAX);
    }
}

fn id_of(file: &[u8], password: &str) -> Id {
    Id::of(&[&Id::of(file).0, password.as_bytes()].concat())
}
