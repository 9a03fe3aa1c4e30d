//! Keeps space on the disk free: large writes stop before the disk is full.

use std::fmt::Debug;
use std::os::fd::AsFd;
use std::sync::Arc;

use rustix::fs::fstatvfs;
use rustix::io::Errno;

/// Number of bytes that large writes leave free on the disk, so that the cluster's own small writes succeed.
pub const RESERVE_BYTES: u64 = 256 << 20;

/// The free space is checked again after this many bytes.
const LOOK_EVERY: u64 = 32 << 20;

/// The free space is also checked again after this many files and directories. Even an empty file or directory
/// needs space, and creating it may also create all of its parent directories.
const LOOK_EVERY_FILES: u64 = 64;
/// Large writes leave 1/`FILES_SHARE` of the disk's inodes free.
pub const FILES_SHARE: u64 = 100;

/// The space that a file, or a part of a sparse file, usually takes at least.
const BLOCK: u64 = 4096;

/// A limit on the disk space that several writers share. The methods may block on the disk.
pub trait Budget: Debug + Send + Sync {
    /// Counts up to `bytes` that were written, and returns whether the limit is kept.
    fn take(&self, bytes: u64) -> bool;

    /// Whether `bytes` more would fit.
    fn has_room(&self, bytes: u64) -> bool;

    /// Notes that files were removed, or were written without [`Budget::take`].
    fn invalidate(&self);
}

/// Counts written data, and checks the free space from time to time.
#[derive(Debug, Clone)]
pub struct DiskReserve {
    reserve: u64,
    written: u64,
    look_at: u64,
    files: u64,
    budget: Option<Arc<dyn Budget>>,
}

impl From<u64> for DiskReserve {
    fn from(reserve: u64) -> Self {
        Self::new(reserve)
    }
}

impl DiskReserve {
    /// Keeps `reserve` bytes free.
    pub fn new(reserve: u64) -> Self {
        Self { reserve, written: 0, look_at: 0, files: 0, budget: None }
    }

    /// Like [`DiskReserve::new`], but does not check the free space until `bytes` bytes have been written or
    /// `LOOK_EVERY_FILES` files have been created.
    pub fn beyond(bytes: u64, reserve: u64) -> Self {
        Self { reserve, written: 0, look_at: bytes, files: 1, budget: None }
    }

    /// Also counts all writes towards `budget`. They fail with [`Errno::DQUOT`] when it is used up.
    #[must_use]
    pub fn within(self, budget: Option<Arc<dyn Budget>>) -> Self {
        Self { budget, ..self }
    }

    /// Number of bytes written.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Counts `bytes` that were written to the disk of `file`.
    ///
    /// # Errors
    /// [`Errno::NOSPC`] if less than the reserve is free, or if the disk is close to its maximum number of files.
    pub fn take(&mut self, file: impl AsFd, bytes: u64) -> Result<(), Errno> {
        self.written += bytes;
        self.charge(bytes)?;
        if self.written >= self.look_at {
            self.look_at = self.written + LOOK_EVERY;
            return self.look(file);
        }
        Ok(())
    }

    /// Counts a new file or directory on the disk of `dir`, regardless of its size.
    ///
    /// # Errors
    /// [`Errno::NOSPC`] if less than the reserve is free, or if the disk is close to its maximum number of files.
    pub fn take_file(&mut self, dir: impl AsFd) -> Result<(), Errno> {
        self.files += 1;
        self.charge(BLOCK)?;
        if self.files % LOOK_EVERY_FILES == 1 { self.look(dir) } else { Ok(()) }
    }

    fn charge(&self, bytes: u64) -> Result<(), Errno> {
        let fits = self.budget.as_ref().is_none_or(|it| it.take(bytes.next_multiple_of(BLOCK)));
        if fits { Ok(()) } else { Err(Errno::DQUOT) }
    }

    fn look(&self, file: impl AsFd) -> Result<(), Errno> {
        let disk = fstatvfs(file)?;
        let is_full = disk.f_bavail.saturating_mul(disk.f_frsize) < self.reserve;
        // Some file systems have no limit on the number of files, and report 0.
        if is_full || disk.f_favail < disk.f_files / FILES_SHARE {
            return Err(Errno::NOSPC);
        }
        Ok(())
    }
}
