//! Compares the writable layer of a container with its image, and packs whole trees.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::archive::Archive;
use super::tree::TreeNode;
use super::upper::Upper;
use super::walk::walk;
use crate::error::Error;
use crate::ignore::Ignore;

/// How a file of a container differs from the image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ChangeKind {
    /// The file was written to. For a directory: something in it has changed.
    Modified,
    /// The image has no such file.
    Added,
    /// Only the image has the file.
    Deleted,
}

/// A callback that receives each change: the file's path relative to the root, the kind of change, and the file's
/// size.
type Note<'a> = &'a mut dyn FnMut(&Path, ChangeKind, u64) -> Result<(), Error>;

/// Reports how `upper` differs from the tree `below`. Each directory comes before its entries.
pub(crate) fn diff(upper: &Upper, below: &TreeNode, note: Note<'_>) -> Result<(), Error> {
    // The outermost opaque directory on the current path. An opaque directory hides the image's files in that
    // directory and in all its subdirectories.
    let mut opaque: Option<PathBuf> = None;
    walk(&upper.root, &Ignore::default(), &mut |path, node| {
        if upper.stubs.contains(path) {
            return Ok(());
        }
        let old = below.at(path)?;
        if node.is_whiteout() {
            return old.map_or(Ok(()), |_old| note(path, ChangeKind::Deleted, 0));
        }
        let size = node.size();
        let Some(old) = old else { return note(path, ChangeKind::Added, size) };
        note(path, ChangeKind::Modified, size)?;
        if !opaque.as_ref().is_some_and(|opaque| path.starts_with(opaque)) {
            opaque = node.is_opaque().then(|| path.to_owned());
        }
        if opaque.is_some() && node.is_directory() {
            for name in &old.names()? - &node.names()? {
                if old.child(&name)?.is_some() {
                    note(&path.join(name), ChangeKind::Deleted, 0)?;
                }
            }
        }
        Ok(())
    })
}

/// Adds all files of `tree` to `archive`.
pub(crate) fn pack_tree(tree: &TreeNode, archive: &mut Archive<'_>) -> Result<(), Error> {
    walk(tree, &Ignore::default(), &mut |path, node| {
        node.entry()?.map_or(Ok(()), |entry| archive.add(path, &entry))
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rustix::fs::{CWD, FileType, Mode, XattrFlags, mknodat, setxattr};
    use swarm_images::Root;

    use super::*;

    #[test]
    fn a_directory_may_disappear_during_the_comparison() {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("brief")).unwrap();
        let below = TreeNode::of_layers(&[]).unwrap();
        let root = Root { mode: 0o755, uid: 0, gid: 0 };
        let upper = Upper::open(home.path(), &below, root, &[]).unwrap();
        diff(&upper, &below, &mut |path, _kind, _size| {
            fs::remove_dir(home.path().join(path)).unwrap();
            Ok(())
        })
        .unwrap();
        assert!(!home.path().join("brief").exists());
    }

    #[test]
    fn changes_are_listed_without_mount_points() {
        let home = tempfile::tempdir().unwrap();
        let at = |path: &str| home.path().join(path);
        let of_image = ["image/gone", "image/old", "image/same", "image/new-dir/sub/hidden"];
        for file in of_image.into_iter().chain(["upper/old", "upper/new-dir/sub/added"]) {
            fs::create_dir_all(at(file).parent().unwrap()).unwrap();
            fs::write(at(file), "123").unwrap();
        }
        fs::create_dir_all(at("upper/mnt/data")).unwrap();
        let listed = || {
            let below = TreeNode::of_layers(&[at("image")]).unwrap();
            let root = Root { mode: 0o755, uid: 0, gid: 0 };
            let upper = Upper::open(&at("upper"), &below, root, &["/mnt/data"]).unwrap();
            let mut all = Vec::new();
            let mut note = |path: &Path, kind, size| {
                all.push(format!("{kind:?} {} {size}", path.display()));
                Ok(())
            };
            diff(&upper, &below, &mut note).unwrap();
            all.join(", ")
        };
        let (dirs, files) = (
            "Modified new-dir 0, Modified new-dir/sub 0",
            "Added new-dir/sub/added 3, Modified old 3",
        );
        assert_eq!(listed(), format!("{dirs}, {files}"));
        // Only root can mark a directory as opaque.
        if setxattr(at("upper/new-dir"), "trusted.overlay.opaque", b"y", XattrFlags::empty())
            .is_ok()
        {
            mknodat(CWD, at("upper/gone"), FileType::CharacterDevice, Mode::empty(), 0).unwrap();
            let expected = format!("Deleted gone 0, {dirs}, Deleted new-dir/sub/hidden 0, {files}");
            assert_eq!(listed(), expected);
        }
    }
}
