//! Index of unpacked layers: a table in the embedded database sled. The table only duplicates data from the
//! layers' directories.
//!
//! sled does not detect all damage, and panics on some. It therefore never opens the files of an earlier process:
//! each start creates an empty table, which needs no syncs. Each value has a checksum. If a checksum is wrong, the
//! store rebuilds the table.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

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
    /// Creates an empty table in `dir`, and removes an earlier one. The index has no table if that fails, for
    /// example on a full disk.
    pub(super) fn create(dir: &Path) -> Self {
        let removed = match fs::remove_dir_all(dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
        let config = sled::Config::new().path(dir).cache_capacity(CACHE).flush_every_ms(None);
        let config = config.mode(sled::Mode::LowSpace);
        let created = removed.and_then(|()| Ok(config.open()?)).inspect_err(|error| {
            tracing::warn!(path = %dir.display(), %error, "cannot create the index of layers");
        });
        Self(created.ok())
    }

    /// An index without a table.
    pub(super) fn none() -> Self {
        Self(None)
    }

    fn with_table<T>(
        &self,
        work: impl FnOnce(&sled::Db) -> sled::Result<T>,
    ) -> Result<T, Unreadable> {
        work(self.0.as_ref().ok_or(Unreadable)?).map_err(|_error| Unreadable)
    }

    /// The value of `key`.
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Unreadable> {
        let Some(stored) = self.with_table(|db| db.get(key))? else { return Ok(None) };
        let (found, value) = stored.split_at_checked(4).ok_or(Unreadable)?;
        if found == sum(key, value) { Ok(Some(value.to_vec())) } else { Err(Unreadable) }
    }

    /// Sets the value of `key`.
    pub(super) fn put(&self, key: &[u8], value: &[u8]) -> Result<(), Unreadable> {
        let stored = [&sum(key, value), value].concat();
        self.with_table(|db| db.insert(key, stored)).map(drop)
    }

    /// Removes `key`.
    pub(super) fn remove(&self, key: &[u8]) -> Result<(), Unreadable> {
        self.with_table(|db| db.remove(key)).map(drop)
    }

    /// Removes all values.
    pub(super) fn clear(&self) -> Result<(), Unreadable> {
        self.with_table(|db| db.clear())
    }
}
