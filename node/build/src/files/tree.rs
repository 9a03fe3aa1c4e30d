//! Reads the files of a build context, or the files of image layers as overlayfs would merge them. Nothing is
//! mounted, and nothing is written.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::io::Read as _;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Dir, FileType, Mode, OFlags, Stat, fgetxattr, fstat, major, minor, readlinkat};
use rustix::io::Errno;
use swarm_file::tree::{Attributes, open};
use swarm_images::memory::Reservation;
use tar::EntryType;

use super::entry::{DiskFile, Entry, ITEM_BYTES, Kind, READ};
use super::resolve::{check_depth, resolve};
use crate::error::Error;

/// The flags for reading metadata. They cause no side effects on devices and FIFOs.
const STAT_ONLY: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW);
/// The memory of a name in a set, besides its text.
const NAME_BYTES: usize = 64;

/// A file or directory in a tree. A whole tree is represented by its root node.
#[derive(Debug, Clone)]
pub(crate) struct TreeNode {
    /// The path relative to the root. None of its parent directories is a symlink.
    pub(crate) path: PathBuf,
    /// `None` for the root of a tree without layers.
    stat: Option<Stat>,
    /// The layers that contain this path, topmost first. Only a directory can have several layers.
    layers: Vec<Arc<OwnedFd>>,
    /// Whether whiteouts (the markers of overlayfs for deleted files) hide files. If false, whiteouts are treated
    /// as ordinary device files.
    is_merged: bool,
}

impl TreeNode {
    /// The root of one directory.
    pub(crate) fn of_directory(dir: &Path) -> Result<Self, Error> {
        Ok(Self { is_merged: false, ..Self::of_layers(&[dir.to_owned()])? })
    }

    /// The merged root of several layers. `dirs` lists the top layer first.
    pub(crate) fn of_layers(dirs: &[PathBuf]) -> Result<Self, Error> {
        let (mut layers, flags) = (Vec::new(), OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC);
        for dir in dirs {
            let opened = rustix::fs::open(dir, flags, Mode::empty());
            layers.push(Arc::new(opened.map_err(|why| Error::file("open", dir, why))?));
        }
        let stat = layers.first().and_then(|top| fstat(top).ok());
        Ok(Self { path: PathBuf::new(), stat, layers, is_merged: true })
    }

    fn kind(&self) -> FileType {
        self.stat.map_or(FileType::Directory, |stat| FileType::from_raw_mode(stat.st_mode))
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.kind() == FileType::Directory
    }

    /// About the memory that it takes in a collection.
    pub(super) fn weight(&self) -> usize {
        ITEM_BYTES + self.path.as_os_str().len() + size_of_val(self.layers.as_slice())
    }

    /// The size of a regular file in bytes; 0 for other kinds. The file is not opened.
    pub(super) fn size(&self) -> u64 {
        let stat = self.stat.filter(|_stat| self.kind() == FileType::RegularFile);
        stat.map_or(0, |stat| u64::try_from(stat.st_size).unwrap_or_default())
    }

    /// Whether this node marks a deleted file in a writable layer.
    pub(super) fn is_whiteout(&self) -> bool {
        self.stat.as_ref().is_some_and(is_whiteout)
    }

    /// Whether this node is an opaque directory of a writable layer. An opaque directory hides the content of
    /// lower layers.
    pub(super) fn is_opaque(&self) -> bool {
        self.is_directory() && self.layers.first().is_some_and(|top| is_opaque(top, &self.path))
    }

    /// The entry `name` of this directory; a link is not followed.
    pub(crate) fn child(&self, name: &OsStr) -> Result<Option<Self>, Error> {
        let path = self.path.join(name);
        check_depth(&path)?;
        let (mut top, mut layers) = (None, Vec::new());
        for (at, layer) in self.layers.iter().enumerate().filter(|_| self.is_directory()) {
            let stat = match open(layer, &path, STAT_ONLY).and_then(fstat) {
                Err(Errno::NOENT) => continue,
                stat => stat.map_err(|why| Error::file("read", &path, why))?,
            };
            let is_directory = FileType::from_raw_mode(stat.st_mode) == FileType::Directory;
            if self.is_merged && is_whiteout(&stat) || top.is_some() && !is_directory {
                break;
            }
            top.get_or_insert(stat);
            layers.push(layer.clone());
            if !is_directory || at + 1 < self.layers.len() && is_opaque(layer, &path) {
                break;
            }
        }
        Ok(top.map(|stat| Self { path, stat: Some(stat), layers, is_merged: self.is_merged }))
    }

    /// The names in this directory, from all of its layers. This includes the names of deleted files, for which
    /// [`TreeNode::child`] returns `None`.
    pub(super) fn names(&self) -> Result<BTreeSet<OsString>, Error> {
        self.names_within(&mut Reservation::default())
    }

    /// Like [`Self::names`], for names that stay while others are read.
    pub(super) fn names_within(
        &self,
        memory: &mut Reservation,
    ) -> Result<BTreeSet<OsString>, Error> {
        let (mut names, failed) = (BTreeSet::new(), |why| Error::file("list", &self.path, why));
        for layer in self.layers.iter().filter(|_| self.is_directory()) {
            let dir = open(layer, &self.path, READ | OFlags::DIRECTORY).and_then(Dir::new);
            // A running container may have removed the directory.
            if matches!(dir, Err(Errno::NOENT)) {
                continue;
            }
            for entry in dir.map_err(failed)? {
                match entry.map_err(failed)?.file_name().to_bytes() {
                    b"." | b".." => {}
                    name => {
                        memory.grow(NAME_BYTES + name.len())?;
                        names.insert(OsStr::from_bytes(name).to_owned());
                    }
                }
            }
        }
        Ok(names)
    }

    /// The link target, if this node is a symbolic link.
    pub(crate) fn link(&self) -> Result<Option<PathBuf>, Error> {
        let Some(top) = self.layers.first().filter(|_| self.kind() == FileType::Symlink) else {
            return Ok(None);
        };
        let target = open(top, &self.path, STAT_ONLY).and_then(|it| readlinkat(it, "", Vec::new()));
        let target = target.map_err(|why| Error::file("read", &self.path, why))?;
        Ok(Some(OsString::from_vec(target.into_bytes()).into()))
    }

    /// The archive entry for this file; `None` for a socket.
    pub(crate) fn entry(&self) -> Result<Option<Entry>, Error> {
        let (Some(stat), Some(top)) = (&self.stat, self.layers.first()) else {
            return Ok(Some(Entry::new(Kind::Directory, (0, 0), 0)));
        };
        let device = (major(stat.st_rdev), minor(stat.st_rdev));
        let kind = match self.kind() {
            FileType::Directory => Kind::Directory,
            FileType::RegularFile => Kind::File(DiskFile {
                root: top.clone(),
                path: self.path.clone(),
                size: u64::try_from(stat.st_size).unwrap_or_default(),
                inode: (stat.st_nlink > 1).then_some((stat.st_dev, stat.st_ino)),
            }),
            FileType::Symlink => Kind::Link(self.link()?.unwrap_or_default()),
            FileType::Fifo => Kind::Special(EntryType::Fifo, (0, 0)),
            FileType::CharacterDevice => Kind::Special(EntryType::Char, device),
            FileType::BlockDevice => Kind::Special(EntryType::Block, device),
            FileType::Socket | FileType::Unknown => return Ok(None),
        };
        let mut attributes = Attributes::of_stat(stat);
        if matches!(kind, Kind::Directory | Kind::File(_)) {
            let read = open(top, &self.path, READ).and_then(|file| attributes.with_xattrs(file));
            attributes = read.map_err(|why| Error::file("read", &self.path, why))?;
        }
        Ok(Some(Entry::with(kind, &attributes)))
    }

    /// The file at a path below this root; no link is followed.
    pub(crate) fn at(&self, real: &Path) -> Result<Option<Self>, Error> {
        let mut node = self.clone();
        for name in real {
            let Some(child) = node.child(name)? else { return Ok(None) };
            node = child;
        }
        Ok(Some(node))
    }

    /// `path` without links, as a container with this root would resolve it.
    pub(crate) fn resolve(&self, path: &Path) -> Result<PathBuf, Error> {
        resolve(path, &mut |real| self.at(real)?.map_or(Ok(None), |node| node.link()))
    }

    /// The file that `path` resolves to in a container with this root.
    pub(crate) fn find(&self, path: &Path) -> Result<Option<Self>, Error> {
        self.at(&self.resolve(path)?)
    }

    /// Reads up to `most` bytes of the regular file at `path`. Symlinks are resolved within this root.
    pub(crate) fn read(&self, path: &str, most: usize) -> Result<Option<Vec<u8>>, Error> {
        let entry = self.find(Path::new(path))?.map(|node| node.entry()).transpose()?;
        let Some(Entry { kind: Kind::File(stored), .. }) = entry.flatten() else { return Ok(None) };
        let mut bytes = Vec::new();
        let read = stored.open()?.take(most as u64).read_to_end(&mut bytes);
        read.map(|_count| Some(bytes)).map_err(|why| Error::file("read", &stored.path, why))
    }
}

fn is_whiteout(stat: &Stat) -> bool {
    FileType::from_raw_mode(stat.st_mode) == FileType::CharacterDevice && stat.st_rdev == 0
}

fn is_opaque(layer: &OwnedFd, path: &Path) -> bool {
    let (dir, mut value) = (open(layer, path, READ | OFlags::DIRECTORY), [0; 8]);
    let length = dir.and_then(|dir| fgetxattr(dir, "trusted.overlay.opaque", &mut value[..]));
    length == Ok(1) && value[0] == b'y'
}
