//! Lets a task's user reach the task's own directory. The path passes through the daemon's directories, which the
//! user must not read.
//!
//! The kernel requires search permission (`x`) on each directory of a path. Without that permission, a program can
//! work in its directory, but cannot access the directory by its absolute path.

use std::fs::{self, DirBuilder, DirEntry, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use rustix::process::{getegid, geteuid};

/// Other users may pass through the directory, but not list it.
const PASSABLE: u32 = 0o711;
/// The permission bits for other users.
const OTHERS: u32 = 0o007;
/// The search permission for other users.
const SEARCH: u32 = 0o001;
/// Users can only rename and remove their own files in the directory.
const STICKY: u32 = 0o1000;
/// New files get the directory's group.
const SET_GROUP: u32 = 0o2000;

/// Creates a directory of the daemon and its parents. Other users may pass through the directory.
///
/// # Errors
/// When the directory cannot be created. Also when it belongs to another user, because that user could read or
/// replace everything in it. The owner does not matter if the daemon runs as root, or if the directory belongs to
/// root and has the sticky bit, like `/dev/shm`.
pub(super) fn make(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(PASSABLE).create(dir)?;
    let opened = File::open(dir)?;
    let (found, user) = (opened.metadata()?, geteuid());
    let is_shared = found.uid() == 0 && found.mode() & STICKY != 0;
    if found.uid() == user.as_raw() || user.is_root() {
        // Set the mode explicitly, so that it does not depend on the daemon's umask.
        match found.mode() & 0o7777 {
            PASSABLE => Ok(()),
            _ => opened.set_permissions(Permissions::from_mode(PASSABLE)),
        }
    } else if is_shared {
        Ok(())
    } else {
        let why = format!("{} belongs to another user (uid {})", dir.display(), found.uid());
        Err(io::Error::other(why))
    }
}

/// Lets other users pass through the data directory, which is the parent of `tasks`. First removes other users'
/// access to all entries of the directory except `tasks`.
///
/// The data directory's group gets no additional access, because its members could then use the node's socket,
/// which is in that directory.
pub(super) fn open(tasks: &Path) -> io::Result<()> {
    let Some(data_dir) = tasks.parent() else { return Ok(()) };
    let found = fs::metadata(data_dir)?;
    let mode = found.mode() & 0o7777;
    // Proceed only if the socket has the same group as the directory. Otherwise the members of the socket's group
    // would count as other users of the directory, and so would gain access to the socket.
    let is_safe = found.gid() == getegid().as_raw() || mode & SET_GROUP != 0;
    if mode & SEARCH != 0 || !is_safe {
        return Ok(());
    }
    for entry in fs::read_dir(data_dir)? {
        let entry = entry?;
        if entry.path() == tasks {
            continue;
        }
        match close(&entry) {
            // A temporary file that is gone already.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    fs::set_permissions(data_dir, Permissions::from_mode(mode | SEARCH))
}

/// Removes other users' access to a file or directory. A link has no permissions of its own.
fn close(entry: &DirEntry) -> io::Result<()> {
    let found = entry.metadata()?;
    let mode = found.mode() & 0o7777;
    if found.is_symlink() || mode & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(entry.path(), Permissions::from_mode(mode & !OTHERS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test(needs(ROOT))]
    fn a_directory_of_another_user_is_refused_and_a_shared_one_stays_as_it_is() {
        let home = tempfile::tempdir().unwrap();
        let [foreign, shared, own] = ["foreign", "shared", "own"].map(|it| home.path().join(it));
        for (dir, mode) in [(&foreign, 0o777), (&shared, 0o1777), (&own, 0o700)] {
            fs::create_dir(dir).unwrap();
            fs::set_permissions(dir, Permissions::from_mode(mode)).unwrap();
        }
        fs::set_permissions(home.path(), Permissions::from_mode(0o711)).unwrap();
        std::os::unix::fs::chown(&foreign, Some(1), None).unwrap();
        std::os::unix::fs::chown(&own, Some(2), None).unwrap();
        // The change of user only affects this thread.
        let as_user = || {
            rustix::thread::set_thread_uid(rustix::thread::Uid::from_raw(2)).unwrap();
            [&foreign, &shared, &own].map(|dir| make(dir).map_err(|error| error.to_string()))
        };
        let made = std::thread::scope(|scope| scope.spawn(as_user).join().unwrap());
        let why = format!("{} belongs to another user (uid 1)", foreign.display());
        assert_eq!(made, [Err(why), Ok(()), Ok(())]);
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o7777;
        assert_eq!([mode(&foreign), mode(&shared), mode(&own)], [0o777, 0o1777, 0o711]);
    }

    #[test]
    fn other_users_reach_the_directories_of_tasks_and_nothing_else() {
        let home = tempfile::tempdir().unwrap();
        let set = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode));
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o7777;
        let (log, tasks) = (home.path().join("daemon.log"), home.path().join("tasks"));
        fs::write(&log, "").unwrap();
        set(&log, 0o664).unwrap();
        make(&tasks).unwrap();
        for (before, after) in [(0o700, 0o701), (0o750, 0o751), (0o755, 0o755)] {
            set(home.path(), before).unwrap();
            open(&tasks).unwrap();
            assert_eq!(mode(home.path()), after);
        }
        assert_eq!((mode(&log), mode(&tasks)), (0o660, 0o711));
    }
}
