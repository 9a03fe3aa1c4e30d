//! The disk space that the tables own, so that they can be written while the disk is full.
//!
//! Space that is freed on a full disk goes to the program that asks first. The tables therefore keep their blocks.
//! Each file is allocated in advance, and each table has *spare* files. A spare becomes the table's next file if
//! the disk has no room for a new one, and the file that it replaces becomes the next spare.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

use rustix::fs::{FallocateFlags, IFlags, fallocate, ioctl_getflags, ioctl_setflags, statvfs};

/// The folder of the spares. It is a sibling of the tables' folders.
const FOLDER: &str = "reserve";
/// The unit of `st_blocks`, in bytes.
const BLOCK: u64 = 512;
/// Bytes per write while a spare is erased.
const ZEROS: usize = 256 << 10;

/// The space that one table needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Room {
    /// The length that each file of the table may reach.
    pub file_bytes: u64,
    /// Number of files that the table may create before it removes one.
    pub spares: usize,
}

/// The spares of all tables of a disk.
#[derive(Debug, Default)]
pub(super) struct Reserve(Mutex<BTreeMap<PathBuf, Pool>>);

/// The spares of one table.
#[derive(Debug)]
struct Pool {
    table: PathBuf,
    room: Room,
    /// Whether a spare may be missing or too small.
    is_short: bool,
}

impl Reserve {
    fn pools(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Pool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the space of the table in the folder `table`, and allocates as much of it as possible.
    pub(super) fn keep(&self, table: &Path, room: Room) {
        let mut pools = self.pools();
        if pools.get(table).is_some_and(|pool| pool.room == room) {
            return;
        }
        let mut pool = Pool { table: table.to_owned(), room, is_short: true };
        pool.fill();
        pools.insert(table.to_owned(), pool);
    }

    /// Allocates missing space if the disk has room again. Makes no system call if nothing is missing.
    pub(super) fn refill(&self) {
        let mut pools = match self.0.try_lock() {
            Ok(pools) => pools,
            Err(TryLockError::Poisoned(pools)) => pools.into_inner(),
            Err(TryLockError::WouldBlock) => return,
        };
        for pool in pools.values_mut().filter(|pool| pool.is_short) {
            let free = statvfs(&pool.table).map_or(0, |it| it.f_bavail.saturating_mul(it.f_frsize));
            if free >= pool.room.file_bytes {
                pool.fill();
            }
        }
    }

    /// Creates the file `path` with its space. If the disk is full, a spare becomes that file.
    pub(super) fn create(&self, path: &Path) -> io::Result<File> {
        let created = options().create(true).truncate(true).open(path);
        let mut pools = self.pools();
        let Some(pool) = path.parent().and_then(|table| pools.get_mut(table)) else {
            return created;
        };
        let lacks_room = match &created {
            Ok(file) => allocate(file, pool.room.file_bytes).is_err_and(|error| is_full(&error)),
            Err(error) => is_full(error),
        };
        if !lacks_room {
            return created;
        }
        pool.is_short = true;
        pool.take(path)?.map_or(created, Ok)
    }

    /// Overwrites all spares with zeros. Fails if one of them is still being read.
    pub(super) fn erase(&self) -> io::Result<()> {
        let pools = self.pools();
        for pool in pools.values() {
            // The table may have had one more spare before.
            let spares = (0..=pool.room.spares).map(|number| pool.spare(number));
            for spare in spares.filter(|it| fs::metadata(it).is_ok_and(|it| it.len() > 0)) {
                let file = options().open(spare)?;
                file.try_lock()?;
                pool.erase(&swarm_file::FileLock::from(file))?;
            }
        }
        Ok(())
    }

    /// Removes the file `path`. The file becomes a spare if its table lacks one.
    pub(super) fn remove(&self, path: &Path) -> io::Result<()> {
        let pools = self.pools();
        let pool = path.parent().and_then(|table| pools.get(table)).filter(|pool| pool.is_short);
        let place = pool.and_then(|pool| pool.place_for(path));
        if place.is_some_and(|spare| fs::rename(path, spare).is_ok()) {
            return Ok(());
        }
        drop(pools);
        fs::remove_file(path)
    }
}

impl Pool {
    fn folder(&self) -> PathBuf {
        self.table.with_file_name(FOLDER)
    }

    fn spare(&self, number: usize) -> PathBuf {
        let table = self.table.file_name().unwrap_or_default().to_string_lossy();
        self.folder().join(format!("{table}-{number}"))
    }

    /// The paths of the spares, the smallest first. A missing spare has the size 0.
    fn spares(&self) -> Vec<(u64, PathBuf)> {
        let spares = (0..self.room.spares).map(|number| self.spare(number));
        let mut spares: Vec<_> = spares.map(|path| (allocated(&path), path)).collect();
        spares.sort();
        spares
    }

    fn fill(&mut self) {
        let filled = self.allocate_all();
        if let Err(error) = &filled {
            tracing::debug!(table = %self.table.display(), %error, "space not reserved");
        }
        // Other errors do not go away: some file systems cannot allocate in advance.
        self.is_short = filled.is_err_and(|error| is_full(&error));
    }

    fn allocate_all(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(self.folder())?;
        // The table may have had one more spare before.
        let surplus = self.spare(self.room.spares);
        match self.place_for(&surplus) {
            Some(place) => fs::rename(&surplus, place)?,
            None => drop(fs::remove_file(&surplus)),
        }
        for entry in fs::read_dir(&self.table)? {
            // The table may have removed the file in the meantime.
            if let Ok(file) = options().open(entry?.path()) {
                allocate(&file, self.room.file_bytes)?;
            }
        }
        for number in 0..self.room.spares {
            allocate(&options().create(true).open(self.spare(number))?, self.room.file_bytes)?;
        }
        Ok(())
    }

    /// The spare that the file `path` should replace, if any.
    fn place_for(&self, path: &Path) -> Option<PathBuf> {
        let (bytes, spare) = self.spares().into_iter().next()?;
        (bytes < self.room.file_bytes && bytes < allocated(path)).then_some(spare)
    }

    fn erase(&self, spare: &File) -> io::Result<()> {
        // The file must not return to its old name after a power cut, because its old content is erased.
        File::open(&self.table)?.sync_all()?;
        File::open(self.folder())?.sync_all()?;
        erase(spare)
    }

    /// Moves the largest spare to `path`, and opens it. `None` if no spare is available.
    fn take(&self, path: &Path) -> io::Result<Option<File>> {
        for (_, spare) in self.spares().into_iter().rev().filter(|(bytes, _)| *bytes > 0) {
            let file = options().open(&spare)?;
            // A removed file stays readable through its open handles, each of which holds a shared lock.
            if file.try_lock().is_err() {
                continue;
            }
            self.erase(&file)?;
            fs::rename(&spare, path)?;
            return Ok(Some(file));
        }
        Ok(None)
    }
}

/// The options for opening a file of a table.
pub(super) fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(0o600);
    options
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn allocated(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |found| found.blocks() * BLOCK)
}

/// Gives `file` the blocks for its first `bytes` bytes. Its length does not change.
fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    let found = file.metadata()?;
    if found.blocks() * BLOCK >= bytes {
        return Ok(());
    }
    // Without this flag, btrfs needs new blocks for each overwrite. Other file systems refuse or ignore the flag.
    if found.len() == 0 {
        ioctl_getflags(file).and_then(|flags| ioctl_setflags(file, flags | IFlags::NOCOW)).ok();
    }
    Ok(fallocate(file, FallocateFlags::KEEP_SIZE, 0, bytes)?)
}

/// Overwrites `file` with zeros, durably. Truncating the file would free its blocks.
fn erase(file: &File) -> io::Result<()> {
    let (length, zeros) = (file.metadata()?.len(), vec![0; ZEROS]);
    for offset in (0..length).step_by(ZEROS) {
        let left = usize::try_from(length - offset).unwrap_or(ZEROS);
        file.write_all_at(&zeros[..left.min(ZEROS)], offset)?;
    }
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM: Room = Room { file_bytes: 64 << 10, spares: 1 };

    #[test]
    fn a_removed_file_is_erased_and_used_again_once_nobody_reads_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let table = dir.path().join("log");
        fs::create_dir(&table).expect("created");
        let reserve = Reserve::default();
        reserve.keep(&table, ROOM);
        let take = |name: &str| {
            let mut pools = reserve.pools();
            let pool = pools.get_mut(&table).expect("the table is known");
            pool.is_short = true;
            pool.take(&table.join(name)).expect("the disk works")
        };
        let first = take("1").expect("there is a spare");
        assert!(allocated(&table.join("1")) >= ROOM.file_bytes);
        assert!(take("2").is_none(), "there is only one spare");
        first.write_all_at(b"old", 0).expect("written");
        reserve.remove(&table.join("1")).expect("removed");
        assert!(!table.join("1").exists());
        assert!(take("2").is_none(), "the removed file is still open");
        first.unlock().expect("unlocked");
        take("2").expect("the removed file is the spare");
        assert_eq!(fs::read(table.join("2")).expect("readable"), [0; 3]);
        reserve.refill();
        assert!(take("3").is_some(), "the disk has room for a new spare");
    }
}
