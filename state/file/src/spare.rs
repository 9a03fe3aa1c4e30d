//! A spare block, with which a small file can be replaced while the disk is full.
//!
//! The new content is written into the file `spare` of the same directory, which then changes places with the old
//! file. No block is freed or allocated, so this works any number of times.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use rustix::fs::{CWD, RenameFlags, renameat_with};

pub(crate) const NAME: &str = "spare";
/// The size of the spare: one block of most file systems.
const BYTES: usize = 4096;

/// Held while a spare is written.
static IN_USE: Mutex<()> = Mutex::new(());

/// Reserves the space for replacing files of up to 4 KiB in `dir`. Blocks on the disk.
///
/// # Errors
/// Errors of the disk.
pub fn keep_spare(dir: &Path) -> io::Result<()> {
    let _alone = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
    let mut options = OpenOptions::new();
    let file = options.write(true).create(true).truncate(false).mode(0o600).open(dir.join(NAME))?;
    if file.metadata()?.len() > 0 { Ok(()) } else { file.write_all_at(&[0; BYTES], 0) }
}

/// Replaces the existing file `path` in `dir`, atomically and durably.
pub(crate) fn replace(dir: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let _alone = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
    let spare = dir.join(NAME);
    let overwrite = |bytes: &[u8]| {
        let file = OpenOptions::new().write(true).open(&spare)?;
        file.write_all_at(bytes, 0)?;
        file.set_len(bytes.len() as u64)?;
        file.sync_all()
    };
    let old = fs::metadata(path)?.len();
    // An earlier exchange must be durable before its old file is overwritten.
    File::open(dir)?.sync_all()?;
    overwrite(bytes)?;
    renameat_with(CWD, &spare, CWD, path, RenameFlags::EXCHANGE)?;
    File::open(dir)?.sync_all()?;
    // The old content may be a key.
    overwrite(&vec![0; usize::try_from(old).unwrap_or(BYTES).clamp(1, BYTES)])
}

/// Overwrites the spare of `dir` with zeros, and makes the names in `dir` durable.
pub(crate) fn erase(dir: &Path) -> io::Result<()> {
    let _alone = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
    File::open(dir)?.sync_all()?;
    let file = match OpenOptions::new().write(true).open(dir.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        file => file?,
    };
    let length = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
    file.write_all_at(&vec![0; length], 0).and_then(|()| file.sync_data())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spare_changes_places_with_the_file_and_keeps_none_of_its_content() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("counter");
        keep_spare(dir.path()).expect("written");
        assert!(replace(dir.path(), &path, b"1").is_err(), "a new file would use up the spare");
        fs::write(&path, "first").expect("written");
        for text in ["2", "third"] {
            replace(dir.path(), &path, text.as_bytes()).expect("replaced");
            assert_eq!(fs::read_to_string(&path).expect("readable"), text);
            let spare = fs::read(dir.path().join(NAME)).expect("readable");
            assert!(!spare.is_empty() && spare.iter().all(|byte| *byte == 0));
        }
    }
}
