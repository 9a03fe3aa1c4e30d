//! Measures directory trees that tasks may change at the same time. Follows no links, and enters no mounts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, fstat, openat, statat};

/// Deeper directories are not entered, because each level keeps a descriptor open.
pub const DEPTH_MAX: usize = 128;
/// The unit of `st_blocks`, in bytes.
const BLOCK: u64 = 512;
const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// The disk space of everything in the directory `path`, in bytes. Files that cannot be read count as empty.
/// Blocks on the disk.
pub fn bytes_in(path: &Path) -> u64 {
    walk(path, 0).0
}

/// The size of a tree for a quota, in which empty files count too. `None` if the tree is too deep to measure.
pub fn charged_bytes_in(path: &Path) -> Option<u64> {
    let (bytes, is_complete) = walk(path, 8);
    is_complete.then_some(bytes)
}

/// The size of a tree with at least `least` blocks for each file, and whether all its directories were entered.
fn walk(path: &Path, least: u64) -> (u64, bool) {
    let Ok(root) = openat(CWD, path, DIRECTORY, Mode::empty()) else { return (0, true) };
    let Ok(top) = fstat(&root) else { return (0, true) };
    let (mut open, mut linked) = (Vec::from_iter(Dir::new(root).ok()), BTreeSet::new());
    let (mut total, mut is_complete) = (0_u64, true);
    while let Some(dir) = open.last_mut() {
        let Some(Ok(entry)) = dir.next() else {
            open.pop();
            continue;
        };
        let name = entry.file_name();
        let Some(above) = dir.fd().ok().filter(|_fd| name != c"." && name != c"..") else {
            continue;
        };
        let Ok(found) = statat(above, name, AtFlags::SYMLINK_NOFOLLOW) else { continue };
        let is_dir = FileType::from_raw_mode(found.st_mode) == FileType::Directory;
        let is_counted = !is_dir && found.st_nlink > 1 && !linked.insert(found.st_ino);
        if is_counted || is_dir && found.st_dev != top.st_dev {
            continue;
        }
        total =
            total.saturating_add(u64::try_from(found.st_blocks).unwrap_or(0).max(least) * BLOCK);
        let inner =
            is_dir.then(|| openat(above, name, DIRECTORY | OFlags::NOFOLLOW, Mode::empty()));
        if open.len() < DEPTH_MAX {
            open.extend(inner.and_then(|inner| inner.and_then(Dir::new).ok()));
        } else if is_dir {
            is_complete = false;
        }
    }
    (total, is_complete)
}

/// The disk space of each `wanted` entry of the directory `path`, by name. Blocks on the disk.
pub fn bytes_of_each(path: &Path, wanted: impl Fn(&str) -> bool) -> BTreeMap<String, u64> {
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let measure = |entry: std::fs::DirEntry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        let found = entry.metadata().ok().filter(|_found| wanted(&name))?;
        let bytes = match found.is_dir() {
            true => bytes_in(&entry.path()),
            false => std::os::unix::fs::MetadataExt::blocks(&found) * BLOCK,
        };
        Some((name, bytes))
    };
    entries.filter_map(measure).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn links_and_holes_take_no_space() {
        const MIB: u64 = 1 << 20;
        let home = tempfile::tempdir().expect("a directory");
        let (tree, outside) = (home.path().join("tree"), home.path().join("outside"));
        for dir in [tree.join("a/b"), outside.clone()] {
            fs::create_dir_all(&dir).expect("created");
            fs::write(dir.join("file"), vec![1; 1 << 20]).expect("written");
        }
        fs::hard_link(tree.join("a/b/file"), tree.join("again")).expect("linked");
        std::os::unix::fs::symlink(&outside, tree.join("link")).expect("linked");
        fs::File::create(tree.join("hole")).and_then(|it| it.set_len(9 * MIB)).expect("written");
        assert_eq!(bytes_in(&tree) / MIB, 1);
        assert_eq!(bytes_of_each(home.path(), |_name| true)["outside"] / MIB, 1);
        assert_eq!(bytes_in(&tree.join("missing")), 0);
    }
}
