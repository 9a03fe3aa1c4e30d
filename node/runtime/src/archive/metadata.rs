//! Reads the metadata of one file. Unlike the operations that copy files, this operation follows absolute links if
//! their targets are inside the working directory. In a container, all links meet that condition.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::ArchiveError;

/// The metadata of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FileFacts {
    /// Its size in bytes.
    pub size: u64,
    /// Its type and permission bits, as in `stat`. A link is not followed.
    pub mode: u32,
    /// Its modification time, in seconds since 1970.
    pub modified: i64,
    /// The file's path with all links resolved. For a link, this is the path of the target.
    pub resolved: String,
}

fn failed(path: &Path) -> impl Fn(io::Error) -> ArchiveError {
    move |error| {
        ArchiveError::at("look at", path, Errno::from_io_error(&error).unwrap_or(Errno::IO))
    }
}

/// `path` with all links resolved, relative to the working directory.
fn resolved(path: &Path) -> Result<PathBuf, ArchiveError> {
    let here = fs::canonicalize(".").map_err(failed(path))?;
    let found = fs::canonicalize(path).map_err(failed(path))?;
    let inside = found.strip_prefix(here).map(Path::to_owned);
    inside.map_err(|_outside| ArchiveError::at("look at", path, Errno::XDEV))
}

/// Resolves the links in `path`, and returns the result relative to the working directory. A link in the last
/// component is followed only if the path ends with `/` or `/.`.
pub(super) fn place(path: &str) -> Result<PathBuf, ArchiveError> {
    let whole = PathBuf::from(format!("./{}", path.trim_start_matches('/')));
    let is_followed = path.ends_with('/') || path.ends_with("/.");
    match whole.parent().zip(whole.file_name()).filter(|_parts| !is_followed) {
        Some((above, name)) => Ok(resolved(above)?.join(name)),
        None => resolved(&whole),
    }
}

/// The metadata of `path`, which is relative to the working directory.
///
/// # Errors
/// When the file does not exist, or is outside of the working directory.
pub(crate) fn look(path: &str) -> Result<FileFacts, ArchiveError> {
    let place = place(path)?;
    let here = Path::new(".").join(&place);
    let found = fs::symlink_metadata(&here).map_err(failed(Path::new(path)))?;
    let target = match (resolved(&here), fs::read_link(&here)) {
        (Ok(target), _) => target,
        (Err(_missing), Ok(target)) => place.with_file_name(target),
        (Err(error), Err(_no_link)) => return Err(error),
    };
    let resolved = Path::new("/").join(target).to_string_lossy().into_owned();
    Ok(FileFacts { size: found.size(), mode: found.mode(), modified: found.mtime(), resolved })
}
