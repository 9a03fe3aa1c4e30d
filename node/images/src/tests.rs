//! Images from archives, unpacked into directories from which containers can start.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use tar::EntryType;

use crate::testing::{Layout, Tar, gzip, images, settings};
use crate::{Digest, Error, Images, Lack, Reference, Root, Settings};

fn name(text: &str) -> Reference {
    text.parse().unwrap()
}

/// An image of busybox with a layer on top that deletes, empties and replaces files.
fn busybox(layout: &mut Layout) -> Digest {
    let program = fs::read("/bin/busybox").unwrap();
    let base = Tar::new()
        .owned(EntryType::Directory, "./", 0o755, 0)
        .dir("bin/")
        .program("bin/busybox", &program)
        .symlink("bin/sh", "busybox")
        .dir("etc/")
        .file("etc/old", "old")
        .file("etc/kept", "kept")
        .dir("var/")
        .file("var/emptied", "");
    let top = Tar::new()
        .dir("etc/")
        .file("etc/.wh.old", "")
        .file("etc/new", "new")
        .dir("var/")
        .file("var/.wh..wh..opq", "")
        .file("var/fresh", "");
    let config = json!({"Entrypoint": ["/bin/sh"], "Env": ["PATH=/bin"], "StopSignal": "SIGQUIT"});
    layout.image("docker.io/library/busybox:1", &[base.bytes(), top.bytes()], config)
}

#[test(needs(CONTAINERS))]
fn a_container_can_start_from_a_loaded_image() {
    let (_dir, images) = images();
    let mut layout = Layout::default();
    let digest = busybox(&mut layout);
    let loaded = images.load(gzip(&layout.tar()).as_slice()).unwrap();
    assert_eq!(loaded.len(), 1);
    assert_eq!((loaded[0].name.clone(), loaded[0].digest), (Some(name("busybox:1")), digest));
    assert_eq!(images.find(&name("busybox:1")).unwrap(), digest);
    let image = images.image(digest).unwrap();
    assert_eq!((image.layers.len(), image.root), (2, Root { mode: 0o755, uid: 0, gid: 1 }));
    assert_eq!(image.config.entrypoint, ["/bin/sh"]);
    assert_eq!(image.config.stop_signal.as_deref(), Some("SIGQUIT"));

    // Mounting with overlayfs shows what a container would see.
    let lower: Vec<_> = image.layers.iter().map(|layer| layer.display().to_string()).collect();
    let script = format!(
        "mount -t tmpfs t /mnt && mkdir /mnt/u /mnt/w /mnt/r && \
         mount -t overlay o -o lowerdir={},upperdir=/mnt/u,workdir=/mnt/w /mnt/r && \
         chroot /mnt/r /bin/busybox find /etc /var",
        lower.join(":")
    );
    let shown = Command::new("unshare").args(["-m", "sh", "-c", &script]).output().unwrap();
    let mut files: Vec<_> = std::str::from_utf8(&shown.stdout).unwrap().lines().collect();
    files.sort_unstable();
    let said = String::from_utf8_lossy(&shown.stderr);
    assert_eq!(files, ["/etc", "/etc/kept", "/etc/new", "/var", "/var/fresh"], "{said}");
}

#[test(needs(ROOT))]
fn a_disk_that_is_full_while_unpacking_is_reported_with_the_space_that_is_needed() {
    let (dir, images) = images();
    let mut layout = Layout::default();
    let digest = layout.image("app", &[Tar::new().file("a", "a").bytes()], json!({}));
    images.load(layout.tar().as_slice()).unwrap();
    drop(images);
    let reserve_bytes = 1 << 50;
    let images = Images::open(dir.path(), Settings { reserve_bytes, ..settings() }).unwrap();
    let full = images.image(digest).unwrap_err();
    let Error::DiskFull { lacks: Lack::Bytes { needs, free }, .. } = full else {
        panic!("{full}");
    };
    assert!(needs > reserve_bytes && free < reserve_bytes, "{full}");
    assert!(full.is_unwritable());
    drop(images);
    Images::open(dir.path(), settings()).unwrap().image(digest).expect("the disk has space again");
}

/// A file system in memory with 1000 inodes.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn mount() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let words = ["-t", "tmpfs", "-o", "nr_inodes=1000", "tmpfs"];
        assert!(Command::new("mount").args(words).arg(dir.path()).status().unwrap().success());
        Self(dir)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("-l").arg(self.0.path()).status());
    }
}

#[test(needs(ROOT))]
fn unneeded_images_are_removed_when_inodes_run_out() {
    let disk = SmallDisk::mount();
    let images = Images::open(disk.0.path(), settings()).unwrap();
    let mut layout = Layout::default();
    let [one, two] = ["one:1", "two:1"].map(|tag| {
        let files = (0..600).fold(Tar::new(), |tar, at| tar.file(&format!("{tag}-{at}"), ""));
        layout.image(tag, &[files.bytes()], json!({}))
    });
    images.load(layout.tar().as_slice()).unwrap();
    images.image(one).unwrap();
    let full = images.image(two).unwrap_err();
    assert!(matches!(full, Error::DiskFull { lacks: Lack::Files, .. }), "{full}");
    images.names().remove(&[name("one:1")], &[]).unwrap();
    images.image(two).unwrap();
    assert_eq!(images.list().len(), 1);
}

#[test(needs(ROOT))]
fn an_image_of_an_interrupted_pull_is_listed_when_a_task_uses_it() {
    let (_dir, images) = images();
    let mut layout = Layout::default();
    let digest = layout.image("app", &[Tar::new().file("a", "a").bytes()], json!({}));
    for bytes in layout.blobs.values() {
        images.blobs().put(bytes).unwrap();
    }
    let pinned = name("app:1").pinned(digest);
    for used in [&pinned, &name("other:1").pinned(digest)] {
        images.image_as(used, digest).unwrap();
        let listed: Vec<_> = images.list().into_iter().map(|it| (it.source, it.tags)).collect();
        assert_eq!(listed, [(Some(pinned.clone()), Vec::new())]);
    }
}

#[test]
fn an_archive_that_ends_between_two_files_is_not_imported() {
    let (_dir, images) = images();
    let archive = Tar::new().file("a", "a").file("b", "b").bytes();
    let error = images.import(&archive[..1024], &name("app:1"), Default::default()).unwrap_err();
    assert!(error.to_string().contains("it is truncated"), "{error}");
    assert!(images.list().is_empty());
}

#[test(needs(ROOT))]
fn an_archive_of_an_older_docker_version_is_loaded() {
    let (_dir, images) = images();
    let layer = Tar::new().file("a", "a").bytes();
    let digest = Digest::of(&layer);
    let config = json!({"rootfs": {"diff_ids": [digest, digest]}, "config": {"Cmd": ["/a"]}});
    let list = json!([{"Config": "c.json", "RepoTags": ["app:1", "host:5000/app:2"],
        "Layers": ["one/layer.tar", "two/layer.tar"]}]);
    let archive = Tar::new()
        .entry(EntryType::Regular, "one/layer.tar", "", &layer)
        .file("one/VERSION", "1.0")
        .symlink("two/layer.tar", "../one/layer.tar")
        .file("c.json", &config.to_string())
        .file("manifest.json", &list.to_string())
        .bytes();
    let loaded = images.load(archive.as_slice()).unwrap();
    assert_eq!(loaded.len(), 2);
    assert_eq!(loaded[0].digest, loaded[1].digest);
    assert_eq!(loaded[1].name, Some(name("host:5000/app:2")));
    let image = images.image(loaded[0].digest).unwrap();
    assert_eq!(image.layers.len(), 1, "overlayfs does not accept the same directory twice");
    assert_eq!(image.config.cmd, ["/a"]);
    let listed = images.list();
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].tags.len(), 2);
}

#[test]
fn an_incomplete_archive_leaves_no_image() {
    let mut layout = Layout::default();
    let layer = Tar::new().file("a", &"content".repeat(9000)).bytes();
    let digest = layout.image("app", &[layer], json!({}));
    let (packed, _bytes) = layout.blobs.iter().max_by_key(|(_digest, bytes)| bytes.len()).unwrap();
    let without = |digest: &Digest| {
        let mut layout = layout.clone();
        layout.blobs.remove(digest);
        layout.tar()
    };
    let mut lying = layout.clone();
    lying.blobs.insert(*packed, b"something else".to_vec());
    let whole = layout.tar();
    for (archive, word) in [
        (without(packed), format!("layer {packed} of app:latest is not in it")),
        (without(&digest), format!("manifest {digest} of app:latest is not in it")),
        (lying.tar(), "does not match its digest".to_owned()),
        (whole[..whole.len() / 2].to_vec(), "cannot be read".to_owned()),
        (Layout::default().tar(), "its list is empty".to_owned()),
        (Tar::new().file("etc/passwd", "").bytes(), "`swarm image import`".to_owned()),
        (b"no archive".repeat(90), "checksum".to_owned()),
        (Vec::new(), "neither index.json".to_owned()),
        (Tar::new().file("index.json", "{").bytes(), "index.json cannot be read".to_owned()),
    ] {
        let (_dir, images) = images();
        let error = images.load(archive.as_slice()).unwrap_err().to_string();
        assert!(error.contains(&word), "{word}: {error}");
        assert!(images.list().is_empty());
        assert!(matches!(images.find(&name("app")), Err(Error::Unknown { .. })));
    }
}

#[test]
fn an_image_for_other_machines_is_loaded_but_not_used() {
    let mut layout = Layout::default();
    let other = "linux/s390x".parse().unwrap();
    let (mut entry, digest) = layout.manifest(&other, &[], json!({}));
    entry["annotations"] = json!({"org.opencontainers.image.ref.name": "app"});
    layout.list.push(entry);
    let (_dir, images) = images();
    images.load(layout.tar().as_slice()).unwrap();
    let error = images.image(digest).unwrap_err().to_string();
    assert!(error.contains("is for linux/s390x, and this node is"), "{error}");
    assert_eq!(images.list()[0].platforms, [other]);
}

#[test]
fn more_layers_than_the_kernel_supports_are_refused_at_once() {
    let (_dir, images) = images();
    for (count, word) in
        [(501, "501 layers, and the kernel supports at most 500"), (500, "not on this node")]
    {
        let parts: Vec<_> = (0..count).map(|at: u32| Digest::of(&at.to_le_bytes())).collect();
        let config = json!({"rootfs": {"diff_ids": parts}}).to_string();
        let config = images.blobs().put(config.as_bytes()).unwrap();
        let descriptor = |digest| json!({"digest": digest, "size": 1});
        let layers: Vec<_> = parts.into_iter().map(descriptor).collect();
        let manifest = json!({"schemaVersion": 2, "config": descriptor(config), "layers": layers});
        let digest = images.blobs().put(manifest.to_string().as_bytes()).unwrap();
        let error = images.image(digest).unwrap_err().to_string();
        assert!(error.contains(word), "{error}");
    }
}

/// Damages all files below a directory.
fn spoil(dir: &Path) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            spoil(&path);
        } else {
            let bytes = fs::read(&path).unwrap();
            fs::write(&path, bytes.iter().map(|byte| byte ^ 0x55).collect::<Vec<_>>()).unwrap();
        }
    }
}

#[test(needs(CONTAINERS))]
fn layers_are_found_without_the_index() {
    let (dir, images) = images();
    let mut layout = Layout::default();
    let digest = busybox(&mut layout);
    images.load(layout.tar().as_slice()).unwrap();
    let before = images.image(digest).unwrap().layers;
    drop(images);
    let index = dir.path().join("index");
    let harms: [&dyn Fn(); 4] = [
        &|| {},
        &|| fs::remove_dir_all(&index).unwrap(),
        &|| spoil(&index),
        // A directory like the one that an incomplete layer leaves after a power cut.
        &|| fs::create_dir_all(dir.path().join("layers/7/fs")).unwrap(),
    ];
    for harm in harms {
        harm();
        let images = Images::open(dir.path(), settings()).unwrap();
        assert_eq!(images.image(digest).unwrap().layers, before);
    }
}

#[test]
fn images_get_names_again_when_the_names_are_lost() {
    let (dir, images) = images();
    let mut layout = Layout::default();
    let digest = layout.image("app:1", &[], json!({}));
    images.load(layout.tar().as_slice()).unwrap();
    images.tag(&name("app:1"), &name("app:2")).unwrap();
    assert!(
        matches!(Images::open(dir.path(), settings()), Err(Error::Names(_))),
        "the directory is in use"
    );
    drop(images);
    spoil(&dir.path().join("names"));
    let images = Images::open(dir.path(), settings()).unwrap();
    let listed = images.list();
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].digest, digest);
    assert_eq!(listed[0].tags, [name(&format!("recovered/{}", &digest.hex()[..12]))]);
    assert!(dir.path().join("names.damaged").is_dir());
}

#[test(needs(ROOT))]
fn a_flipped_bit_of_a_manifest_is_corrected_and_a_damaged_one_is_missing() {
    let (dir, images) = images();
    let mut layout = Layout::default();
    let digest = layout.image("app:1", &[Tar::new().file("a", "1").bytes()], json!({}));
    images.load(layout.tar().as_slice()).unwrap();
    let path = dir.path().join("blobs/sha256").join(digest.hex());
    let whole = fs::read(&path).unwrap();
    let mut damaged = whole.clone();
    damaged[7] ^= 4;
    fs::write(&path, &damaged).unwrap();
    images.image(digest).unwrap();
    assert_eq!(fs::read(&path).unwrap(), whole);
    damaged[9] ^= 4;
    fs::write(&path, &damaged).unwrap();
    let error = images.image(digest).unwrap_err();
    assert!(matches!(error, Error::Incomplete { .. }), "{error}");
    assert!(!path.exists(), "the damaged file must be removed");
}

#[test]
fn an_archive_is_refused_before_its_names_or_values_fill_the_memory() {
    let (_dir, images) = images();
    let refusal = |archive: Vec<u8>| images.load(archive.as_slice()).unwrap_err().to_string();
    let links = (0..40).fold(Tar::new(), |tar, it| {
        let name = format!("{it}{}", "x".repeat(250_000));
        tar.pax(&[("path", name.as_bytes()), ("linkpath", name.as_bytes())]).link("a", "b")
    });
    assert!(refusal(links.bytes()).contains("names of its files are over the limit of 16 MiB"));

    let list = json!([{"Config": "a.json", "Layers": vec!["a.json"; 200_000]}]).to_string();
    let list = Tar::new().file("a.json", "{}").file("manifest.json", &list);
    assert!(refusal(list.bytes()).contains("limit of 12 MiB"));

    let (mut layout, maps) = (Layout::default(), json!({"Rows": vec![json!({"a": 0}); 20_000]}));
    let heavy = layout.image("heavy:1", &[], maps);
    let quoted = layout.image("quoted:1", &[], json!({"Cmd": ["\"{,".repeat(100_000)]}));
    images.load(layout.tar().as_slice()).unwrap();
    assert!(images.image(heavy).unwrap_err().to_string().contains("limit of 12 MiB"));
    images.image(quoted).unwrap();
}
