//! The file interface of the tables: two small traits, so that a simulation can replace the disk.
//!
//! Blocking by design; callers provide a thread. This module does not know what the bytes mean.

#[cfg(any(test, feature = "testing"))]
mod mem;
mod overlay;
mod real;
mod reserve;

use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;

#[cfg(any(test, feature = "testing"))]
pub use mem::{Fault, FaultKind, MemDisk};
pub use overlay::Overlay;
pub use real::RealDisk;
pub use reserve::Room;

/// The part of a file system that the tables need.
pub trait Disk: Debug + Send + Sync + 'static {
    /// Creates a folder and its parents, durably; an existing folder is not an error.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// The file names in a folder, sorted; empty if the folder does not exist.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Creates a file, or replaces an existing file. The file is empty, or contains only zeros. Its name is
    /// durable after [`Disk::sync_dir`].
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens a file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Renames a file, replacing any existing file at `to`. Durable after [`Disk::sync_dir`].
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Renames `from` to the existing file `to`. The old file may get the name `from`, so that its space stays
    /// with its table; the caller removes it.
    fn replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.rename(from, to)
    }
    /// Removes a file; open handles keep reading it. Durable after [`Disk::sync_dir`].
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in a folder durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Keeps space for the table in `dir` that other programs cannot take, if this disk is able to.
    fn reserve(&self, _dir: &Path, _room: Room) {}
    /// Erases the content of removed files whose space is reserved.
    fn erase_spares(&self) -> io::Result<()> {
        Ok(())
    }
}

/// One open file. Callers pass offsets explicitly, so that threads can share the file.
pub trait DiskFile: Debug + Send + Sync {
    /// The file's length in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Fills `buf` from `offset`; reads less only at the end of the file. Returns the number of bytes read.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize>;
    /// Writes all of `bytes` at `offset`. After an error, any part of `bytes` may have been written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes everything written before the call durable (`fdatasync`).
    fn sync(&self) -> io::Result<()>;
}

/// Reads a whole file.
pub(crate) fn read_all(file: &dyn DiskFile) -> io::Result<Vec<u8>> {
    let size = usize::try_from(file.size()?).map_err(io::Error::other)?;
    let mut bytes = vec![0; size];
    let read = file.read_at(0, &mut bytes)?;
    bytes.truncate(read);
    Ok(bytes)
}

#[cfg(test)]
mod tests;
