//! Opens a directory of a container, one component at a time.
//!
//! The kernel never follows a link here. This module reads each link itself and resolves it within the container's
//! root directory. Only links that the user root owns are resolved. Copies to and from a container run as root, so
//! without this rule an unprivileged program could use a link to redirect a copy to any of the container's files.

use std::ffi::OsString;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;

use rustix::fs::{FileType, Mode, OFlags, Stat, fstat, mkdirat, openat, readlinkat};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::ArchiveError;

/// Maximum number of links in a path, as in Linux.
const LINKS_MAX: u32 = 40;

/// What happens to a missing directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Missing {
    Create,
    Fail,
}

/// Whether a file is a link whose owner is not the user of this process.
pub(super) fn is_foreign_link(found: &Stat) -> bool {
    FileType::from_raw_mode(found.st_mode).is_symlink() && found.st_uid != geteuid().as_raw()
}

/// Opens the directory `path`. The descriptor serves as a base for looking up the directory's entries. `..` and
/// absolute links never resolve to a path above `root`.
pub(super) fn directory(
    root: BorrowedFd<'_>,
    path: &Path,
    missing: Missing,
) -> Result<OwnedFd, ArchiveError> {
    let failed = |error| ArchiveError::at("open", path, error);
    let reversed = |path: &Path| path.iter().rev().map(OsString::from).collect::<Vec<_>>();
    let (mut rest, mut entered, mut links) = (reversed(path), Vec::<OwnedFd>::new(), LINKS_MAX);
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    while let Some(name) = rest.pop() {
        match name.to_str() {
            Some("/") => entered.clear(),
            Some("..") => drop(entered.pop()),
            Some(".") => {}
            _ => {
                let above = entered.last().map_or(root, AsFd::as_fd);
                let found = child(above, &name, missing).map_err(failed)?;
                let facts = fstat(&found).map_err(failed)?;
                match FileType::from_raw_mode(facts.st_mode) {
                    FileType::Directory => entered.push(found),
                    FileType::Symlink if is_foreign_link(&facts) => {
                        let why = "it leads through a link that does not belong to root";
                        return Err(ArchiveError::refused(path, why));
                    }
                    FileType::Symlink => {
                        links = links.checked_sub(1).ok_or_else(|| failed(Errno::LOOP))?;
                        let target = readlinkat(&found, "", Vec::new()).map_err(failed)?;
                        rest.extend(reversed(Path::new(&OsString::from_vec(target.into_bytes()))));
                    }
                    _ => return Err(failed(Errno::NOTDIR)),
                }
            }
        }
    }
    entered.pop().map_or_else(|| openat(root, ".", flags, Mode::empty()).map_err(failed), Ok)
}

/// Opens `name`. If `name` is a link, the link is not followed.
fn child(above: BorrowedFd<'_>, name: &OsString, missing: Missing) -> Result<OwnedFd, Errno> {
    let open =
        || openat(above, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty());
    match open() {
        Err(Errno::NOENT) if missing == Missing::Create => {
            match mkdirat(above, name, Mode::from_raw_mode(0o755)) {
                Ok(()) | Err(Errno::EXIST) => open(),
                Err(error) => Err(error),
            }
        }
        opened => opened,
    }
}
