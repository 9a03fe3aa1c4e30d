//! Fills an empty volume whose files are on a server. The tasks of several nodes may do so at the same time.
//!
//! No lock reaches across nodes. Each task therefore copies the image's files into a staging directory of its own,
//! and renames it when it is complete. Any task then moves the entries of that directory into the volume, so a
//! power cut never leaves a part of the files.

use std::ffi::{CStr, CString};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{AtFlags, Mode, fstat, fstatfs, mkdirat, openat, renameat, statat, syncfs};
use rustix::io::Errno;
use swarm_file::{DiskReserve, shared};

use super::copy_up::{
    DIRECTORY, UNFINISHED, copy_all, copy_attributes, has_files, is_wanted, names,
};
use super::remove;

/// The name of a staging directory that has all files.
const COMPLETE: &CStr = c".swarm-unfinished-complete";

/// Whether `file` is on a server.
pub(super) fn is_on_share(file: impl AsFd) -> bool {
    fstatfs(file).is_ok_and(|about| shared::is_shared(shared::kind(&about)))
}

/// Ends a fill that another task has begun. If the volume is then empty, copies everything in `from` to it.
pub(super) fn fill(from: &OwnedFd, volume: &OwnedFd, room: &mut DiskReserve) -> io::Result<()> {
    finish(volume)?;
    if !is_wanted(from, volume)? {
        // The files may be the first of a fill that has become complete just now.
        return finish(volume);
    }
    if has_files(from)? {
        let number = RandomState::new().hash_one(0);
        let name = CString::new(format!("{}-{number:x}", UNFINISHED.to_string_lossy()))?;
        mkdirat(volume, &*name, Mode::RWXU)?;
        let staged = stage(from, volume, &name, room);
        remove::remove_at(volume, &name).ok();
        finish(volume)?;
        // A faster task removes the staging directories of the others.
        if !has_files(volume)? {
            staged?;
        }
    }
    // Many servers let no client change the top directory of a share.
    copy_attributes(volume, from, &fstat(from)?).ok();
    Ok(())
}

fn stage(from: &OwnedFd, volume: &OwnedFd, name: &CStr, room: &mut DiskReserve) -> io::Result<()> {
    let staging = openat(volume, name, DIRECTORY, Mode::empty())?;
    copy_all(from, &staging, room)?;
    syncfs(&staging)?;
    if has_files(volume)? {
        return Ok(());
    }
    Ok(renameat(volume, name, volume, COMPLETE)?)
}

/// Moves the entries of a complete staging directory into the volume, and removes all staging directories.
fn finish(volume: &OwnedFd) -> io::Result<()> {
    let complete = openat(volume, COMPLETE, DIRECTORY, Mode::empty());
    let (entries, complete) = match complete.and_then(|dir| Ok((names(&dir)?, dir))) {
        // There is no fill, or another task has ended it. A server may also deny root the access.
        Err(Errno::NOENT | Errno::STALE | Errno::ACCESS) => return Ok(()),
        listed => listed?,
    };
    for name in entries {
        // NFS has no rename that refuses to replace a file.
        let moved = match statat(volume, &*name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => renameat(&complete, &*name, volume, &*name),
            found => found.map(drop),
        };
        match moved {
            // Another task has moved the entry.
            Err(Errno::EXIST | Errno::NOTEMPTY | Errno::NOENT | Errno::STALE) => {}
            moved => moved?,
        }
    }
    for name in names(volume)?.iter().filter(|it| it.to_bytes().starts_with(UNFINISHED.to_bytes()))
    {
        remove::remove_at(volume, name).ok();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;

    #[test]
    fn interrupted_fill_is_finished_and_leaves_no_staging_directory() {
        let (image, volume) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let fill = || {
            let [from, to] = [&image, &volume].map(|it| OwnedFd::from(File::open(it).unwrap()));
            fill(&from, &to, &mut DiskReserve::new(0)).unwrap();
            let mut all = names(&to).unwrap();
            all.sort();
            all
        };
        for name in ["a", "b"] {
            fs::write(image.path().join(name), name).unwrap();
        }
        fs::create_dir(volume.path().join(".swarm-unfinished-7")).unwrap();
        assert_eq!(fill(), [c"a", c"b"]);

        let complete = volume.path().join(COMPLETE.to_str().unwrap());
        fs::create_dir(&complete).unwrap();
        fs::rename(volume.path().join("b"), complete.join("b")).unwrap();
        fs::write(complete.join("a"), "old").unwrap();
        assert_eq!(fill(), [c"a", c"b"]);
        assert_eq!(fs::read_to_string(volume.path().join("a")).unwrap(), "a");
    }

    #[test]
    fn unreadable_staging_directory_fails_the_start() {
        let volume = tempfile::tempdir().unwrap();
        fs::write(volume.path().join(COMPLETE.to_str().unwrap()), "").unwrap();
        assert!(finish(&File::open(&volume).unwrap().into()).is_err());
    }
}
