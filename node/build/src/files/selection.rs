//! Selects the files for a source of `COPY` or of a mount.

use std::io::Write;
use std::path::{Path, PathBuf};

use swarm_images::memory::Reservation;
use swarm_model::ordering::OrderBy as _;

use super::archive::Archive;
use super::entry::{Entry, Kind};
use super::tree::TreeNode;
use super::walk::walk;
use crate::error::Error;
use crate::ignore::Ignore;
use crate::pattern::{is_pattern, matches, names};

/// A file, or a directory with everything in it.
#[derive(Debug)]
pub(crate) struct Selection {
    /// The path of `top`, relative to the root of the context or stage.
    pub(crate) path: PathBuf,
    pub(crate) top: Entry,
    /// The files below `top`, with paths relative to `top`. Each directory comes before its entries.
    pub(crate) below: Vec<(PathBuf, Entry)>,
    _memory: Reservation,
}

impl Selection {
    /// A file or an empty directory that is on no disk.
    pub(crate) fn single(path: PathBuf, top: Entry) -> Self {
        Self { path, top, below: Vec::new(), _memory: Reservation::default() }
    }

    /// Selects `node` and the files below it, except those that `exclude` matches. `path` is the path of `node`.
    /// Returns `None` if `node` is a socket.
    pub(crate) fn of(
        path: PathBuf,
        node: &TreeNode,
        exclude: &Ignore,
    ) -> Result<Option<Self>, Error> {
        let Some(top) = node.entry()? else { return Ok(None) };
        let (mut below, mut memory) = (Vec::new(), Reservation::default());
        memory.grow(top.weight(&path))?;
        walk(node, exclude, &mut |path, node| {
            let Some(entry) = node.entry()? else { return Ok(()) };
            memory.grow(entry.weight(path))?;
            below.push((path.to_owned(), entry));
            Ok(())
        })?;
        Ok(Some(Self { path, top, below, _memory: memory }))
    }

    /// Makes root the owner of all selected files.
    pub(crate) fn chown_to_root(&mut self) {
        self.top.owner = (0, 0);
        self.below.iter_mut().for_each(|(_, entry)| entry.owner = (0, 0));
    }

    /// Writes the selection as an archive, under the path `name`. Without `has_times`, the archive depends only on
    /// names, contents, modes and owners.
    pub(crate) fn pack(
        &self,
        name: &Path,
        has_times: bool,
        out: &mut dyn Write,
    ) -> Result<(), Error> {
        let mut archive = Archive::new(out);
        let below = self.below.iter().map(|(path, entry)| (name.join(path), entry));
        for (path, entry) in [(name.to_owned(), &self.top)].into_iter().chain(below) {
            let mtime = if has_times { entry.mtime } else { 0 };
            archive.add(&path, &Entry { mtime, ..entry.clone() })?;
        }
        archive.finish()
    }
}

/// The file at `source` below `root`. Symlinks are resolved within `root`. Error messages refer to `root` as
/// `root_name`.
pub(crate) fn find(root: &TreeNode, source: &str, root_name: &str) -> Result<TreeNode, Error> {
    let path: PathBuf = names(source).into_iter().collect();
    let real = root.resolve(&path)?;
    root.at(&real)?.ok_or_else(|| {
        let why = if real != path {
            format!(
                "{source} leads through a link to /{}, which is not in {root_name}",
                real.display()
            )
        } else if names(&format!("root/{source}")).first() != Some(&"root") {
            format!("{source} is outside of {root_name}")
        } else {
            format!("{source} is not in {root_name}")
        };
        Error::Invalid(why)
    })
}

/// The files that `source` names, with their paths. A pattern may match nothing. `**` matches any number of
/// directories only if `is_deep` is set.
pub(crate) fn matching(
    root: &TreeNode,
    source: &str,
    is_deep: bool,
    root_name: &str,
) -> Result<Vec<(PathBuf, TreeNode)>, Error> {
    if !is_pattern(source) {
        return Ok(vec![(names(source).into_iter().collect(), find(root, source, root_name)?)]);
    }
    let mut found = vec![(PathBuf::new(), root.clone())];
    let mut memory = Reservation::default();
    let mut counted = |path: PathBuf, node: TreeNode| {
        memory.grow(path.as_os_str().len() + node.weight()).map(|()| (path, node))
    };
    for part in names(source) {
        for (above, dir) in std::mem::take(&mut found) {
            if part == "**" && is_deep {
                found.push(counted(above.clone(), dir.clone())?);
                walk(&dir, &Ignore::default(), &mut |path, node| {
                    if node.is_directory() {
                        found.push(counted(above.join(path), node.clone())?);
                    }
                    Ok(())
                })?;
                continue;
            }
            for name in dir.names()?.iter().filter(|it| matches(part, &it.to_string_lossy())) {
                let Some(child) = dir.child(name)? else { continue };
                // A dangling symlink is copied as a symlink.
                let target = child.link()?.and_then(|_| root.find(&child.path).ok().flatten());
                found.push(counted(above.join(name), target.unwrap_or(child))?);
            }
        }
        found.order_by(|one, two| one.0.cmp(&two.0));
        found.dedup_by(|one, two| one.0 == two.0);
    }
    Ok(found)
}

/// A here-document as a file.
pub(crate) fn text(name: &str, content: &str, mtime: i64) -> Selection {
    let top = Entry::new(Kind::Text(content.as_bytes().to_vec()), (0, 0), mtime);
    Selection::single(name.into(), top)
}
