//! Removes a directory tree that programs have written. The tree may be too deep to keep one descriptor open per
//! level, and it may contain links or files that are protected against removal. Other programs of the same user
//! may move directories out of the tree during the removal.

use std::ffi::{CStr, CString};
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{
    AtFlags, CWD, Dir, FileType, IFlags, Mode, OFlags, ResolveFlags, fstat, ioctl_getflags,
    ioctl_setflags, openat, openat2, unlinkat,
};
use rustix::io::{Errno, Result};

/// Resolves only paths below the given directory, without following links or entering mounts.
const BELOW: ResolveFlags =
    ResolveFlags::BENEATH.union(ResolveFlags::NO_SYMLINKS).union(ResolveFlags::NO_XDEV);
const OPEN: OFlags =
    OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// Maximum number of subdirectory names that are remembered per level. Remembering them means that a large
/// directory does not have to be read again for each subdirectory.
const AT_ONCE: usize = 100;

/// Removes a directory with everything in it; a missing directory is not an error.
///
/// # Errors
/// When the kernel refuses to remove a file, or a program has created or moved files meanwhile.
pub fn remove(dir: &Path) -> io::Result<()> {
    let here = match openat(CWD, dir, OPEN, Mode::empty()) {
        Err(Errno::NOENT) => return Ok(()),
        opened => opened?,
    };
    empty(here)?;
    Ok(unlinkat(CWD, dir, AtFlags::REMOVEDIR)?)
}

/// Removes an entry of a directory, with everything in it.
pub(super) fn remove_at(above: &OwnedFd, name: &CStr) -> io::Result<()> {
    match openat(above, name, OPEN, Mode::empty()) {
        Err(Errno::NOTDIR | Errno::LOOP) => Ok(take(above, name, AtFlags::empty())?),
        opened => {
            empty(opened?)?;
            Ok(take(above, name, AtFlags::REMOVEDIR)?)
        }
    }
}

fn empty(mut here: OwnedFd) -> io::Result<()> {
    // The ancestors of the current directory, each with the entries that remain to be removed.
    let mut above = Vec::new();
    let mut left = clear(&here)?;
    loop {
        if let Some(name) = left.full.last() {
            let inner = openat2(&here, name.as_c_str(), OPEN, Mode::empty(), BELOW)?;
            above.push((number(&here)?, left));
            left = clear(&inner)?;
            here = inner;
            continue;
        }
        if left.has_more {
            left = clear(&here)?;
            continue;
        }
        let Some((expected, found)) = above.pop() else { return Ok(()) };
        left = found;
        here = openat(&here, "..", OPEN, Mode::empty())?;
        // Check that `..` is the expected parent. If the directory was moved, its parent could now be any
        // directory on the machine.
        if number(&here)? != expected {
            return Err(io::Error::other("a directory was moved during its removal"));
        }
        if let Some(name) = left.full.pop() {
            take(&here, &name, AtFlags::REMOVEDIR)?;
        }
    }
}

/// Identifies an open directory.
fn number(dir: &OwnedFd) -> Result<(u64, u64)> {
    let about = fstat(dir)?;
    Ok((about.st_dev, about.st_ino))
}

/// The entries that are left in a directory.
struct Left {
    /// Subdirectories that are not empty. The last one is processed next.
    full: Vec<CString>,
    /// Whether there are entries that were not read yet.
    has_more: bool,
}

/// Removes entries, and stops once [`AT_ONCE`] non-empty directories have been found.
fn clear(here: &OwnedFd) -> Result<Left> {
    let mut full = Vec::new();
    for entry in Dir::read_from(here)? {
        let entry = entry?;
        let name = entry.file_name();
        if name == c"." || name == c".." {
            continue;
        }
        // Some file systems do not report the type, so any entry that is not known to be a directory is first
        // tried as a file.
        let taken = match entry.file_type() {
            FileType::Directory => Err(Errno::ISDIR),
            _ => take(here, name, AtFlags::empty()),
        };
        match taken {
            // Both errors mean that the entry is a directory.
            Err(Errno::ISDIR | Errno::PERM) => match take(here, name, AtFlags::REMOVEDIR) {
                Err(Errno::NOTEMPTY | Errno::EXIST) => full.push(name.to_owned()),
                taken => taken?,
            },
            // A program has already removed the entry.
            Err(Errno::NOENT) => {}
            taken => taken?,
        }
        if full.len() == AT_ONCE {
            return Ok(Left { full, has_more: true });
        }
    }
    Ok(Left { full, has_more: false })
}

fn take(here: &OwnedFd, name: &CStr, flags: AtFlags) -> Result<()> {
    match unlinkat(here, name, flags) {
        Err(Errno::PERM) => {
            // The file or its directory may be marked as immutable.
            let read = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
            let own = openat2(here, name, read, Mode::empty(), BELOW);
            for file in own.iter().chain([here]) {
                release(file).ok();
            }
            unlinkat(here, name, flags)
        }
        taken => taken,
    }
}

fn release(file: &OwnedFd) -> Result<()> {
    let marks = IFlags::IMMUTABLE | IFlags::APPEND;
    let flags = ioctl_getflags(file)?;
    if flags.intersects(marks) { ioctl_setflags(file, flags.difference(marks)) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt as _, symlink};
    use std::thread;

    use rustix::fs::mkdirat;

    use super::*;

    #[test]
    fn any_tree_of_a_container_is_removed_and_nothing_else() {
        let home = tempfile::tempdir().unwrap();
        let (tree, kept) = (home.path().join("tree"), home.path().join("kept"));
        fs::create_dir_all(tree.join("a/b")).unwrap();
        fs::write(&kept, "").unwrap();
        fs::write(tree.join("a/file"), "").unwrap();
        symlink(home.path(), tree.join("a/out")).unwrap();
        symlink(&kept, tree.join("link")).unwrap();
        fs::set_permissions(tree.join("a/b"), Permissions::from_mode(0o000)).unwrap();
        // The tree is deeper than the maximum path length allows, and has more levels than the limit for open
        // files.
        let mut here = openat(CWD, &tree, OPEN, Mode::empty()).unwrap();
        for _ in 0..1500 {
            mkdirat(&here, "deeper", Mode::from_raw_mode(0o755)).unwrap();
            here = openat(&here, "deeper", OPEN, Mode::empty()).unwrap();
        }
        drop(here);
        remove(&tree).unwrap();
        remove(&tree).unwrap();
        assert!(!tree.exists() && kept.exists());
    }

    #[test]
    fn moving_a_directory_during_its_removal_removes_nothing_else() {
        const FILES: usize = 3000;
        let home = tempfile::tempdir().unwrap();
        let [tree, elsewhere] = ["tree", "elsewhere"].map(|name| home.path().join(name));
        let inner = tree.join("a/inner");
        fs::create_dir(&elsewhere).unwrap();
        fs::write(elsewhere.join("kept"), "").unwrap();
        let mut was_moved = false;
        for _attempt in 0..50 {
            fs::create_dir_all(&inner).unwrap();
            for number in 0..FILES {
                fs::write(inner.join(number.to_string()), "").unwrap();
            }
            let removed = thread::scope(|scope| {
                let remover = scope.spawn(|| remove(&tree));
                while fs::read_dir(&inner).map_or(0, Iterator::count) == FILES {}
                fs::rename(&inner, elsewhere.join("inner")).ok();
                remover.join().unwrap()
            });
            assert!(elsewhere.join("kept").exists(), "a file beside the moved directory must stay");
            was_moved = removed.is_err();
            if was_moved {
                break;
            }
        }
        assert!(was_moved, "one of the attempts must move the directory during the removal");
        remove(&tree).unwrap();
    }
}
