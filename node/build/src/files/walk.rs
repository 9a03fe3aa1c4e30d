//! Visits all files below a directory, in the order of their names.

use std::path::{Path, PathBuf};

use swarm_images::memory::Reservation;

use super::tree::TreeNode;
use crate::error::Error;
use crate::ignore::Ignore;

/// A callback that receives each file with its path relative to the start.
pub(super) type Visit<'a> = &'a mut dyn FnMut(&Path, &TreeNode) -> Result<(), Error>;

/// Visits the files below `start` that `ignore` does not exclude. Each directory comes before its entries. An
/// excluded directory is visited only if a `!` pattern re-includes a file below that directory. Symlinks are
/// not followed.
pub(super) fn walk(start: &TreeNode, ignore: &Ignore, visit: Visit<'_>) -> Result<(), Error> {
    let names_of = |dir: &TreeNode| {
        let mut memory = Reservation::default();
        dir.names_within(&mut memory).map(|names| (names.into_iter(), memory))
    };
    // The open directories, each with the names that remain to be read. The first `visited` directories have
    // already been passed to `visit`.
    let mut open = vec![(PathBuf::new(), start.clone(), names_of(start)?)];
    let mut visited = 1;
    while let Some((above, dir, (names, _memory))) = open.last_mut() {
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
            let names = names_of(&node)?;
            open.push((path, node, names));
        }
    }
    Ok(())
}
