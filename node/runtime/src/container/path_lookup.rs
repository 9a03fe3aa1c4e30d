//! Resolves paths in a container's file system, starting from a descriptor for its root.
//!
//! An image may contain symbolic links to any target. The container's own directories (`/proc`, `/dev`, …) are
//! never reached through a link. Paths from a user are resolved as a program in the container would resolve them.
//! Neither kind of path can escape from the container's root.

use std::ffi::OsStr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Mode, OFlags, ResolveFlags, mkdirat, openat, readlinkat};
use rustix::io::{Errno, Result};
pub(super) use swarm_file::tree::resolve as open;

/// Maximum number of directories and links in one path: a path has at most 4096 bytes.
const STEPS: u32 = 4096;
const DIRECTORY: Mode = Mode::from_raw_mode(0o755);
const FILE: Mode = Mode::from_raw_mode(0o644);
/// Flags for a lookup that neither leaves the root nor follows links.
const STRAIGHT: ResolveFlags =
    ResolveFlags::BENEATH.union(ResolveFlags::NO_SYMLINKS).union(ResolveFlags::NO_MAGICLINKS);
/// Flags for a lookup that resolves links as the container would, but refuses the magic links in `/proc`.
const INSIDE: ResolveFlags = ResolveFlags::IN_ROOT.union(ResolveFlags::NO_MAGICLINKS);

/// The kind of file that is created if the path does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Directory,
    File,
}

fn find(root: impl AsFd, path: &Path, how: ResolveFlags) -> Result<OwnedFd> {
    open(root, path, OFlags::PATH, how)
}

/// Opens one of the container's own directories, such as `proc`, and creates the directory if it is missing. Fails
/// if the path is a link.
pub(super) fn own(root: impl AsFd, path: &str) -> Result<OwnedFd> {
    let path = Path::new(path);
    match find(&root, path, STRAIGHT) {
        Err(Errno::NOENT) => {
            mkdirat(&root, path, DIRECTORY)?;
            find(root, path, STRAIGHT)
        }
        found => found,
    }
}

/// Opens `path` without following any link; `None` if the path does not exist.
pub(super) fn existing(root: impl AsFd, path: &str) -> Result<Option<OwnedFd>> {
    match find(root, Path::new(path), STRAIGHT) {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::ACCESS) => Ok(None),
        found => found.map(Some),
    }
}

/// Opens an absolute path as a program in the container would see it.
pub(super) fn inside(root: impl AsFd, path: &Path) -> Result<OwnedFd> {
    find(root, path, INSIDE)
}

/// Like [`inside`], but fails with [`Errno::XDEV`] if the path leads into another mount, such as `/sys`.
pub(super) fn in_image(root: impl AsFd, path: &Path) -> Result<OwnedFd> {
    find(root, path, INSIDE | ResolveFlags::NO_XDEV)
}

/// Like [`inside`], but the path and its parent directories are created if missing.
pub(super) fn made(root: impl AsFd, path: &Path, kind: Kind) -> Result<OwnedFd> {
    make(&root, path, kind, &mut { STEPS })
}

fn make(root: &impl AsFd, path: &Path, kind: Kind, steps: &mut u32) -> Result<OwnedFd> {
    let mut path = path.to_owned();
    loop {
        *steps = steps.checked_sub(1).ok_or(Errno::LOOP)?;
        match inside(root, &path) {
            Err(Errno::NOENT) => {}
            found => return found,
        }
        let Some(Component::Normal(name)) = path.components().next_back() else {
            return Err(Errno::NOENT);
        };
        let above = path.parent().filter(|above| !above.as_os_str().is_empty());
        let above = above.unwrap_or(Path::new("/"));
        let dir = make(root, above, Kind::Directory, steps)?;
        match create(&dir, name, kind) {
            // The name is a link whose target is missing: create the target.
            Err(Errno::EXIST) => path = above.join(target(&dir, name)?),
            Err(error) => return Err(error),
            Ok(()) => {}
        }
    }
}

fn create(dir: &OwnedFd, name: &OsStr, kind: Kind) -> Result<()> {
    match kind {
        Kind::Directory => mkdirat(dir, name, DIRECTORY),
        Kind::File => {
            let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
            openat(dir, name, flags, FILE).map(drop)
        }
    }
}

fn target(dir: &OwnedFd, name: &OsStr) -> Result<PathBuf> {
    let target = readlinkat(dir, name, Vec::new())?;
    Ok(PathBuf::from(OsStr::from_bytes(target.as_bytes())))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    use super::*;

    fn outside(home: &Path) -> bool {
        fs::read_dir(home).unwrap().count() > 1
    }

    #[test]
    fn links_of_an_image_never_lead_out_of_the_container() {
        let home = tempfile::tempdir().unwrap();
        let image = home.path().join("image");
        fs::create_dir(&image).unwrap();
        let root = File::open(&image).unwrap();
        symlink("/run", image.join("var")).unwrap();
        symlink("../../../../up/file", image.join("climb")).unwrap();
        symlink("round", image.join("round")).unwrap();
        symlink(home.path(), image.join("proc")).unwrap();
        let made = |path: &str, kind| made(&root, Path::new(path), kind);
        assert!(made("/var/lock/x", Kind::Directory).is_ok());
        assert!(image.join("run/lock/x").is_dir());
        assert!(made("/climb", Kind::File).is_ok());
        assert!(image.join("up/file").is_file());
        assert!(made("/x/y/file", Kind::File).is_ok() && image.join("x/y/file").is_file());
        assert_eq!(made("/round", Kind::File).unwrap_err(), Errno::LOOP);
        assert_eq!(own(&root, "proc").unwrap_err(), Errno::LOOP);
        assert!(own(&root, "sys").is_ok() && image.join("sys").is_dir());
        assert!(existing(&root, "nothing/there").unwrap().is_none());
        assert!(!outside(home.path()), "a file was created outside the image");
    }

    #[test]
    fn renames_at_the_same_time_do_not_make_a_lookup_fail() {
        let home = tempfile::tempdir().unwrap();
        let [image, one, two] = ["image", "one", "two"].map(|name| home.path().join(name));
        fs::create_dir_all(image.join("a")).unwrap();
        fs::write(&one, "").unwrap();
        let (root, is_over) = (File::open(&image).unwrap(), AtomicBool::new(false));
        let path = format!("/{}a", "a/../".repeat(50));
        let found = thread::scope(|scope| {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    fs::rename(&one, &two).and_then(|()| fs::rename(&two, &one)).unwrap();
                }
            });
            let found = (0..5000).all(|_time| inside(&root, Path::new(&path)).is_ok());
            is_over.store(true, Ordering::Relaxed);
            found
        });
        assert!(found);
    }
}
