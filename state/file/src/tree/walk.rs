//! Visits a tree depth first and in the order of names, without recursion.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, Mode, OFlags, openat, readlinkat};

use super::confined::{names, path_of};

/// Maximum depth of nested directories. Each level keeps a descriptor open.
pub const DEPTH_MAX: usize = 250;
/// The memory of a path in [`HardLinks`], besides its bytes.
const PATH_COST: usize = 128;

/// A file of any type.
#[derive(Debug)]
pub struct Entry {
    /// Its name in the walk.
    pub path: PathBuf,
    /// The file. A walk opens it only as a path, which has no effect on devices and pipes.
    pub handle: File,
    /// Its metadata.
    pub about: Metadata,
}

impl Entry {
    /// An open file.
    pub fn new(handle: File, path: PathBuf) -> io::Result<Self> {
        Ok(Self { about: handle.metadata()?, path, handle })
    }

    /// The entry `name` of `dir`.
    pub fn find(dir: impl AsFd, name: &OsStr, path: PathBuf) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        Self::new(openat(dir, name, flags, Mode::empty())?.into(), path)
    }

    /// Its type.
    pub fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.about.mode())
    }

    /// The target of a symbolic link; empty for anything else.
    pub fn target(&self) -> io::Result<Vec<u8>> {
        let target = self.about.is_symlink().then(|| readlinkat(&self.handle, "", Vec::new()));
        Ok(target.transpose()?.unwrap_or_default().into_bytes())
    }

    /// Opens a file or a directory for reading. Needs the `/proc` of the host.
    pub fn open(&self) -> io::Result<File> {
        File::open(path_of(&self.handle))
    }

    /// Like [`Self::find`], but a file or a directory is open for reading. This is for the inside of containers,
    /// which have no reliable `/proc`, and only harmless devices.
    pub fn find_open(dir: impl AsFd, name: &OsStr, path: PathBuf) -> io::Result<Self> {
        let found = Self::find(&dir, name, path)?;
        if !found.about.is_file() && !found.about.is_dir() {
            return Ok(found);
        }
        let flags =
            OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::NOCTTY | OFlags::CLOEXEC;
        Self::new(openat(dir, name, flags, Mode::empty())?.into(), found.path)
    }
}

/// What comes next in a walk.
#[derive(Debug)]
pub enum Step<'a> {
    /// An entry: its directory, its name and its path.
    Entry(&'a File, OsString, PathBuf),
    /// A directory and its path, after all its entries.
    End(File, PathBuf),
}

/// The directories that were entered, each with its path and its remaining entries in reverse order.
#[derive(Debug, Default)]
pub struct Walk(Vec<(File, PathBuf, Vec<OsString>)>);

impl Walk {
    /// Makes the entries of `dir` come next. The caller may remove some of the returned names.
    pub fn enter(&mut self, dir: File, path: PathBuf) -> io::Result<&mut Vec<OsString>> {
        let (mut names, level) = (names(&dir)?, self.0.len());
        names.reverse();
        self.0.push((dir, path, names));
        Ok(&mut self.0[level].2)
    }

    /// Fails with a path and the reason if the last directory and `more` levels exceed [`DEPTH_MAX`].
    pub fn check(&self, more: usize) -> Result<(), (PathBuf, String)> {
        let Some((_, path, _)) = self.0.get(DEPTH_MAX + 1 - more) else { return Ok(()) };
        Err((path.clone(), format!("directories are nested more than {DEPTH_MAX} levels deep")))
    }

    /// The next step, after a [check](Self::check).
    pub fn step(&mut self) -> Result<Option<Step<'_>>, (PathBuf, String)> {
        self.check(0)?;
        let Some(name) = self.0.last_mut().and_then(|it| it.2.pop()) else {
            return Ok(self.0.pop().map(|(dir, path, _)| Step::End(dir, path)));
        };
        Ok(self.0.last().map(|(dir, path, _)| Step::Entry(dir, name.clone(), path.join(name))))
    }
}

/// The first paths of the files that have several, by device and inode.
#[derive(Debug)]
pub struct HardLinks {
    paths: BTreeMap<(u64, u64), PathBuf>,
    bytes_left: usize,
}

impl HardLinks {
    /// A table that takes at most this much memory.
    pub fn new(bytes: usize) -> Self {
        Self { paths: BTreeMap::new(), bytes_left: bytes }
    }

    /// The path that was noted for the same file.
    pub fn first(&self, entry: &Entry) -> Option<&Path> {
        self.paths
            .get(&(entry.about.dev(), entry.about.ino()))
            .filter(|_| !entry.about.is_dir())
            .map(|it| &**it)
    }

    /// Notes the path of a file, if it has others. Returns false if the table is full.
    pub fn note(&mut self, Entry { path, about, .. }: &Entry) -> bool {
        if about.nlink() > 1 && !about.is_dir() {
            let Some(left) = self.bytes_left.checked_sub(path.as_os_str().len() + PATH_COST) else {
                return false;
            };
            self.paths.insert((about.dev(), about.ino()), path.clone());
            self.bytes_left = left;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_for_hard_links_is_limited() {
        let (home, mut links) = (tempfile::tempdir().unwrap(), HardLinks::new(PATH_COST + 1));
        let find = |name: &str| {
            Entry::find(File::open(&home).unwrap(), name.as_ref(), name.into()).unwrap()
        };
        for (first, second, has_room) in [("a", "a2", true), ("b", "b2", false)] {
            std::fs::write(home.path().join(first), "").unwrap();
            std::fs::hard_link(home.path().join(first), home.path().join(second)).unwrap();
            assert_eq!(links.note(&find(first)), has_room);
            assert_eq!(links.first(&find(second)), has_room.then_some(Path::new(first)));
        }
    }
}
