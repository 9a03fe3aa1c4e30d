//! Checks that flipped bits in the files of unpacked layers are found, and that the damaged layers are replaced.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::testing::registry::Registry;
use crate::testing::{Layout, Tar, images};
use crate::{Damage, Digest, Error, Images, Pull, Scrub, Scrubbed};

/// File sizes to test. Most are close to the size of a disk block, or to the number of bytes that are read at
/// once.
const SIZES: [usize; 8] = [1, 511, 4096, 4097, 262_143, 262_144, 262_145, 700_001];
const FLIPS: usize = 45;

fn content(size: usize) -> String {
    (0..size).map(|at| char::from(b'a' + u8::try_from(at * 7 % 26).unwrap())).collect()
}

/// An image of two layers. The upper layer has a hard link to a file of the lower layer.
fn layout() -> (Layout, Digest) {
    let file = |tar: Tar, size: &usize| tar.file(&format!("files/{size}"), &content(*size));
    let base = SIZES.iter().fold(Tar::new().dir("files").file("empty", ""), file);
    let top = Tar::new().link("linked", "files/4097").symlink("link", "linked");
    let mut layout = Layout::default();
    let digest = layout.image("app:1", &[base.bytes(), top.bytes()], json!({}));
    (layout, digest)
}

/// Reads all layers in small parts.
fn scrub(images: &Images) -> Option<Damage> {
    let mut scrub = Scrub::all(images).unwrap();
    loop {
        match scrub.step(images, 100_000) {
            Scrubbed::Part => {}
            Scrubbed::All => return None,
            Scrubbed::Damaged(damage) => return Some(*damage),
        }
    }
}

/// Flips bit number `at` of a file. The position wraps around at the end of the file.
fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    let at = at % (bytes.len() * 8);
    bytes[at / 8] ^= 1 << (at % 8);
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&bytes[at / 8..=at / 8], (at / 8) as u64).unwrap();
}

/// The files of an image.
fn files(images: &Images, digest: Digest) -> Vec<PathBuf> {
    let layers = images.image(digest).unwrap().layers;
    let mut files: Vec<_> = SIZES.iter().map(|size| format!("files/{size}")).collect();
    files.push("linked".to_owned());
    let find = |file: String| layers.iter().map(|layer| layer.join(&file)).find(|it| it.exists());
    files.into_iter().map(|file| find(file).unwrap()).collect()
}

#[test(one_thread, needs(ROOT))]
async fn a_flipped_bit_in_any_file_of_a_layer_is_found_and_repaired() {
    let (_dir, images) = images();
    let (layout, digest) = layout();
    images.load(layout.tar().as_slice()).unwrap();
    assert!(files(&images, digest).len() > SIZES.len());
    assert!(scrub(&images).is_none(), "no file is damaged");
    for at in 0..FLIPS {
        let before = files(&images, digest);
        let path = &before[at % before.len()];
        let whole = fs::read(path).unwrap();
        flip(path, at * 7919);
        let damage = scrub(&images).expect("the damage is found");
        assert_eq!(damage.path, *path);
        images.renew(&damage, &Pull::default()).await.unwrap();
        let again = &files(&images, digest)[at % before.len()];
        assert!(again != path && fs::read(again).unwrap() == whole, "{}", again.display());
        assert!(path.exists(), "the damaged layer stays, because tasks may use it");
    }
    assert!(scrub(&images).is_none(), "replaced layers are not read again");
    // No task runs on the damaged layers.
    assert_eq!(images.free_all().unwrap().count, FLIPS as u64);
    assert!(files(&images, digest).iter().all(|path| path.exists()));
}

#[test(one_thread, needs(ROOT))]
async fn a_damaged_layer_stays_until_a_container_has_started_from_it() {
    let (_dir, images) = images();
    let (layout, digest) = layout();
    images.load(layout.tar().as_slice()).unwrap();
    let starting = images.image(digest).unwrap();
    flip(&files(&images, digest)[3], 77);
    let damage = scrub(&images).unwrap();
    images.renew(&damage, &Pull::default()).await.unwrap();
    assert_eq!(images.free_all().unwrap().count, 0);
    assert!(
        starting.layers.iter().all(|layer| layer.exists()),
        "the layers are kept while a container is starting from them"
    );
    drop(starting);
    assert_eq!(images.free_all().unwrap().count, 1);
}

#[test(needs(ROOT))]
fn files_without_a_checksum_get_one() {
    let (_dir, images) = images();
    let (layout, digest) = layout();
    images.load(layout.tar().as_slice()).unwrap();
    // Layers of older versions have no checksums.
    let paths = files(&images, digest);
    for path in &paths {
        rustix::fs::removexattr(path, "trusted.overlay.swarm").unwrap();
    }
    assert!(scrub(&images).is_none());
    for path in &paths {
        flip(path, 77);
        assert_eq!(scrub(&images).expect("the damage is found").path, *path);
        flip(path, 77);
    }
}

#[test(needs(ROOT))]
fn a_file_whose_path_is_too_long_on_the_node_is_not_damaged() {
    let (_dir, images) = images();
    // This path is within the kernel's length limit, but exceeds it once the layer's directory is put in front.
    let path = format!("{}/", "d".repeat(250)).repeat(16) + &"f".repeat(60);
    let layer = Tar::new().pax(&[("path", path.as_bytes())]).file("file", "text");
    let mut layout = Layout::default();
    let digest = layout.image("app:1", &[layer.bytes()], json!({}));
    images.load(layout.tar().as_slice()).unwrap();
    let layers = images.image(digest).unwrap().layers;
    assert!(layers[0].join("d".repeat(250)).exists());
    assert!(scrub(&images).is_none());
}

#[test(needs(ROOT))]
async fn a_damaged_layer_comes_from_its_registry_and_stays_in_use_without_it() {
    let (layout, digest) = layout();
    let registry = Registry::new(&layout, |_request| None);
    let (_dir, images) = images();
    let name = registry.name("v0");
    images.pull(&name, &Pull::default()).await.unwrap();
    let blobs = || registry.seen("/blobs/").len();
    let (path, asked) = (files(&images, digest)[3].clone(), blobs());
    flip(&path, 77);

    // The blob is damaged, too, so it is downloaded again.
    let damage = scrub(&images).unwrap();
    let blob = images.blobs().path(damage.blob.as_ref().unwrap().digest);
    flip(&blob, 9999);
    images.renew(&damage, &Pull::default()).await.unwrap();
    assert_eq!(blobs(), asked + 1);
    assert_eq!(fs::read_to_string(&files(&images, digest)[3]).unwrap(), content(4097));

    let path = files(&images, digest)[3].clone();
    flip(&path, 77);
    let damage = scrub(&images).unwrap();
    fs::remove_file(&blob).unwrap();
    let gone = Damage { image: Some("127.0.0.1:1/app".parse().unwrap()), ..damage };
    let gone = Damage { image: gone.image.map(|image| image.pinned(digest)), ..gone };
    let error = images.renew(&gone, &Pull::default()).await.unwrap_err();
    assert!(matches!(error, Error::Unreachable { .. }), "{error}");
    assert_eq!(files(&images, digest)[3], path);
    assert_eq!(scrub(&images).unwrap().path, path, "the damage is reported again");
}

#[test(needs(ROOT))]
fn an_image_whose_stored_layer_is_damaged_is_incomplete() {
    let (_dir, images) = images();
    let (layout, digest) = layout();
    images.load(layout.tar().as_slice()).unwrap();
    let lacking = images.lacking(digest).unwrap();
    assert!(lacking.is_empty());
    let (_digest, manifest) = images.own_manifest(digest).unwrap();
    flip(&images.blobs().path(manifest.layers[0].digest), 4000);
    let error = images.image(digest).unwrap_err();
    assert!(matches!(error, Error::Incomplete { what: "layer", .. }), "{error}");
    assert_eq!(images.lacking(digest).unwrap().len(), 1, "the next pull downloads the layer");
    images.load(layout.tar().as_slice()).unwrap();
    images.image(digest).unwrap();
}
