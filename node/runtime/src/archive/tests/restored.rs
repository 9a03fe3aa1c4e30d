//! Archives that are unpacked with their owners and links. A temporary directory is the container's root.

use std::os::unix::fs::MetadataExt as _;

use tar::EntryType::{self, Char, Directory, Link, Regular, Symlink};

use super::hostile::of;
use super::*;

/// The owner of the test's own files.
fn own() -> Ownership {
    owned(Some((rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw())))
}

fn owned(ids: Option<(u32, u32)>) -> Ownership {
    Ownership { ids, is_required: true }
}

#[test]
fn absolute_names_and_links_are_resolved_in_the_root() {
    let ((outside, _outside), (home, root)) = (dir(), dir());
    fs::write(outside.path().join("file"), "old").unwrap();
    let out = outside.path().to_str().unwrap();
    let file = format!("{out}/file");
    fs::create_dir(home.path().join("to")).unwrap();
    let bytes = of(&[
        (Regular, "/run/secrets/pw", ""),
        (Symlink, "out", out),
        (Regular, "out/file", ""),
        (Symlink, "up", "../../../.."),
        (Regular, "up/top", ""),
        (Symlink, "last", &file),
        (Regular, "last", ""),
        (Link, "hard", "/out/file"),
    ]);
    restore(&root, "/to", own(), &bytes[..]).unwrap();
    let inside = home.path().join(&file[1..]);
    assert!(home.path().join("to/run/secrets/pw").is_file() && home.path().join("top").is_file());
    assert_eq!(fs::read_link(home.path().join("to/out")).unwrap(), outside.path());
    assert!(home.path().join("to/last").symlink_metadata().unwrap().is_file());
    assert_eq!(inside.metadata().unwrap().nlink(), 2);
    assert_eq!(fs::read_to_string(&file).unwrap(), "old");
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1);
}

#[test]
fn nothing_outside_of_the_root_gets_a_link_or_a_mode() {
    let ((outside, _outside), (_home, root)) = (dir(), dir());
    fs::write(outside.path().join("file"), "old").unwrap();
    let (out, before) = (outside.path().to_str().unwrap(), outside.path().metadata().unwrap());
    for (kind, name, link) in [
        (Directory, "out", ""),
        (Link, "hard", "out/file"),
        (Link, "hard", "../file"),
        (Regular, "../file", ""),
        (Regular, "/", ""),
        (Char, "device", ""),
    ] {
        let bytes = of(&[(Symlink, "out", out), (kind, name, link)]);
        assert!(restore(&root, "/", own(), &bytes[..]).is_err(), "{name} {link}");
    }
    assert_eq!(outside.path().metadata().unwrap().mode(), before.mode());
    assert_eq!(outside.path().join("file").metadata().unwrap().nlink(), 1);
    let cut = of(&[(Regular, "a", "")]);
    assert!(matches!(restore(&root, "/", own(), &cut[..512]), Err(ArchiveError::Damaged(_))));
}

#[test(needs(ROOT))]
fn owners_and_modes_are_restored() {
    let entries: [(EntryType, &str, u32); 3] =
        [(Directory, "d", 0o1570), (Regular, "d/f", 0o4766), (Symlink, "l", 0o777)];
    let archive = |uid| {
        let mut builder = Builder::new(Vec::new());
        for (kind, name, mode) in entries {
            let mut header = Header::new_gnu();
            header.set_entry_type(kind);
            header.set_link_name("d/f").unwrap();
            header.set_mode(mode);
            header.set_uid(uid);
            header.set_gid(8);
            header.set_size(0);
            builder.append_data(&mut header, name, &b""[..]).unwrap();
        }
        builder.into_inner().unwrap()
    };
    for (owners, (uid, gid)) in [(owned(None), (7, 8)), (owned(Some((5, 6))), (5, 6))] {
        let (home, root) = dir();
        restore(&root, "/", owners, &archive(7)[..]).unwrap();
        for (_kind, name, mode) in entries {
            let found = home.path().join(name).symlink_metadata().unwrap();
            assert_eq!(
                (found.uid(), found.gid(), found.mode() & 0o7777),
                (uid, gid, mode),
                "{name}"
            );
        }
    }
    for uid in [u32::MAX.into(), 1 << 32] {
        let (_home, root) = dir();
        let error = restore(root, "/", owned(None), &archive(uid)[..]).unwrap_err();
        assert!(error.to_string().contains("not a valid owner"), "{error}");
    }
}

#[test(needs(ROOT))]
fn a_link_of_another_user_is_never_followed() {
    let (home, root) = dir();
    let (private, planted) = (home.path().join("private"), home.path().join("conf"));
    fs::create_dir(&private).unwrap();
    fs::write(private.join("key"), "old").unwrap();
    symlink("/private", &planted).unwrap();
    std::os::unix::fs::lchown(&planted, Some(5), Some(6)).unwrap();
    for entry in [(Regular, "conf/key", ""), (Link, "hard", "conf/key")] {
        let error = restore(&root, "/", own(), &of(&[entry])[..]).unwrap_err();
        assert!(error.to_string().contains("does not belong to root"), "{error}");
    }
    let tree = of(&[(Directory, "conf", ""), (Regular, "conf/key", "")]);
    restore(&root, "/", own(), &tree[..]).unwrap();
    assert!(planted.symlink_metadata().unwrap().is_dir() && planted.join("key").is_file());
    assert_eq!(fs::read_to_string(private.join("key")).unwrap(), "old");
}
