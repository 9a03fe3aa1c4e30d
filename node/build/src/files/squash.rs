//! Merges the top layers of an image into one.

use std::ffi::OsString;

use swarm_images::memory::Reservation;

use super::archive::Archive;
use super::entry::{Entry, Kind};
use super::tree::TreeNode;
use crate::error::Error;

/// Adds to `archive` the changes that turn the tree `base` into `whole`. `whole` is `base` with more layers on it,
/// and `top` is the tree of those additional layers alone. Only the directories in `top` are visited, so unchanged
/// directories of `base` are not read.
pub(crate) fn squash(
    archive: &mut Archive<'_>,
    [base, top, whole]: [&TreeNode; 3],
) -> Result<(), Error> {
    let mark = Entry::new(Kind::Text(Vec::new()), (0, 0), 0);
    let mut open = vec![(Some(base.clone()), top.clone(), whole.clone())];
    let mut memory = Reservation::default();
    while let Some((base, top, whole)) = open.pop() {
        let mut names = top.names()?;
        names.extend(base.as_ref().map(TreeNode::names).transpose()?.into_iter().flatten());
        for name in names {
            let below = base.as_ref().map(|base| base.child(&name)).transpose()?.flatten();
            match (top.child(&name)?, whole.child(&name)?) {
                (Some(changed), Some(node)) => {
                    node.entry()?.iter().try_for_each(|entry| archive.add(&node.path, entry))?;
                    if node.is_directory() {
                        memory.grow(3 * node.weight())?;
                        open.push((below, changed, node));
                    }
                }
                (_, None) if below.is_some() => {
                    let mut whiteout = OsString::from(".wh.");
                    whiteout.push(&name);
                    archive.add(&whole.path.join(whiteout), &mark)?;
                }
                (_, None) | (None, Some(_)) => {}
            }
        }
    }
    Ok(())
}
