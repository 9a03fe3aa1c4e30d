//! Opens and creates files, and reaches nothing outside of the given directory.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{self, AtFlags, Dir, FileType, Mode, OFlags, ResolveFlags, SeekFrom};
use rustix::io::{Errno, Result};

/// Maximum number of attempts to resolve one path, which take about 0.1 s. Nine out of ten attempts with a long
/// path fail while files are constantly being renamed.
const TRIES: u32 = 10_000;

/// Opens `path` as far as `how` allows.
pub fn resolve(root: impl AsFd, path: &Path, flags: OFlags, how: ResolveFlags) -> Result<OwnedFd> {
    let mut tries =
        (0..TRIES).map(|_| fs::openat2(&root, path, flags | OFlags::CLOEXEC, Mode::empty(), how));
    tries.find(|it| !matches!(it, Err(Errno::AGAIN | Errno::INTR))).unwrap_or(Err(Errno::AGAIN))
}

/// Opens a path without links below `root`. The empty path is `root`.
pub fn open(root: impl AsFd, path: &Path, flags: OFlags) -> Result<OwnedFd> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    resolve(
        root,
        path,
        flags,
        ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_MAGICLINKS,
    )
}

/// Opens an entry of `parent` if it is a directory, and not a link to one.
pub fn open_directory(parent: impl AsFd, name: impl rustix::path::Arg) -> Result<File> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(fs::openat(parent, name, flags, Mode::empty())?.into())
}

/// A path to the very file that is open. Its name may belong to a device by now, and merely opening some devices
/// reboots the machine.
pub fn path_of(file: impl AsFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_fd().as_raw_fd()).into()
}

/// Whether a directory can have an entry with this name.
pub fn is_name(name: &[u8]) -> bool {
    !matches!(name, b"" | b"." | b"..") && !name.contains(&b'/') && !name.contains(&0)
}

fn checked(name: &OsStr) -> Result<&OsStr> {
    is_name(name.as_bytes()).then_some(name).ok_or(Errno::INVAL)
}

/// The entries of a directory, sorted.
pub fn names(dir: impl AsFd) -> Result<Vec<OsString>> {
    let names =
        Dir::read_from(dir)?.map(|it| Ok(OsStr::from_bytes(it?.file_name().to_bytes()).to_owned()));
    let mut names = names.collect::<Result<Vec<_>>>()?;
    names.retain(|it| is_name(it.as_bytes()));
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

/// Creates an entry of the type in `mode`, and never replaces one. A file or a directory is private, and is
/// returned open. `target` is for a symbolic link, and `device` for a device.
pub fn create(
    dir: impl AsFd,
    name: &OsStr,
    mode: u32,
    target: &[u8],
    device: u64,
) -> Result<Option<File>> {
    let (name, private) = (checked(name)?, Mode::RUSR | Mode::WUSR);
    let new = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    match FileType::from_raw_mode(mode) {
        FileType::RegularFile => Ok(Some(fs::openat(dir, name, new, private)?.into())),
        FileType::Directory => {
            fs::mkdirat(&dir, name, Mode::RWXU).and_then(|()| open_directory(dir, name)).map(Some)
        }
        FileType::Symlink => fs::symlinkat(target, dir, name).map(|()| None),
        kind => fs::mknodat(dir, name, kind, Mode::from_raw_mode(mode), device).map(|()| None),
    }
}

/// Creates a hard link to the path `first` below `root`. That path may have any length.
pub fn link(root: impl AsFd, first: &Path, dir: impl AsFd, name: &OsStr) -> Result<()> {
    let mut steps = first.strip_prefix(".").unwrap_or(first).iter().map(checked);
    let old = steps.next_back().ok_or(Errno::INVAL)??;
    let parent =
        steps.try_fold(open_directory(root, ".")?, |dir, step| open_directory(dir, step?))?;
    fs::linkat(parent, old, dir, checked(name)?, AtFlags::empty())
}

/// The start and the end of the first range with data from `at` on. Both are `u64::MAX` if there is none.
pub fn extent(file: &File, at: u64) -> Result<(u64, u64)> {
    let with_end = |start| Ok((start, fs::seek(file, SeekFrom::Hole(start))?.max(start + 1)));
    match fs::seek(file, SeekFrom::Data(at)).and_then(with_end) {
        Err(Errno::NXIO) => Ok((u64::MAX, u64::MAX)),
        Err(Errno::INVAL | Errno::OPNOTSUPP) => Ok((at, u64::MAX)),
        found => found,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_and_no_link_leads_out_and_an_empty_subpath_is_not_the_whole() {
        let home = tempfile::tempdir().unwrap();
        let top = File::open(&home).unwrap();
        let make = |dir: &File, name: &str, kind: FileType| {
            create(dir, name.as_ref(), kind.as_raw_mode(), b"..", 0)
        };
        let root = make(&top, "root", FileType::Directory).unwrap().unwrap();
        make(&top, "secret", FileType::RegularFile)
            .and(make(&root, "up", FileType::Symlink))
            .unwrap();
        for name in ["", ".", "..", "../new", "up/new", "up"] {
            assert!(make(&root, name, FileType::RegularFile).is_err(), "{name}");
        }
        for path in
            ["../secret".into(), "up/secret".into(), home.path().join("secret"), PathBuf::new()]
        {
            assert!(link(&root, &path, &root, "new".as_ref()).is_err(), "{path:?}");
            assert!(
                resolve(&root, &path, OFlags::PATH, ResolveFlags::BENEATH).is_err(),
                "{path:?}"
            );
        }
    }
}
