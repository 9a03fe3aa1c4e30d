//! Snapshots. Each snapshot is one file, which is written as a stream, checked as a whole, and replaced by the
//! next snapshot.
//!
//! This module does not know the content of snapshots. Only the newest snapshot is kept. A damaged snapshot is an
//! error, never a reason to return to an older state.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crc32c::{crc32c, crc32c_append};
use swarm_file::vault::{Cipher, Keys, Label, keys_of};

use super::disk::{Disk, DiskFile, Room};
use super::{DiskFault, Error, Table};

/// The format of an unencrypted snapshot.
const PLAIN: u32 = 1;
/// The newest format. Its metadata and each chunk of its body are encrypted, and the checksums cover the result.
const ENCRYPTED: u32 = 2;
const MAGIC: [u8; 8] = *b"swarmsnp";
/// `magic 8, format u32, metadata length u32, body length u64, body crc u32, head crc u32`.
const HEAD: usize = 32;
/// Size limit of the metadata, which is a few ids.
const MAX_META: usize = 1 << 20;
/// The body is encrypted, written and read in chunks of this many bytes.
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

    pub(super) fn converter(&self) -> SnapshotConverter {
        let Self { dir, newest, fault, .. } = self.clone();
        SnapshotConverter { dir, newest, fault }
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
        // The key is chosen after the file exists, so that a conversion sees every writer with an older key.
        let cipher = keys_of(&self.dir).new_cipher(&MAGIC);
        let label = cipher.label().map_or(0, |_| Label::BYTES);
        let body = to_u64(HEAD + label + meta.len() + cipher.overhead());
        let written =
            SnapshotReader { path, file, cipher, meta: meta.to_vec(), body, length: 0, crc: 0 };
        Ok(SnapshotWriter {
            table: self.clone(),
            written,
            pending: Vec::new(),
            replaces: None,
            done: false,
        })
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
        let keys = keys_of(&self.dir);
        drop(newest);
        check(path, file, &keys).map(Some)
    }
}

/// Converts the snapshot without keeping the disk open.
#[derive(Debug)]
pub(super) struct SnapshotConverter {
    dir: PathBuf,
    newest: Arc<Mutex<u64>>,
    fault: DiskFault,
}

impl SnapshotConverter {
    /// Afterwards, every file in the folder has the current key, durably.
    pub(super) fn run(&self, disk: Arc<dyn Disk>) -> Result<(), Error> {
        let Self { dir, newest, fault } = self;
        let table =
            SnapshotTable { disk, dir: dir.clone(), newest: newest.clone(), fault: fault.clone() };
        {
            let newest = newest.lock().expect("no thread panics with this lock");
            fault.check()?;
            for name in table.disk.list(dir).map_err(Error::io("list", dir))? {
                let path = dir.join(&name);
                if name.ends_with(".tmp") {
                    return Err(Error::Busy);
                } else if path != table.path(*newest) {
                    table.disk.remove(&path).map_err(Error::io("remove", &path))?;
                }
            }
        }
        if let Some(old) = table.latest()?.filter(|it| !keys_of(dir).is_current(it.cipher.label()))
        {
            let mut new = table.create(&old.meta)?;
            old.each_chunk(&mut |chunk| new.write(chunk))?;
            new.replaces = Some(old.path);
            new.finish()?;
        }
        fault.watch(dir, table.disk.sync_dir(dir))
    }
}

/// A snapshot that is being written. If it is dropped unfinished, it is discarded.
#[derive(Debug)]
pub struct SnapshotWriter {
    table: SnapshotTable,
    written: SnapshotReader,
    /// The beginning of a chunk that is to be encrypted.
    pending: Vec<u8>,
    /// The snapshot of which this is a copy. A copy must not replace a newer snapshot.
    replaces: Option<PathBuf>,
    done: bool,
}

impl SnapshotWriter {
    /// Appends to the body.
    ///
    /// # Errors
    /// Errors of the disk; the snapshot is then unusable.
    pub fn write(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        if self.written.cipher.label().is_none() {
            return self.store(bytes, bytes.len());
        }
        while let Some((part, rest)) = bytes.split_at_checked(CHUNK - self.pending.len()) {
            self.pending.extend_from_slice(part);
            self.seal_pending()?;
            bytes = rest;
        }
        self.pending.extend_from_slice(bytes);
        Ok(())
    }

    fn seal_pending(&mut self) -> Result<(), Error> {
        let (mut sealed, plain) = (Vec::new(), std::mem::take(&mut self.pending));
        self.written.cipher.seal(&mut sealed, None, &self.written.length.to_le_bytes(), &plain);
        self.store(&sealed, plain.len())
    }

    /// Writes the stored form of `length` bytes of the body.
    fn store(&mut self, stored: &[u8], length: usize) -> Result<(), Error> {
        let it = &mut self.written;
        it.file.write_at(it.position(it.length), stored).map_err(Error::io("write", &it.path))?;
        it.length += to_u64(length);
        it.crc = crc32c_append(it.crc, stored);
        Ok(())
    }

    /// Makes this snapshot the newest one, durably, and removes the previous snapshot. Blocks for several syncs.
    ///
    /// # Errors
    /// Errors of the disk: the previous snapshot stays the newest.
    pub fn finish(mut self) -> Result<SnapshotReader, Error> {
        if !self.pending.is_empty() {
            self.seal_pending()?;
        }
        let (table, it) = (self.table.clone(), self.written.clone());
        it.file.write_at(0, &it.head()).map_err(Error::io("write", &it.path))?;
        table.fault.watch(&it.path, it.file.sync())?;
        let mut newest = table.newest.lock().expect("no thread panics with this lock");
        let (old, number) = (*newest, *newest + 1);
        if self.replaces.as_ref().is_some_and(|original| *original != table.path(old)) {
            return Err(Error::Busy);
        }
        let path = table.path(number);
        table.disk.rename(&it.path, &path).map_err(Error::io("rename", &it.path))?;
        self.done = true;
        table.fault.watch(&table.dir, table.disk.sync_dir(&table.dir))?;
        *newest = number;
        if old > 0 {
            table.remove(old);
        }
        table.reserve(Some(it.length));
        Ok(SnapshotReader { path, ..it })
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.done
            && let Err(error) = self.table.disk.remove(&self.written.path)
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
    cipher: Cipher,
    meta: Vec<u8>,
    /// The position of the body in the file.
    body: u64,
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

    /// CRC32C of the body as it is stored.
    pub fn crc(&self) -> u32 {
        self.crc
    }

    /// The bytes before the body.
    fn head(&self) -> Vec<u8> {
        let format = if self.cipher.label().is_some() { ENCRYPTED } else { PLAIN };
        let meta_length =
            u32::try_from(self.body - to_u64(HEAD)).expect("checked against MAX_META");
        let mut head = MAGIC.to_vec();
        head.extend_from_slice(&format.to_le_bytes());
        head.extend_from_slice(&meta_length.to_le_bytes());
        head.extend_from_slice(&self.length.to_le_bytes());
        head.extend_from_slice(&self.crc.to_le_bytes());
        let meta = self.cipher.seal_labelled(&head, &self.meta);
        let crc = crc32c_append(crc32c(&head), &meta);
        head.extend_from_slice(&crc.to_le_bytes());
        head.extend(meta);
        head
    }

    /// The position in the file for an `offset` of the body at which a chunk begins or ends.
    fn position(&self, offset: u64) -> u64 {
        let overhead = offset.div_ceil(to_u64(CHUNK)) * to_u64(self.cipher.overhead());
        (self.body + overhead).saturating_add(offset)
    }

    /// Reads the whole body. Its checksum is verified only after the last chunk.
    fn each_chunk(&self, each: &mut dyn FnMut(&[u8]) -> Result<(), Error>) -> Result<(), Error> {
        let damaged = |at, what: &str| Error::damaged(Table::Snapshots, &self.path, at, what);
        let mut crc = 0;
        for offset in (0..self.length).step_by(CHUNK) {
            let size = usize::try_from(self.length - offset).map_or(CHUNK, |left| left.min(CHUNK));
            let (from, mut stored) =
                (self.position(offset), vec![0; size + self.cipher.overhead()]);
            if self.file.read_at(from, &mut stored).map_err(Error::io("read", &self.path))?
                < stored.len()
            {
                return Err(damaged(from, "the file is too short"));
            }
            crc = crc32c_append(crc, &stored);
            let chunk = self.cipher.open(&offset.to_le_bytes(), &stored);
            each(&chunk.ok_or_else(|| damaged(from, "its body has changed"))?)?;
        }
        match crc == self.crc {
            true => Ok(()),
            false => Err(damaged(self.body, "the checksum of its body does not match")),
        }
    }

    /// The whole body, checked again.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the body has changed since the snapshot was opened.
    pub fn read_all(&self) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::with_capacity(usize::try_from(self.length).unwrap_or(0));
        self.each_chunk(&mut |chunk| {
            bytes.extend_from_slice(chunk);
            Ok(())
        })?;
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
fn check(path: PathBuf, file: Arc<dyn DiskFile>, keys: &Keys) -> Result<SnapshotReader, Error> {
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
    let meta_length = usize::try_from(word(12)).unwrap_or(usize::MAX).min(2 * MAX_META);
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
    let altered = || Error::damaged(Table::Snapshots, &path, 0, "its header was altered");
    let (label, meta) = match word(8) {
        PLAIN => (None, &meta[..]),
        ENCRYPTED => Label::split(&meta).map(|it| (Some(it.0), it.1)).ok_or_else(altered)?,
        found => return Err(Error::OtherFormat { path: path.clone(), found, known: ENCRYPTED }),
    };
    let cipher = keys.cipher(label, &MAGIC);
    let cipher = cipher.map_err(|source| Error::Locked { path: path.clone(), source })?;
    let meta = cipher.open(&head[..28], meta).ok_or_else(altered)?;
    let (body, size) = (to_u64(HEAD + meta_length), file.size().map_err(Error::io("read", &path))?);
    let reader = SnapshotReader { path, file, cipher, meta, body, length, crc: word(24) };
    // A reused file may be longer than its snapshot.
    if size < reader.position(length) {
        return Err(Error::damaged(
            Table::Snapshots,
            &reader.path,
            size,
            "its length does not match",
        ));
    }
    reader.each_chunk(&mut |_chunk| Ok(()))?;
    Ok(reader)
}

fn to_u64(size: usize) -> u64 {
    u64::try_from(size).expect("usize fits u64")
}

#[cfg(test)]
mod tests;
