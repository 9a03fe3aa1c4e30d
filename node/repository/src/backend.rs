//! What a place for repositories has to offer.

use std::io;

use bytes::Bytes;

/// The largest file that is written. Most files have about 4 MiB.
pub const FILE_MAX: usize = 80 << 20;
/// The most that one call reads.
pub const READ_MAX: usize = 8 << 20;

/// An entry of a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Its name.
    pub name: String,
    /// The size of a file; `None` for a directory.
    pub size: Option<u64>,
}

/// Stores files under relative paths. The calls block, and the repository repeats them after most errors.
/// `NotFound` means that the target works and lacks the file. `StorageFull` and `QuotaExceeded` mean no room.
pub trait Backend: Send + Sync {
    /// The entries of `dir`, in any order. A missing directory is empty.
    fn list(&self, dir: &str) -> io::Result<Vec<Entry>>;

    /// The entries of the subdirectories of `dir`, with names like `sub/file`.
    fn list_below(&self, dir: &str) -> io::Result<Vec<Entry>> {
        let mut all = Vec::new();
        for sub in self.list(dir)?.into_iter().filter(|it| it.size.is_none()) {
            let inner = self.list(&format!("{dir}/{}", sub.name))?.into_iter();
            all.extend(inner.map(|it| Entry { name: format!("{}/{}", sub.name, it.name), ..it }));
        }
        Ok(all)
    }

    /// A part of a file. It is shorter than `length` only at the file's end.
    fn read(&self, path: &str, offset: u64, length: usize) -> io::Result<Vec<u8>>;

    /// Writes a file atomically and durably, and creates its directories.
    fn write(&self, path: &str, bytes: Bytes) -> io::Result<()>;

    /// Removes a file durably, if it exists.
    fn remove(&self, path: &str) -> io::Result<()>;
}

/// `path` in `dir`. Either may be empty.
pub(crate) fn join(dir: &str, path: &str) -> String {
    format!("{dir}/{path}").trim_matches('/').to_owned()
}
