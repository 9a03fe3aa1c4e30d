//! Index of unpacked layers: a table in the embedded database sled. The table only duplicates data from the
//! layers' directories.
//!
//! sled does not detect all damage, so each value has a checksum. If a checksum is wrong, the store rebuilds the
//! table.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use crate::Error;

/// The size of sled's page cache, in bytes. The table has only a few hundred short values.
const CACHE: u64 = 1 << 20;

/// The table. `None` if the disk is not writable.
#[derive(Debug)]
pub(super) struct Index(Option<sled::Db>);

/// The table is damaged, its disk fails, or there is no table.
#[derive(Debug)]
pub(super) struct Unreadable;

fn sum(key: &[u8], value: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(key), value).to_le_bytes()
}

impl Index {
    /// Opens the table; a damaged one is replaced by an empty one.
    pub(super) fn open(dir: &Path) -> Result<Self, Error> {
        let open = || {
            let config = sled::Config::new().path(dir).cache_capacity(CACHE).flush_every_ms(None);
            config.mode(sled::Mode::LowSpace).open()
        };
        // sled panics on some kinds of damage.
        if let Ok(Ok(db)) = catch_unwind(open) {
            return Ok(Self(Some(db)));
        }
        tracing::warn!(path = %dir.display(), "the index of layers is damaged: creating a new one");
        match fs::remove_dir_all(dir) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(Error::io("remove", dir)(error));
            }
            _ => {}
        }
        open().map(|db| Self(Some(db))).map_err(|error| Error::io("open", dir)(error.into()))
    }

    /// An index without a table.
    pub(super) fn none() -> Self {
        Self(None)
    }

    fn guarded<T>(&self, work: impl FnOnce(&sled::Db) -> sled::Result<T>) -> Result<T, Unreadable> {
        let db = self.0.as_ref().ok_or(Unreadable)?;
        match catch_unwind(AssertUnwindSafe(|| work(db))) {
            Ok(Ok(done)) => Ok(done),
            Ok(Err(_)) | Err(_) => Err(Unreadable),
        }
    }

    /// The value of `key`.
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Unreadable> {
        let Some(stored) = self.guarded(|db| db.get(key))? else { return Ok(None) };
        let (found, value) = stored.split_at_checked(4).ok_or(Unreadable)?;
        if found == sum(key, value) { Ok(Some(value.to_vec())) } else { Err(Unreadable) }
    }

    /// Sets the value of `key`.
    pub(super) fn put(&self, key: &[u8], value: &[u8]) -> Result<(), Unreadable> {
        let stored = [&sum(key, value), value].concat();
        self.guarded(|db| db.insert(key, stored).and_then(|_old| db.flush())).map(drop)
    }

    /// Removes `key`.
    pub(super) fn remove(&self, key: &[u8]) -> Result<(), Unreadable> {
        self.guarded(|db| db.remove(key).and_then(|_old| db.flush())).map(drop)
    }

    /// Number of values.
    pub(super) fn count(&self) -> Result<usize, Unreadable> {
        self.guarded(|db| db.iter().map(|pair| pair.map(|_pair| 1)).sum())
    }

    /// Removes all values.
    pub(super) fn clear(&self) -> Result<(), Unreadable> {
        self.guarded(|db| db.clear())
    }
}
