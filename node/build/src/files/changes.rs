//! The layer of `COPY`, `ADD` or `WORKDIR`, assembled in memory.
//!
//! This module writes to no directory. The result is a list of entries that becomes an archive. A *real* path is
//! relative to the root and contains no symlinks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use swarm_images::memory::Reservation;

use super::archive::Archive;
use super::entry::{Entry, ITEM_BYTES, Kind};
use super::resolve::resolve;
use super::selection::Selection;
use super::tree::TreeNode;
use crate::error::Error;

/// Refuses whiteout names (`.wh.*`), which would delete another file.
pub(super) fn check_name(path: &Path) -> Result<(), Error> {
    match path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".wh.")) {
        true => {
            Err(format!("/{}: file names in images cannot begin with .wh.", path.display()).into())
        }
        false => Ok(()),
    }
}

/// New files on top of a tree. A directory never replaces a non-directory, and a non-directory never replaces a
/// directory.
#[derive(Debug)]
pub(crate) struct Changes {
    /// The directories of the tree that were looked up; the root has an empty path.
    known: BTreeMap<PathBuf, Option<TreeNode>>,
    /// The entries of the layer, with all their parent directories.
    entries: BTreeMap<PathBuf, Entry>,
    /// The metadata for directories that have to be created.
    missing: Entry,
    memory: Reservation,
}

impl Changes {
    /// An empty set of changes on top of `root`. Missing directories are created with `owner` and `mtime`.
    pub(crate) fn new(root: &TreeNode, owner: (u32, u32), mtime: i64) -> Self {
        let known = BTreeMap::from([(PathBuf::new(), Some(root.clone()))]);
        let missing = Entry::new(Kind::Directory, owner, mtime);
        Self { known, entries: BTreeMap::new(), missing, memory: Reservation::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The file at a real path, before the changes.
    fn old(&mut self, real: &Path) -> Result<Option<TreeNode>, Error> {
        if let Some(known) = self.known.get(real) {
            return Ok(known.clone());
        }
        let (Some(above), Some(name)) = (real.parent(), real.file_name()) else { return Ok(None) };
        let dir = self.old(above)?;
        let found = dir.as_ref().map_or(Ok(None), |dir| dir.child(name))?;
        if !self.known.contains_key(above) {
            self.memory.grow(
                above.as_os_str().len() + dir.as_ref().map_or(ITEM_BYTES, TreeNode::weight),
            )?;
            self.known.insert(above.to_owned(), dir);
        }
        Ok(found)
    }

    /// The file at a real path, after the changes so far.
    fn current(&mut self, real: &Path) -> Result<Option<Entry>, Error> {
        match self.entries.get(real) {
            Some(entry) => Ok(Some(entry.clone())),
            None => self.old(real)?.map_or(Ok(None), |node| node.entry()),
        }
    }

    /// The real path of `path`, and whether it is a directory (`None` if it is missing).
    pub(crate) fn resolve(&mut self, path: &Path) -> Result<(PathBuf, Option<bool>), Error> {
        let real = resolve(path, &mut |real| match self.current(real)? {
            Some(Entry { kind: Kind::Link(target), .. }) => Ok(Some(target)),
            Some(_) | None => Ok(None),
        })?;
        let is_directory = self.current(&real)?.map(|entry| entry.is_directory());
        Ok((real, is_directory))
    }

    /// Adds the directory at a real path, and its parents. Existing directories keep their metadata.
    pub(crate) fn directory(&mut self, real: &Path) -> Result<(), Error> {
        let Some(above) = real.parent() else { return Ok(()) };
        let entry = self.current(real)?.unwrap_or_else(|| self.missing.clone());
        if !entry.is_directory() {
            return Err(format!("/{} is not a directory", real.display()).into());
        }
        if !self.entries.contains_key(real) {
            check_name(real)?;
            self.directory(above)?;
            self.insert(real, entry)?;
        }
        Ok(())
    }

    fn insert(&mut self, real: &Path, entry: Entry) -> Result<(), Error> {
        self.memory.grow(entry.weight(real))?;
        self.entries.insert(real.to_owned(), entry);
        Ok(())
    }

    /// Adds or replaces the file at a path whose parent is a real path.
    pub(crate) fn put(&mut self, real: &Path, entry: Entry) -> Result<(), Error> {
        let Some(above) = real.parent() else { return Ok(()) };
        check_name(real)?;
        self.directory(above)?;
        let shown = real.display();
        match (self.current(real)?.map(|old| old.is_directory()), entry.is_directory()) {
            (Some(true), false) => {
                Err(format!("a file cannot replace the directory /{shown}").into())
            }
            (Some(false), true) => {
                Err(format!("a directory cannot replace the file /{shown}").into())
            }
            _same => self.insert(real, entry),
        }
    }

    /// Copies the content of `from` into the directory at the real path `into`. `adjust` returns the metadata of
    /// each copy, or `None` for a directory that keeps its existing metadata.
    pub(crate) fn merge(
        &mut self,
        from: &Selection,
        into: &Path,
        adjust: &dyn Fn(&Entry) -> Option<Entry>,
    ) -> Result<(), Error> {
        let mut places = BTreeMap::from([(Path::new(""), into.to_owned())]);
        for (path, entry) in &from.below {
            let above = path.parent().and_then(|above| places.get(above));
            let (Some(above), Some(name)) = (above, path.file_name()) else { continue };
            let (mut real, mut adjusted) = (above.join(name), adjust(entry));
            if entry.is_directory() {
                // If the destination is a symlink to a directory, like `/lib` in most images, keep the symlink and
                // copy the files to its target.
                if let Some(Entry { kind: Kind::Link(_), .. }) = self.current(&real)? {
                    (real, adjusted) = (self.resolve(&real)?.0, None);
                }
                places.insert(path, real.clone());
            }
            match adjusted {
                Some(entry) => self.put(&real, entry)?,
                None => self.directory(&real)?,
            }
        }
        Ok(())
    }

    /// Adds all changes to `archive`.
    pub(crate) fn pack(&self, archive: &mut Archive<'_>) -> Result<(), Error> {
        self.entries.iter().try_for_each(|(path, entry)| archive.add(path, entry))
    }
}
