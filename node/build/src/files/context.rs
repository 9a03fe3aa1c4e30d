//! Packs the context of a build on the machine of the client.

use std::io::Write;
use std::path::Path;

use super::archive::Archive;
use super::entry::{Entry, Kind};
use super::tree::TreeNode;
use super::walk::walk;
use crate::error::Error;
use crate::ignore::Ignore;

/// Writes the files of `dir` to `out` as a tar stream, except for the files that `ignore` excludes. In the stream,
/// root owns all files. Links are packed as links, so nothing outside of `dir` is read. Sockets and devices are
/// left out.
///
/// # Errors
/// When a file cannot be read, or `out` fails.
pub fn pack_context(dir: &Path, ignore: &Ignore, out: &mut dyn Write) -> Result<(), Error> {
    let mut archive = Archive::new(out);
    archive.add(Path::new(""), &Entry::new(Kind::Directory, (0, 0), 0))?;
    walk(&TreeNode::of_directory(dir)?, ignore, &mut |path, node| match node.entry()? {
        Some(Entry { kind: Kind::Special(kind, _), .. }) if !kind.is_fifo() => Ok(()),
        Some(entry) => archive.add(path, &Entry { owner: (0, 0), ..entry }),
        None => Ok(()),
    })?;
    archive.finish()
}
