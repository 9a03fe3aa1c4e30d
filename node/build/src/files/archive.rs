//! Writes files into a tar stream.

use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use swarm_file::archive::{Member, WriteError, Writer};
use swarm_images::memory::Reservation;
use tar::EntryType;

use super::entry::{DiskFile, Entry, Kind};
use crate::error::Error;

/// The memory of an entry of `links`, besides its path.
const LINK_BYTES: usize = 96;

/// An archive that is being written.
pub(crate) struct Archive<'a> {
    out: Writer<&'a mut dyn Write>,
    /// Maps the device and inode of each hard-linked file to the archive path that holds the file's content.
    links: BTreeMap<(u64, u64), PathBuf>,
    memory: Reservation,
}

impl<'a> Archive<'a> {
    pub(crate) fn new(out: &'a mut dyn Write) -> Self {
        Self { out: Writer::new(out), links: BTreeMap::new(), memory: Reservation::default() }
    }

    /// Adds a file. `path` is relative; an empty path is the root.
    pub(crate) fn add(&mut self, path: &Path, entry: &Entry) -> Result<(), Error> {
        let bytes = |path: &Path| path.as_os_str().as_bytes().to_vec();
        let mut it = Member::new(
            &bytes(path),
            EntryType::Regular,
            entry.mode,
            entry.owner,
            entry.mtime.max(0),
        );
        it.xattrs.clone_from(&entry.xattrs);
        match (&entry.kind, self.first_name(path, entry)?) {
            (_, Some(first)) => (it.kind, it.link) = (EntryType::Link, bytes(&first)),
            (Kind::Directory, _) => {
                it.path.extend(if it.path.is_empty() { &b"./"[..] } else { b"/" });
                it.kind = EntryType::Directory;
            }
            (Kind::File(stored), _) => {
                it.size = stored.size;
                return self.out.add_file(&it, &stored.open()?).map_err(|error| match error {
                    WriteError::Input(why) => Error::file("read", &stored.path, why),
                    WriteError::Output(why) => write_error(why),
                });
            }
            (Kind::Text(text), _) => return self.out.add(&it, text).map_err(write_error),
            (Kind::Link(target), _) => (it.kind, it.link) = (EntryType::Symlink, bytes(target)),
            (Kind::Special(kind, device), _) => (it.kind, it.device) = (*kind, *device),
        }
        self.out.add(&it, &[]).map_err(write_error)
    }

    /// Writes the end of the archive.
    pub(crate) fn finish(self) -> Result<(), Error> {
        self.out.finish().map_err(write_error)
    }

    /// If the same file was added before, returns the name of that earlier entry.
    fn first_name(&mut self, path: &Path, entry: &Entry) -> Result<Option<PathBuf>, Error> {
        let Kind::File(DiskFile { inode: Some(inode), .. }) = &entry.kind else { return Ok(None) };
        if !self.links.contains_key(inode) {
            self.memory.grow(LINK_BYTES + path.as_os_str().len())?;
        }
        let first = self.links.entry(*inode).or_insert_with(|| path.to_owned());
        Ok((first != path).then(|| first.clone()))
    }
}

fn write_error(why: std::io::Error) -> Error {
    Error::file("write", Path::new("an archive"), why)
}
