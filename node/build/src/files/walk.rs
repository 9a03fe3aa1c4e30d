//! Visits all files below a directory, in the order of their names.

use std::path::{Path, PathBuf};

use super::tree::TreeNode;
use crate::error::Error;
use crate::ignore::Ignore;

/// A callback that receives each file with its path relative to the start.
pub(super) type Visit<'a> = &'a mut dyn FnMut(&Path, &TreeNode) -> Result<(), Error>;

/// Visits the files below `start` that `ignore` does not exclude. Each directory comes before its entries. An
/// excluded directory is visited only if a `!` pattern re-includes a file below that directory. Symlinks are
/// not followed.
pub(super) fn walk(start: &TreeNode, ignore: &Ignore, visit: Visit<'_>) -> Result<(), Error> {
    // The open directories, each with the names that remain to be read. The first `visited` directories have
    // already been passed to `visit`.
    let mut open = vec![(PathBuf::new(), start.clone(), start.names()?.into_iter())];
    let mut visited = 1;
    while let Some((above, dir, names)) = open.last_mut() {
        let Some(name) = names.next() else {
            open.pop();
            visited = visited.min(open.len());
            continue;
        };
        let path = above.join(&name);
        let is_excluded = ignore.excludes(&path);
        if is_excluded && !ignore.has_exception_below(&path) {
            continue;
        }
        let Some(node) = dir.child(&name)? else { continue };
        if !is_excluded {
            open[visited..].iter().try_for_each(|(path, dir, _)| visit(path, dir))?;
            visit(&path, &node)?;
            visited = open.len() + usize::from(node.is_directory());
        }
        if node.is_directory() {
            let names = node.names()?.into_iter();
            open.push((path, node, names));
        }
    }
    Ok(())
}
