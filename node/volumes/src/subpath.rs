//! Creates a directory within a volume, so that a task can mount it.
//!
//! Containers may write to the volume at the same time, so no link is followed.

use std::path::{Component, Path};

use rustix::fs::{CWD, Mode, OFlags, fchmod, mkdirat, openat};
use rustix::io::Errno;

use crate::error::Error;

/// Creates the missing directories of `subpath` in the directory `volume`, with mode 0755. Stops without an error
/// at a file, a link or `..`: the runtime decides whether such a path can be mounted.
///
/// # Errors
/// When the disk fails.
pub fn create_subpath(volume: &Path, subpath: &Path) -> Result<(), Error> {
    create(volume, subpath).map_err(Error::errno("create", &volume.join(subpath)))
}

fn create(volume: &Path, subpath: &Path) -> rustix::io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let mode = Mode::from_raw_mode(0o755);
    let mut dir = openat(CWD, volume, flags, Mode::empty())?;
    for part in subpath.components().filter(|part| *part != Component::CurDir) {
        let Component::Normal(name) = part else { break };
        let is_new = match mkdirat(&dir, name, mode) {
            Err(Errno::EXIST) => false,
            made => made.map(|()| true)?,
        };
        dir = match openat(&dir, name, flags | OFlags::NOFOLLOW, Mode::empty()) {
            Err(Errno::NOTDIR | Errno::LOOP) => break,
            opened => opened?,
        };
        if is_new {
            // The mode that containers see must not depend on the daemon's umask.
            fchmod(&dir, mode)?;
        }
    }
    Ok(())
}
