//! An overlay over a disk that is not writable: files are read from the disk, and changed only in memory.
//!
//! The overlay is meant for a node that only has to answer reads. All changes are lost when the node's process
//! exits.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swarm_file::FileLock;

use super::real::LOCK;
use super::{Disk, DiskFile};
use crate::store::Error;

/// The files of a real disk, and their changes in memory. The overlay holds the lock of its data directory, as a
/// locked [`RealDisk`](super::RealDisk) does.
#[derive(Debug)]
pub struct Overlay {
    _lock: FileLock,
    /// Every file that was opened, created or removed. The entry of a removed file is `None`.
    files: Mutex<BTreeMap<PathBuf, Option<Arc<Page>>>>,
}

impl Overlay {
    /// Locks the existing directory `dir` without writing to it.
    ///
    /// # Errors
    /// [`Error::InUse`] if this or another process holds the lock.
    pub fn locked(dir: &Path) -> Result<Self, Error> {
        let path = dir.join(LOCK);
        let lock = File::open(&path).map_err(Error::io("open", &path))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { _lock: lock.into(), files: Mutex::default() }),
            Err(fs::TryLockError::WouldBlock) => {
                Err(Error::InUse { dir: dir.to_owned(), pid: None })
            }
            Err(fs::TryLockError::Error(error)) => Err(Error::io("lock", &path)(error)),
        }
    }

    fn files(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Option<Arc<Page>>>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find(&self, path: &Path) -> io::Result<Arc<Page>> {
        let mut files = self.files();
        match files.get(path) {
            Some(Some(page)) => Ok(page.clone()),
            Some(None) => Err(io::ErrorKind::NotFound.into()),
            None => {
                let page = Arc::new(Page(Mutex::new(Content::OnDisk(File::open(path)?))));
                files.insert(path.to_owned(), Some(page.clone()));
                Ok(page)
            }
        }
    }
}

impl Disk for Overlay {
    fn create_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = BTreeSet::new();
        match fs::read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            entries => {
                for entry in entries? {
                    let entry = entry?;
                    if entry.file_type()?.is_file() {
                        names.insert(entry.file_name().to_string_lossy().into_owned());
                    }
                }
            }
        }
        for (path, page) in self.files().iter().filter(|(path, _)| path.parent() == Some(dir)) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if page.is_some() {
                names.insert(name)
            } else {
                names.remove(&name)
            };
        }
        Ok(names.into_iter().collect())
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let page = Arc::new(Page(Mutex::new(Content::Changed(Vec::new()))));
        self.files().insert(path.to_owned(), Some(page.clone()));
        Ok(page)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.find(path)?)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let page = self.find(from)?;
        let mut files = self.files();
        files.insert(to.to_owned(), Some(page));
        files.insert(from.to_owned(), None);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.find(path)?;
        self.files().insert(path.to_owned(), None);
        Ok(())
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }
}

/// One file; all its handles share the content.
#[derive(Debug)]
struct Page(Mutex<Content>);

#[derive(Debug)]
enum Content {
    OnDisk(File),
    Changed(Vec<u8>),
}

impl Page {
    fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn position(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(io::Error::other)
}

fn read(file: &File, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
    let mut read = 0;
    while read < buf.len() {
        match file.read_at(&mut buf[read..], offset + read as u64) {
            Ok(0) => break,
            Ok(more) => read += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(read)
}

impl DiskFile for Page {
    fn size(&self) -> io::Result<u64> {
        match &*self.content() {
            Content::OnDisk(file) => Ok(file.metadata()?.len()),
            Content::Changed(bytes) => Ok(bytes.len() as u64),
        }
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        match &*self.content() {
            Content::OnDisk(file) => read(file, offset, buf),
            Content::Changed(bytes) => {
                let rest = bytes.get(position(offset)?..).unwrap_or_default();
                let length = rest.len().min(buf.len());
                buf[..length].copy_from_slice(&rest[..length]);
                Ok(length)
            }
        }
    }

    fn write_at(&self, offset: u64, new: &[u8]) -> io::Result<()> {
        let mut content = self.content();
        if let Content::OnDisk(file) = &*content {
            let mut bytes = vec![0; position(file.metadata()?.len())?];
            let length = read(file, 0, &mut bytes)?;
            bytes.truncate(length);
            *content = Content::Changed(bytes);
        }
        if let Content::Changed(bytes) = &mut *content {
            let start = position(offset)?;
            let end = start + new.len();
            if bytes.len() < end {
                bytes.resize(end, 0);
            }
            bytes[start..end].copy_from_slice(new);
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use swarm_model::id::TaskId;

    use crate::store::{LogOptions, Store};

    fn open(dir: &Path) -> Result<Store, Error> {
        Store::open_on(Arc::new(Overlay::locked(dir)?), dir, LogOptions::default())
    }

    /// Every file below `dir` with its content.
    fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut found = BTreeMap::new();
        for entry in fs::read_dir(dir).expect("a directory") {
            let path = entry.expect("readable").path();
            if path.is_dir() {
                found.extend(files(&path));
            } else {
                found.insert(path.clone(), fs::read(path).expect("readable"));
            }
        }
        found
    }

    #[test]
    fn tables_are_read_and_changed_without_a_write_to_the_disk() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("new");
        store.vote.save(b"old").expect("written");
        store.agent_tasks.put(TaskId::from_raw(1), b"task").expect("written");
        drop(store);
        let before = files(dir.path());
        for _ in 0..2 {
            let store = open(dir.path()).expect("undamaged");
            assert!(matches!(open(dir.path()), Err(Error::InUse { .. })));
            assert_eq!(store.vote.read().expect("readable").as_deref(), Some(&b"old"[..]));
            assert_eq!(store.agent_tasks.scan().expect("readable").len(), 1);
            store.vote.save(b"new").expect("written to memory");
            assert_eq!(store.vote.read().expect("readable").as_deref(), Some(&b"new"[..]));
        }
        assert_eq!(files(dir.path()), before);
        Store::open(dir.path()).expect("the store is unchanged");
    }
}
