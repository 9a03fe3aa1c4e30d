//! Tests of the step cache, and of images that are assembled from layers.

use std::io::Write as _;
use std::time::Duration;

use super::*;
use crate::Settings;

const DAY: Duration = Duration::from_secs(24 * 3600);

fn made(workspace: &Workspace) -> StepResult {
    let mut writer = workspace.writer().unwrap();
    writer.write_all(&[0; 1024]).unwrap();
    StepResult { layer: Some(writer.finish().unwrap()), created: "2026-01-31T12:00:00Z".to_owned() }
}

#[test]
fn a_step_stays_for_a_week_after_its_last_use() {
    let home = tempfile::tempdir().unwrap();
    let images =
        Images::open(home.path(), Settings { reserve_bytes: 0, ..Settings::default() }).unwrap();
    let (key, start) = (Digest::of(b"key"), home.path().metadata().unwrap().modified().unwrap());
    let remember = || {
        let workspace = images.workspace().unwrap();
        workspace.remember(key, &made(&workspace));
    };
    let is_cached_after = |days: u32| {
        images.collect(start + DAY * days).unwrap();
        images.workspace().unwrap().cached(key, start + DAY * days).is_some()
    };
    remember();
    assert_eq!([6, 12, 20].map(is_cached_after), [true, true, false]);
    assert!(images.blobs().all().unwrap().is_empty());
    remember();
    images.prune(false).unwrap();
    assert!(!is_cached_after(0));
    remember();
    assert_eq!(images.prune_steps(Some(start - DAY)).unwrap().count, 0);
    assert!(is_cached_after(0));
    assert_eq!(images.prune_steps(Some(start + DAY)).unwrap().count, 1);
    assert!(!is_cached_after(0));
    remember();
    std::fs::write(home.path().join("steps").join(key.hex()), "damaged").unwrap();
    assert!(!is_cached_after(0));
}

#[test]
fn a_running_build_keeps_its_layers_and_its_image_is_a_base_for_others() {
    let home = tempfile::tempdir().unwrap();
    let images =
        Images::open(home.path(), Settings { reserve_bytes: 0, ..Settings::default() }).unwrap();
    let workspace = images.workspace().unwrap();
    let mut draft = Draft::default();
    (draft.platform, draft.author) = (workspace.platform(), Some("ann".to_owned()));
    draft.add("RUN a", Some(made(&workspace)));
    draft.add("USER b", None);
    images.prune(true).unwrap();
    let digest = workspace.commit(&draft, &["app:1".parse().unwrap()]).unwrap();
    assert_eq!(workspace.base(digest, &Platform::here()).unwrap(), draft);
    assert!(!images.is_pulled(digest) && images.has_base(digest, &Platform::here()));
}

#[test]
fn an_image_offers_the_steps_whose_layers_it_has() {
    let home = tempfile::tempdir().unwrap();
    let images =
        Images::open(home.path(), Settings { reserve_bytes: 0, ..Settings::default() }).unwrap();
    let (workspace, keys) =
        (images.workspace().unwrap(), [b"a", b"b", b"c"].map(|it| Digest::of(it)));
    let (with_layer, mut draft) = (made(&workspace), Draft::default());
    let without = StepResult { layer: None, ..with_layer.clone() };
    draft.add_cached("RUN a", keys[0], with_layer.clone());
    draft.add_cached("RUN b", keys[1], without.clone());
    let found = |draft: &Draft| {
        let mut cache = InlineCache::default();
        assert!(cache.add(draft));
        keys.map(|key| cache.find(key))
    };
    assert_eq!(found(&draft), [Some(with_layer), Some(without.clone()), None]);
    let (mut cache, mut other) = (InlineCache::default(), draft.clone());
    cache.add(&draft);
    other.add("ENV A=1", None);
    assert!(cache.has_history_of(&draft) && !cache.has_history_of(&other));
    draft.layers.clear();
    assert_eq!(found(&draft), [None, Some(without), None]);
}
