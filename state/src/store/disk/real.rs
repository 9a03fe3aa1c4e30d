//! The machine's own file system, and the lock that prevents two daemons from using one data directory.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use swarm_file::FileLock;

use super::reserve::{Reserve, Room, options};
use super::{Disk, DiskFile};
use crate::store::Error;

/// Name of the lock file in a data directory.
pub(super) const LOCK: &str = "lock";
/// How long to wait for a killed process to release the lock.
const EXIT: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };

/// Real files, readable only by their owner. A locked disk holds the lock of its data directory. All tables share
/// the disk, so the lock is released when the last table is dropped.
#[derive(Debug, Default)]
pub struct RealDisk {
    lock: Option<FileLock>,
    reserve: Arc<Reserve>,
}

impl RealDisk {
    /// A disk without a lock, for tools and tests.
    pub fn new() -> Self {
        Self::default()
    }

    /// A disk that holds the lock `dir/lock`; creates the folder if necessary.
    ///
    /// # Errors
    /// [`Error::InUse`] if a running process holds the lock. That may be this process.
    pub fn locked(dir: &Path) -> Result<Self, Error> {
        Self::new().create_dir(dir).map_err(Error::io("make", dir))?;
        let path = dir.join(LOCK);
        let mut file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .mode(0o600)
            .open(&path)
            .map_err(Error::io("open", &path))?;
        let mut tried = file.try_lock();
        if let Err(TryLockError::WouldBlock) = &tried
            && let Some(pid) = holder(&mut file)
            && pid != std::process::id()
        {
            wait_for_exit(pid);
            tried = file.try_lock();
        }
        match tried {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(Error::InUse { dir: dir.to_owned(), pid: holder(&mut file) });
            }
            Err(TryLockError::Error(source)) => return Err(Error::io("lock", &path)(source)),
        }
        // Failing to write the process id is not fatal. Another process only uses the id to wait for this process
        // and to name it in the error, and a full disk must not prevent a restart.
        if let Err(error) = file.set_len(0).and_then(|()| write!(file, "{}", std::process::id())) {
            tracing::debug!(%error, "process id not written to the lock file");
        }
        Ok(Self { lock: Some(file.into()), reserve: Arc::default() })
    }

    /// Whether this disk holds a data directory's lock.
    pub fn is_locked(&self) -> bool {
        self.lock.is_some()
    }

    /// A handle for `file`. Its shared lock keeps the reserve from using the file again after its removal.
    fn handle(&self, file: File) -> Arc<dyn DiskFile> {
        file.try_lock_shared().ok();
        Arc::new(RealFile(file.into(), self.reserve.clone()))
    }
}

/// The process that wrote its id into the lock file.
fn holder(file: &mut File) -> Option<u32> {
    let mut text = String::new();
    file.rewind().and_then(|()| file.read_to_string(&mut text)).ok()?;
    text.trim().parse().ok()
}

/// Waits until the process has exited and thus released its lock, but not longer than [`EXIT`].
fn wait_for_exit(pid: u32) {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    if let Some(Ok(process)) = pid.map(|pid| pidfd_open(pid, PidfdFlags::empty())) {
        let mut exited = [PollFd::new(&process, PollFlags::IN)];
        poll(&mut exited, Some(&EXIT)).ok();
    }
}

impl Disk for RealDisk {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        if dir.is_dir() {
            return Ok(());
        }
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        // Sync the parent folders, because they store the new names. Two parents are enough, because a store is at
        // most two levels deep.
        for parent in dir.ancestors().skip(1).take(2).filter(|parent| parent.is_dir()) {
            self.sync_dir(parent)?;
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            other => other?,
        };
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                names.push(entry.file_name().to_string_lossy().into_owned());
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.handle(self.reserve.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.handle(options().open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        renameat_with(CWD, from, CWD, to, RenameFlags::EXCHANGE)
            .or_else(|_unsupported| fs::rename(from, to))
    }

    fn erase_spares(&self) -> io::Result<()> {
        self.reserve.erase()
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.reserve.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn reserve(&self, dir: &Path, room: Room) {
        if self.is_locked() {
            self.reserve.keep(dir, room);
        }
    }
}

#[derive(Debug)]
struct RealFile(FileLock, Arc<Reserve>);

impl DiskFile for RealFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let mut read = 0;
        while read < buf.len() {
            match self.0.read_at(&mut buf[read..], offset + read as u64) {
                Ok(0) => break,
                Ok(more) => read += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(read)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        #[expect(clippy::disallowed_methods, reason = "a real disk is never simulated")]
        let begun = std::time::Instant::now();
        self.0.sync_data()?;
        crate::latency::SYNCS.observe(begun.elapsed());
        self.1.refill();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_is_being_spawned_keeps_no_directory_locked() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::locked(dir.path()).unwrap();
        let _inherited = disk.lock.as_ref().unwrap().try_clone().unwrap();
        drop(disk);
        RealDisk::locked(dir.path()).unwrap();
    }
}
