//! Opens paths below a directory. Paths that resolve outside of the directory are refused.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Mode, OFlags, ResolveFlags, mkdirat};
use rustix::io::Errno;

use super::ArchiveError;

/// The mode for parent directories that have no entry in the archive.
const DIR_MODE: u32 = 0o755;

/// How the links in a user's path are resolved. In both cases, the path cannot leave the directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Links {
    /// A link is refused if its target is absolute or outside of the directory.
    Beneath,
    /// The directory is the root of a container, so absolute targets start there.
    InRoot,
}

/// Opens `path` below `root`, following only links that stay inside; an empty path is `root` itself.
pub(super) fn open(root: impl AsFd, path: &Path, flags: OFlags) -> Result<OwnedFd, Errno> {
    open_with(root, path, flags, Links::Beneath)
}

/// Like [`open`], but `links` says how links are resolved.
pub(super) fn open_with(
    root: impl AsFd,
    path: &Path,
    flags: OFlags,
    links: Links,
) -> Result<OwnedFd, Errno> {
    let confined = match links {
        Links::Beneath => ResolveFlags::BENEATH,
        Links::InRoot => ResolveFlags::IN_ROOT,
    };
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    swarm_file::tree::resolve(root, path, flags, confined | ResolveFlags::NO_MAGICLINKS)
}

/// Opens a directory as a root for later calls. The directory need not be readable.
///
/// # Errors
/// When `path` does not exist, or is not a directory.
pub fn enter(path: &Path) -> Result<OwnedFd, ArchiveError> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::empty())
        .map_err(|error| ArchiveError::at("enter", path, error))
}

/// Opens a directory below `root`. The descriptor serves as a base for looking up the directory's entries.
pub(super) fn open_dir(root: impl AsFd, path: &Path) -> Result<OwnedFd, Errno> {
    open(root, path, OFlags::PATH | OFlags::DIRECTORY)
}

/// Like [`open_dir`], but creates missing directories.
pub(super) fn make_dirs(root: BorrowedFd<'_>, path: &Path) -> Result<OwnedFd, Errno> {
    match open_dir(root, path) {
        Err(Errno::NOENT) => {}
        opened => return opened,
    }
    let parent = make_dirs(root, path.parent().ok_or(Errno::NOENT)?)?;
    let name = path.file_name().ok_or(Errno::NOENT)?;
    match mkdirat(&parent, name, Mode::from_raw_mode(DIR_MODE)) {
        Ok(()) | Err(Errno::EXIST) => open_dir(root, path),
        Err(error) => Err(error),
    }
}

/// Parses a path from a user. A leading `/` is ignored, since `/` is the directory itself.
pub(super) fn of_person(path: &str) -> Result<PathBuf, ArchiveError> {
    let mut inside = PathBuf::new();
    for part in Path::new(path).components() {
        match part {
            Component::Normal(name) => inside.push(name),
            Component::RootDir | Component::CurDir => {}
            Component::ParentDir | Component::Prefix(_) => {
                return Err(ArchiveError::Outside { path: path.to_owned() });
            }
        }
    }
    Ok(inside)
}

/// Parses a path from an archive. Returns whether it begins with `.`, and its components.
pub(super) fn of_archive(path: &Path) -> Result<(bool, PathBuf), ArchiveError> {
    let (mut here, mut names) = (false, PathBuf::new());
    for part in path.components() {
        match part {
            Component::Normal(name) => names.push(name),
            Component::CurDir => here = true,
            Component::RootDir | Component::Prefix(_) => {
                return Err(ArchiveError::refused(path, "its path is absolute"));
            }
            Component::ParentDir => {
                return Err(ArchiveError::refused(path, "its path has \"..\" in it"));
            }
        }
    }
    Ok((here, names))
}
