//! Fills an empty volume with the files that the image has at the volume's mount point, as Docker does. This gives
//! a database's directory the right owner, for example.
//!
//! Other processes may have the volume open, so all names are looked up relative to a descriptor, and no link is
//! followed. These processes can also lock any file in the volume, so the lock for the copy is outside of it.

use std::ffi::{CStr, CString, OsStr};
use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use rustix::fs::{
    AtFlags, CWD, Dir, FileType, FlockOperation, Gid, Mode, OFlags, RenameFlags, Stat, Timespec,
    Timestamps, Uid, XattrFlags, chownat, fchmod, fchown, fgetxattr, flistxattr, flock, fsetxattr,
    fstat, futimens, mkdirat, openat, renameat_with, statat, syncfs, unlinkat,
};
use rustix::io::{Errno, Result};
use rustix::process::geteuid;
use swarm_file::DiskReserve;
use swarm_file::tree::{self, Entry, HardLinks, Step, Walk};

use super::copy_up_share::{self, is_on_share};
use super::remove;

/// The staging directory that holds the files until all are copied. If a volume contains this directory, filling
/// was interrupted.
pub(super) const UNFINISHED: &CStr = c".swarm-unfinished";
/// A directory that even a newly created file system contains.
const OWN: &CStr = c"lost+found";
/// Maximum memory in bytes for the paths of files with several names. An image may have millions of such files
/// with long paths, and the task's memory limit does not always apply to the copy.
const LINKS_BYTES: usize = 32 << 20;
/// Number of bytes that are copied at a time.
const PART: u64 = 8 << 20;
pub(super) const DIRECTORY: OFlags =
    OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// If `volume` is empty, copies everything in `from` to the volume, including the mode and owner of `from` itself.
/// See [`is_wanted`] for an empty `from`.
///
/// `home` is the volume's directory on the host, if several containers can mount the volume. If two of them try at
/// the same time, one waits.
///
/// # Errors
/// [`Errno::NOSPC`] if the free disk space falls below the reserve that `room` sets. In that case, the volume gets
/// none of the files, and the next call tries again to fill the volume.
pub(super) fn fill(
    from: impl AsFd,
    volume: impl AsFd,
    home: Option<&Path>,
    mut room: DiskReserve,
) -> io::Result<()> {
    let from = openat(from, ".", DIRECTORY, Mode::empty())?;
    let volume = openat(volume, ".", DIRECTORY, Mode::empty())?;
    if is_on_share(&volume) {
        return copy_up_share::fill(&from, &volume, &mut room);
    }
    // Look for the mark after the files, because they may belong to a copy that has only just begun.
    if !is_wanted(&from, &volume)? && staging(&volume)?.is_none() {
        return Ok(());
    }
    let _lock = home.map(lock).transpose()?;
    // Check again under the lock: another container may have filled the volume since the first check.
    let is_new = is_wanted(&from, &volume)?;
    if is_new {
        match mkdirat(&volume, UNFINISHED, Mode::RWXU) {
            Err(Errno::EXIST) => {}
            made => made?,
        }
    }
    let Some(new) = staging(&volume)? else { return Ok(()) };
    if !is_new && !has_files(&from)? {
        // If the volume has only a part of another image's files, keep the mark, so that the rest is copied.
        let is_partial = has_files(&new)? && has_files(&volume)?;
        return if is_partial { Ok(()) } else { remove_staging(&volume, &new) };
    }
    clear(&new)?;
    if let Err(error) = copy_all(&from, &new, &mut room) {
        // If the disk is full, free the space at once. Keep the staging directory itself, as the mark of an
        // interrupted fill: an earlier attempt may have moved some files into the volume before a power cut.
        clear(&new).ok();
        return Err(error);
    }
    let copied = names(&new)?;
    if !copied.is_empty() {
        // Without this sync, a power cut could leave a file that has its name but not its content.
        syncfs(&new)?;
    }
    for name in copied {
        match renameat_with(&new, &*name, &volume, &*name, RenameFlags::NOREPLACE) {
            // The file already exists in the volume: it was moved into the volume before a power cut, or a program
            // has created it since.
            Err(Errno::EXIST) => {}
            moved => moved?,
        }
    }
    copy_attributes(&volume, &from, &fstat(&from)?)?;
    remove_staging(&volume, &new)
}

/// Locks an empty file beside the volume's directory `home`. Closing the descriptor releases the lock.
fn lock(home: &Path) -> Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = openat(CWD, home.with_extension("lock"), flags, Mode::RUSR | Mode::WUSR)?;
    flock(&file, FlockOperation::LockExclusive)?;
    Ok(file)
}

/// Opens the staging directory. Returns `None` if it is missing, or if a program's file has its name.
fn staging(volume: &OwnedFd) -> Result<Option<OwnedFd>> {
    let dir = match openat(volume, UNFINISHED, DIRECTORY, Mode::empty()) {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(None),
        opened => opened?,
    };
    let about = fstat(&dir)?;
    Ok(is_staging(&about).then_some(dir))
}

/// Whether a file is a directory that only this user can access. In any other directory, a program of another
/// user could replace the files during the copy.
fn is_staging(about: &Stat) -> bool {
    let is_private = about.st_uid == geteuid().as_raw() && about.st_mode & 0o777 == 0o700;
    is_private && FileType::from_raw_mode(about.st_mode) == FileType::Directory
}

/// Removes the staging directory `dir`. If a program has given its name to another file, that file keeps its data.
fn remove_staging(volume: &OwnedFd, dir: &OwnedFd) -> io::Result<()> {
    clear(dir)?;
    match unlinkat(volume, UNFINISHED, AtFlags::REMOVEDIR) {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::NOTEMPTY) => Ok(()),
        removed => Ok(removed?),
    }
}

/// Whether the volume is empty and `from` has something to give to it.
///
/// An empty `from` gives only its owner and mode, and only while no other user can write to the volume. Otherwise
/// each start of a container with a bare mount point would take the volume away from that user.
pub(super) fn is_wanted(from: &OwnedFd, volume: &OwnedFd) -> Result<bool> {
    if has_files(volume)? {
        return Ok(false);
    }
    let (image, now) = (fstat(from)?, fstat(volume)?);
    let access = |about: &Stat| (about.st_uid, about.st_gid, about.st_mode);
    let is_given_away = now.st_uid != geteuid().as_raw() || now.st_mode & 0o022 != 0;
    Ok(has_files(from)? || (!is_given_away && access(&image) != access(&now)))
}

/// Whether a directory has an entry other than [`OWN`] and staging directories. Stops at the first such entry,
/// because a volume may have millions.
pub(super) fn has_files(dir: &OwnedFd) -> Result<bool> {
    for entry in Dir::read_from(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        if ![c".", c"..", OWN].contains(&name)
            && !name.to_bytes().starts_with(UNFINISHED.to_bytes())
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn clear(dir: &OwnedFd) -> io::Result<()> {
    names(dir)?.iter().try_for_each(|name| remove::remove_at(dir, name))
}

/// Whether filling a volume was interrupted. If so, the next start fills the volume again.
pub fn is_half_filled(volume: &Path) -> bool {
    let mark = volume.join(OsStr::from_bytes(UNFINISHED.to_bytes()));
    statat(CWD, mark, AtFlags::SYMLINK_NOFOLLOW).is_ok_and(|about| is_staging(&about))
}

pub(super) fn names(dir: &OwnedFd) -> Result<Vec<CString>> {
    let entries = Dir::read_from(dir)?.map(|entry| Ok(entry?.file_name().to_owned()));
    let names: Result<Vec<_>> = entries.collect();
    let is_entry = |name: &CString| **name != *c"." && **name != *c"..";
    Ok(names?.into_iter().filter(is_entry).collect())
}

/// Copies all entries of a directory.
pub(super) fn copy_all(from: &OwnedFd, to: &OwnedFd, room: &mut DiskReserve) -> io::Result<()> {
    let (mut walk, mut links, mut made) =
        (Walk::default(), HardLinks::new(LINKS_BYTES), Vec::<File>::new());
    walk.enter(from.try_clone()?.into(), ".".into())?;
    while let Some(step) = walk.step().map_err(|_deep| Errno::LOOP)? {
        let (entry, name) = match step {
            Step::Entry(dir, name, path) => (Entry::find_open(dir, &name, path)?, name),
            Step::End(from, _) => {
                made.pop().map_or(Ok(()), |to| copy_attributes(to, &from, &fstat(&from)?))?;
                continue;
            }
        };
        let (dir, about) = (made.last().map_or(to.as_fd(), AsFd::as_fd), fstat(&entry.handle)?);
        room.take_file(dir)?;
        // If the volume's file system refuses a hard link, it gets another copy.
        if links.first(&entry).is_some_and(|first| tree::link(to, first, dir, &name).is_ok()) {
            continue;
        }
        links.note(&entry);
        match tree::create(dir, &name, about.st_mode, &entry.target()?, about.st_rdev)? {
            Some(inner) if entry.about.is_dir() => {
                made.push(inner);
                walk.enter(entry.handle, entry.path)?;
            }
            Some(mut file) => {
                while let copied @ 1.. = io::copy(&mut (&entry.handle).take(PART), &mut file)? {
                    room.take(&file, copied)?;
                }
                copy_attributes(&file, &entry.handle, &about)?;
            }
            None => {
                let (uid, gid) = owner(&about);
                unless_squashed(chownat(dir, &name, uid, gid, AtFlags::SYMLINK_NOFOLLOW), dir)?;
            }
        }
    }
    Ok(())
}

/// The result of changing an owner on the file system of `on`. A server that does not trust root chooses the
/// owners itself.
fn unless_squashed(changed: Result<()>, on: impl AsFd) -> Result<()> {
    match changed {
        Err(Errno::PERM | Errno::INVAL | Errno::ACCESS) if is_on_share(&on) => Ok(()),
        changed => changed,
    }
}

fn owner(about: &Stat) -> (Option<Uid>, Option<Gid>) {
    (Some(Uid::from_raw(about.st_uid)), Some(Gid::from_raw(about.st_gid)))
}

/// Copies owner, mode, times and extended attributes. Changing the owner clears mode bits, so the owner is set
/// first.
pub(super) fn copy_attributes(to: impl AsFd, from: impl AsFd, about: &Stat) -> io::Result<()> {
    let (uid, gid) = owner(about);
    unless_squashed(fchown(&to, uid, gid), &to)?;
    fchmod(&to, Mode::from_raw_mode(about.st_mode & 0o7777))?;
    let mut list = vec![0; 64 << 10];
    // Ignore errors, because the file system of the source or of the target may not support extended attributes.
    let length = flistxattr(&from, &mut list[..]).unwrap_or(0);
    for name in list[..length].split_inclusive(|byte| *byte == 0) {
        let Ok(name) = CStr::from_bytes_with_nul(name) else { continue };
        // Skip the attributes that describe the image's layers: they do not belong in a volume.
        if !name.to_bytes().starts_with(b"trusted.") {
            let mut value = vec![0; 64 << 10];
            let length = fgetxattr(&from, name, &mut value[..])?;
            match fsetxattr(&to, name, &value[..length], XattrFlags::empty()) {
                Err(Errno::OPNOTSUPP) => {}
                set => set?,
            }
        }
    }
    let last_access = time(about.st_atime, about.st_atime_nsec);
    let last_modification = time(about.st_mtime, about.st_mtime_nsec);
    Ok(futimens(to, &Timestamps { last_access, last_modification })?)
}

/// Creates a `Timespec`. `nanoseconds` is generic because its type in `Stat` depends on the architecture.
fn time(seconds: i64, nanoseconds: impl TryInto<i64>) -> Timespec {
    Timespec { tv_sec: seconds, tv_nsec: nanoseconds.try_into().unwrap_or(0) }
}

#[cfg(test)]
mod tests {
    use rustix::fs::mknodat;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
    use std::path::PathBuf;

    use super::*;

    fn text(path: &Path) -> String {
        fs::read_to_string(path).unwrap()
    }

    #[test]
    fn a_new_volume_gets_the_files_of_the_image_and_a_used_one_is_unchanged() {
        let home = tempfile::tempdir().unwrap();
        let (image, volume) = (home.path().join("image"), home.path().join("volume"));
        fs::create_dir_all(image.join("data/deep")).unwrap();
        fs::create_dir_all(volume.join("lost+found")).unwrap();
        fs::write(image.join("data/deep/file"), "one").unwrap();
        symlink("/nowhere", image.join("link")).unwrap();
        fs::set_permissions(image.join("data/deep/file"), Permissions::from_mode(0o4751)).unwrap();
        fs::set_permissions(&image, Permissions::from_mode(0o1770)).unwrap();
        let fill = || start(&image, &volume);
        fill();
        assert_eq!(text(&volume.join("data/deep/file")), "one");
        assert_eq!(fs::metadata(volume.join("data/deep/file")).unwrap().mode() & 0o7777, 0o4751);
        assert_eq!(fs::metadata(&volume).unwrap().mode() & 0o7777, 0o1770);
        assert_eq!(fs::read_link(volume.join("link")).unwrap(), Path::new("/nowhere"));
        fs::remove_file(volume.join("link")).unwrap();
        fs::write(volume.join("data/deep/file"), "two").unwrap();
        fill();
        assert_eq!(text(&volume.join("data/deep/file")), "two");
        assert_eq!(fs::read_dir(&volume).unwrap().count(), 2);
        // This is the state after a power cut during filling.
        directory(&volume, ".swarm-unfinished", 0o700, &[]);
        fill();
        assert_eq!(text(&volume.join("data/deep/file")), "two", "existing files must be kept");
        assert!(volume.join("link").is_symlink());
        assert_eq!(fs::read_dir(&volume).unwrap().count(), 3);
    }

    /// Creates a directory with a mode and with empty files.
    fn directory(home: &Path, name: &str, mode: u32, files: &[&str]) -> PathBuf {
        let path = home.join(name);
        fs::create_dir(&path).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        for file in files {
            fs::write(path.join(file), "").unwrap();
        }
        path
    }

    fn start(image: &Path, volume: &Path) {
        let (from, to) = (File::open(image).unwrap(), File::open(volume).unwrap());
        fill(from, to, Some(volume), DiskReserve::new(0)).unwrap();
    }

    #[test]
    fn a_program_s_file_with_the_name_of_the_mark_does_not_start_a_copy() {
        let home = tempfile::tempdir().unwrap();
        let image = directory(home.path(), "image", 0o700, &["of-image"]);
        let volume = directory(home.path(), "volume", 0o777, &["data"]);
        let check = || {
            assert!(!is_half_filled(&volume));
            start(&image, &volume);
            assert!(!volume.join("of-image").exists());
            assert_eq!(fs::metadata(&volume).unwrap().mode() & 0o777, 0o777);
        };
        let mark = directory(&volume, ".swarm-unfinished", 0o755, &["kept"]);
        check();
        assert!(mark.join("kept").exists());
        fs::remove_dir_all(&mark).unwrap();
        symlink(&image, &mark).unwrap();
        check();
        fs::remove_file(&mark).unwrap();
        mknodat(CWD, &mark, FileType::Fifo, Mode::RWXU, 0).unwrap();
        check();
    }

    #[test]
    fn a_program_s_locks_in_the_volume_do_not_delay_a_start() {
        let home = tempfile::tempdir().unwrap();
        let image = directory(home.path(), "image", 0o755, &["of-image"]);
        let volume = directory(home.path(), "volume", 0o755, &[]);
        let mark = directory(&volume, ".swarm-unfinished", 0o700, &[]);
        let held = [&volume, &mark].map(|path| File::open(path).unwrap());
        for file in &held {
            flock(file, FlockOperation::LockExclusive).unwrap();
        }
        let (done, wait) = std::sync::mpsc::sync_channel(1);
        let copy = volume.join("of-image");
        std::thread::spawn(move || {
            start(&image, &volume);
            done.send(()).ok();
        });
        wait.recv_timeout(std::time::Duration::from_secs(120)).unwrap();
        assert!(copy.exists());
    }

    #[test]
    fn a_directory_that_takes_the_name_of_the_mark_is_not_removed() {
        let home = tempfile::tempdir().unwrap();
        let moved = directory(home.path(), "moved", 0o700, &[]);
        let other = directory(home.path(), ".swarm-unfinished", 0o700, &["kept"]);
        let open = |path: &Path| OwnedFd::from(File::open(path).unwrap());
        remove_staging(&open(home.path()), &open(&moved)).unwrap();
        assert!(other.join("kept").exists());
    }

    #[test]
    fn a_bare_mount_point_does_not_undo_the_work_of_another_image() {
        let home = tempfile::tempdir().unwrap();
        let proxy = directory(home.path(), "proxy", 0o755, &[]);
        let uploads = directory(home.path(), "uploads", 0o777, &[]);
        let app = directory(home.path(), "app", 0o750, &["a", "b"]);
        let volume = directory(home.path(), "volume", 0o755, &[]);
        let mode = || fs::metadata(&volume).unwrap().mode() & 0o777;
        for image in [&proxy, &uploads, &proxy] {
            start(image, &volume);
        }
        assert_eq!((mode(), is_half_filled(&volume)), (0o777, false));
        // This is the state after a power cut while the files of `app` were moved.
        fs::write(volume.join("a"), "").unwrap();
        directory(&volume, ".swarm-unfinished", 0o700, &["b"]);
        start(&proxy, &volume);
        assert!(is_half_filled(&volume));
        start(&app, &volume);
        assert!(volume.join("b").exists());
        assert_eq!((mode(), is_half_filled(&volume)), (0o750, false));
    }

    #[test]
    fn of_two_images_that_start_together_only_one_fills_the_volume() {
        let home = tempfile::tempdir().unwrap();
        let images = ["one", "two"].map(|name| directory(home.path(), name, 0o755, &[name]));
        let volume = &directory(home.path(), "volume", 0o755, &[]);
        std::thread::scope(|scope| {
            for image in &images {
                scope.spawn(move || start(image, volume));
            }
        });
        assert_eq!(fs::read_dir(volume).unwrap().count(), 1);
    }

    #[test]
    fn a_volume_without_enough_space_is_filled_by_the_next_start() {
        const SMALL: u64 = 1 << 20;
        let home = tempfile::tempdir().unwrap();
        let (image, volume) = (home.path().join("image"), home.path().join("volume"));
        fs::create_dir_all(image.join("deep")).unwrap();
        fs::create_dir(&volume).unwrap();
        fs::write(image.join("deep/file"), "text").unwrap();
        let fill =
            |room| fill(File::open(&image).unwrap(), File::open(&volume).unwrap(), None, room);
        let left = || {
            let entries = fs::read_dir(&volume).unwrap().map(|entry| entry.unwrap().path());
            entries.collect::<Vec<_>>()
        };
        let refused = fill(DiskReserve::new(u64::MAX)).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
        assert!(is_half_filled(&volume));
        assert_eq!(fs::read_dir(&left()[0]).unwrap().count(), 0, "the space is free again");
        // The reserve is not checked for the first `SMALL` bytes, so a few small files always fit.
        fill(DiskReserve::beyond(SMALL, u64::MAX)).unwrap();
        assert_eq!(left(), [volume.join("deep")]);
        fs::remove_dir_all(volume.join("deep")).unwrap();
        fs::write(image.join("large"), vec![1; usize::try_from(SMALL).unwrap() + 1]).unwrap();
        fill(DiskReserve::beyond(SMALL, u64::MAX)).unwrap_err();
        fill(DiskReserve::beyond(SMALL, 0)).unwrap();
        assert_eq!(left().len(), 2);
    }

    #[test]
    fn hard_links_of_the_image_stay_hard_links_in_the_volume() {
        let home = tempfile::tempdir().unwrap();
        let image = directory(home.path(), "image", 0o755, &["other"]);
        let volume = directory(home.path(), "volume", 0o755, &[]);
        let first = directory(&image, "a", 0o755, &["file"]).join("file");
        fs::hard_link(&first, directory(&image, "b", 0o755, &[]).join("second")).unwrap();
        fs::hard_link(&first, image.join("third")).unwrap();
        start(&image, &volume);
        let names = ["a/file", "b/second", "third", "other"];
        let counts = names.map(|name| fs::metadata(volume.join(name)).unwrap().nlink());
        assert_eq!(counts, [3, 3, 3, 1]);
        assert_eq!(fs::metadata(first).unwrap().nlink(), 3, "the image is unchanged");
    }
}
