//! Copies of directory trees in both directions, and incomplete archives.

mod hostile;
mod restored;

use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use tar::{Builder, Header};

use super::*;
use hostile::with;

fn dir() -> (tempfile::TempDir, File) {
    let dir = tempfile::tempdir().unwrap();
    let file = File::open(dir.path()).unwrap();
    (dir, file)
}

/// The umask of this process.
fn umask() -> u32 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("Umask:")).unwrap();
    u32::from_str_radix(line.trim(), 8).unwrap()
}

/// Creates `tree` in `home`, with a file, a directory, a link, and a name that is too long for a plain header.
fn plant(home: &Path) {
    fs::create_dir_all(home.join("tree/inner")).unwrap();
    fs::write(home.join("tree/a"), "one").unwrap();
    fs::set_permissions(home.join("tree/a"), fs::Permissions::from_mode(0o750)).unwrap();
    fs::write(home.join("tree/inner").join("n".repeat(200)), vec![7; 100_000]).unwrap();
    symlink("../a", home.join("tree/inner/link")).unwrap();
}

/// Creates the files of `plant` in a temporary directory, and packs the path `from` there. Unpacks the archive at
/// the path `to` in a second temporary directory, and returns the second directory.
fn copied(from: &str, to: &str) -> Result<tempfile::TempDir, ArchiveError> {
    let (source, root) = dir();
    plant(source.path());
    let mut bytes = Vec::new();
    assert!(pack(&root, from, &mut bytes)?.is_empty());
    let (target, root) = dir();
    fs::create_dir(target.path().join("there")).unwrap();
    fs::write(target.path().join("file"), "old").unwrap();
    unpack(&root, to, Naming::Copied, &bytes[..])?;
    Ok(target)
}

#[test]
fn an_unpacked_tree_equals_the_packed_one_and_is_named_as_by_cp() {
    for (from, to, at) in [
        ("tree", "there", "there/tree"),
        ("/tree", "/new", "new"),
        ("tree/.", "there", "there"),
        ("tree/.", "new", "new"),
        (".", "new", "new/tree"),
        ("tree", ".", "tree"),
    ] {
        let target = copied(from, to).unwrap();
        let at = target.path().join(at);
        assert_eq!(fs::read_to_string(at.join("a")).unwrap(), "one", "{from} {to}");
        assert_eq!(
            fs::metadata(at.join("a")).unwrap().permissions().mode() & 0o777,
            0o750 & !umask()
        );
        assert_eq!(fs::read(at.join("inner").join("n".repeat(200))).unwrap().len(), 100_000);
        assert_eq!(fs::read_to_string(at.join("inner/link")).unwrap(), "one");
        assert_eq!(fs::read_link(at.join("inner/link")).unwrap(), Path::new("../a"));
    }
    for (to, at) in [("there", "there/a"), ("file", "file"), ("new", "new")] {
        let target = copied("tree/a", to).unwrap();
        assert_eq!(fs::read_to_string(target.path().join(at)).unwrap(), "one", "{to}");
    }
    let refused = |from, to, word: &str| {
        let error = copied(from, to).unwrap_err().to_string();
        assert!(error.contains(word), "{from} {to}: {error}");
    };
    refused("nothing", "there", "nothing: no such file");
    refused("../tree", "there", "leads out");
    refused("tree", "no/where", "no such file");
    refused("tree", "new/", "no such file");
    refused("tree", "../new", "leads out");
}

#[test]
fn links_lead_nowhere_outside_of_the_directory() {
    let (outside, _root) = dir();
    fs::write(outside.path().join("secret"), "s").unwrap();
    let (home, root) = dir();
    symlink(outside.path(), home.path().join("out")).unwrap();
    symlink("..", home.path().join("up")).unwrap();
    for path in ["out/secret", "out", "up/x", "up"] {
        let error = pack(&root, path, Vec::new()).unwrap_err();
        assert!(matches!(error, ArchiveError::Outside { .. }), "{path}: {error}");
    }
    let mut bytes = Vec::new();
    fs::write(home.path().join("x"), "new").unwrap();
    pack(&root, "x", &mut bytes).unwrap();
    for path in ["out", "out/secret", "up"] {
        let error = unpack(&root, path, Naming::Copied, &bytes[..]).unwrap_err();
        assert!(matches!(error, ArchiveError::Outside { .. }), "{path}: {error}");
    }
    assert_eq!(fs::read_to_string(outside.path().join("secret")).unwrap(), "s");
}

#[test]
fn several_entries_get_no_new_name_and_a_cut_archive_is_refused() {
    let (home, root) = dir();
    let bytes = with(|_nothing| ());
    let error = unpack(&root, "new", Naming::Copied, &bytes[..]).unwrap_err().to_string();
    assert!(error.contains("after is refused"), "{error}");
    assert_eq!(fs::read_to_string(home.path().join("new")).unwrap(), "x");
    let mut header = Header::new_gnu();
    header.set_size(9000);
    let mut builder = Builder::new(Vec::new());
    builder.append_data(&mut header, "new", &[7; 9000][..]).unwrap();
    let long = builder.into_inner().unwrap();
    // An archive that is cut at this length has all its files but no end mark, so a reader must assume that files
    // are missing.
    let whole = 512 + 9000_usize.next_multiple_of(512);
    for cut in [0, 100, 512, 3000, whole] {
        let error = unpack(&root, ".", Naming::Kept, &long[..cut]).unwrap_err();
        assert!(matches!(error, ArchiveError::Damaged(_)), "{cut}: {error}");
    }
    assert_eq!(fs::read(home.path().join("new")).unwrap(), [7; 9000]);
    let error = unpack(&root, "no", Naming::Copied, &long[..3000]).unwrap_err();
    assert!(matches!(error, ArchiveError::Damaged(_)), "{error}");
    let error = unpack(&root, ".", Naming::Kept, &b"no archive".repeat(60)[..]).unwrap_err();
    assert!(matches!(error, ArchiveError::Damaged(_)), "{error}");
    let left: Vec<_> = fs::read_dir(home.path()).unwrap().collect();
    assert_eq!(left.len(), 1, "a partial file was left behind: {left:?}");
}

#[test]
fn a_renamed_file_that_cannot_be_written_is_named_without_a_slash() {
    // No user can create files in `/proc/self`.
    let root = File::open("/proc/self").unwrap();
    let error = unpack(&root, "new", Naming::Copied, &with(|_nothing| ())[..]).unwrap_err();
    let told = error.to_string();
    assert!(told.contains("new: "), "{told}");
}

#[test]
fn unpacked_files_respect_the_umask() {
    let (home, root) = dir();
    let mut header = Header::new_gnu();
    header.set_size(1);
    header.set_mode(0o777);
    let mut builder = Builder::new(Vec::new());
    builder.append_data(&mut header, "all", &b"x"[..]).unwrap();
    let bytes = builder.into_inner().unwrap();
    unpack(&root, "", Naming::Kept, &bytes[..]).unwrap();
    let mode = fs::metadata(home.path().join("all")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o777 & !umask());
}

#[test]
fn a_deep_tree_is_packed_on_a_small_stack_and_a_deeper_one_is_refused() {
    let (home, root) = dir();
    let packed = || {
        let root = root.try_clone().unwrap();
        let pack = move || pack(root, ".", std::io::sink()).map_err(|error| error.to_string());
        let small = std::thread::Builder::new().stack_size(128 << 10);
        small.spawn(pack).unwrap().join().unwrap()
    };
    let deep = ["d"; 250].join("/");
    fs::create_dir_all(home.path().join(&deep)).unwrap();
    fs::write(home.path().join(&deep).join("file"), "x").unwrap();
    assert!(packed().unwrap().is_empty());
    fs::create_dir(home.path().join(&deep).join("d")).unwrap();
    let refused = packed().unwrap_err();
    assert!(refused.contains("nested more than 250 levels"), "{refused}");
}

#[test]
fn an_archive_that_failed_does_not_look_complete() {
    let (home, root) = dir();
    fs::write(home.path().join("a"), "a").unwrap();
    let (pipe, mode) = (rustix::fs::FileType::Fifo, rustix::fs::Mode::RUSR);
    rustix::fs::mknodat(&root, "b", pipe, mode, 0).unwrap();
    let mut out = Vec::new();
    let refused = pack(&root, ".", &mut out).unwrap_err();
    assert!(refused.to_string().contains("named pipe"), "{refused}");
    assert_eq!(out.len(), 3 * 512, "two headers and one block of content");
}

#[test]
fn absolute_links_in_a_user_s_path_start_at_the_root_of_a_container() {
    let ((home, root), (outside, _file)) = (dir(), dir());
    plant(home.path());
    symlink("/tree", home.path().join("link")).unwrap();
    symlink(outside.path(), home.path().join("out")).unwrap();
    let refused = pack(&root, "/link/a", Vec::<u8>::new());
    assert!(matches!(refused, Err(ArchiveError::Outside { .. })));
    let mut bytes = Vec::new();
    pack_with(&root, "/link/a", Links::InRoot, &mut bytes).unwrap();
    let copy_to = |path: &str| unpack_with(&root, path, Naming::Copied, Links::InRoot, &bytes[..]);
    for (to, at) in [("/link/inner/", "tree/inner/a"), ("/link/new", "tree/new")] {
        copy_to(to).unwrap();
        assert_eq!(fs::read(home.path().join(at)).unwrap(), b"one", "{to}");
    }
    assert!(matches!(copy_to("/out/"), Err(ArchiveError::Missing { .. })));
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
}
