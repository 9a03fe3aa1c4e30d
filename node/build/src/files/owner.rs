//! Resolves the names of users and groups to ids, using the files of a build stage. `--chown` and `WORKDIR` need
//! the ids to set the owner of files.

use super::tree::TreeNode;
use crate::error::Error;

/// Size limit for reading `/etc/passwd` and `/etc/group`.
const LIST_MAX: usize = 4 << 20;

/// Resolves `USER` or `USER:GROUP` to a uid and gid. Numbers are always ids. If no group is given, the gid is the
/// user's primary group from `/etc/passwd`. For a numeric user without a group, the gid equals the uid.
pub(crate) fn owner(root: &TreeNode, text: &str) -> Result<(u32, u32), Error> {
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    let (uid, gid) = ids(root, "/etc/passwd", if user.is_empty() { "0" } else { user })?;
    Ok((uid, if group.is_empty() { gid } else { ids(root, "/etc/group", group)?.0 }))
}

/// The third and fourth fields of the line for `name` in `file`. In `/etc/passwd`, these are the uid and the gid.
/// In `/etc/group`, the third field is the gid. If `name` is a number, that number is returned for both fields.
fn ids(root: &TreeNode, file: &str, name: &str) -> Result<(u32, u32), Error> {
    // The kernel interprets the highest id as "leave unchanged".
    let number = |text: &str| text.parse::<u32>().ok().filter(|id| *id != u32::MAX);
    if name.bytes().all(|it| it.is_ascii_digit()) {
        return Ok(number(name)
            .map(|id| (id, id))
            .ok_or_else(|| format!("{name} is not a valid id"))?);
    }
    let list = root.read(file, LIST_MAX)?.unwrap_or_default();
    let found = String::from_utf8_lossy(&list).lines().find_map(|line| {
        let mut fields = line.split(':');
        let id = fields.next().filter(|own| *own == name).and(fields.nth(1)).and_then(number)?;
        Some((id, fields.next().and_then(number).unwrap_or(id)))
    });
    let found = found.or((name == "root").then_some((0, 0)));
    Ok(found.ok_or_else(|| {
        format!("{name} is not in {file} of the stage: add it first, or give a number")
    })?)
}
