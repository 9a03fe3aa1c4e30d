//! Images are saved, pushed, removed and collected; killing the process never leaves an incomplete image.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use serde_json::json;
use swarm_model::clock::Clock;
use swarm_model::meta::Revision;
use swarm_model::units::Timestamp;

use crate::testing::registry::Registry;
use crate::testing::{Layout, Tar, gzip, images, settings};
use crate::{
    Digest, Error, ImageConfig, Images, InUse, Pull, Reference, Revisions, Settings, Tasks,
};

const HOUR: Duration = Duration::from_secs(3600);

fn name(text: &str) -> Reference {
    text.parse().unwrap()
}

/// A node with one task. The value says which image and layers the task uses; `None` means that the task's record
/// cannot be read.
#[derive(Debug)]
struct Running(Mutex<Option<InUse>>);

impl Default for Running {
    fn default() -> Self {
        Self(Mutex::new(Some(InUse::default())))
    }
}

impl Running {
    fn set(&self, task: Option<InUse>) {
        *self.0.lock().unwrap() = task;
    }
}

impl Tasks for Running {
    fn in_use(&self) -> io::Result<Vec<InUse>> {
        let task = self.0.lock().unwrap().clone();
        task.map(|task| vec![task]).ok_or_else(|| io::Error::other("its record is damaged"))
    }
}

/// Loads the images "one" and "two", which share their base layer.
fn two(images: &Images) -> [Digest; 2] {
    let layer = |text: &str| Tar::new().file(text, &text.repeat(1000)).bytes();
    let mut layout = Layout::default();
    let one = layout.image("one", &[layer("base"), layer("a")], json!({}));
    let two = layout.image("two", &[layer("base"), layer("b")], json!({"Cmd": ["/b"]}));
    images.load(layout.tar().as_slice()).unwrap();
    [one, two]
}

/// Number of blobs and layers in a folder of images.
fn count(dir: &Path) -> (usize, usize) {
    let count = |path: &str| fs::read_dir(dir.join(path)).unwrap().count();
    (count("blobs/sha256"), count("layers"))
}

/// The time two hours after the image names in `dir` last changed. At that time, unneeded data is old enough to be
/// collected.
fn later(dir: &Path) -> SystemTime {
    fs::metadata(dir.join("names")).unwrap().modified().unwrap() + 2 * HOUR
}

/// A node at revision 7, whose clock stands still.
#[derive(Debug)]
struct Stopped(SystemTime);

impl Clock for Stopped {
    fn now(&self) -> Timestamp {
        Timestamp::default().after(self.0.duration_since(SystemTime::UNIX_EPOCH).unwrap())
    }
}

impl Revisions for Stopped {
    fn newest(&self) -> Revision {
        Revision(7)
    }
}

fn open_at(dir: &Path, now: SystemTime) -> Images {
    let node = Arc::new(Stopped(now));
    Images::open(dir, Settings { clock: Some(node.clone()), revisions: Some(node), ..settings() })
        .unwrap()
}

#[test]
fn a_tag_has_the_revision_of_its_node_whatever_the_clock_says() {
    let dir = tempfile::tempdir().unwrap();
    let images = open_at(dir.path(), SystemTime::UNIX_EPOCH);
    two(&images);
    assert_eq!(images.tagged_at(&name("one")), Some(Revision(7)));
}

#[test]
fn unneeded_images_stay_for_an_hour_after_a_restart() {
    let (dir, images) = images();
    two(&images);
    images.names().remove(&[name("one"), name("two")], &[]).unwrap();
    drop(images);
    let start = later(dir.path());
    let images = open_at(dir.path(), start);
    assert_eq!(images.collect(start + HOUR / 2).unwrap().count, 0);
    images.collect(start + 2 * HOUR).unwrap();
    assert_eq!(count(dir.path()).0, 0);
}

#[test]
fn a_saved_image_is_the_same_elsewhere() {
    let (_dir, images) = images();
    let [one, two] = two(&images);
    images.tag(&name("one"), &name("host:5000/other:3")).unwrap();
    let mut archive = Vec::new();
    let names = [name("host:5000/other:3"), name("two")];
    images.save(&names, &mut archive).unwrap();
    let (_dir, other) = crate::testing::images();
    let loaded = other.load(archive.as_slice()).unwrap();
    let loaded: Vec<_> = loaded.into_iter().map(|it| (it.name.unwrap(), it.digest)).collect();
    assert_eq!(loaded, [(names[0].clone(), one), (names[1].clone(), two)]);
    assert_eq!(other.inspect(&name("two")).unwrap().config.cmd, ["/b"]);
    let error = images.save(&[name("three")], Vec::new()).unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error}");
}

#[test]
fn the_media_type_of_an_imported_layer_names_its_compression() {
    let (_dir, images) = images();
    let files = Tar::new().file("a", "a").bytes();
    let level = ruzstd::encoding::CompressionLevel::Fastest;
    let zstd = ruzstd::encoding::compress_to_vec(files.as_slice(), level);
    for (archive, ending) in [(zstd, "tar+zstd"), (gzip(&files), "tar+gzip"), (files, "tar")] {
        let digest = images.import(archive.as_slice(), &name("x"), ImageConfig::default()).unwrap();
        let manifest = images.blobs().document("manifest", digest).unwrap();
        let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
        let media_type = manifest["layers"][0]["mediaType"].as_str().unwrap();
        assert!(media_type.ends_with(ending), "{media_type}");
    }
}

#[test(needs(ROOT))]
fn files_become_an_image() {
    let (_dir, images) = images();
    let files = Tar::new().file("a", "a").bytes();
    let config = ImageConfig { cmd: vec!["/a".to_owned()], ..ImageConfig::default() };
    let plain = images.import(files.as_slice(), &name("plain"), config.clone()).unwrap();
    let packed = images.import(gzip(&files).as_slice(), &name("packed"), config).unwrap();
    let (plain, packed) = (images.image(plain).unwrap(), images.image(packed).unwrap());
    assert_eq!(plain.layers, packed.layers);
    assert_eq!(plain.config.cmd, ["/a"]);
    assert_eq!(fs::read_to_string(plain.layers[0].join("a")).unwrap(), "a");
    for wrong in [b"no archive".repeat(60), Vec::new(), vec![0; 1024]] {
        let error =
            images.import(wrong.as_slice(), &name("x"), ImageConfig::default()).unwrap_err();
        assert!(matches!(error, Error::Damaged { .. }), "{error}");
    }
    assert_eq!(images.list().len(), 2);
}

#[test(needs(ROOT))]
async fn a_pushed_image_can_be_pulled_elsewhere() {
    let (_dir, images) = images();
    let [one, _two] = two(&images);
    let registry = Registry::new(&Layout::default(), |_request| None);
    let there = registry.name("v1");
    images.tag(&name("one"), &there).unwrap();
    let elsewhere = name("other.example/one");
    images.tag(&there, &elsewhere).unwrap();
    images.push(&there, &crate::Push::default()).await.unwrap();
    assert!(!images.follows_registry(&elsewhere, one), "that registry may have an older image");
    assert!(images.follows_registry(&there, one), "this registry has the image");
    images.remove(&elsewhere).unwrap();
    for uploads in [3, 3] {
        assert_eq!(images.push(&there, &crate::Push::default()).await.unwrap().digest, one);
        let seen = registry.seen("/uploads/1");
        assert_eq!(seen.iter().filter(|request| request.method == "PUT").count(), uploads);
    }
    assert_eq!(registry.tag("v1"), Some(one));
    assert!(registry.blob(one).is_some());
    // A starting task may pull the image under its other name. Such a pull does not change which registry the
    // image is known to come from.
    images.pull(&name("one").pinned(one), &Pull::default()).await.unwrap();
    assert!(images.follows_registry(&there, one), "a newer push of the tag is noticed");
    assert!(!images.follows_registry(&name("one"), one), "Docker Hub is not asked");
    let (_dir, other) = crate::testing::images();
    let pulled = other.pull(&there, &Pull::default()).await.unwrap();
    assert_eq!(pulled.digest, one);
    assert_eq!(other.image(one).unwrap().layers.len(), 2);
}

#[test]
fn an_upload_moves_the_tags_of_earlier_uploads_through_other_addresses() {
    let (_dir, images) = images();
    let [one, two] = ["one", "two"].map(|author| {
        let config = json!({
            "architecture": "amd64", "os": "linux", "author": author,
            "rootfs": {"type": "layers", "diff_ids": []},
        });
        let (digest, size) = images.receive_blob(&mut config.to_string().as_bytes()).unwrap();
        let kind = "application/vnd.oci.image.config.v1+json";
        let config = json!({"mediaType": kind, "digest": digest, "size": size});
        let manifest = json!({"schemaVersion": 2, "config": config, "layers": []});
        images.receive_blob(&mut manifest.to_string().as_bytes()).unwrap().0
    });
    images.receive_image(one, &["app:1", "a:5000/app:1"].map(name)).unwrap();
    images.receive_image(one, &["app:2", "a:5000/app:2"].map(name)).unwrap();
    images.tag(&name("app:1"), &name("other.example/app:1")).unwrap();
    images.receive_image(two, &["app:1", "b:5000/app:1"].map(name)).unwrap();
    let find = |text: &str| images.find(&name(text)).unwrap();
    assert_eq!(["app:1", "a:5000/app:1", "b:5000/app:1"].map(find), [two; 3]);
    assert_eq!(["a:5000/app:2", "other.example/app:1"].map(find), [one; 2]);
}

#[test(needs(ROOT))]
fn removing_an_image_keeps_the_parts_that_others_need() {
    let (dir, images) = images();
    let [one, two] = two(&images);
    drop((images.image(one).unwrap(), images.image(two).unwrap()));
    // Two manifests, two configurations, three layers.
    assert_eq!(count(dir.path()), (7, 3));
    images.tag(&name("one"), &name("again")).unwrap();
    let removed = images.remove(&name("one")).unwrap();
    assert_eq!((removed.untagged, removed.deleted), (vec![name("one")], vec![]));
    let running = images.image(one).unwrap();
    let error = images.remove(&name("again")).unwrap_err().to_string();
    assert!(error.contains("again:latest is in use by a container that is starting"), "{error}");
    drop(running);
    images.pin(&BTreeSet::from([one])).unwrap();
    let error = images.remove(&name("again")).unwrap_err().to_string();
    assert!(error.contains("in use by a service"), "{error}");
    images.pin(&BTreeSet::new()).unwrap();
    let removed = images.remove(&name("again")).unwrap();
    assert_eq!(removed.deleted, [one]);
    assert_eq!(removed.freed.count, 4);
    assert_eq!(count(dir.path()), (4, 2));
    images.image(two).unwrap();
    assert!(matches!(images.remove(&name("again")), Err(Error::Unknown { .. })));
    assert_eq!(images.prune(false).unwrap().deleted, []);
    assert_eq!(images.prune(true).unwrap().deleted, [two]);
    assert_eq!(count(dir.path()), (0, 0));
}

#[test(needs(ROOT))]
fn images_of_services_and_tasks_are_never_collected() {
    let (dir, images) = images();
    drop(images);
    let tasks = Arc::new(Running::default());
    let open = || {
        let tasks: Option<Arc<dyn Tasks>> = Some(tasks.clone());
        Images::open(dir.path(), Settings { tasks, ..settings() }).unwrap()
    };
    let images = open();
    let [one, two] = two(&images);
    drop(images.image(two).unwrap());
    let layers = images.image(one).unwrap().layers;
    let task = InUse { image: Some(one), layers: layers.clone() };
    tasks.set(Some(task.clone()));
    let error = images.remove(&name("one")).unwrap_err().to_string();
    assert!(error.contains("one:latest is in use by a task"), "{error}");
    images.pin(&BTreeSet::from([two])).unwrap();
    // Without tags, only the task and the service keep the images, including all blobs and layers.
    images.names().remove(&[name("one"), name("two")], &[]).unwrap();
    drop(images);
    // A restart drops all leases, which protect data from collection while the data is being used.
    let images = open();
    images.collect(later(dir.path())).unwrap();
    assert_eq!(count(dir.path()), (7, 3));
    // The task's layers stay even if its manifest is lost, or if only its layers are known.
    fs::remove_file(images.blobs().path(one)).unwrap();
    for image in [Some(one), None] {
        tasks.set(Some(InUse { image, ..task.clone() }));
        images.collect(later(dir.path())).unwrap();
        images.prune(true).unwrap();
        assert!(layers.iter().all(|layer| layer.is_dir()));
    }
    tasks.set(None);
    images.pin(&BTreeSet::new()).unwrap();
    assert!(images.collect(later(dir.path())).is_err(), "the record of the task cannot be read");
    assert!(layers.iter().all(|layer| layer.is_dir()));
    tasks.set(Some(InUse::default()));
    images.collect(later(dir.path()) - 2 * HOUR).unwrap();
    assert_eq!(count(dir.path()).1, 3, "an hour has not passed");
    images.collect(later(dir.path())).unwrap();
    assert_eq!(count(dir.path()).1, 3, "the layers are old, but were needed a moment ago");
    images.collect(later(dir.path()) + 2 * HOUR).unwrap();
    assert_eq!(count(dir.path()), (0, 0));
    assert!(images.list().is_empty());
}

#[test(needs(ROOT))]
async fn only_blobs_that_a_registry_has_are_removed_to_make_room() {
    let (dir, images) = images();
    let mut layout = Layout::default();
    let noise = (0..4000_u32).map(|at| Digest::of(&at.to_le_bytes()).hex()).collect::<String>();
    let pulled = layout.image("x", &[Tar::new().file("noise", &noise).bytes()], json!({}));
    let registry = Registry::new(&layout, |_request| None);
    drop(images.pull(&registry.name("v0"), &Pull::default()).await.unwrap());
    let [one, two] = two(&images);
    drop(images.image(one).unwrap());
    images.names().remove(&[name("two")], &[]).unwrap();
    let freed = images.make_room(u64::MAX).unwrap();
    assert!(freed.bytes > 100_000, "{freed:?}");
    assert!(matches!(images.image(two), Err(Error::Incomplete { .. })));
    // Containers can still start from the pulled image and from "one". Image "one" is in no registry, so its blobs
    // stay.
    assert_eq!(images.image(pulled).unwrap().layers.len(), 1);
    assert_eq!(images.missing(one), None);
    assert!(images.missing(pulled).is_some());
    let error = images.save(&[registry.name("v0")], Vec::new()).unwrap_err().to_string();
    assert!(error.contains("pull or load the image again"), "{error}");
    assert_eq!(images.make_room(0).unwrap().count, 0);
    drop(images);
    let images = Images::open(dir.path(), settings()).unwrap();
    assert_eq!(images.image(pulled).unwrap().layers.len(), 1);
    images.prune(true).unwrap();
    assert_eq!(count(dir.path()), (0, 0));
}

/// All files below `dir`, with the time of their last change.
fn written(dir: &Path) -> BTreeMap<PathBuf, SystemTime> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let data = path.symlink_metadata().unwrap();
        if data.is_dir() {
            found.extend(written(&path));
        }
        found.insert(path, data.modified().unwrap());
    }
    found
}

#[test(needs(ROOT))]
async fn containers_start_from_a_read_only_disk() {
    let (dir, images) = images();
    let [one, two] = two(&images);
    let layers = images.image(one).unwrap().layers;
    drop(images);
    for are_names_lost in [false, true] {
        if are_names_lost {
            let journal = fs::read_dir(dir.path().join("names")).unwrap().next().unwrap().unwrap();
            fs::write(journal.path(), "damaged".repeat(99)).unwrap();
        }
        let before = written(dir.path());
        let why = "the disk is full".to_owned();
        let images = Images::open_read_only(dir.path(), settings(), why).unwrap();
        assert_eq!(images.image(one).unwrap().layers, layers);
        assert_eq!(images.list().len(), 2);
        assert_eq!(images.find(&name("one")).is_ok(), !are_names_lost);
        let pulled = images.pull(&name("127.0.0.1:1/app"), &Pull::default()).await;
        let refusals = [
            images.image(two).unwrap_err(),
            pulled.unwrap_err(),
            images.load(fs::File::open("/dev/null").unwrap()).unwrap_err(),
            images.remove(&name("one").pinned(one)).unwrap_err(),
            images.prune(true).unwrap_err(),
            images.tag(&name("one").pinned(one), &name("x")).unwrap_err(),
        ];
        for error in refusals {
            let told = error.to_string();
            assert!(
                told.starts_with("cannot ") && told.ends_with("now: the disk is full"),
                "{told}"
            );
            assert!(error.is_unwritable());
        }
        assert!(Images::open(dir.path(), settings()).is_err(), "the directory is in use");
        drop(images);
        assert_eq!(written(dir.path()), before);
    }
    let images = Images::open(dir.path(), settings()).unwrap();
    assert_eq!(images.image(two).unwrap().layers.len(), 2, "the image can be used again");
}

#[test(needs(ROOT))]
fn layers_that_a_power_cut_may_have_damaged_are_not_used() {
    let (dir, images) = images();
    let [one, two] = two(&images);
    drop(images.image(one).unwrap());
    images.settle().unwrap();
    drop(images.image(two).unwrap());
    drop(images);
    // Make the layer that is not durable yet look as if it had been written before a reboot.
    let mut torn = 0;
    for layer in fs::read_dir(dir.path().join("layers")).unwrap() {
        let id = layer.unwrap().path().join("id");
        let text = String::from_utf8(swarm_file::read(&id).unwrap().to_vec()).unwrap();
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
        if text.contains(boot.trim()) {
            let other = text.replace(boot.trim(), "another");
            fs::write(&id, swarm_file::with_checksum(other.as_bytes())).unwrap();
            torn += 1;
        }
    }
    assert_eq!(torn, 1, "the other layers were synced");
    let images =
        Images::open_read_only(dir.path(), settings(), "the disk is full".to_owned()).unwrap();
    assert_eq!(images.image(one).unwrap().layers.len(), 2);
    assert!(images.image(two).is_err_and(|error| error.is_unwritable()));
    drop(images);
    let images = Images::open(dir.path(), settings()).unwrap();
    assert_eq!(images.image(two).unwrap().layers.len(), 2, "the layer is unpacked again");
}

/// The environment variable that names the image folder of the process that is killed.
const KILLED: &str = "SWARM_IMAGES_KILLED";

/// The environment variable that names the image to pull. If it is unset, the process loads an archive.
const PULLED: &str = "SWARM_IMAGES_PULLED";

/// The work of the child process that the next test starts and kills.
#[tokio::main]
async fn load_or_pull(dir: &Path) {
    let images = Images::open(dir, settings()).unwrap();
    if let Ok(name) = std::env::var(PULLED) {
        images.pull(&name.parse().unwrap(), &Pull::default()).await.unwrap();
    } else {
        let archive = fs::File::open(dir.join("archive")).unwrap();
        for image in images.load(archive).unwrap() {
            images.image(image.digest).unwrap();
        }
    }
    images.collect(SystemTime::UNIX_EPOCH + HOUR).unwrap();
}

#[test(needs(ROOT))]
fn a_killed_process_leaves_a_complete_image_or_none() {
    if let Some(dir) = std::env::var_os(KILLED) {
        return load_or_pull(Path::new(&dir));
    }
    let mut layout = Layout::default();
    let layer = |seed: u32| {
        let files = (0..300)
            .fold(Tar::new(), |tar, at| tar.file(&format!("f{at}"), &seed.to_string().repeat(999)));
        files.bytes()
    };
    let digest = layout.image("app", &[layer(1), layer(2), layer(3)], json!({}));
    let registry = Registry::new(&layout, |_request| None);
    for pulled in [None, Some(registry.name("v0"))] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("archive"), layout.tar()).unwrap();
        survive_kills(dir.path(), pulled, digest);
    }
}

/// Opens the images after a kill. The kernel closes the files of a killed process one after another, so the lock
/// may still be held for a moment after the process's output has closed.
fn open_after_kill(dir: &Path) -> Images {
    let opened = (0..10_000).find_map(|_| Images::open(dir, settings()).ok());
    opened.expect("no other process has the lock")
}

/// Starts a process that loads or pulls the image `digest` into `dir`, and kills it at many different moments.
fn survive_kills(dir: &Path, pulled: Option<Reference>, digest: Digest) {
    let work = |seconds: &str| {
        let mut command = Command::new("timeout");
        command.args(["-s", "KILL", seconds]).arg(std::env::current_exe().unwrap());
        command.args(["--exact", "manage_tests::a_killed_process_leaves_a_complete_image_or_none"]);
        command.envs(pulled.iter().map(|name| (PULLED, name.to_string())));
        command.env(KILLED, dir).output().unwrap().status
    };
    for seconds in ["0.01", "0.03", "0.06", "0.1", "0.15", "0.2", "0.3", "0.5"] {
        work(seconds);
        let images = open_after_kill(dir);
        for image in images.list() {
            assert_eq!(image.digest, digest);
            for layer in images.image(digest).unwrap().layers {
                assert_eq!(fs::read_dir(&layer).unwrap().count(), 300);
            }
        }
        if seconds != "0.5" {
            // Remove the image, so that the next attempt has to do everything again.
            images.collect(later(dir)).unwrap();
            images.prune(true).unwrap();
        }
    }
    assert!(work("100").success());
    let images = open_after_kill(dir);
    images.collect(later(dir)).unwrap();
    assert_eq!(count(dir), (5, 3), "no files of the killed processes are left");
}
