//! Takes the directories of single slots out of an unpacked archive.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

/// Splits `entries` into those that are directories in `unpacked`, and the others. A link does not count as a
/// directory.
pub(crate) fn find_directories(unpacked: &Path, entries: &[String]) -> (Vec<String>, Vec<String>) {
    let is_directory =
        |entry: &String| unpacked.join(entry).symlink_metadata().is_ok_and(|it| it.is_dir());
    entries.iter().cloned().partition(is_directory)
}

/// Moves `entries` of `unpacked` to the directory `top`, durably. Each swaps places with the entry that it
/// replaces, so that a crash leaves one of the two in `top`.
pub(crate) fn move_entries(unpacked: &Path, top: &Path, entries: &[String]) -> io::Result<()> {
    for entry in entries {
        let (from, to) = (unpacked.join(entry), top.join(entry));
        match renameat_with(CWD, &from, CWD, &to, RenameFlags::EXCHANGE) {
            // Without a swap, the rename fails if the entry has files.
            Err(Errno::NOENT | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
                fs::rename(from, to)?
            }
            swapped => swapped?,
        }
    }
    File::open(top)?.sync_all()
}

/// Removes the entries of all slots except `kept` from `unpacked`. A later slot would start on their old files.
pub(crate) fn remove_other_slots(unpacked: &Path, kept: &[String]) -> io::Result<()> {
    for entry in fs::read_dir(unpacked)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.parse::<u32>().is_ok() && !kept.contains(&name) {
            match entry.file_type()?.is_dir() {
                true => swarm_runtime::remove_tree(&entry.path())?,
                false => fs::remove_file(entry.path())?,
            }
        }
    }
    File::open(unpacked)?.sync_all()
}
