//! The files of the audit log: JSON lines, rotated by size, never synced. All functions block on the disk.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

use swarm_file::DiskReserve;
use swarm_file::vault::keys_of;
use swarm_model::log_sink::LogKind;
use swarm_shipping::journal;

use super::entry::{AuditEntry, AuditQuery, AuditResult, ENTRIES_MAX};
use super::sealed;

/// The directory in the data directory.
const DIR: &str = "audit";
/// A file is rotated when it has this size.
const FILE_BYTES: u64 = 2 << 20;
/// The last free bytes of a disk are left to the node's state.
const FREE_BYTES: u64 = 16 << 20;

/// Held exclusively while a file is converted.
static CONVERSION: RwLock<()> = RwLock::new(());

/// A file and its predecessors.
#[derive(Debug, Clone, Copy)]
pub struct Series {
    name: &'static str,
    files: usize,
}

/// Changes, sessions, logins and reads of secrets.
pub const ACTIONS: Series = Series { name: "actions", files: 16 };
/// Refused and failed requests. They need no rights, so they must not displace [`ACTIONS`].
pub const REFUSALS: Series = Series { name: "refusals", files: 4 };
/// The actions of callers that are over their budget, for the same reason.
pub const OVERFLOW: Series = Series { name: "overflow", files: 8 };

impl Series {
    fn path(self, data_dir: &Path, age: usize) -> PathBuf {
        data_dir.join(DIR).join(match age {
            0 => format!("{}.log", self.name),
            _ => format!("{}.log.{age}", self.name),
        })
    }

    pub(crate) fn append(self, data_dir: &Path, entries: &[AuditEntry]) -> io::Result<()> {
        let _unchanged = CONVERSION.read().unwrap_or_else(PoisonError::into_inner);
        let path = self.path(data_dir, 0);
        match fs::metadata(&path) {
            Ok(file) if file.len() >= FILE_BYTES => self.rotate(data_dir)?,
            Ok(_file) => {}
            // If this fails, opening the file reports it.
            Err(_absent) => drop(DirBuilder::new().mode(0o700).create(data_dir.join(DIR))),
        }
        let mut file =
            File::options().read(true).append(true).create(true).mode(0o600).open(path)?;
        DiskReserve::new(FREE_BYTES).take(&file, 0)?;
        // A power cut or a full disk can leave half a line.
        let mut last = *b"\n";
        if let Some(end) = file.metadata()?.len().checked_sub(1) {
            file.read_exact_at(&mut last, end)?;
        }
        let mut text = if last == *b"\n" { Vec::new() } else { vec![b'\n'] };
        super::lines::append(&mut text, entries)?;
        journal::write(LogKind::Audit, text.trim_ascii_start());
        file.write_all(&sealed::seal(&keys_of(data_dir), text))
    }

    /// Rewrites the files with the current key of the data directory.
    pub fn convert(self, data_dir: &Path) -> io::Result<()> {
        // A rotation only moves files to where the conversion has not been yet.
        for path in (0..self.files).map(|age| self.path(data_dir, age)) {
            let _alone = CONVERSION.write().unwrap_or_else(PoisonError::into_inner);
            swarm_file::remove_if_exists(&swarm_file::draft(&path))?;
            let converted = match fs::read(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                stored => sealed::convert(&keys_of(data_dir), stored?),
            };
            converted.map_or(Ok(()), |it| swarm_file::replace(&path, &it))?;
        }
        Ok(())
    }

    fn rotate(self, data_dir: &Path) -> io::Result<()> {
        for age in (1..self.files).rev() {
            match fs::rename(self.path(data_dir, age - 1), self.path(data_dir, age)) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                renamed => renamed?,
            }
        }
        Ok(())
    }

    /// The last [`ENTRIES_MAX`] entries that match, in the order in which they were written.
    pub fn search(self, data_dir: &Path, query: &AuditQuery) -> io::Result<Vec<AuditEntry>> {
        let keys = keys_of(data_dir);
        // All files are opened first, because they may be rotated during the search.
        let files: Vec<_> =
            (0..self.files).map(|age| File::open(self.path(data_dir, age))).collect();
        let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
        let mut is_last_use =
            |it: &AuditEntry| it.result == AuditResult::Ok && seen.insert(it.credential.clone());
        for file in files {
            let mut text = Vec::new();
            match file {
                _ if found.len() == ENTRIES_MAX => break,
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                file => io::copy(&mut file?, &mut text)?,
            };
            let text = sealed::open(&keys, text);
            let entries = text
                .rsplit(|byte| *byte == b'\n')
                .filter_map(|line| serde_json::from_slice(line).ok());
            let wanted =
                entries.filter(|it| query.matches(it) && (!query.last_uses || is_last_use(it)));
            found.extend(wanted.take(ENTRIES_MAX - found.len()));
        }
        found.reverse();
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_file_is_dropped_and_half_a_line_spoils_no_other() {
        let dir = tempfile::tempdir().unwrap();
        for count in 0..6 {
            REFUSALS.append(dir.path(), &[AuditEntry { count, ..Default::default() }]).unwrap();
            let file = File::options().write(true).open(REFUSALS.path(dir.path(), 0)).unwrap();
            file.set_len(if count == 4 { 1000 } else { FILE_BYTES }).unwrap();
        }
        let found = REFUSALS.search(dir.path(), &AuditQuery::default()).unwrap();
        assert_eq!(found.iter().map(|it| it.count).collect::<Vec<_>>(), [1, 2, 3, 4, 5]);
    }
}
