//! Gives the files of a volume to a group. Tasks may write to the volume meanwhile, so no link is followed.

use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

use rustix::fs::{
    AtFlags, CWD, Dir, FileType, Gid, Mode, OFlags, ResolveFlags, chmod, chownat, fstat, openat,
    openat2,
};
use rustix::io::{Errno, Result};

use crate::error::Error;

/// Deeper directories stay as they are.
const DEPTH_MAX: usize = 128;

const HANDLE: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// Lets `group` read and write `subpath` of a volume and all that is below it. New files inherit the group. With
/// `trusts_root`, a directory that already belongs to the group is not searched.
///
/// # Errors
/// When a file cannot be changed.
pub fn give_to_group(
    volume: &Path,
    subpath: Option<&Path>,
    group: u32,
    trusts_root: bool,
) -> std::result::Result<(), Error> {
    let all = || {
        let root = openat(CWD, volume, HANDLE, Mode::empty())?;
        let how = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
        // A missing subpath inherits the group, and the mount reports any other fault.
        if let Ok(top) =
            openat2(&root, subpath.unwrap_or(Path::new(".")), HANDLE, Mode::empty(), how)
        {
            let about = fstat(&top)?;
            let is_done = trusts_root && about.st_gid == group && about.st_mode & 0o2770 == 0o2770;
            give(&top, group, if is_done { 0 } else { DEPTH_MAX })?;
        }
        give(&root, group, 0)
    };
    all().map_err(Error::errno("set the group of", volume))
}

/// A directory comes after its files, so that an interrupted run is not taken for a complete one.
fn give(file: &OwnedFd, group: u32, depth: usize) -> Result<()> {
    let about = fstat(file)?;
    let mode = match FileType::from_raw_mode(about.st_mode) {
        FileType::Directory => about.st_mode | 0o2770,
        FileType::RegularFile => about.st_mode & !0o6000 | 0o660,
        _ => return Ok(()),
    };
    if depth > 0 && FileType::from_raw_mode(about.st_mode) == FileType::Directory {
        for entry in Dir::new(openat(file, ".", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?)?
        {
            let entry = entry?;
            match openat(file, entry.file_name(), HANDLE, Mode::empty()) {
                _ if [c".", c".."].contains(&entry.file_name()) => {}
                Err(Errno::NOENT) => {}
                inner => give(&inner?, group, depth - 1)?,
            }
        }
    }
    if (about.st_gid, about.st_mode) == (group, mode) {
        return Ok(());
    }
    chownat(file, "", None, Some(Gid::from_raw(group)), AtFlags::EMPTY_PATH)?;
    chmod(format!("/proc/self/fd/{}", file.as_raw_fd()), Mode::from_raw_mode(mode & 0o7777))
}
