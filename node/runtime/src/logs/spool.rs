//! The spool: a directory beside the rings that keeps log files until they are shipped.
//!
//! Its entries are hard links named `<ring>.<file>`, so a file takes extra space only once its ring has dropped
//! it. The directory exists only while the cluster has a log sink. This module knows no cursors: the daemon
//! removes what it has shipped. All functions block on the disk.

use std::fs::{self, DirBuilder, DirEntry, File};
use std::io::{self, BufRead, BufReader, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use flate2::read::GzDecoder;
use swarm_file::{FILES_SHARE, RESERVE_BYTES};
use swarm_model::units::{Timestamp, millis};

use super::ring::{self, Segment};

const DIR: &str = "unshipped";
/// The file with the spool's limit in bytes.
const LIMIT: &str = "limit";
/// A smaller file counts as this size, so the limit also bounds the number of files.
const CHARGE_MIN: u64 = 16 << 10;
/// The limit on a nearly full disk. A working sink then still gets the last lines of removed tasks.
const ROOM_MIN: u64 = 1 << 20;
/// With this many marks of lost files in the spool, writers add no more.
const MARKS_MAX: usize = 4096;

/// The form of a log file. If a file exists in several forms, the greatest one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileForm {
    /// An empty mark in the place of a dropped file, which had this number of records.
    Lost(u64),
    /// Text, which may still grow.
    Plain,
    /// Compressed and complete.
    Packed,
}

/// A file of a ring, or its link in the spool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogFile {
    /// Its number in the ring.
    pub sequence: u64,
    /// Its form.
    pub form: FileForm,
    /// Its path.
    pub path: PathBuf,
    /// Its size.
    pub bytes: u64,
    /// The time of the last write.
    pub modified: Timestamp,
    /// Whether both the ring and the spool have it.
    pub is_shared: bool,
}

impl LogFile {
    /// The files of a ring, in no order.
    ///
    /// # Errors
    /// When the directory exists, but cannot be read.
    pub fn of_ring(dir: &Path) -> io::Result<Vec<Self>> {
        list(dir, Self::of)
    }

    fn of(entry: &DirEntry, name: &str) -> Option<Self> {
        let (sequence, form) = match Segment::parse(name) {
            Some(Segment { sequence, packed: true }) => (sequence, FileForm::Packed),
            Some(Segment { sequence, packed: false }) => (sequence, FileForm::Plain),
            None => {
                let (sequence, records) = name.split_once(".lost.")?;
                (sequence.parse().ok()?, FileForm::Lost(records.parse().ok()?))
            }
        };
        let found = entry.metadata().ok()?;
        let age = found.modified().ok()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        let (modified, is_shared) = (Timestamp::from_millis(millis(age)), found.nlink() > 1);
        Some(Self { sequence, form, path: entry.path(), bytes: found.len(), modified, is_shared })
    }

    /// The bytes with which the file counts against the limit once its ring has dropped it.
    pub fn charge(&self) -> u64 {
        if self.bytes == 0 { 0 } else { self.bytes.max(CHARGE_MIN) }
    }

    /// The file's text from `offset` on.
    ///
    /// # Errors
    /// When the file is gone or damaged.
    pub fn open(&self, offset: u64) -> io::Result<Box<dyn BufRead + Send>> {
        let mut file = File::open(&self.path)?;
        if self.form != FileForm::Packed {
            file.seek(SeekFrom::Start(offset))?;
            return Ok(Box::new(BufReader::new(file)));
        }
        let mut text = BufReader::new(GzDecoder::new(file));
        io::copy(&mut text.by_ref().take(offset), &mut io::sink())?;
        Ok(Box::new(text))
    }

    /// The number of records that can be read.
    pub fn records(&self) -> u64 {
        let Ok(mut text) = self.open(0) else { return 0 };
        std::iter::from_fn(|| text.skip_until(b'\n').ok().filter(|read| *read > 0)).count() as u64
    }
}

fn list<T>(dir: &Path, parse: impl Fn(&DirEntry, &str) -> Option<T>) -> io::Result<Vec<T>> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => {
            Ok(entries?.flatten().filter_map(|it| parse(&it, it.file_name().to_str()?)).collect())
        }
    }
}

/// The spool of one directory of rings.
#[derive(Debug, Clone)]
pub struct Spool {
    /// Its directory. Files with other names than those of log files are left alone.
    pub dir: PathBuf,
}

impl Spool {
    /// The spool of the rings in `logs`.
    pub fn of(logs: &Path) -> Self {
        Self { dir: logs.join(DIR) }
    }

    /// Creates the spool, or changes its limit.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn set_limit(&self, bytes: u64) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        swarm_file::write(&self.dir.join(LIMIT), bytes.to_string().as_bytes())
    }

    /// The limit; `None` if there is no spool.
    pub fn limit(&self) -> Option<u64> {
        // The checksum is ignored: a correction would be logged, and the daemon's log is a caller.
        fs::read_to_string(self.dir.join(LIMIT)).ok()?.trim().parse().ok()
    }

    /// The bytes that the spool may keep if it keeps `used` now: at most `limit`, and at most half of the space
    /// beyond the disk's reserve.
    pub fn room(&self, limit: u64, used: u64) -> u64 {
        let Ok(disk) = rustix::fs::statvfs(&self.dir) else { return limit };
        let has_inodes = disk.f_favail >= disk.f_files / FILES_SHARE;
        let free = if has_inodes { disk.f_bavail.saturating_mul(disk.f_frsize) } else { 0 };
        limit.min((free.saturating_add(used).saturating_sub(RESERVE_BYTES) / 2).max(ROOM_MIN))
    }

    /// All files, each with the name of its ring.
    ///
    /// # Errors
    /// When the directory exists, but cannot be read.
    pub fn files(&self) -> io::Result<Vec<(String, LogFile)>> {
        list(&self.dir, |entry, name| {
            let (ring, name) = name.split_once('.')?;
            Some((ring.to_owned(), LogFile::of(entry, name)?))
        })
    }

    fn path(&self, ring: &str, sequence: u64, form: FileForm) -> PathBuf {
        self.dir.join(match form {
            FileForm::Lost(records) => format!("{ring}.{sequence:08}.lost.{records}"),
            FileForm::Plain => format!("{ring}.{sequence:08}.log"),
            FileForm::Packed => format!("{ring}.{sequence:08}.log.gz"),
        })
    }

    /// Links a file of a ring into the spool. Returns the link, unless the disk refuses it.
    pub fn link(&self, ring: &str, file: &LogFile) -> Option<LogFile> {
        let path = self.path(ring, file.sequence, file.form);
        let is_linked = fs::hard_link(&file.path, &path).is_ok() || path.exists();
        is_linked.then_some(LogFile { path, is_shared: true, ..*file })
    }

    /// Records the loss of a file that the caller then deletes, and returns the mark. If the disk refuses the
    /// mark, readers still see the gap in the numbers.
    pub fn mark_lost(&self, ring: &str, file: &LogFile) -> LogFile {
        let form = FileForm::Lost(file.records());
        let path = self.path(ring, file.sequence, form);
        ring::create(&path).ok();
        LogFile { form, path, bytes: 0, is_shared: false, ..*file }
    }
}

/// Keeps the files of a ring up to number `last`, which the caller then deletes. It needs no daemon.
///
/// A ring's own files count twice, against twice the limit. One ring can therefore use the whole limit, and still
/// leaves room for the others.
pub(super) fn rescue(ring: &Path, last: u64) {
    let Some((logs, name)) = ring.parent().zip(ring.file_name().and_then(|it| it.to_str())) else {
        return;
    };
    let spool = Spool::of(logs);
    let Some(limit) = spool.limit() else { return };
    let mut files = LogFile::of_ring(ring).unwrap_or_default();
    files.retain(|it| it.sequence <= last && !it.is_shared && it.bytes > 0);
    if files.is_empty() {
        return;
    }
    let (mut used, mut own, mut marks) = (0, 0, 0);
    for (ring, file) in spool.files().unwrap_or_default().iter().filter(|it| !it.1.is_shared) {
        used += file.charge();
        own += if ring == name { file.charge() } else { 0 };
        marks += usize::from(file.bytes == 0);
    }
    let mut left = spool.room(limit, used).saturating_mul(2).saturating_sub(used + own);
    for file in files {
        if file.charge() <= left && spool.link(name, &file).is_some() {
            left -= file.charge();
        } else if marks < MARKS_MAX {
            spool.mark_lost(name, &file);
        }
    }
}
