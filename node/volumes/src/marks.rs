//! What the disk says about a folder: the marks in its extended attributes, and whether its file system is shared.

use std::io::ErrorKind;
use std::path::Path;

use rustix::fs::XattrFlags;
use rustix::io::Errno;
use swarm_file::shared;

use crate::content::Content;

/// The extended attribute of a folder that `swarm` has created.
const CREATED: &str = "user.swarm.created";
/// The extended attribute of a folder that holds a slot. The mount point of a missing disk does not have it.
const USED: &str = "user.swarm.used";
/// The type in `statfs` of all file systems in user space, local or not.
const FUSE: u32 = 0x6573_5546;
/// The names in the mount table of the file systems in user space that several machines share.
const SHARED_FUSE: [&str; 9] = [
    "fuse.glusterfs",
    "fuse.ceph-fuse",
    "fuse.sshfs",
    "fuse.juicefs",
    "fuse.seaweedfs",
    "fuse.mfs",
    "fuse.rclone",
    "fuse.s3fs",
    "fuse.gcsfuse",
];

/// Marks the folder at `path` as used, if it holds its slot. Returns whether it does.
pub fn claim(path: &Path, is_declared: bool) -> bool {
    let is_held = holds(path, is_declared);
    if is_held {
        mark_used(path);
    }
    is_held
}

/// Marks the folder at `path` as used, so that [`renew_mark`] can tell it from a bare mount point.
pub fn mark_used(path: &Path) {
    rustix::fs::setxattr(path, USED, b"1", XattrFlags::empty()).ok();
}

/// Marks the recorded folder at `path` as used. Returns false if it has vanished: nothing is at `path`, or only an
/// empty directory without the mark. A directory that cannot be marked counts as marked.
pub fn renew_mark(path: &Path) -> bool {
    let is_empty = match std::fs::read_dir(path) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => return error.kind() != ErrorKind::NotFound,
    };
    // A copy of the folder may have the files, but not the mark.
    let flags = if is_empty { XattrFlags::REPLACE } else { XattrFlags::empty() };
    rustix::fs::setxattr(path, USED, b"1", flags) != Err(Errno::NODATA)
}

/// Marks a folder that `swarm` has just created. Where marks are not supported, every folder counts as marked.
pub fn mark_created(path: &Path) {
    rustix::fs::setxattr(path, CREATED, b"1", XattrFlags::empty()).ok();
}

/// The content of `path`, if it is a file, or a directory with entries, that other nodes do not share.
pub fn local_content(path: &Path) -> Option<Content> {
    let has_entries = || std::fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some());
    let is_used = || rustix::fs::getxattr(path, USED, &mut [0u8; 8][..]).is_ok();
    let has_content = (path.is_file() || has_entries()) && holds(path, true);
    has_content.then(|| if is_used() { Content::Data } else { Content::Files })
}

/// Whether the file or folder at `path` holds its slot. A missing one does not, because it has no data.
fn holds(path: &Path, is_declared: bool) -> bool {
    let is_created = || match rustix::fs::getxattr(path, CREATED, &mut [0u8; 8][..]) {
        Ok(_) => true,
        Err(error) => error == Errno::NOTSUP && path.is_dir(),
    };
    (path.is_dir() || path.is_file())
        && rustix::fs::statfs(path)
            .is_ok_and(|of| !is_shared(path, shared::kind(&of)) && (is_declared || is_created()))
}

fn is_shared(path: &Path, kind: u32) -> bool {
    if kind != FUSE {
        return shared::is_shared(kind);
    }
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let path = path.canonicalize().unwrap_or_default();
    mount_type(&mounts, &path).is_some_and(|name| SHARED_FUSE.contains(&name))
}

/// The type of the file system that has `path`, according to the mount table `mounts`.
fn mount_type<'m>(mounts: &'m str, path: &Path) -> Option<&'m str> {
    let above = mounts.lines().filter_map(|line| {
        let mut words = line.split(' ').skip(1);
        let (point, name) = (words.next()?.replace("\\040", " "), words.next()?);
        path.starts_with(&point).then_some((point.len(), name))
    });
    above.max_by_key(|(length, _)| *length).map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folder_holds_if_it_exists_and_is_declared_or_created() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(holds(dir.path(), true) && !holds(&dir.path().join("missing"), true));
        let has_marks =
            rustix::fs::setxattr(dir.path(), "user.x", b"1", XattrFlags::empty()).is_ok();
        assert_eq!(holds(dir.path(), false), !has_marks);
        mark_created(dir.path());
        assert!(holds(dir.path(), false));
    }

    #[test]
    fn missing_folder_and_bare_mount_point_have_vanished_but_an_emptied_folder_has_not() {
        let dir = tempfile::tempdir().expect("a directory");
        let (path, file) = (dir.path().join("data"), dir.path().join("data/rows"));
        assert!(!renew_mark(&path));
        std::fs::create_dir(&path).expect("is created");
        let has_marks = rustix::fs::setxattr(&path, "user.x", b"1", XattrFlags::empty()).is_ok();
        assert_eq!(renew_mark(&path), !has_marks);
        std::fs::write(&file, "1").expect("is written");
        assert!(renew_mark(&path) && renew_mark(&file));
        std::fs::remove_file(&file).expect("is removed");
        assert!(renew_mark(&path));
    }

    #[test]
    fn files_count_as_data_once_the_folder_has_held_a_slot() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(local_content(dir.path()), None);
        std::fs::write(dir.path().join("rows"), "1").expect("is written");
        assert_eq!(local_content(dir.path()), Some(Content::Files));
        let has_marks =
            rustix::fs::setxattr(dir.path(), "user.x", b"1", XattrFlags::empty()).is_ok();
        claim(dir.path(), true);
        assert_eq!(local_content(dir.path()) == Some(Content::Data), has_marks);
    }

    #[test]
    fn shared_file_systems_are_known_by_type_or_by_name() {
        assert!(is_shared(Path::new("/"), 0x6969) && !is_shared(Path::new("/"), 0xef53));
        let mounts = "/dev/a / ext4 rw 0 0\nh:/v /mnt/my\\040data fuse.glusterfs rw 0 0\n";
        let of = |path: &str| mount_type(mounts, Path::new(path));
        assert_eq!(
            (of("/mnt/my data/db"), of("/mnt/my data2")),
            (Some("fuse.glusterfs"), Some("ext4"))
        );
    }
}
