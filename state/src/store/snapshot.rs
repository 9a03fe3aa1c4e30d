//! Snapshots. Each snapshot is one file, which is written as a stream, checked as a whole, and replaced by the
//! next snapshot.
//!
//! This module does not know the content of snapshots. Only the newest snapshot is kept. A damaged snapshot is an
//! error, never a reason to return to an older state.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crc32c::{crc32c, crc32c_append};

use super::disk::{Disk, DiskFile, Room};
use super::{DiskFault, Error, Table};

/// The newest format of a snapshot file.
const FORMAT: u32 = 1;
const MAGIC: [u8; 8] = *b"swarmsnp";
/// `magic 8, format u32, metadata length u32, body length u64, body crc u32, head crc u32`.
const HEAD: usize = 32;
/// Size limit of the metadata, which is a few ids.
const MAX_META: usize = 1 << 20;
/// Bytes per read while checking.
const CHUNK: usize = 256 << 10;
/// The space for the next snapshot is that of the last one, plus a half, plus this many bytes.
const GROWTH: u64 = 2 << 20;

/// The snapshots of a node. Clones of this table share the same snapshots.
#[derive(Debug, Clone)]
pub struct SnapshotTable {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The number of the newest snapshot.
    newest: Arc<Mutex<u64>>,
    fault: DiskFault,
}

impl SnapshotTable {
    /// Opens the folder, and removes unfinished files and all snapshots except the newest.
    pub(super) fn open(disk: Arc<dyn Disk>, dir: &Path, fault: DiskFault) -> Result<Self, Error> {
        disk.create_dir(dir).map_err(Error::io("make", dir))?;
        let (mut numbers, mut unfinished) = (Vec::new(), Vec::new());
        for name in disk.list(dir).map_err(Error::io("list", dir))? {
            if let Some(digits) = name.strip_suffix(".snap") {
                numbers.push(u64::from_str_radix(digits, 16).map_err(|_digits| {
                    Error::damaged(
                        Table::Snapshots,
                        &dir.join(&name),
                        0,
                        "this is not a snapshot file name",
                    )
                })?);
            } else {
                unfinished.push(dir.join(name));
            }
        }
        let newest = numbers.iter().copied().max().unwrap_or(0);
        let newest_kept = Arc::new(Mutex::new(newest));
        let table = Self { disk, dir: dir.to_owned(), newest: newest_kept, fault };
        table.reserve(table.disk.open(&table.path(newest)).ok().and_then(|it| body_length(&*it)));
        for path in unfinished {
            table.disk.remove(&path).map_err(Error::io("remove", &path))?;
        }
        // The name of the newest snapshot must be durable before the older snapshots are removed.
        table.disk.sync_dir(dir).map_err(Error::io("sync", dir))?;
        for number in numbers.into_iter().filter(|&number| number != newest) {
            table.remove(number);
        }
        Ok(table)
    }

    /// The folder of the snapshots.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn path(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{number:016x}.snap"))
    }

    /// Reserves the space for the next snapshot. `last` is the length of the newest one, if there is one.
    fn reserve(&self, last: Option<u64>) {
        let length = last.unwrap_or(0);
        let file_bytes = length + length / 2 + GROWTH;
        // The first snapshot replaces no file that could become the next spare.
        let spares = if last.is_some() { 1 } else { 2 };
        self.disk.reserve(&self.dir, Room { file_bytes, spares });
    }

    fn remove(&self, number: u64) {
        let path = self.path(number);
        if let Err(error) = self.disk.remove(&path) {
            tracing::warn!(path = %path.display(), %error, "old snapshot not removed");
        }
    }

    /// Whether there is no snapshot.
    pub fn is_empty(&self) -> bool {
        *self.newest.lock().expect("no thread panics with this lock") == 0
    }

    /// Starts a snapshot with opaque `meta`. The snapshot takes effect only after [`SnapshotWriter::finish`].
    ///
    /// # Errors
    /// [`Error::TooLarge`] for metadata over 1 MiB; otherwise errors of the disk.
    pub fn create(&self, meta: &[u8]) -> Result<SnapshotWriter, Error> {
        self.fault.check()?;
        if meta.len() > MAX_META {
            return Err(Error::TooLarge { size: meta.len(), limit: MAX_META });
        }
        // A locally built snapshot and a received snapshot may be written at the same time, so each needs its own
        // file name.
        static UNFINISHED: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
        let turn = UNFINISHED.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let path = self.dir.join(format!("{turn:016x}.tmp"));
        let file = self.disk.create(&path).map_err(Error::io("create", &path))?;
        let writer = SnapshotWriter {
            table: self.clone(),
            path,
            file,
            meta: meta.to_vec(),
            length: 0,
            crc: 0,
            done: false,
        };
        writer.file.write_at(to_u64(HEAD), meta).map_err(Error::io("write", &writer.path))?;
        Ok(writer)
    }

    /// Opens the newest snapshot and checks the whole file; `None` if there is no snapshot.
    ///
    /// # Errors
    /// [`Error::Damaged`] names the file.
    pub fn latest(&self) -> Result<Option<SnapshotReader>, Error> {
        let newest = self.newest.lock().expect("no thread panics with this lock");
        if *newest == 0 {
            return Ok(None);
        }
        let path = self.path(*newest);
        let file = self.disk.open(&path).map_err(Error::io("open", &path))?;
        drop(newest);
        check(path, file).map(Some)
    }
}

/// A snapshot that is being written. If it is dropped unfinished, it is discarded.
#[derive(Debug)]
pub struct SnapshotWriter {
    table: SnapshotTable,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    meta: Vec<u8>,
    length: u64,
    crc: u32,
    done: bool,
}

impl SnapshotWriter {
    /// Appends to the body.
    ///
    /// # Errors
    /// Errors of the disk; the snapshot is then unusable.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let offset = to_u64(HEAD + self.meta.len()) + self.length;
        self.file.write_at(offset, bytes).map_err(Error::io("write", &self.path))?;
        self.length += to_u64(bytes.len());
        self.crc = crc32c_append(self.crc, bytes);
        Ok(())
    }

    /// Length of the body so far, in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// CRC32C of the body so far.
    pub fn crc(&self) -> u32 {
        self.crc
    }

    /// Makes this snapshot the newest one, durably, and removes the previous snapshot. Blocks for several syncs.
    ///
    /// # Errors
    /// Errors of the disk: the previous snapshot stays the newest.
    pub fn finish(mut self) -> Result<SnapshotReader, Error> {
        let mut head = MAGIC.to_vec();
        head.extend_from_slice(&FORMAT.to_le_bytes());
        let meta_length = u32::try_from(self.meta.len()).expect("checked against MAX_META");
        head.extend_from_slice(&meta_length.to_le_bytes());
        head.extend_from_slice(&self.length.to_le_bytes());
        head.extend_from_slice(&self.crc.to_le_bytes());
        let crc = crc32c_append(crc32c(&head), &self.meta);
        head.extend_from_slice(&crc.to_le_bytes());
        self.file.write_at(0, &head).map_err(Error::io("write", &self.path))?;
        self.table.fault.watch(&self.path, self.file.sync())?;
        let table = self.table.clone();
        let mut newest = table.newest.lock().expect("no thread panics with this lock");
        let (old, number) = (*newest, *newest + 1);
        let path = table.path(number);
        table.disk.rename(&self.path, &path).map_err(Error::io("rename", &self.path))?;
        self.done = true;
        table.fault.watch(&table.dir, table.disk.sync_dir(&table.dir))?;
        *newest = number;
        if old > 0 {
            table.remove(old);
        }
        table.reserve(Some(self.length));
        let (file, meta, length, crc) =
            (self.file.clone(), std::mem::take(&mut self.meta), self.length, self.crc);
        Ok(SnapshotReader { path, file, meta, length, crc })
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.done
            && let Err(error) = self.table.disk.remove(&self.path)
        {
            tracing::debug!(%error, "unfinished snapshot left for the next start");
        }
    }
}

/// A complete snapshot. It stays readable after a newer snapshot has replaced it.
#[derive(Debug, Clone)]
pub struct SnapshotReader {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    meta: Vec<u8>,
    length: u64,
    crc: u32,
}

impl SnapshotReader {
    /// The metadata from [`SnapshotTable::create`].
    pub fn meta(&self) -> &[u8] {
        &self.meta
    }

    /// Length of the body in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// CRC32C of the body.
    pub fn crc(&self) -> u32 {
        self.crc
    }

    /// Reads `size` bytes of the body from `offset`. Returns fewer bytes only at the end of the body.
    ///
    /// # Errors
    /// Errors of the disk. The bytes were checked when the snapshot was opened, and are not checked again.
    pub fn read(&self, offset: u64, size: usize) -> Result<Vec<u8>, Error> {
        let left = usize::try_from(self.length.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut bytes = vec![0; size.min(left)];
        let from = to_u64(HEAD + self.meta.len()) + offset;
        let read = self.file.read_at(from, &mut bytes).map_err(Error::io("read", &self.path))?;
        if read < bytes.len() {
            return Err(Error::damaged(
                Table::Snapshots,
                &self.path,
                from,
                "the file is too short",
            ));
        }
        Ok(bytes)
    }

    /// The whole body, checked again.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the body has changed since the snapshot was opened.
    pub fn read_all(&self) -> Result<Vec<u8>, Error> {
        let bytes = self.read(0, usize::try_from(self.length).unwrap_or(usize::MAX))?;
        if crc32c(&bytes) != self.crc {
            return Err(Error::damaged(
                Table::Snapshots,
                &self.path,
                0,
                "the checksum of its body does not match",
            ));
        }
        Ok(bytes)
    }
}

/// The length of a snapshot's body. The header is not checked, so the result is limited to the file's length.
fn body_length(file: &dyn DiskFile) -> Option<u64> {
    let mut length = [0; 8];
    file.read_at(16, &mut length).ok()?;
    Some(u64::from_le_bytes(length).min(file.size().ok()?))
}

/// Reads and checks a whole snapshot.
fn check(path: PathBuf, file: Arc<dyn DiskFile>) -> Result<SnapshotReader, Error> {
    let mut head = [0; HEAD];
    let read = file.read_at(0, &mut head).map_err(Error::io("read", &path))?;
    if read < HEAD || head[..8] != MAGIC {
        return Err(Error::damaged(
            Table::Snapshots,
            &path,
            0,
            "it does not begin like a snapshot",
        ));
    }
    let word = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    let length = u64::from(word(16)) | (u64::from(word(20)) << 32);
    let meta_length = usize::try_from(word(12)).unwrap_or(usize::MAX).min(MAX_META);
    let mut meta = vec![0; meta_length];
    let read = file.read_at(to_u64(HEAD), &mut meta).map_err(Error::io("read", &path))?;
    if read < meta.len() || crc32c_append(crc32c(&head[..28]), &meta) != word(28) {
        return Err(Error::damaged(
            Table::Snapshots,
            &path,
            0,
            "the checksum of its header does not match",
        ));
    }
    if word(8) != FORMAT {
        return Err(Error::OtherFormat { path, found: word(8), known: FORMAT });
    }
    let body = to_u64(HEAD + meta_length);
    let size = file.size().map_err(Error::io("read", &path))?;
    // A reused file may be longer than its snapshot.
    if size < body.saturating_add(length) {
        return Err(Error::damaged(Table::Snapshots, &path, size, "its length does not match"));
    }
    let reader = SnapshotReader { path, file, meta, length, crc: word(24) };
    let (mut crc, mut offset) = (0, 0);
    while offset < length {
        let bytes = reader.read(offset, CHUNK)?;
        crc = crc32c_append(crc, &bytes);
        offset += to_u64(bytes.len());
    }
    if crc != reader.crc {
        return Err(Error::damaged(
            Table::Snapshots,
            &reader.path,
            body,
            "the checksum of its body does not match",
        ));
    }
    Ok(reader)
}

fn to_u64(size: usize) -> u64 {
    u64::try_from(size).expect("usize fits u64")
}

#[cfg(test)]
mod tests;
