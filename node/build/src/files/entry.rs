//! A file as it goes into an archive: its metadata, and where its content is.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::OFlags;
use swarm_file::tree::{Attributes, open};
use tar::EntryType;

use crate::error::Error;

/// The memory of a file in a collection, besides its texts.
pub(super) const ITEM_BYTES: usize = 224;

/// A file of any type.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) kind: Kind,
    pub(crate) mode: u32,
    pub(crate) owner: (u32, u32),
    /// Seconds since 1970.
    pub(crate) mtime: i64,
    pub(crate) xattrs: Vec<(Vec<u8>, Vec<u8>)>,
}

/// The type and content of a file.
#[derive(Debug, Clone)]
pub(crate) enum Kind {
    Directory,
    File(DiskFile),
    /// A file whose content is in memory.
    Text(Vec<u8>),
    Link(PathBuf),
    /// A device or a FIFO, with its major and minor number.
    Special(EntryType, (u32, u32)),
}

/// A regular file on the disk.
#[derive(Debug, Clone)]
pub(crate) struct DiskFile {
    pub(super) root: Arc<OwnedFd>,
    /// The file's path relative to `root`. It contains no symlinks.
    pub(super) path: PathBuf,
    pub(super) size: u64,
    /// Device and inode, if the file has several hard links.
    pub(super) inode: Option<(u64, u64)>,
}

impl Entry {
    /// A new entry with the default mode: 0755 for a directory, and 0644 for anything else.
    pub(crate) fn new(kind: Kind, owner: (u32, u32), mtime: i64) -> Self {
        let mode = if matches!(kind, Kind::Directory) { 0o755 } else { 0o644 };
        Self { kind, mode, owner, mtime, xattrs: Vec::new() }
    }

    pub(super) fn with(kind: Kind, attributes: &Attributes) -> Self {
        let Attributes { mode, uid, gid, mtime, .. } = *attributes;
        Self { kind, mode, owner: (uid, gid), mtime, xattrs: attributes.xattrs().to_vec() }
    }

    /// About the memory that it takes in a collection, with its `path`.
    pub(super) fn weight(&self, path: &Path) -> usize {
        let own = match &self.kind {
            Kind::File(DiskFile { path, .. }) | Kind::Link(path) => path.as_os_str().len(),
            Kind::Text(text) => text.len(),
            Kind::Directory | Kind::Special(..) => 0,
        };
        let xattrs = self.xattrs.iter().map(|(name, value)| 96 + name.len() + value.len());
        ITEM_BYTES + path.as_os_str().len() + own + xattrs.sum::<usize>()
    }

    pub(crate) fn is_directory(&self) -> bool {
        matches!(self.kind, Kind::Directory)
    }
}

impl DiskFile {
    pub(crate) fn open(&self) -> Result<File, Error> {
        let opened = open(&self.root, &self.path, READ);
        opened.map(File::from).map_err(|why| Error::file("read", &self.path, why))
    }
}

/// The flags for reading a file or directory. Opening does not block if a FIFO has replaced the file.
pub(super) const READ: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK).union(OFlags::NOCTTY);
