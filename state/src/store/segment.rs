//! One append-only file of records: creating the file, reading it, and determining after a crash whether it ends
//! cleanly.
//! The callers, which are the log and the key-value journal, decide how to handle an incomplete or damaged file.
//!
//! A file's *epoch* is its sequence number within its directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarm_file::vault::{Cipher, Keys, keys_of};

use super::disk::{Disk, DiskFile};
use super::record::{self, HEADER, Head, Header, HeaderBytes, Stored};
use super::{DiskFault, Error, Table};

/// How a file's records end.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// Only zeros follow, or [`Found::walk`] has reached its `limit`.
    Clean,
    /// An incomplete write starts here.
    Torn(&'static str),
    /// A record was written completely, but is invalid.
    Damaged(&'static str),
}

/// The result of walking a file's records.
#[derive(Debug)]
pub(crate) struct Walk {
    /// Offset of each record.
    pub(crate) offsets: Vec<u32>,
    /// The last record.
    pub(crate) last: Option<Head>,
    /// The start of the next record.
    pub(crate) offset: usize,
    /// The index of the next record.
    pub(crate) next: u64,
    /// Checksum of the last record. If there is no record, this is the `prev` value from the header.
    pub(crate) prev: u32,
    /// Why the walk stopped.
    pub(crate) end: End,
}

/// The magic bytes of a table's files.
pub(crate) fn magic(table: Table) -> [u8; 8] {
    match table {
        Table::Log => *b"swarmlog",
        Table::Votes | Table::Snapshots => *b"swarm-kv",
        Table::Agent => *b"swarmagt",
        Table::Images => *b"swarmimg",
    }
}

/// The keys of the table in `dir`. The names of images stay unencrypted, like the images.
pub(crate) fn keys(dir: &Path, table: Table) -> Keys {
    if table == Table::Images { Keys::plain() } else { keys_of(dir) }
}

/// Durably removes the files in `dir` that are not `live`.
pub(crate) fn keep_only(
    disk: &dyn Disk,
    dir: &Path,
    live: &[PathBuf],
    fault: &DiskFault,
) -> Result<(), Error> {
    let names = disk.list(dir).map_err(Error::io("list", dir))?;
    for path in names.iter().map(|name| dir.join(name)).filter(|path| !live.contains(path)) {
        disk.remove(&path).map_err(Error::io("remove", &path))?;
    }
    fault.watch(dir, disk.sync_dir(dir))
}

/// The name of the file with this epoch.
pub(crate) fn name(epoch: u64) -> String {
    format!("{epoch:016x}.seg")
}

/// The epochs of the files in `dir`, ascending.
pub(crate) fn epochs(disk: &dyn Disk, dir: &Path, table: Table) -> Result<Vec<u64>, Error> {
    let names = disk.list(dir).map_err(Error::io("list", dir))?;
    let mut epochs = Vec::new();
    for name in names {
        if let Some(digits) = name.strip_suffix(".seg") {
            let epoch = u64::from_str_radix(digits, 16).map_err(|_digits| {
                Error::damaged(table, &dir.join(&name), 0, "this is not a segment file name")
            })?;
            epochs.push(epoch);
        }
    }
    epochs.sort_unstable();
    Ok(epochs)
}

/// A file of records with all its bytes.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) bytes: Vec<u8>,
    pub(crate) epoch: u64,
    /// `None`: the header was not written completely.
    pub(crate) header: Option<Header>,
    pub(crate) cipher: Cipher,
}

/// Reads only the header of the file of `epoch` in `dir`; `None` if the header was not written completely.
pub(crate) fn read_header(
    disk: &dyn Disk,
    dir: &Path,
    table: Table,
    epoch: u64,
) -> Result<Option<Header>, Error> {
    let path = dir.join(name(epoch));
    let file = disk.open(&path).map_err(Error::io("open", &path))?;
    let mut bytes = [0; HEADER];
    let read = file.read_at(0, &mut bytes).map_err(Error::io("read", &path))?;
    judge(Header::decode(&bytes[..read], magic(table), epoch), table, &path)
}

fn judge(header: HeaderBytes, table: Table, path: &Path) -> Result<Option<Header>, Error> {
    match header {
        HeaderBytes::Valid(header) => Ok(Some(header)),
        HeaderBytes::Torn => Ok(None),
        HeaderBytes::OtherFormat(found) => {
            Err(Error::OtherFormat { path: path.to_owned(), found, known: record::FORMAT })
        }
        HeaderBytes::Damaged(what) => Err(Error::damaged(table, path, 0, what)),
    }
}

impl Found {
    /// Reads the file of `epoch` in `dir`.
    pub(crate) fn read(
        disk: &dyn Disk,
        dir: &Path,
        table: Table,
        epoch: u64,
    ) -> Result<Self, Error> {
        let path = dir.join(name(epoch));
        let file = disk.open(&path).map_err(Error::io("open", &path))?;
        let bytes = super::disk::read_all(&*file).map_err(Error::io("read", &path))?;
        let header = judge(Header::decode(&bytes, magic(table), epoch), table, &path)?;
        let cipher = header.map(|it| keys(dir, table).cipher(it.label, &it.purpose())).transpose();
        let cipher = cipher.map_err(|source| Error::Locked { path: path.clone(), source })?;
        Ok(Self { path, file, bytes, epoch, header, cipher: cipher.unwrap_or_default() })
    }

    /// Calls `each` for the records whose index is below `limit`. Checks that each record is valid and follows the
    /// previous record.
    pub(crate) fn walk(
        &self,
        header: &Header,
        limit: u64,
        mut each: impl FnMut(Head, Vec<u8>),
    ) -> Walk {
        let mut walk = Walk {
            offsets: Vec::new(),
            last: None,
            offset: HEADER,
            next: header.first,
            prev: header.prev,
            end: End::Clean,
        };
        while walk.next < limit {
            let head = match record::decode(&self.bytes, walk.offset, self.epoch) {
                Stored::Record(head) => head,
                Stored::Nothing => {
                    if self.bytes.iter().skip(walk.offset).any(|&byte| byte != 0) {
                        walk.end = End::Torn("zeros before bytes of an unfinished write");
                    }
                    return walk;
                }
                Stored::Torn => {
                    walk.end = End::Torn("an unfinished write");
                    return walk;
                }
                Stored::Damaged(what) => {
                    walk.end = End::Damaged(what);
                    return walk;
                }
            };
            let follows = head.index == walk.next && head.prev == walk.prev;
            if !follows || walk.last.is_some_and(|last| last.term > head.term) {
                walk.end = End::Damaged("a record does not follow the one before it");
                return walk;
            }
            let stored = &self.bytes[walk.offset + record::HEAD..][..head.length];
            let Some(payload) = self.cipher.open(&record::place(head.index, head.term), stored)
            else {
                walk.end = End::Damaged("a record was altered");
                return walk;
            };
            each(head, payload);
            walk.offsets.push(u32::try_from(walk.offset).unwrap_or(u32::MAX));
            walk.offset += head.size();
            walk.next += 1;
            walk.prev = head.crc;
            walk.last = Some(head);
        }
        walk
    }

    /// The index below which all records are proven to have been durable. The header and each record store such an
    /// index as `durable_end`. The result is the highest value in the header and in the records from offset `from`
    /// on.
    pub(crate) fn evidence(&self, from: usize) -> u64 {
        let header = self.header.map_or(0, |header| header.durable_end);
        header.max(record::evidence(&self.bytes, from, self.epoch))
    }
}

/// Writes `bytes` at `offset`. `zeroed` is the file's current length. If the write reaches the end of the file,
/// extends the file with zeros up to the next multiple of `step`.
///
/// Because of the zeros, later writes do not change the file's length, so a sync need not write the file system's
/// journal. The zeros also make an incomplete write recognizable. Returns the file's new length.
pub(crate) fn write_zeroed(
    file: &dyn DiskFile,
    offset: u64,
    mut bytes: Vec<u8>,
    zeroed: u64,
    step: u64,
) -> std::io::Result<u64> {
    let end = offset + u64::try_from(bytes.len()).map_err(std::io::Error::other)?;
    // Leave at least one zero byte after the records, so that a reader always finds that byte before the end of
    // the file.
    let target = if end < zeroed { zeroed } else { (end + 1).next_multiple_of(step) };
    if target > zeroed {
        let length = usize::try_from(target - offset).map_err(std::io::Error::other)?;
        bytes.resize(length, 0);
    }
    file.write_at(offset, &bytes)?;
    Ok(target)
}
