//! Tests of unpacking: the result has the form that overlayfs needs, and malicious archives cause no damage.

use std::fs;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::PathBuf;

use ::tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};
use proptest::prelude::*;

use super::*;
use crate::testing::{Tar, gzip};

/// Unpacks a layer into a new directory. `below` lists the lower layers, the topmost first.
fn unpacked(layer: &[u8], below: &[PathBuf]) -> Result<(tempfile::TempDir, Contents), Error> {
    let dir = tempfile::tempdir().unwrap();
    let below = LowerLayers(below.to_vec());
    let contents = unpack(gzip(layer).as_slice(), Digest::of(layer), dir.path(), below, 0)?;
    Ok((dir, contents))
}

/// Unpacks plain files (not a layer) into a new directory.
fn plain(archive: &[u8]) -> Result<tempfile::TempDir, Error> {
    let dir = tempfile::tempdir().unwrap();
    unpack_files(archive, dir.path(), 0)?;
    Ok(dir)
}

fn xattr(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = [0; 100];
    let length = rustix::fs::lgetxattr(path, name, &mut value[..]).ok()?;
    Some(value[..length].to_vec())
}

fn is_whiteout(path: &Path) -> bool {
    let data = fs::symlink_metadata(path).unwrap();
    data.file_type().is_char_device() && data.rdev() == 0
}

#[test(needs(ROOT))]
fn a_layer_may_end_within_its_last_padding() {
    let whole = Tar::new().file("a", "12345").bytes();
    for end in [517, 600] {
        let (dir, _contents) = unpacked(&whole[..end], &[]).unwrap();
        assert_eq!(fs::read(dir.path().join("a")).unwrap(), b"12345");
        assert!(plain(&whole[..end]).is_err(), "no digest shows that the archive is complete");
    }
    assert!(unpacked(&whole[..516], &[]).is_err());
}

#[test(needs(ROOT))]
fn a_layer_is_unpacked_in_the_form_for_overlayfs() {
    // The value contains a line feed. The parser must not take that byte for the end of the PAX record.
    let capability =
        b"\x01\x00\x00\x02\x00\x0a\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00";
    let long = "n".repeat(200);
    let records: &[(&str, &[u8])] = &[
        ("SCHILY.xattr.security.capability", capability),
        ("SCHILY.xattr.user.note", b"x"),
        ("SCHILY.xattr.trusted.overlay.redirect", b"/etc"),
        ("path", long.as_bytes()),
    ];
    let layer = Tar::new()
        .owned(EntryType::Directory, "./", 0o711, 7)
        .owned(EntryType::Directory, "data/", 0o1770, 999)
        .file("data/a", "one")
        .link("data/b", "data/a")
        .symlink("data/c", "/etc/passwd")
        .owned(EntryType::Regular, "sudo", 0o4755, 5)
        .pax(records)
        .owned(EntryType::Regular, "short", 0o755, 5)
        .owned(EntryType::Fifo, "pipe", 0o622, 3)
        .dir("gone")
        .file("gone/.wh..wh..opq", "")
        .file("data/.wh.old", "")
        .file(".wh..wh.aufs", "")
        .bytes();
    let (dir, contents) = unpacked(&layer, &[]).unwrap();
    let at = |path: &str| dir.path().join(path);
    let owner = |path: &str| {
        let data = fs::symlink_metadata(at(path)).unwrap();
        (data.mode() & 0o7777, data.uid(), data.gid())
    };
    assert_eq!(contents.root, Some((0o711, 7, 8)));
    assert_eq!((contents.bytes, contents.depends), (3, false));
    assert_eq!(owner("data"), (0o1770, 999, 1000));
    assert_eq!(fs::metadata(at("data")).unwrap().mtime(), 1_000_000);
    assert_eq!(owner("sudo"), (0o4755, 5, 6));
    assert_eq!(owner("pipe"), (0o622, 3, 4));
    assert_eq!(
        fs::metadata(at("data/a")).unwrap().ino(),
        fs::metadata(at("data/b")).unwrap().ino()
    );
    assert_eq!(fs::read_link(at("data/c")).unwrap(), Path::new("/etc/passwd"));
    assert_eq!(xattr(&at(&long), "security.capability").as_deref(), Some(capability.as_slice()));
    assert_eq!(xattr(&at(&long), "user.note").as_deref(), Some(b"x".as_slice()));
    assert_eq!(xattr(&at(&long), "trusted.overlay.redirect"), None);
    assert_eq!(xattr(&at("gone"), "trusted.overlay.opaque").as_deref(), Some(b"y".as_slice()));
    assert!(is_whiteout(&at("data/old")));
    assert_eq!(fs::read_dir(at("gone")).unwrap().count(), 0);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 5);
}

#[test(needs(ROOT))]
fn a_bad_entry_is_refused_and_changes_nothing_outside_the_layer() {
    let deep = "d/".repeat(48);
    let mut nested = Tar::new();
    for at in 0..6 {
        // The target of each link begins with the name of the previous link, and is as long as a header permits.
        let below = if at == 0 { String::new() } else { format!("l{}/", at - 1) };
        nested = nested
            .dir(&format!("{below}{deep}"))
            .symlink(&format!("l{at}"), &format!("{below}{deep}"));
    }
    let huge = vec![b'x'; 2 << 20];
    for (layer, word) in [
        (Tar::new().file("../evil", ""), "\"..\""),
        (Tar::new().file("a/../../evil", ""), "\"..\""),
        (Tar::new().file("a/.wh...", ""), "a directory above"),
        (Tar::new().file("a/.wh..", ""), "a directory above"),
        (Tar::new().file("a/.wh.", ""), "a directory above"),
        (Tar::new().link("evil", "../../etc/passwd"), "\"..\""),
        (Tar::new().link("evil", "/etc/passwd"), "etc/passwd, which does not exist"),
        (Tar::new().symlink("a", "/etc").link("evil", "a/passwd"), "which does not exist"),
        (Tar::new().dir("d").link("evil", "d"), "which is not a file"),
        (Tar::new().link("evil", "evil"), "to itself"),
        (Tar::new().file("f", "").file("f/evil", ""), "not a directory"),
        (
            Tar::new().symlink("a", "b").symlink("b", "a").file("a/evil", ""),
            "too many symbolic links",
        ),
        (Tar::new().entry(EntryType::GNUSparse, "evil", "", b""), "real_size"),
        (Tar::new().entry(EntryType::new(b'Q'), "evil", "", b""), "not known"),
        (Tar::new().owned(EntryType::Regular, "evil", 0o644, u64::from(u32::MAX)), "its owner"),
        (Tar::new().pax(&[("comment", &huge)]).file("evil", ""), "more than 1 MiB"),
        (nested, "levels deep"),
    ] {
        let layer = layer.bytes();
        let error = unpacked(&layer, &[]).unwrap_err().to_string();
        assert!(error.contains(word), "{word}: {error}");
        assert!(error.contains(&Digest::of(&layer).to_string()), "{error}");
        // Whiteout names have a special meaning only in layers.
        if word != "a directory above" {
            let error = plain(&layer).unwrap_err().to_string();
            assert!(error.contains(word) && error.contains("the archive"), "{word}: {error}");
        }
    }
}

#[test(needs(ROOT))]
fn links_in_a_layer_never_lead_out_of_it() {
    let layer = Tar::new()
        .symlink("a", "/etc")
        .file("a/passwd", "of the layer")
        .symlink("up", "../../../../tmp/../x")
        .file("up/y", "y")
        .file("/absolute", "z")
        // In the following entries, a directory replaces a file, and a file replaces a directory.
        .file("f", "")
        .dir("f")
        .file("f/inner", "i")
        .dir("d")
        .file("d/lost", "")
        .file("d", "file")
        .bytes();
    for dir in [unpacked(&layer, &[]).unwrap().0, plain(&layer).unwrap()] {
        let read = |path: &str| fs::read_to_string(dir.path().join(path)).unwrap();
        assert_eq!(read("etc/passwd"), "of the layer");
        assert_eq!(read("x/y"), "y");
        assert_eq!(
            (read("absolute"), read("f/inner"), read("d")),
            ("z".into(), "i".into(), "file".into())
        );
    }
    assert!(!fs::read_to_string("/etc/passwd").unwrap().contains("of the layer"));
}

#[test(needs(ROOT))]
fn the_last_entry_of_a_directory_sets_its_attributes() {
    let archive = Tar::new()
        .owned(EntryType::Directory, "d/", 0o777, 5)
        .file("d/a", "")
        .owned(EntryType::Directory, "d/", 0o700, 7)
        .file("e", "")
        .file("d/b", "")
        .symlink("l", "d")
        .file("l/c", "")
        .file("d/a", "again")
        .bytes();
    for dir in [unpacked(&archive, &[]).unwrap().0, plain(&archive).unwrap()] {
        let about = fs::metadata(dir.path().join("d")).unwrap();
        let found = (about.mode() & 0o7777, about.uid(), about.gid(), about.mtime());
        assert_eq!(found, (0o700, 7, 8, 1_000_000));
        assert_eq!(fs::read_dir(dir.path().join("d")).unwrap().count(), 3);
    }
}

#[test(needs(ROOT))]
fn an_archive_inside_an_archive_stays_a_file() {
    // If an entry's own header and its PAX header give different sizes, the PAX size takes precedence. That size
    // also determines where the next entry begins.
    let inner = Tar::new().file("smuggled", "x").bytes();
    let size = inner.len().to_string();
    let archive =
        Tar::new().pax(&[("size", size.as_bytes())]).short("inner.tar", &inner).file("last", "");
    let archive = archive.bytes();
    for dir in [unpacked(&archive, &[]).unwrap().0, plain(&archive).unwrap()] {
        assert_eq!(fs::read(dir.path().join("inner.tar")).unwrap(), inner);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }
}

/// The entry that `tar --sparse --format=gnu` writes for the file `holes`, which has data only in the 512-byte
/// blocks at `offsets`. The main header lists four parts, and each additional header lists 21.
fn gnu_sparse(file: &[u8], offsets: &[usize]) -> Vec<u8> {
    let list = |parts: &mut [GnuSparseHeader], offsets: &[usize]| {
        for (part, offset) in parts.iter_mut().zip(offsets) {
            part.set_offset(*offset as u64);
            part.set_length(512);
        }
    };
    let (first, rest) = offsets.split_at(offsets.len().min(4));
    let mut header = Header::new_gnu();
    header.set_path("holes").unwrap();
    header.set_entry_type(EntryType::GNUSparse);
    header.set_mode(0o644);
    header.set_size(512 * offsets.len() as u64);
    let gnu = header.as_gnu_mut().unwrap();
    gnu.set_real_size(file.len() as u64);
    gnu.set_is_extended(!rest.is_empty());
    list(&mut gnu.sparse, first);
    header.set_cksum();
    let mut entry = header.as_bytes().to_vec();
    for (at, listed) in rest.chunks(21).enumerate() {
        let mut more = GnuExtSparseHeader::new();
        more.set_is_extended((at + 1) * 21 < rest.len());
        list(&mut more.sparse, listed);
        entry.extend_from_slice(more.as_bytes());
    }
    entry.extend(offsets.iter().flat_map(|offset| &file[*offset..*offset + 512]));
    entry
}

#[test(needs(ROOT))]
fn a_sparse_file_in_the_old_form_of_gnu_tar_keeps_its_holes() {
    // Files with 4, 5 and 30 parts need zero, one and two additional headers. The file begins and ends with a
    // hole.
    for count in [4_u8, 5, 30] {
        let offsets: Vec<usize> = (1..=usize::from(count)).map(|part| part << 16).collect();
        let mut file = vec![0_u8; 4 << 20];
        for (byte, offset) in (1..=count).zip(&offsets) {
            file[*offset..*offset + 512].fill(byte);
        }
        let archive = [gnu_sparse(&file, &offsets), Tar::new().file("next", "x").bytes()].concat();
        for dir in [unpacked(&archive, &[]).unwrap().0, plain(&archive).unwrap()] {
            let path = dir.path().join("holes");
            let is_same = fs::read(&path).unwrap() == file;
            assert!(is_same, "the file of {count} parts has the wrong content");
            let stored = fs::metadata(&path).unwrap().blocks() * 512;
            assert!(stored < 3 << 20, "{count} parts take {stored} bytes");
            assert_eq!(fs::read_to_string(dir.path().join("next")).unwrap(), "x");
        }
    }
}

#[test(needs(ROOT))]
fn only_the_files_of_a_volume_get_trusted_attributes() {
    let records: &[(&str, &[u8])] = &[
        ("SCHILY.xattr.trusted.overlay.redirect", b"/etc"),
        ("SCHILY.xattr.trusted.SGI_ACL_FILE", b"x"),
    ];
    let archive = Tar::new().pax(records).file("a", "one").bytes();
    let (files, volume) = (plain(&archive).unwrap(), tempfile::tempdir().unwrap());
    unpack_volume(archive.as_slice(), volume.path(), 0_u64.into()).unwrap();
    let (file, kept) = (files.path().join("a"), volume.path().join("a"));
    assert_eq!(xattr(&file, "trusted.overlay.redirect"), None);
    assert_eq!(xattr(&kept, "trusted.overlay.redirect").as_deref(), Some(b"/etc".as_slice()));
    assert_eq!(xattr(&kept, "trusted.SGI_ACL_FILE"), None);
}

#[test(needs(ROOT))]
fn files_that_are_no_layer_have_no_whiteouts() {
    let names = [".wh.old", ".wh..wh..opq", "d/.wh.", "d/new"];
    let archive = names.iter().fold(Tar::new(), |tar, name| tar.file(name, "kept"));
    let archive = archive
        .owned(EntryType::Directory, "./", 0o1770, 7)
        .entry(EntryType::Char, "zero", "", b"")
        .link("again", "zero")
        .dir("zero")
        .bytes();
    let dir = plain(&archive).unwrap();
    for name in names {
        assert_eq!(fs::read_to_string(dir.path().join(name)).unwrap(), "kept", "{name}");
    }
    assert!(is_whiteout(&dir.path().join("again")));
    assert_eq!(xattr(&dir.path().join("zero"), "trusted.overlay.opaque"), None);
    let root = fs::metadata(dir.path()).unwrap();
    assert_eq!((root.mode() & 0o7777, root.uid(), root.mtime()), (0o1770, 7, 1_000_000));
}

#[test(needs(ROOT))]
fn directories_that_a_layer_omits_come_from_the_layers_below() {
    let base = Tar::new()
        .owned(EntryType::Directory, "home", 0o700, 5)
        .file("home/old", "content")
        .dir("usr/lib")
        .symlink("lib", "usr/lib")
        .dir("hidden")
        .file("hidden/file", "")
        .bytes();
    let (base, contents) = unpacked(&base, &[]).unwrap();
    // The layer depends on the layers below it, because it has "usr/lib" but no entry for "usr".
    assert!(contents.depends);
    let middle = Tar::new().file(".wh.hidden", "").bytes();
    let (middle, contents) = unpacked(&middle, &[base.path().to_owned()]).unwrap();
    assert!(!contents.depends);
    let below = [middle.path().to_owned(), base.path().to_owned()];
    let top = Tar::new().file("home/new", "").link("copy", "home/old").file("lib/so", "so").bytes();
    let (top, contents) = unpacked(&top, &below).unwrap();
    assert!(contents.depends);
    let home = fs::metadata(top.path().join("home")).unwrap();
    assert_eq!((home.mode() & 0o7777, home.uid(), home.gid()), (0o700, 5, 6));
    assert_eq!(fs::read_to_string(top.path().join("copy")).unwrap(), "content");
    assert_eq!(fs::read_to_string(top.path().join("usr/lib/so")).unwrap(), "so");
    assert!(
        !top.path().join("lib").exists(),
        "the top layer must not hide the base layer's link `lib`"
    );
    let deleted = Tar::new().link("copy", "hidden/file").bytes();
    let error = unpacked(&deleted, &below).unwrap_err().to_string();
    assert!(error.contains("does not exist"), "{error}");
}

#[test(needs(ROOT))]
fn a_damaged_or_different_layer_is_refused() {
    let layer = Tar::new().file("a", &"content".repeat(10_000)).bytes();
    let (other, packed) = (Digest::of(b"other"), gzip(&layer));
    let try_with = |bytes: &[u8], digest| {
        let dir = tempfile::tempdir().unwrap();
        unpack(bytes, digest, dir.path(), LowerLayers::default(), 0).unwrap_err()
    };
    let error = try_with(&packed, other);
    assert!(matches!(error, Error::Mismatch { .. }), "{error}");
    // The digest includes data after the end of the archive.
    let longer = [layer.clone(), vec![0; 4096]].concat();
    let error = try_with(&longer, Digest::of(&layer));
    assert!(matches!(error, Error::Mismatch { .. }), "{error}");
    for cut in [
        &packed[..packed.len() / 2],
        &layer[..layer.len() / 2],
        b"no archive",
        b"BZh91AY",
        b"\xfd7zXZ\0",
    ] {
        let error = try_with(cut, Digest::of(&layer));
        assert!(matches!(error, Error::Damaged { .. }), "{error}");
    }
}

#[test(needs(ROOT))]
fn unpacking_ends_before_the_disk_is_full() {
    // Directories and empty files also fill the disk.
    for layer in [Tar::new().file("a", "a"), Tar::new().dir("a"), Tar::new().file("a", "")] {
        let layer = layer.bytes();
        let dir = tempfile::tempdir().unwrap();
        let digest = Digest::of(&layer);
        let error = unpack(layer.as_slice(), digest, dir.path(), LowerLayers::default(), u64::MAX)
            .unwrap_err();
        assert!(matches!(error, Error::DiskFull { .. }), "{error}");
        let error = unpack_files(layer.as_slice(), dir.path(), u64::MAX).unwrap_err();
        assert!(matches!(error, Error::DiskFull { .. }), "{error}");
    }
}

#[test(needs(ROOT))]
fn a_checksum_at_the_end_is_compared() {
    let archive = Tar::new().file("a", "text").bytes();
    let level = ruzstd::encoding::CompressionLevel::Fastest;
    let zstd = ruzstd::encoding::compress_to_vec(archive.as_slice(), level);
    for packed in [gzip(&archive), zstd] {
        plain(&packed).unwrap();
        // The last four bytes are the checksum in zstd, and the uncompressed length in gzip.
        for (at, bit) in [(1, 1), (4, 0x80)] {
            let mut flipped = packed.clone();
            let length = flipped.len();
            flipped[length - at] ^= bit;
            let error = plain(&flipped).unwrap_err();
            assert!(matches!(error, Error::Damaged { .. }), "{error}");
        }
        let error = plain(&packed[..packed.len() - 1]).unwrap_err();
        assert!(matches!(error, Error::Damaged { .. }), "{error}");
    }
}

#[test]
fn the_zstd_windows_of_a_tenant_count_as_its_memory() {
    // A frame with one raw block, and a window of 2 to the power of `bits`.
    let frame = |bits: u8| [0x28, 0xb5, 0x2f, 0xfd, 0, (bits - 10) << 3, 9, 0, 0, b'x'];
    let read = |bits| io::read_to_string(inflate(&frame(bits)[..]).unwrap());
    assert_eq!(read(27).unwrap(), "x");
    let _memory = Memory::limited().enter();
    assert!(read(26).unwrap_err().to_string().contains("limit of 32 MiB"));
    let frames = [frame(20), frame(25), frame(21)].concat();
    let mut open = inflate(frames.as_slice()).unwrap();
    assert_eq!(io::read_to_string(&mut open).unwrap(), "xxx");
    let grow = |mib: usize| crate::memory::Reservation::default().grow(mib << 20).is_ok();
    assert!(grow(32) && !grow(33));
    drop(open);
    assert!(grow(96));
}

#[test]
fn zstd_is_read_frame_by_frame() {
    let level = ruzstd::encoding::CompressionLevel::Fastest;
    let frame = |text: &str| ruzstd::encoding::compress_to_vec(text.as_bytes(), level);
    let note = [&[0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0][..], b"abc"].concat();
    let text = "some text ".repeat(50_000);
    let all = [note.clone(), frame(&text), note, frame("and more")].concat();
    let mut read = String::new();
    inflate(all.as_slice()).unwrap().read_to_string(&mut read).unwrap();
    assert_eq!(read, format!("{text}and more"));
    let cut = inflate(&all[..all.len() / 2]).unwrap().read_to_end(&mut Vec::new());
    assert!(cut.is_err());
}

#[test]
fn a_member_of_the_largest_size_cannot_be_skipped() {
    let size = u64::MAX.to_string();
    let archive = Tar::new().pax(&[("size", size.as_bytes())]).file("a", "").bytes();
    let mut members = Members::new(archive.as_slice());
    assert_eq!(members.advance().unwrap().unwrap().size, u64::MAX);
    assert!(members.advance().is_err());
}

/// A layer with several kinds of members.
fn mixed_layer() -> Vec<u8> {
    let text: String = (0..300_u32).map(|at| format!("line {} of a text\n", at * at)).collect();
    let records: &[(&str, &[u8])] =
        &[("path", b"d/long"), ("mtime", b"12.5"), ("SCHILY.xattr.user.note", b"x")];
    Tar::new()
        .dir("d")
        .pax(records)
        .file("short", "one")
        .symlink("d/b", "long")
        .link("d/c", "d/long")
        .file("d/.wh.old", "")
        .file("text", &text)
        .bytes()
}

/// Overwrites single bytes. Each edit has a position and the new byte.
fn mutated(mut bytes: Vec<u8>, edits: &[(prop::sample::Index, u8)]) -> Vec<u8> {
    for (at, byte) in edits {
        let at = at.index(bytes.len());
        bytes[at] = *byte;
    }
    bytes
}

/// Corrects the checksums of all headers, so that the reader looks at their fields.
fn with_checksums(mut archive: Vec<u8>) -> Vec<u8> {
    let (blocks, _rest) = archive.as_chunks_mut::<512>();
    for block in blocks.iter_mut().filter(|block| block[257..].starts_with(b"ustar")) {
        let mut header = Header::new_old();
        *header.as_mut_bytes() = *block;
        header.set_cksum();
        *block = *header.as_bytes();
    }
    archive
}

/// Paths with up to four components. The component `@` stands for a directory that no layer may change.
fn paths() -> impl Strategy<Value = String> {
    // A refused entry ends the whole layer, so components that cause a refusal are generated rarely.
    let parts = "a a a a a b b b b b c c c d d d @ @ . .. .wh.a .wh.b .wh..wh..opq";
    let parts: Vec<_> = parts.split(' ').collect();
    prop::collection::vec(prop::sample::select(parts), 1..5).prop_map(|parts| parts.join("/"))
}

/// Everything that is visible in a directory tree.
fn seen(dir: &Path) -> Vec<String> {
    let mut all = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let data = path.symlink_metadata().unwrap();
        let content =
            if data.is_file() { fs::read_to_string(&path).unwrap() } else { String::new() };
        let numbers = (data.mode(), data.uid(), data.nlink(), data.mtime());
        all.push(format!("{path:?} {numbers:?} {content}"));
        if data.is_dir() {
            all.extend(seen(&path));
        }
    }
    all.sort();
    all
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn no_damaged_layer_causes_a_panic(
        edits in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..6),
    ) {
        let layer = mixed_layer();
        let level = ruzstd::encoding::CompressionLevel::Fastest;
        let zstd = ruzstd::encoding::compress_to_vec(layer.as_slice(), level);
        let tar = with_checksums(mutated(layer.clone(), &edits));
        for blob in [tar, mutated(gzip(&layer), &edits), mutated(zstd, &edits)] {
            let dir = tempfile::tempdir().unwrap();
            let below = LowerLayers::default();
            drop(unpack(blob.as_slice(), Digest::of(&layer), dir.path(), below, 0));
            drop(plain(&blob));
        }
    }

    #[test(needs(ROOT))]
    fn an_archive_touches_nothing_but_its_own_directory(
        entries in prop::collection::vec((0_usize..8, paths(), paths()), 1..12),
    ) {
        let home = tempfile::tempdir().unwrap();
        let [outside, base, inner, files] =
            ["outside", "base", "inner", "files"].map(|name| home.path().join(name));
        for dir in [&outside, &base, &inner, &files, &base.join("a")] {
            fs::create_dir(dir).unwrap();
        }
        fs::write(outside.join("a"), "secret").unwrap();
        fs::write(base.join("a/b"), "of another image").unwrap();
        std::os::unix::fs::symlink(&outside, base.join("b")).unwrap();
        std::os::unix::fs::symlink("../../outside", base.join("c")).unwrap();
        let before = (seen(&outside), seen(&base));
        let kinds = [EntryType::Regular, EntryType::Regular, EntryType::Directory, EntryType::Symlink,
            EntryType::Symlink, EntryType::Link, EntryType::Fifo, EntryType::Char];
        let place = |path: &str| path.replace('@', outside.to_str().unwrap());
        let tar = entries.iter().fold(Tar::new(), |tar, (kind, path, link)| {
            let content: &[u8] = if *kind < 2 { b"evil" } else { b"" };
            let (path, link) = (place(path), place(link));
            let records = [("path", path.as_bytes()), ("linkpath", link.as_bytes())];
            tar.pax(&records).entry(kinds[*kind], "x", "", content)
        });
        let layer = tar.bytes();
        let below = LowerLayers(vec![base.clone()]);
        drop(unpack(layer.as_slice(), Digest::of(&layer), &inner, below, 0));
        drop(unpack_files(layer.as_slice(), &files, 0));
        prop_assert_eq!(before, (seen(&outside), seen(&base)));
        prop_assert_eq!(fs::read_dir(home.path()).unwrap().count(), 4);
    }
}
