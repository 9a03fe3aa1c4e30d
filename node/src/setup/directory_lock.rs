//! The lock of a data directory while `init`, `join` or `restore` prepares it. If the preparation fails, the
//! directory is restored to its former state. This file also empties the directory of a former member.
//!
//! `setup` decides what is written into the directory.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use swarm_file::FileLock;

use crate::config::CONFIG_FILE;
use crate::setup::error::SetupError;
use crate::setup::kept::{self, Disposal, STORES};

/// Mode of a newly created data directory. Only the owner has access, because the directory will contain keys.
const MODE: u32 = 0o700;
/// The marker file of a directory that is being prepared. If a directory has this mark but no node, the preparing
/// process was killed, so the directory's content can be removed.
const PREPARING: &str = ".swarm-preparing";
/// The marker file of a node that is being erased. Its next daemon completes the work.
const ERASING: &str = ".swarm-erasing";
/// Name of the daemon's log in a data directory. The log may exist before the directory is prepared.
pub const DAEMON_LOG: &str = "daemon.log";
/// A directory that the file system itself keeps at the root of a partition. It is ignored, and never removed.
pub const LOST_AND_FOUND: &str = "lost+found";
/// The keys that programs must be signed with. They outlast the node, so that removing it does not lift the rule.
pub const UPGRADE_KEYS: &str = "upgrade-keys.json";
/// What belongs to the machine, and stays when a directory is emptied.
const PERMANENT: [&str; 2] = [LOST_AND_FOUND, UPGRADE_KEYS];

/// A locked directory that is emptied on drop, unless [`LockedDirectory::keep`] was called.
#[derive(Debug)]
pub(crate) struct LockedDirectory {
    dir: PathBuf,
    made: bool,
    kept: bool,
    lock: FileLock,
}

impl LockedDirectory {
    /// Locks `dir` and creates it if necessary.
    ///
    /// # Errors
    /// When `dir` contains a node or other files, is being prepared by another process, or cannot be used.
    pub(crate) fn take(dir: &Path) -> Result<Self, SetupError> {
        let failed = |source: io::Error| match source.kind() {
            // If a parent is a file, the system reports an "already exists" error.
            io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => {
                SetupError::NotDirectory { dir: dir.to_owned() }
            }
            _ => SetupError::Dir { dir: dir.to_owned(), source },
        };
        let busy = || SetupError::Busy { dir: dir.to_owned() };
        let made = make(dir).map_err(failed)?;
        if !fs::metadata(dir).map_err(failed)?.is_dir() {
            return Err(SetupError::NotDirectory { dir: dir.to_owned() });
        }
        let lock = File::open(dir).map_err(failed)?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => return Err(busy()),
            Err(error) => return Err(failed(error.into())),
        }
        let lock = FileLock::from(lock);
        // The previous holder of the lock may have removed the locked directory, so the path may now name a
        // different directory.
        match (fs::metadata(dir), lock.metadata()) {
            (Ok(now), Ok(locked)) if (now.dev(), now.ino()) == (locked.dev(), locked.ino()) => {}
            (Ok(_), Ok(_)) | (Err(_), _) | (_, Err(_)) => return Err(busy()),
        }
        if dir.join(CONFIG_FILE).exists() {
            return Err(SetupError::Occupied { dir: dir.to_owned() });
        }
        if is_being_erased(dir) {
            fs::remove_file(dir.join(ERASING)).map_err(failed)?;
        }
        if dir.join(PREPARING).exists() {
            tracing::info!(dir = %dir.display(), "removing the remains of an interrupted preparation");
            // The mark is removed last, because the cleanup may be interrupted, too.
            clear_but(dir, &[DAEMON_LOG, PREPARING]).map_err(failed)?;
        }
        let strange = fs::read_dir(dir)
            .map_err(failed)?
            .filter_map(Result::ok)
            .map(|entry| entry.file_name())
            .find(|name| {
                name != DAEMON_LOG && name != PREPARING && !outlasts_node(&dir.join(name))
            });
        if let Some(name) = strange {
            return Err(SetupError::NotEmpty { dir: dir.to_owned(), entry: name.into() });
        }
        let claim = Self { dir: dir.to_owned(), made, kept: false, lock };
        // The mark is written before anything else, and must survive a power cut.
        File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(dir.join(PREPARING))
            .and_then(|mark| mark.sync_all())
            .and_then(|()| claim.lock.sync_all())
            .map_err(failed)?;
        Ok(claim)
    }

    /// The path of the directory.
    pub(crate) fn path(&self) -> &Path {
        &self.dir
    }

    /// Keeps the directory, because the preparation is complete.
    pub(crate) fn keep(mut self) {
        self.kept = true;
        // The mark is ignored in a directory that holds a node, so a failure to remove it is harmless.
        fs::remove_file(self.dir.join(PREPARING)).ok();
    }
}

/// Creates `dir`, accessible only to its owner. Returns `false` if `dir` already existed.
fn make(dir: &Path) -> io::Result<bool> {
    if let Some(parent) = dir.parent() {
        fs::create_dir_all(parent)?;
    }
    match DirBuilder::new().mode(MODE).create(dir) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error),
    }
}

impl Drop for LockedDirectory {
    fn drop(&mut self) {
        if self.kept {
            return;
        }
        // Remove the directory if the preparation created it. Otherwise keep only the daemon's log and
        // `lost+found`, because all other files were written by the preparation.
        let removed = if self.made {
            fs::remove_dir_all(&self.dir)
        } else {
            clear_but(&self.dir, &[DAEMON_LOG])
        };
        if let Err(error) = removed {
            tracing::warn!(dir = %self.dir.display(), %error, "cannot clean up");
        }
    }
}

/// Whether `path`, an entry of a data directory, belongs to the machine and not to a node.
pub fn outlasts_node(path: &Path) -> bool {
    PERMANENT.iter().any(|name| path.ends_with(name)) || kept::is_vacant_store(path)
}

/// Records that the node in `dir` must not run again.
pub(crate) fn begin_erasing(dir: &Path) -> io::Result<()> {
    File::create(dir.join(ERASING))?.sync_all()?;
    File::open(dir)?.sync_all()
}

/// Whether [`begin_erasing`] was called, and [`erase`] has not succeeded since.
pub(crate) fn is_being_erased(dir: &Path) -> bool {
    dir.join(ERASING).exists()
}

/// Erases the node in `dir`. Its keys go first, even if its data cannot be moved, which also frees space. Its
/// settings go last, so that no new node finds the data in their old place.
pub(crate) fn erase(dir: &Path, disposal: Disposal) -> io::Result<()> {
    remove_own_files(dir, &[CONFIG_FILE, ERASING])?;
    // A full disk may have refused the mark before.
    begin_erasing(dir).ok();
    vacate_stores(dir, disposal)?;
    remove_own_files(dir, &[ERASING])?;
    File::open(dir)?.sync_all()?;
    remove_own_files(dir, &[])
}

/// Removes everything in `dir` except what [`outlasts_node`]. `dir` itself stays.
///
/// # Errors
/// The error of the first entry that could not be removed.
pub fn clear(dir: &Path) -> io::Result<()> {
    clear_but(dir, &[])
}

fn clear_but(dir: &Path, spared: &[&str]) -> io::Result<()> {
    vacate_stores(dir, Disposal::Delete)?;
    remove_own_files(dir, spared)
}

fn vacate_stores(dir: &Path, disposal: Disposal) -> io::Result<()> {
    STORES.iter().try_for_each(|name| {
        kept::vacate(&dir.join(name), disposal)
            .map_err(|error| io::Error::new(error.kind(), format!("{name}: {error}")))
    })
}

/// Removes all but users' data, the machine's files and `spared`. One failure does not save the other entries.
fn remove_own_files(dir: &Path, spared: &[&str]) -> io::Result<()> {
    let mut result = Ok(());
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if spared.iter().chain(&PERMANENT).chain(&STORES).all(|name| entry.file_name() != *name) {
            result = result.and(kept::remove(&entry));
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write_all(dir: &Path, files: &[&str]) {
        for file in files {
            let path = dir.join(file);
            fs::create_dir_all(path.parent().expect("a parent")).expect("made");
            fs::write(path, "").expect("written");
        }
    }

    #[test]
    fn kept_data_outlast_interruptions_and_later_nodes() {
        let home = tempfile::tempdir().expect("a directory");
        let dir = home.path();
        write_all(
            dir,
            &[CONFIG_FILE, "ca.pem", "volumes/kept/partial/a", "volumes/b", "backups/c"],
        );
        erase(dir, Disposal::Keep).expect("erased");
        assert_eq!(fs::read_dir(dir).expect("listed").count(), 2);
        drop(LockedDirectory::take(dir).expect("free for a new node"));
        for disposal in [Disposal::Keep, Disposal::Delete] {
            write_all(dir, &[CONFIG_FILE, "volumes/b"]);
            erase(dir, disposal).expect("erased");
        }
        for file in ["volumes/kept/1/a", "volumes/kept/1/b", "volumes/kept/2/b", "backups/kept/1/c"]
        {
            assert!(dir.join(file).exists(), "{file}");
        }
        assert!(!dir.join("volumes/b").exists() && !dir.join("volumes/kept/3").exists());
    }

    #[test]
    fn data_that_cannot_move_stay_without_the_keys() {
        let home = tempfile::tempdir().expect("a directory");
        let dir = home.path();
        write_all(dir, &[CONFIG_FILE, "ca.pem", "volumes/kept", "volumes/a"]);
        assert!(erase(dir, Disposal::Keep).is_err());
        assert!(is_being_erased(dir) && LockedDirectory::take(dir).is_err());
        assert!(dir.join("volumes/a").exists() && !dir.join("ca.pem").exists());
    }

    #[test]
    fn a_directory_has_one_lock_at_a_time() {
        let home = tempfile::tempdir().expect("temp dir");
        let dir = home.path().join("a/b");
        let first = LockedDirectory::take(&dir).expect("free");
        assert!(matches!(LockedDirectory::take(&dir), Err(SetupError::Busy { .. })));
        fs::write(first.path().join(CONFIG_FILE), "{}").expect("written");
        assert!(matches!(LockedDirectory::take(&dir), Err(SetupError::Busy { .. })));
        first.keep();
        assert!(matches!(LockedDirectory::take(&dir), Err(SetupError::Occupied { .. })));
        assert!(dir.join(CONFIG_FILE).exists(), "a refused attempt deletes no files");
    }

    #[test]
    fn a_tree_of_any_depth_is_cleared() {
        use rustix::fs::{CWD, Mode, OFlags, mkdirat, openat};
        // Prefer a directory in memory, because many disks need milliseconds to remove each directory.
        let memory = tempfile::tempdir_in("/dev/shm").or_else(|_none| tempfile::tempdir());
        let home = memory.expect("temp dir");
        let open = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let mut here = openat(CWD, home.path(), open, Mode::empty()).expect("opened");
        for _level in 0..2_000 {
            mkdirat(&here, "d", Mode::RWXU).expect("made");
            here = openat(&here, "d", open, Mode::empty()).expect("opened");
        }
        drop(here);
        // This stack is too small for a recursive removal.
        let (small, dir) =
            (std::thread::Builder::new().stack_size(128 << 10), home.path().to_owned());
        let cleared = small.spawn(move || clear(&dir)).expect("started").join().expect("no panic");
        cleared.expect("cleared");
        assert_eq!(fs::read_dir(home.path()).expect("the directory stays").count(), 0);
    }

    #[test]
    fn a_lock_ends_even_if_another_program_has_inherited_its_file() {
        let home = tempfile::tempdir().expect("temp dir");
        let claim = LockedDirectory::take(home.path()).expect("free");
        // This simulates a program that is being started, and has inherited the file.
        let inherited = claim.lock.try_clone().expect("a free file descriptor");
        drop(claim);
        drop(LockedDirectory::take(home.path()).expect("free again"));
        drop(inherited);
    }

    #[test]
    fn files_of_a_killed_process_are_removed_and_those_of_others_are_not() {
        let home = tempfile::tempdir().expect("temp dir");
        let dir = home.path().join("d");
        fs::create_dir(&dir).expect("made");
        fs::write(dir.join("peers.json"), "{}").expect("written");
        assert!(matches!(LockedDirectory::take(&dir), Err(SetupError::NotEmpty { .. })));
        fs::write(dir.join(PREPARING), "").expect("written");
        let claim = LockedDirectory::take(&dir).expect("the content may be removed");
        assert!(!dir.join("peers.json").exists() && dir.join(PREPARING).exists());
        fs::write(dir.join(CONFIG_FILE), "{}").expect("written");
        claim.keep();
        assert!(!dir.join(PREPARING).exists());
        fs::write(dir.join(PREPARING), "").expect("a leftover mark is written");
        assert!(matches!(LockedDirectory::take(&dir), Err(SetupError::Occupied { .. })));
        assert!(dir.join(CONFIG_FILE).exists());
    }

    #[test]
    fn a_file_is_no_directory() {
        let home = tempfile::tempdir().expect("temp dir");
        let file = home.path().join("f");
        fs::write(&file, "").expect("written");
        for path in [file.clone(), file.join("d")] {
            assert!(
                matches!(LockedDirectory::take(&path), Err(SetupError::NotDirectory { .. })),
                "{path:?}"
            );
        }
        assert!(file.exists());
    }

    #[test]
    fn one_of_many_concurrent_locks_succeeds() {
        let home = tempfile::tempdir().expect("temp dir");
        let dir = home.path().join("d");
        let claims = std::thread::scope(|scope| {
            let threads: Vec<_> =
                (0..8).map(|_| scope.spawn(|| LockedDirectory::take(&dir))).collect();
            threads.into_iter().map(|it| it.join().expect("no panic")).collect::<Vec<_>>()
        });
        assert_eq!(claims.iter().filter(|claim| claim.is_ok()).count(), 1);
    }

    #[test]
    fn a_created_directory_is_private_and_removed_after_a_failure() {
        let home = tempfile::tempdir().expect("temp dir");
        let dir = home.path().join("d");
        let claim = LockedDirectory::take(&dir).expect("free");
        assert_eq!(fs::metadata(&dir).expect("made").mode() & 0o777, MODE);
        drop(claim);
        assert!(!dir.exists());
        fs::create_dir(&dir).expect("made");
        fs::write(LockedDirectory::take(&dir).expect("empty").path().join("x"), "")
            .expect("written");
        assert_eq!(fs::read_dir(&dir).expect("the directory stays").count(), 0);
    }

    #[test]
    fn a_new_partition_counts_as_empty_and_keeps_its_own_directory() {
        let home = tempfile::tempdir().expect("temp dir");
        fs::create_dir(home.path().join(LOST_AND_FOUND)).expect("made");
        drop(LockedDirectory::take(home.path()).expect("empty"));
        fs::write(home.path().join("photos"), "").expect("written");
        let refused = LockedDirectory::take(home.path()).expect_err("not empty").to_string();
        assert!(refused.contains("it contains photos"), "{refused}");
        clear(home.path()).expect("cleared");
        assert!(home.path().join(LOST_AND_FOUND).exists() && !home.path().join("photos").exists());
    }
}
