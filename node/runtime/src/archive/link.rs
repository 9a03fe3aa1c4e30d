//! Checks the targets of links in an archive. In each function, `shown` is the link's path for error messages.

use std::ffi::OsStr;
use std::fmt::Display;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use swarm_file::archive::Member;
use swarm_file::shown::plain;

use super::ArchiveError;

/// The target of a link, which may be absolute.
pub(super) fn any_target(entry: &Member, shown: &Path) -> Result<PathBuf, ArchiveError> {
    let target = (!entry.link.is_empty()).then(|| OsStr::from_bytes(&entry.link).into());
    target.ok_or_else(|| ArchiveError::refused(shown, "it is a link without a target"))
}

/// The target of a link, which must be relative.
pub(super) fn target(entry: &Member, shown: &Path) -> Result<PathBuf, ArchiveError> {
    let target = any_target(entry, shown)?;
    if target.is_absolute() {
        return Err(refused(shown, &target, ", an absolute path"));
    }
    Ok(target)
}

/// Refuses a link at `path` if its target is not allowed. The check does not depend on which files exist along the
/// target path, now or later.
///
/// # Errors
/// When the link points outside the directory into which the archive is unpacked, or when its target cannot be
/// determined. For example, the target `b/..` cannot be determined, because it depends on whether `b` is a link.
pub(super) fn check(path: &Path, target: &Path, shown: &Path) -> Result<(), ArchiveError> {
    let mut above = path.components().count().saturating_sub(1);
    let mut is_down = false;
    for part in target.components() {
        match part {
            Component::ParentDir if is_down => {
                return Err(refused(shown, target, ", with \"..\" after a name"));
            }
            Component::ParentDir if above == 0 => return Err(outside(shown, target)),
            Component::ParentDir => above -= 1,
            Component::Normal(_) => is_down = true,
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    Ok(())
}

/// The error for a link that points outside the destination directory.
pub(super) fn outside(shown: &Path, target: &Path) -> ArchiveError {
    refused(shown, target, ", outside")
}

/// The error for a refused link.
pub(super) fn refused(shown: &Path, target: &Path, why: impl Display) -> ArchiveError {
    ArchiveError::refused(shown, format!("it is a link to {}{why}", plain(target)))
}
