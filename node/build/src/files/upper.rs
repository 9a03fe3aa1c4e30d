//! Converts the writable layer of a container into a layer archive.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use swarm_images::Root;

use super::archive::Archive;
use super::changes::check_name;
use super::entry::{Entry, Kind};
use super::tree::TreeNode;
use super::walk::walk;
use crate::error::Error;
use crate::ignore::Ignore;

/// The changes that a program has made.
#[derive(Debug)]
pub(crate) struct Upper {
    pub(super) root: TreeNode,
    /// The entry for `/`, if the program has changed its owner or mode.
    top: Option<Entry>,
    /// The files and directories that were created only to serve as mount points.
    pub(super) stubs: BTreeSet<PathBuf>,
}

impl Upper {
    /// Reads the writable layer `dir`, which lies on top of the files in `below`. `old` is the earlier owner and
    /// mode of `/`, and `targets` are the mount points. Files that were created only as mount points are left out
    /// of the archive. They are never removed from the disk, because a removal could follow symlinks that the
    /// program has put into their paths.
    pub(crate) fn open(
        dir: &Path,
        below: &TreeNode,
        old: Root,
        targets: &[&str],
    ) -> Result<Self, Error> {
        let root = TreeNode::of_directory(dir)?;
        let is_changed = |top: &Entry| (top.mode, top.owner) != (old.mode, (old.uid, old.gid));
        let top = root.entry()?.filter(is_changed);
        let mut created = BTreeSet::new();
        for target in targets {
            for path in below.resolve(Path::new(target))?.ancestors() {
                if below.at(path)?.is_none() {
                    created.insert(path.to_owned());
                }
            }
        }
        let mut stubs = BTreeSet::new();
        // Reverse order visits the entries of a directory before the directory.
        for path in created.into_iter().rev() {
            let Some(node) = root.at(&path)? else { continue };
            let is_unused = match node.entry()?.map(|entry| entry.kind) {
                Some(Kind::Directory) => {
                    node.names()?.iter().all(|it| stubs.contains(&path.join(it)))
                }
                Some(Kind::File(stored)) => stored.size == 0,
                Some(Kind::Text(_) | Kind::Link(_) | Kind::Special(..)) | None => false,
            };
            stubs.extend(is_unused.then_some(path));
        }
        Ok(Self { root, top, stubs })
    }

    pub(crate) fn is_empty(&self) -> Result<bool, Error> {
        let names = self.root.names()?;
        Ok(self.top.is_none() && names.iter().all(|name| self.stubs.contains(Path::new(name))))
    }

    /// Adds all changes to `archive`.
    pub(crate) fn pack(&self, archive: &mut Archive<'_>) -> Result<(), Error> {
        if let Some(top) = &self.top {
            archive.add(Path::new(""), top)?;
        }
        let mark = Entry::new(Kind::Text(Vec::new()), (0, 0), 0);
        walk(&self.root, &Ignore::default(), &mut |path, node| {
            check_name(path)?;
            if node.is_whiteout() {
                let mut name = OsString::from(".wh.");
                name.push(path.file_name().unwrap_or_default());
                return archive.add(&path.with_file_name(name), &mark);
            }
            let Some(entry) = node.entry()?.filter(|_| !self.stubs.contains(path)) else {
                return Ok(());
            };
            archive.add(path, &entry)?;
            if node.is_opaque() { archive.add(&path.join(".wh..wh..opq"), &mark) } else { Ok(()) }
        })
    }
}
