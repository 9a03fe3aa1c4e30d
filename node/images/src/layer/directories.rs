//! Finds the directories for the members of an archive: resolves links, and creates missing directories.
//!
//! A layer may omit directories that exist in the lower layers, or refer to files through links in the lower
//! layers. The unpacked content of such a layer depends on the lower layers, so that content cannot be shared with
//! other images.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use rustix::fs::{
    AtFlags, FileType, Mode, OFlags, Timespec, Timestamps, XattrFlags, fsetxattr, fstat, futimens,
    mkdirat, unlinkat,
};
use rustix::io::Errno;
use swarm_file::tree::{Attributes, DEPTH_MAX, open};

use super::lower_layers::{Found, LowerLayers, OPAQUE, is_opaque};
use crate::Error;

/// Maximum number of links in the path of a directory, as in the kernel.
const LINKS_MAX: usize = 40;

/// An open directory of the layer. New entries change the directory's modification time, so dropping this value
/// restores the intended time.
#[derive(Debug)]
pub(super) struct Directory {
    pub(super) dir: OwnedFd,
    /// Its path, without links.
    pub(super) path: PathBuf,
    /// Its modification time, in whole seconds since 1970, as in archives.
    mtime: i64,
}

impl Directory {
    fn open(root: &OwnedFd, path: &Path) -> Result<Self, Errno> {
        let dir = open(root, path, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let mtime = fstat(&dir)?.st_mtime;
        Ok(Self { dir, path: path.to_owned(), mtime })
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let time = Timespec { tv_sec: self.mtime, tv_nsec: 0 };
        let times = Timestamps { last_access: time, last_modification: time };
        // Some file systems do not support every timestamp.
        if let Err(error) = futimens(&self.dir, &times) {
            tracing::debug!(path = %self.path.display(), %error, "cannot set the time of a directory");
        }
    }
}

/// The directories of a layer that is being unpacked.
#[derive(Debug)]
pub(super) struct Directories {
    pub(super) base: PathBuf,
    root: OwnedFd,
    below: LowerLayers,
    /// Whether whiteouts delete files of the lower layers. If not, whiteouts are treated as ordinary devices.
    has_whiteouts: bool,
    /// The last lookup. Archives usually list their members directory by directory, so the result is often reused.
    last: Option<(PathBuf, Rc<Directory>)>,
    /// Whether a directory of this layer hides the content of the lower layers.
    has_opaque: bool,
    depends: bool,
    /// Number of missing parent directories that were created, and not yet counted.
    pub(super) created: usize,
}

/// Why a directory could not be opened or created.
pub(super) enum Nowhere {
    /// The layer is invalid.
    Refused(String),
    /// An error of the system.
    Failed(Errno),
}

impl From<Errno> for Nowhere {
    fn from(error: Errno) -> Self {
        Self::Failed(error)
    }
}

impl Directories {
    pub(super) fn new(base: &Path, below: LowerLayers, has_whiteouts: bool) -> Result<Self, Error> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let root =
            rustix::fs::open(base, flags, Mode::empty()).map_err(Error::errno("open", base))?;
        let (last, has_opaque, depends) = (None, false, false);
        let base = base.to_owned();
        Ok(Self { base, root, below, has_whiteouts, last, has_opaque, depends, created: 0 })
    }

    /// Whether the content depends on the layers below.
    pub(super) fn depends(&self) -> bool {
        self.depends
    }

    /// The root directory of the layer.
    pub(super) fn root(&self) -> &OwnedFd {
        &self.root
    }

    /// Discards the cached lookup. Call it after any change that may make a path resolve to a different directory.
    pub(super) fn forget(&mut self) {
        self.last = None;
    }

    /// The directory `path`; missing parts are created.
    pub(super) fn directory(&mut self, path: &Path) -> Result<Rc<Directory>, Nowhere> {
        if let Some((asked, place)) = &self.last
            && asked == path
        {
            return Ok(place.clone());
        }
        // This path may resolve to the same directory as the cached lookup, so close the cached directory first.
        // Closing it restores its modification time.
        self.forget();
        let place = match Directory::open(&self.root, path) {
            Ok(place) => place,
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => {
                let real = self.resolve(path, true)?;
                Directory::open(&self.root, &real)?
            }
            Err(error) => return Err(error.into()),
        };
        let place = Rc::new(place);
        self.last = Some((path.to_owned(), place.clone()));
        Ok(place)
    }

    /// Hides the content of the lower layers in a directory.
    pub(super) fn hide(&mut self, place: &Path) -> Result<(), Errno> {
        let dir = open(&self.root, place, OFlags::RDONLY | OFlags::DIRECTORY)?;
        fsetxattr(dir, OPAQUE, b"y", XattrFlags::empty())?;
        self.has_opaque = true;
        Ok(())
    }

    /// The entry at `path` in the lower layers. Only the last component of `path` may be a link.
    pub(super) fn below(&mut self, path: &Path) -> Result<Option<Found>, Errno> {
        self.depends = true;
        for above in path.ancestors().filter(|_| self.has_opaque) {
            match is_opaque(&self.root, above) {
                Ok(true) => return Ok(None),
                Ok(false) | Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => {}
                Err(error) => return Err(error),
            }
        }
        self.below.find(path)
    }

    /// Resolves the links in a directory's path, as a container would. If `make` is set, creates each missing
    /// directory. A directory that exists in the lower layers gets the attributes that it has there.
    pub(super) fn resolve(&mut self, path: &Path, make: bool) -> Result<PathBuf, Nowhere> {
        let mut ahead: VecDeque<OsString> = names(path).collect();
        let (mut real, mut links) = (PathBuf::new(), 0);
        while let Some(name) = ahead.pop_front() {
            if name == ".." {
                real.pop();
                continue;
            }
            real.push(&name);
            if real.components().count() > DEPTH_MAX {
                let why = format!("directories are nested more than {DEPTH_MAX} levels deep");
                return Err(Nowhere::Refused(why));
            }
            let Some(target) = self.step(&real, make)? else { continue };
            links += 1;
            if links > LINKS_MAX {
                return Err(Nowhere::Refused("its path has too many symbolic links".to_owned()));
            }
            real.pop();
            if target.is_absolute() {
                real.clear();
            }
            for name in names(&target).collect::<Vec<_>>().into_iter().rev() {
                ahead.push_front(name);
            }
        }
        Ok(real)
    }

    /// Resolves the last component of `path`. Returns its target if it is a link. Otherwise creates the directory
    /// if it is missing and `make` is set.
    fn step(&mut self, path: &Path, make: bool) -> Result<Option<PathBuf>, Nowhere> {
        let here = Found::open(&self.root, path)?;
        let was_deleted = self.has_whiteouts && here.as_ref().is_some_and(Found::is_whiteout);
        match &here {
            Some(found) if found.kind() == FileType::Directory => return Ok(None),
            Some(found) if found.kind() == FileType::Symlink => return Ok(Some(found.target()?)),
            Some(_whiteout) if was_deleted => {}
            Some(_other) => {
                let why = format!("it is under {}, which is not a directory", path.display());
                return Err(Nowhere::Refused(why));
            }
            None => {}
        }
        let lower = if was_deleted { None } else { self.below(path)? };
        let attributes = match &lower {
            Some(found) if found.kind() == FileType::Symlink => return Ok(Some(found.target()?)),
            Some(found) if found.kind() == FileType::Directory => Attributes::of_stat(&found.stat),
            Some(_) | None => Attributes::usual(),
        };
        if make {
            let above = path.parent().unwrap_or(Path::new(""));
            let parent = Directory::open(&self.root, above)?;
            let name = path.file_name().ok_or(Errno::INVAL)?;
            if was_deleted {
                unlinkat(&parent.dir, name, AtFlags::empty())?;
            }
            mkdirat(&parent.dir, name, Mode::from_raw_mode(0o700))?;
            self.created += 1;
            attributes.set(open(&self.root, path, OFlags::RDONLY | OFlags::DIRECTORY)?)?;
            if was_deleted {
                self.hide(path)?;
            }
        }
        Ok(None)
    }
}

/// The names in a path, including `..`.
fn names(path: &Path) -> impl Iterator<Item = OsString> {
    path.components().filter_map(|part| match part {
        Component::Normal(name) => Some(name.to_owned()),
        Component::ParentDir => Some("..".into()),
        Component::RootDir | Component::CurDir | Component::Prefix(_) => None,
    })
}
