//! Directories with the files of a task: its configs, and the secrets of a host program.
//!
//! Other programs may already run as the task's user. A new directory is therefore accessible only to this process
//! until all its files are written. All names are looked up relative to a descriptor, without following links.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{
    CWD, Gid, Mode, OFlags, RenameFlags, Uid, fchmod, fchown, mkdirat, openat, renameat_with,
};
use rustix::io::Errno;

use super::launch_record::Account;
use super::search_permission;
use crate::{ConfigFile, Failure, container};

/// Flags for opening a directory, but not a link to a directory.
const DIRECTORY: OFlags =
    OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
/// Flags for a file that must not exist yet.
const NEW: OFlags = OFlags::WRONLY
    .union(OFlags::CREATE)
    .union(OFlags::EXCL)
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC);

/// User and group of a file; `None` keeps those of this process.
pub(super) type Owner = (Option<u32>, Option<u32>);

/// Creates `dir` with `configs`. Only the task's user may enter the directory.
pub(super) fn write(
    dir: &Path,
    configs: &[ConfigFile],
    account: Option<&Account>,
) -> Result<(), Failure> {
    let owner = owner(account);
    let failed = |source: io::Error| Failure::at("write configs below", dir, source);
    let new = create(dir).map_err(failed)?;
    for config in configs {
        let relative = relative(&config.path)?;
        put(&new, &relative, config, owner)
            .map_err(|source| Failure::at("write config", &dir.join(&relative), source))?;
    }
    give(&new, owner).map_err(failed)
}

/// Replaces the directory and all its files atomically. A program that opens a file sees either the old or the new
/// content.
pub(super) fn replace(
    dir: &Path,
    configs: &[ConfigFile],
    account: Option<&Account>,
) -> Result<(), Failure> {
    let new = successor(dir);
    let failed = |source: io::Error| Failure::at("replace the files in", dir, source);
    let replaced = write(&new, configs, account).and_then(|()| {
        let exchanged = renameat_with(CWD, &new, CWD, dir, RenameFlags::EXCHANGE);
        exchanged.map_err(|error| failed(error.into()))
    });
    // If the exchange succeeded, `new` is now the old directory. If the exchange failed, `new` is the unused
    // replacement.
    remove(&new).map_err(failed)?;
    replaced
}

/// The temporary path at which a directory's replacement is written.
fn successor(dir: &Path) -> PathBuf {
    let mut path = dir.as_os_str().to_owned();
    path.push(".new");
    path.into()
}

/// Removes the files of a task that has ended.
pub(super) fn clear(dir: &Path) -> io::Result<()> {
    remove(&successor(dir))?;
    remove(dir)
}

/// The task's user and group.
pub(super) fn owner(account: Option<&Account>) -> Owner {
    (account.map(|account| account.uid), account.map(|account| account.gid))
}

/// Creates an empty directory that only the user of this process may enter. Replaces an existing one.
pub(super) fn create(dir: &Path) -> io::Result<OwnedFd> {
    remove(dir)?;
    if let Some(parent) = dir.parent() {
        search_permission::make(parent)?;
    }
    mkdirat(CWD, dir, Mode::RWXU)?;
    open(dir)
}

/// Opens a directory of the daemon.
pub(super) fn open(dir: &Path) -> io::Result<OwnedFd> {
    Ok(openat(CWD, dir, DIRECTORY, Mode::empty())?)
}

/// Writes one file below a directory that other users cannot enter yet. New subdirectories belong to `owner`. The
/// file also belongs to `owner`, unless the file's settings name another owner.
pub(super) fn put(
    dir: &OwnedFd,
    relative: &Path,
    file: &ConfigFile,
    owner: Owner,
) -> io::Result<()> {
    let mut below: Option<OwnedFd> = None;
    for name in relative.parent().into_iter().flat_map(Path::components) {
        let above = below.as_ref().unwrap_or(dir);
        let is_new = match mkdirat(above, name.as_os_str(), Mode::RWXU) {
            Err(Errno::EXIST) => false,
            made => made.map(|()| true)?,
        };
        let found = openat(above, name.as_os_str(), DIRECTORY, Mode::empty())?;
        if is_new {
            give(&found, owner)?;
        }
        below = Some(found);
    }
    let name = relative.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let mut new = File::from(openat(below.as_ref().unwrap_or(dir), name, NEW, Mode::RUSR)?);
    new.write_all(&file.content)?;
    give(&new, (file.uid.or(owner.0), file.gid.or(owner.1)))?;
    Ok(fchmod(new, Mode::from_raw_mode(file.mode & 0o777))?)
}

/// Changes the owner.
pub(super) fn give(file: impl AsFd, (uid, gid): Owner) -> io::Result<()> {
    if uid.is_none() && gid.is_none() {
        return Ok(());
    }
    Ok(fchown(file, uid.map(Uid::from_raw), gid.map(Gid::from_raw))?)
}

/// The path without a leading `/`; an error if the path escapes the directory.
pub(super) fn relative(path: &str) -> Result<PathBuf, Failure> {
    let trimmed = path.trim_start_matches('/');
    let mut parts = Path::new(trimmed).components();
    if trimmed.is_empty() || !parts.all(|part| matches!(part, Component::Normal(_))) {
        return Err(Failure::BadConfigPath { path: path.to_owned() });
    }
    Ok(PathBuf::from(trimmed))
}

/// Removes the directory; a missing one is not an error. This function must avoid recursion, because the task's
/// user may have created a very deep tree and a thread's stack is small.
pub(super) fn remove(dir: &Path) -> io::Result<()> {
    container::remove(dir)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    use super::*;

    #[test(needs(ROOT))]
    fn another_program_of_the_tasks_user_cannot_redirect_written_files() {
        const USER: u32 = 65534;
        let home = tempfile::tempdir().unwrap();
        let (dir, kept) = (home.path().join("configs"), home.path().join("kept"));
        let passable = fs::Permissions::from_mode(0o711);
        fs::set_permissions(home.path(), passable).unwrap();
        fs::create_dir(&kept).unwrap();
        let (content, is_over) = (vec![0; 64 << 10], AtomicBool::new(false));
        let file = |path: &str| ConfigFile {
            path: path.to_owned(),
            content: content.clone().into(),
            mode: 0o444,
            uid: None,
            gid: None,
        };
        let configs = [file("first"), file("sub/second")];
        let account = Account { uid: USER, gid: USER, groups: Vec::new() };
        let written = thread::scope(|scope| {
            scope.spawn(|| {
                // The change of user only affects this thread.
                rustix::thread::set_thread_uid(Uid::from_raw(USER)).unwrap();
                while !is_over.load(Ordering::Relaxed) {
                    symlink(&kept, dir.join("sub")).ok();
                    let first = dir.join("first");
                    fs::remove_file(&first).and_then(|()| symlink(&kept, first)).ok();
                }
            });
            // Some writes may fail, because the previous directory cannot be removed if the other program has just
            // added a link.
            let write = |_time: &u32| write(&dir, &configs, Some(&account)).is_ok();
            let written = (0..2000).filter(write).count();
            is_over.store(true, Ordering::Relaxed);
            written
        });
        assert!(written > 0);
        assert_eq!(fs::read_dir(&kept).unwrap().count(), 0, "no config is written through a link");
        assert_eq!(fs::metadata(&kept).unwrap().uid(), 0, "the target of a link keeps its owner");
    }

    #[test]
    fn a_new_version_replaces_the_directory_but_no_targets_of_its_links() {
        let home = tempfile::tempdir().unwrap();
        let (dir, kept) = (home.path().join("configs"), home.path().join("kept"));
        fs::create_dir(&kept).unwrap();
        fs::write(kept.join("file"), "").unwrap();
        let file = |content: &'static str| ConfigFile {
            path: "sub/file".to_owned(),
            content: content.into(),
            mode: 0o440,
            uid: None,
            gid: None,
        };
        write(&dir, &[file("old")], None).unwrap();
        symlink(&kept, dir.join("link")).unwrap();
        let mut before = File::open(dir.join("sub/file")).unwrap();
        replace(&dir, &[file("new")], None).unwrap();
        assert_eq!(fs::read_to_string(dir.join("sub/file")).unwrap(), "new");
        assert_eq!(io::read_to_string(&mut before).unwrap(), "old", "a reader keeps its file");
        assert!(kept.join("file").exists() && !dir.join("link").exists());
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 2, "no temporary files are left");
        clear(&dir).unwrap();
        assert!(!dir.exists());
    }

    #[test]
    fn a_tree_of_any_depth_is_removed() {
        // Use a directory in memory, because many disks take milliseconds to remove each directory.
        let memory = tempfile::tempdir_in("/dev/shm").or_else(|_none| tempfile::tempdir());
        let home = memory.unwrap();
        let dir = home.path().join("configs");
        let mut here = create(&dir).unwrap();
        for _level in 0..2_000 {
            mkdirat(&here, "d", Mode::RWXU).unwrap();
            here = openat(&here, "d", DIRECTORY, Mode::empty()).unwrap();
        }
        drop(here);
        // A recursive removal needs more stack than this.
        let (small, tree) = (thread::Builder::new().stack_size(128 << 10), dir.clone());
        small.spawn(move || clear(&tree)).unwrap().join().unwrap().unwrap();
        assert!(!dir.exists());
    }

    #[test]
    fn configs_stay_below_their_directory() {
        for good in ["a", "/a", "a/b.conf", "//etc/x"] {
            assert!(relative(good).is_ok(), "{good}");
        }
        for bad in ["", "/", "..", "../x", "a/../../x", "/.."] {
            assert!(relative(bad).is_err(), "{bad}");
        }
    }
}
