//! The files of one task's log. They form a ring: the oldest file is removed to make room for a new one. A file is
//! named `<sequence>.log` while it is being written, and `<sequence>.log.gz` afterwards. The file `end` exists
//! once the task has ended.
//!
//! This module only handles file names; the modules `writer` and `cursor` write and read the contents.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// One file of the ring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Segment {
    /// Counts up from 1.
    pub(super) sequence: u64,
    /// Whether the file is compressed. A compressed file is complete.
    pub(super) packed: bool,
}

impl Segment {
    pub(super) fn path(self, dir: &Path) -> PathBuf {
        let suffix = if self.packed { "log.gz" } else { "log" };
        dir.join(format!("{:08}.{suffix}", self.sequence))
    }

    /// The previous sequence number, which is the position of a reader that reads this segment next. The
    /// subtraction saturates, because a file that the writer did not create may have number 0.
    pub(super) fn before(self) -> u64 {
        self.sequence.saturating_sub(1)
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let (sequence, suffix) = name.split_once('.')?;
        let packed = match suffix {
            "log" => false,
            "log.gz" => true,
            _ => return None,
        };
        Some(Self { sequence: sequence.parse().ok()?, packed })
    }
}

/// The ring's segments, oldest first. While a segment is being compressed, it briefly exists in both forms. The
/// compressed file takes precedence, since it appears only when it is complete. A missing directory has no
/// segments.
pub(super) fn segments(dir: &Path) -> io::Result<Vec<Segment>> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut found = BTreeMap::new();
    for entry in entries {
        let name = entry?.file_name();
        if let Some(segment) = name.to_str().and_then(Segment::parse) {
            let packed = found.entry(segment.sequence).or_insert(segment.packed);
            *packed |= segment.packed;
        }
    }
    Ok(found.into_iter().map(|(sequence, packed)| Segment { sequence, packed }).collect())
}

fn end_mark(dir: &Path) -> PathBuf {
    dir.join("end")
}

/// Whether the ring is complete.
pub(super) fn has_ended(dir: &Path) -> bool {
    end_mark(dir).exists()
}

/// Tells the readers that wait for new lines that the log has ended.
pub(super) fn mark_end(dir: &Path) -> io::Result<()> {
    create(&end_mark(dir)).map(drop)
}

/// Creates an empty file, readable for its owner only, or truncates an existing one.
pub(super) fn create(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Removes the end mark, because the task is writing again.
pub(super) fn clear_end(dir: &Path) -> io::Result<()> {
    swarm_file::remove_if_exists(&end_mark(dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_listed_oldest_first_and_compressed_ones_win() {
        let dir = tempfile::tempdir().unwrap();
        for name in
            ["00000012.log", "00000002.log.gz", "00000003.log", "00000003.log.gz", "x", "end"]
        {
            fs::write(dir.path().join(name), "").unwrap();
        }
        let found: Vec<_> =
            segments(dir.path()).unwrap().into_iter().map(|s| (s.sequence, s.packed)).collect();
        assert_eq!(found, [(2, true), (3, true), (12, false)]);
        assert!(has_ended(dir.path()));
        assert_eq!(segments(&dir.path().join("missing")).unwrap(), []);
    }
}
