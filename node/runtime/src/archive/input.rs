//! Reads the archive of a copy, which must have its end.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use swarm_file::archive::{Member, Members};

use super::error::ArchiveError;

/// Calls `each` with the name, the description and the content of every member, up to its first error.
pub(super) fn entries(
    input: impl Read,
    mut each: impl FnMut(&Path, &Member, &mut dyn Read) -> Result<(), ArchiveError>,
) -> Result<(), ArchiveError> {
    let mut members = Members::new(input);
    while let Some(member) = members.advance().map_err(ArchiveError::Damaged)? {
        let name = Path::new(OsStr::from_bytes(&member.path));
        if member.is_sparse {
            return Err(ArchiveError::refused(
                name,
                "it is a sparse file: pack it without --sparse",
            ));
        }
        each(name, &member, &mut members)?;
    }
    members
        .has_end()
        .then_some(())
        .ok_or_else(|| ArchiveError::Damaged(io::Error::other("it is truncated")))
}
