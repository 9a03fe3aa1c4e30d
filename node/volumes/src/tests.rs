//! Tests of volumes on a real disk, and of copying volumes to other nodes through archives.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write as _};
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::os::unix::fs::{chown, symlink};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{CWD, FileType, Mode, XattrFlags, lgetxattr, mknodat, setxattr};
use swarm_data::guard::{Step, Verdict, judge};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::view::View;
use tar::{Builder, EntryType, Header};

use super::*;

const A: ObjectId = ObjectId::from_raw(1);
const B: ObjectId = ObjectId::from_raw(2);

pub(crate) fn verdict(step: Step<'_>) -> Verdict {
    judge(&View::default(), A, NodeId::from_raw(1), step).unwrap()
}

fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    for (kind, name, text) in entries {
        let mut header = Header::new_gnu();
        header.set_entry_type(*kind);
        header.set_mode(0o644);
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        let content = if *kind == EntryType::Regular { *text } else { "" };
        if content.is_empty() {
            header.as_old_mut().linkname[..text.len()].copy_from_slice(text.as_bytes());
        }
        header.set_size(content.len() as u64);
        header.set_cksum();
        builder.append(&header, content.as_bytes()).unwrap();
    }
    builder.into_inner().unwrap()
}

#[test]
fn directories_of_subpaths_are_told_from_files() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    assert!(!volumes.has_only_directories(A));
    let subpath = volumes.provide(A, "pgdata").unwrap().path.join("0/db");
    fs::create_dir_all(&subpath).unwrap();
    assert!(volumes.has_only_directories(A));
    symlink(".", subpath.join("link")).unwrap();
    assert!(!volumes.has_only_directories(A));
}

#[test]
fn a_volume_is_made_once_and_removed_with_its_files() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    volumes.clean().unwrap();
    assert_eq!((volumes.ids().unwrap(), volumes.find(A)), (vec![], None));
    let made = volumes.provide(A, "pgdata").unwrap();
    assert!(!made.is_filled && made.path.starts_with(home.path()));
    fs::write(made.path.join("file"), "kept").unwrap();
    assert_eq!(volumes.provide(A, "pgdata").unwrap(), made);
    volumes.settle(A).unwrap();
    assert!(Volumes::new(home.path()).find(A).unwrap().is_filled);
    assert_eq!(fs::read_to_string(made.path.join("file")).unwrap(), "kept");

    // Directories like these are left behind by a crash while volumes are created, imported or removed.
    for name in ["new-x", "import-x", "gone-x"] {
        fs::create_dir_all(home.path().join("volumes").join(name).join("data/deep")).unwrap();
    }
    volumes.clean().unwrap();
    assert_eq!(fs::read_dir(home.path().join("volumes")).unwrap().count(), 1);
    assert_eq!(volumes.ids().unwrap(), [A]);
    volumes.remove(&verdict(Step::Remove { was_known: true }), A).unwrap();
    volumes.remove(&verdict(Step::Remove { was_known: true }), A).unwrap();
    assert_eq!((volumes.ids().unwrap(), volumes.find(A)), (vec![], None));
}

/// A file's mode, owner, group, time and size.
fn about(path: &Path) -> (u32, u32, u32, i64, u64) {
    let about = fs::symlink_metadata(path).unwrap();
    (about.mode(), about.uid(), about.gid(), about.mtime(), about.size())
}

#[test(needs(ROOT))]
fn an_imported_copy_equals_the_exported_volume() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    let from = volumes.provide(A, "a").unwrap().path;
    let long = format!("base/{}", "n".repeat(150));
    fs::create_dir(from.join("base")).unwrap();
    fs::write(from.join(&long), "long").unwrap();
    fs::write(from.join("base/suid"), "program").unwrap();
    chown(from.join("base/suid"), Some(999), Some(998)).unwrap();
    fs::set_permissions(from.join("base/suid"), Permissions::from_mode(0o4750)).unwrap();
    fs::hard_link(from.join("base/suid"), from.join("again")).unwrap();
    symlink("/etc/passwd", from.join("link")).unwrap();
    mknodat(CWD, from.join("pipe"), FileType::Fifo, Mode::from_raw_mode(0o622), 0).unwrap();
    // The archive stores this attribute in a PAX record, which ends with a line feed. The value contains a line
    // feed too, so the import must find the record's end by its length.
    setxattr(from.join(&long), "user.note", b"a\nb", XattrFlags::empty()).unwrap();
    let sparse = File::create(from.join("sparse")).unwrap();
    sparse.write_all_at(b"one", 1 << 20).unwrap();
    sparse.write_all_at(b"two", 9 << 20).unwrap();
    sparse.set_len(64 << 20).unwrap();
    let hole = File::create(from.join("hole")).unwrap();
    hole.set_len(1 << 20).unwrap();
    hole.set_modified(UNIX_EPOCH - Duration::from_secs(1000)).unwrap();
    chown(from.join("base"), Some(70), Some(70)).unwrap();
    fs::set_permissions(from.join("base"), Permissions::from_mode(0o700)).unwrap();
    fs::set_permissions(&from, Permissions::from_mode(0o1777)).unwrap();

    let mut packed = Vec::new();
    assert_eq!(volumes.export(A, "a", &mut packed).unwrap(), SkippedFiles::default());
    assert!(packed.len() < 1 << 20, "the archive leaves out the holes: {} bytes", packed.len());
    volumes.import(volumes.unused(B), "b", &packed[..]).unwrap();
    let to = volumes.find(B).unwrap();
    assert!(to.is_filled);
    let to = to.path;
    for name in ["", "base", &long, "base/suid", "again", "link", "pipe", "sparse", "hole"] {
        assert_eq!(about(&to.join(name)), about(&from.join(name)), "{name}");
    }
    for name in [&long, "base/suid", "sparse", "hole"] {
        assert!(fs::read(to.join(name)).unwrap() == fs::read(from.join(name)).unwrap(), "{name}");
    }
    assert!(fs::metadata(to.join("sparse")).unwrap().blocks() < 4096);
    let inode = |name: &str| fs::metadata(to.join(name)).unwrap().ino();
    assert_eq!(inode("again"), inode("base/suid"));
    assert!(fs::symlink_metadata(to.join("pipe")).unwrap().file_type().is_fifo());
    let mut value = [0; 9];
    let length = lgetxattr(to.join(&long), "user.note", &mut value[..]).unwrap();
    assert_eq!(&value[..length], b"a\nb");

    let again = volumes.import(volumes.unused(B), "b", &packed[..]).unwrap_err().to_string();
    assert!(again.contains("volume b already has data on this node"), "{again}");
    let none = volumes.export(ObjectId::from_raw(3), "c", Vec::new()).unwrap_err();
    assert_eq!(none.to_string(), "volume c has no data on this node");
    // This directory marks a volume that is not yet completely filled with the files of a container's image.
    fs::create_dir(from.join(".swarm-unfinished")).unwrap();
    fs::set_permissions(from.join(".swarm-unfinished"), Permissions::from_mode(0o700)).unwrap();
    let half = volumes.export(A, "a", Vec::new()).unwrap_err();
    assert!(matches!(half, Error::HalfFilled { .. }), "{half}");
}

#[test(needs(ROOT))]
fn a_refused_archive_leaves_no_files() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    let whole = archive(&[(EntryType::Regular, "a", "text")]);
    let cut = &whole[..514];
    let (file, link) = (EntryType::Regular, EntryType::Symlink);
    for (bytes, why) in [
        (&archive(&[(file, "../out", "x")])[..], "its path has \"..\" in it"),
        (
            &archive(&[(link, "a", "b"), (link, "b", "a"), (file, "a/b", "x")])[..],
            "too many symbolic links",
        ),
        (&archive(&[(EntryType::Link, "a", "none")])[..], "none, which does not exist"),
        (&archive(&[(EntryType::Link, "a", "/etc/passwd")])[..], "which does not exist"),
        (cut, "the archive cannot be read"),
        (&whole[..1024], "it is truncated"),
        (b"no archive, but longer than one block".repeat(20).as_slice(), "it is not a tar archive"),
        (b"", "it is empty"),
    ] {
        let refused = volumes.import(volumes.unused(A), "a", bytes).unwrap_err().to_string();
        assert!(refused.contains(why), "expected {why}, got {refused}");
        assert_eq!(fs::read_dir(home.path().join("volumes")).unwrap().count(), 0, "{why}");
    }
    assert!(!home.path().join("out").exists());
    // An import replaces an empty volume, such as one left by a task that never started.
    volumes.provide(A, "a").unwrap();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&whole).unwrap();
    volumes.import(volumes.unused(A), "a", &gzip.finish().unwrap()[..]).unwrap();
    assert_eq!(fs::read_to_string(volumes.find(A).unwrap().path.join("a")).unwrap(), "text");
}

/// An archive that calls a function when the import starts reading.
struct Meanwhile<'a, F>(Option<F>, &'a [u8]);

impl<F: FnOnce()> Read for Meanwhile<'_, F> {
    fn read(&mut self, part: &mut [u8]) -> io::Result<usize> {
        if let Some(happens) = self.0.take() {
            happens();
        }
        self.1.read(part)
    }
}

fn names(home: &Path) -> usize {
    fs::read_dir(home.join("volumes")).unwrap().count()
}

#[test(needs(ROOT))]
fn a_task_that_starts_during_an_import_keeps_its_files() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    let whole = archive(&[(EntryType::Regular, "a", "text")]);
    let data = volumes.provide(A, "a").unwrap().path;
    let write = || fs::write(volumes.provide(A, "a").unwrap().path.join("log"), "of the task");
    let import = || {
        let archive = Meanwhile(Some(|| write().unwrap()), &whole);
        volumes.import(volumes.unused(A), "a", archive).unwrap_err()
    };
    assert!(matches!(import(), Error::HasData { .. }));
    assert_eq!(fs::read_to_string(data.join("log")).unwrap(), "of the task");
    assert_eq!((names(home.path()), fs::read_dir(&data).unwrap().count()), (1, 1));

    // The task's program has not written anything yet.
    fs::remove_file(data.join("log")).unwrap();
    let start = || drop(volumes.provide(A, "a").unwrap());
    let inode = || fs::metadata(&data).unwrap().ino();
    let meanwhile = Meanwhile(Some(start), &whole);
    let error = volumes.import(volumes.unused(A), "a", meanwhile).unwrap_err();
    assert!(matches!(error, Error::InUse { .. }), "{error}");
    let (before, mounted) = (volumes.unused(A), inode());
    start();
    let error = volumes.import(before, "a", &whole[..]).unwrap_err();
    assert!(matches!(error, Error::InUse { .. }), "{error}");
    assert_eq!((names(home.path()), inode()), (1, mounted));
    volumes.import(volumes.unused(A), "a", &whole[..]).unwrap();
}

#[test(needs(ROOT))]
fn one_of_two_imports_at_once_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    let [first, second] = ["first", "second"].map(|name| {
        archive(&[(EntryType::Regular, name, name), (EntryType::Regular, "both", name)])
    });
    let other = || volumes.import(volumes.unused(A), "a", &second[..]).unwrap();
    let error = volumes.import(volumes.unused(A), "a", Meanwhile(Some(other), &first));
    assert!(matches!(error, Err(Error::HasData { .. })), "{error:?}");
    let data = volumes.find(A).unwrap().path;
    assert_eq!(fs::read_to_string(data.join("both")).unwrap(), "second");
    assert_eq!((names(home.path()), fs::read_dir(data).unwrap().count()), (1, 2));
}

#[test(needs(ROOT))]
fn an_import_leaves_room_on_the_disk() {
    let home = tempfile::tempdir().unwrap();
    let mut volumes = Volumes::new(home.path());
    volumes.reserve = u64::MAX;
    let whole = archive(&[(EntryType::Regular, "a", "text")]);
    let error = volumes.import(volumes.unused(A), "a", &whole[..]).unwrap_err().to_string();
    assert!(error.contains("the disk is full"), "{error}");
    assert_eq!(names(home.path()), 0);
}

#[test(needs(ROOT))]
fn the_deepest_files_that_are_exported_can_be_imported() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    let data = volumes.provide(A, "a").unwrap().path;
    let deep = data.join("d/".repeat(swarm_file::tree::DEPTH_MAX - 1));
    fs::create_dir_all(&deep).unwrap();
    fs::write(deep.join("file"), "deep").unwrap();
    let mut packed = Vec::new();
    volumes.export(A, "a", &mut packed).unwrap();
    volumes.import(volumes.unused(B), "b", &packed[..]).unwrap();
    fs::create_dir(deep.join("d")).unwrap();
    fs::write(deep.join("d/file"), "too deep").unwrap();
    let error = volumes.export(A, "a", io::sink()).unwrap_err().to_string();
    assert!(error.contains("levels deep"), "{error}");
}

#[test]
fn deletion_takes_one_entry_or_all_data_and_yields_to_a_new_task() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    let data = volumes.provide(A, "db").unwrap().path;
    fs::create_dir(data.join("0")).unwrap();
    fs::write(data.join("0/file"), "kept").unwrap();
    symlink("0", data.join("1")).unwrap();
    let before = volumes.unused(A);
    volumes.provide(A, "db").unwrap();
    assert!(matches!(
        volumes.delete(&verdict(Step::Delete(None)), before, "db", None),
        Err(Error::Mounted { .. })
    ));
    let before = volumes.unused(A);
    for _repeated in 0..2 {
        volumes.delete(&verdict(Step::Delete(None)), before, "db", Some("1")).unwrap();
    }
    assert!(!data.join("1").exists() && data.join("0/file").exists() && !volumes.is_empty(A));
    volumes.delete(&verdict(Step::Delete(None)), before, "db", Some("0")).unwrap();
    assert!(volumes.is_empty(A) && volumes.find(A).is_some());
    volumes.delete(&verdict(Step::Delete(None)), before, "db", None).unwrap();
    assert_eq!(fs::read_dir(home.path().join("volumes")).unwrap().count(), 0);
}

#[test]
fn a_subpath_is_created_only_within_its_volume() {
    let home = tempfile::tempdir().unwrap();
    let (volume, outside) = (home.path().join("volume"), home.path().join("outside"));
    fs::create_dir_all(volume.join("old")).unwrap();
    fs::set_permissions(volume.join("old"), Permissions::from_mode(0o700)).unwrap();
    fs::create_dir(&outside).unwrap();
    symlink(&outside, volume.join("link")).unwrap();
    fs::write(volume.join("file"), "kept").unwrap();
    for subpath in ["./old/1/data", "old/1", "file", "link/1", "../outside/1"] {
        create_subpath(&volume, Path::new(subpath)).unwrap();
    }
    let mode = |path: &str| fs::metadata(volume.join(path)).unwrap().mode() & 0o7777;
    assert_eq!(["old", "old/1", "old/1/data"].map(mode), [0o700, 0o755, 0o755]);
    assert_eq!(fs::read_to_string(volume.join("file")).unwrap(), "kept");
    assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
}

#[test(needs(ROOT))]
fn extended_attributes_and_access_control_lists_survive_a_copy() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    let from = volumes.provide(A, "a").unwrap().path;
    fs::create_dir(from.join("shared")).unwrap();
    fs::write(from.join("shared/private"), "x").unwrap();
    // Version 2, then tag, permissions and id for the owner, user 70, the group, the mask and others.
    let mut list = 2u32.to_le_bytes().to_vec();
    for (tag, id) in [(1u8, u32::MAX), (2, 70), (4, u32::MAX), (16, u32::MAX), (32, u32::MAX)] {
        list.extend([tag, 0, 7, 0].into_iter().chain(id.to_le_bytes()));
    }
    let attributes = [
        ("user.a=b", &b"c=d"[..]),
        ("user.100%3D%25%", b"e"),
        ("user.overlay.opaque", b"y"),
        ("trusted.own", b"f"),
        ("system.posix_acl_access", &list),
        ("system.posix_acl_default", &list),
    ];
    for (name, value) in attributes {
        setxattr(from.join("shared"), name, value, XattrFlags::empty()).unwrap();
    }
    let mut packed = Vec::new();
    volumes.export(A, "a", &mut packed).unwrap();
    volumes.import(volumes.unused(B), "b", &packed[..]).unwrap();
    let to = volumes.find(B).unwrap().path;
    let read = |path: &str, name: &str| {
        let mut value = [0; 99];
        lgetxattr(to.join(path), name, &mut value[..]).ok().map(|length| value[..length].to_vec())
    };
    for (name, value) in attributes {
        assert_eq!(read("shared", name).as_deref(), Some(value), "{name}");
    }
    assert_eq!(read("shared/private", "system.posix_acl_access"), None, "nothing is inherited");
}

#[test(needs(ROOT))]
fn only_a_whole_archive_replaces_the_files_of_a_volume() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    let path = volumes.provide(A, "a").unwrap().path;
    fs::write(path.join("old"), "x").unwrap();
    let whole = archive(&[(EntryType::Regular, "new", "text")]);
    volumes
        .replace(&verdict(Step::Delete(None)), volumes.unused(A), "a", &whole[..514])
        .unwrap_err();
    assert!(path.join("old").exists() && !path.join("new").exists());
    volumes.replace(&verdict(Step::Delete(None)), volumes.unused(A), "a", &whole[..]).unwrap();
    assert!(!path.join("old").exists() && path.join("new").exists());
    assert_eq!(fs::read_dir(home.path().join("volumes")).unwrap().count(), 1);
    volumes.set_aside(volumes.unused(A), "a", "new").unwrap();
    assert_eq!(fs::read(path.join("retained-new-1")).unwrap(), b"text");
}

#[test(needs(ROOT))]
fn only_the_wanted_directories_of_an_archive_are_added_to_a_volume() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    let path = volumes.provide(A, "a").unwrap().path;
    fs::create_dir(path.join("0")).unwrap();
    fs::write(path.join("0/log"), "own").unwrap();
    let wanted = ["1".to_owned(), "2".to_owned()];
    let add = |archive: &[u8], replace: bool| {
        volumes.import_entries(
            &verdict(Step::Delete(None)),
            volumes.unused(A),
            "a",
            archive,
            &wanted,
            replace,
        )
    };
    let wrong = archive(&[(EntryType::Regular, "0/log", "old"), (EntryType::Symlink, "1", "0")]);
    let error = add(&wrong, true).unwrap_err().to_string();
    assert!(error.ends_with("the directory ./1/ or ./2/"), "{error}");
    let part = archive(&[(EntryType::Regular, "0/log", "old"), (EntryType::Regular, "2/log", "x")]);
    assert_eq!(add(&part, false).unwrap(), ["2"]);
    assert!(matches!(add(&part, false), Err(Error::HasData { .. })));
    assert_eq!(add(&part, true).unwrap(), ["2"]);
    assert_eq!(fs::read(path.join("0/log")).unwrap(), b"own");
    assert_eq!(fs::read(path.join("2/log")).unwrap(), b"x");
    assert_eq!(fs::read_dir(&path).unwrap().count(), 2);

    // A node without the volume does not get the directories of other slots.
    let elsewhere = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(elsewhere.path());
    volumes
        .import_entries(
            &verdict(Step::Delete(None)),
            volumes.unused(A),
            "a",
            &part[..],
            &wanted,
            false,
        )
        .unwrap();
    let path = volumes.find(A).unwrap().path;
    assert!(path.join("2/log").exists() && !path.join("0").exists());
}

#[test(needs(ROOT))]
fn a_vanished_volume_is_restored_only_with_all_of_its_directories() {
    let home = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(home.path());
    let part = archive(&[(EntryType::Regular, "1/log", "x")]);
    let wanted = ["1".to_owned(), "2".to_owned()];
    let error = volumes.import_complete(volumes.unused(A), "a", &part[..], &wanted).unwrap_err();
    assert!(error.to_string().ends_with("the directory ./2/"), "{error}");
    assert_eq!(volumes.find(A), None);
    volumes.import_complete(volumes.unused(A), "a", &part[..], &wanted[..1]).unwrap();
    assert!(volumes.find(A).unwrap().path.join("1/log").exists());
}
