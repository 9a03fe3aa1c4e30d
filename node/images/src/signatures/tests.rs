//! Tests with the files in `cosign/`: what cosign 3.0.4 has pushed for an image without layers, byte for byte.

use std::time::Duration;

use futures::future::FutureExt as _;
use serde_json::{Value, json};
use swarm_model::tenant::{TrustRule, TrustRules};
use swarm_signature::PrivateKey;
use swarm_signature::image::{CERTIFICATE_ANNOTATION, sign_bundle};

use super::set::{Format, Signature, SignatureSet};
use super::{image_pattern, keys_for, signature_repository};
use crate::testing::registry::{Registry, Reply};
use crate::testing::{Layout, Tar, images, settings};
use crate::{Credentials, Digest, Images, Login, Platform, Pull, Push, Reference};

const KEY: &str = include_str!("cosign/cosign.pub");
const IMAGE: &str = include_str!("cosign/image.json");
const REFERRERS: &str = include_str!("cosign/referrers.json");
const PAYLOADS: &str = include_str!("cosign/payload-manifest.json");
const ATTESTATIONS: &str = include_str!("cosign/attestation-manifest.json");
const PATIENCE: Duration = Duration::from_secs(60);

fn image() -> Digest {
    Digest::of(IMAGE.as_bytes())
}

fn layout() -> Layout {
    let mut layout = Layout::default();
    let entry = layout.blob(IMAGE.into());
    layout.list.push(entry);
    for file in [
        PAYLOADS,
        ATTESTATIONS,
        include_str!("cosign/image-config.json"),
        include_str!("cosign/bundle-manifest.json"),
        include_str!("cosign/bundle.json"),
        include_str!("cosign/attestation.json"),
        include_str!("cosign/payload.json"),
    ] {
        layout.blob(file.into());
    }
    layout
}

/// A registry that answers each of the paths with its document. `#` stands for the digits of `image`.
fn registry(image: Digest, documents: &[(&str, &str)]) -> Registry {
    let documents: Vec<_> =
        documents.iter().map(|it| (it.0.replace('#', &image.hex()), it.1.to_owned())).collect();
    Registry::new(&layout(), move |request| {
        let found = documents.iter().find(|it| request.path.ends_with(&it.0));
        let absent = || request.path.contains("/referrers/").then(|| Reply::new(404, ""));
        found.map(|it| Reply::new(200, it.1.clone())).or_else(absent)
    })
}

fn rules(images: &str, key: &str) -> TrustRules {
    [TrustRule { images: image_pattern(images).unwrap(), key: key.to_owned(), signatures: None }]
        .into()
}

async fn verdict(images: &Images, name: &Reference, image: Digest, key: &str) -> String {
    let (how, rules) = (async { Pull::default() }.boxed(), rules("*", key));
    let verdict = images.verify(&rules, (name, image), how, PATIENCE).await;
    verdict.map_or_else(|why| why.to_string(), |()| "accepted".to_owned())
}

/// The verdict with a registry that has no signatures.
async fn stored_verdict(images: &Images, image: Digest, key: &str) -> String {
    verdict(images, &registry(image, &[]).name("v0"), image, key).await
}

#[test]
async fn both_formats_are_accepted_and_each_refusal_has_its_reason() {
    let (own, other) = (image(), Digest::of(b"other"));
    let stranger = PrivateKey::generate().public().to_pem();
    let altered = PAYLOADS.replace("ewgpJ0", "ewgpJ1");
    let keyless =
        altered.replace(r#"{"dev."#, &format!(r#"{{"{CERTIFICATE_ANNOTATION}":"x","dev."#));
    let disguised = ATTESTATIONS.replace("predicateType", "x");
    for (image, key, path, document, expected) in [
        (own, KEY, "sha256-#.sig", PAYLOADS, "accepted"),
        (own, KEY, "sha256-#", REFERRERS, "accepted"),
        (own, KEY, "referrers/sha256:#", REFERRERS, "accepted"),
        (own, KEY, "referrers/sha256:#", r#"{"manifests":null}"#, "it is unsigned: sign it"),
        (own, KEY, "sha256-#.sig", "<html>", "unsigned (its registry has no referrers API"),
        (own, stranger.as_str(), "sha256-#.sig", PAYLOADS, "another key"),
        (own, stranger.as_str(), "sha256-#", REFERRERS, "another key"),
        (own, KEY, "sha256-#.sig", altered.as_str(), "altered"),
        (own, KEY, "sha256-#.sig", keyless.as_str(), "keyless"),
        (own, KEY, "sha256-#", ATTESTATIONS, "unsigned"),
        (own, KEY, "sha256-#", disguised.as_str(), "another type of statement"),
        (other, KEY, "sha256-#.sig", PAYLOADS, "another digest"),
        (other, KEY, "sha256-#", REFERRERS, "another digest"),
    ] {
        let ((_dir, images), registry) = (images(), registry(image, &[(path, document)]));
        let said = verdict(&images, &registry.name("v0"), image, key).await;
        assert!(said.contains(expected), "{path}: no {expected:?} in {said}");
    }
}

#[test]
async fn signatures_are_found_in_the_repository_that_a_rule_names() {
    for document in [("sha256-#.sig", PAYLOADS), ("sha256-#", REFERRERS)] {
        let (_dir, images) = images();
        let (name, apart) = (registry(image(), &[]).name("v0"), registry(image(), &[document]));
        let signatures = signature_repository(&format!("{}/app", apart.address)).ok();
        let rule = TrustRule { images: "*".to_owned(), key: KEY.to_owned(), signatures };
        let of_others = TrustRule { images: "other.example/*".to_owned(), ..rule.clone() };
        let accepts = async |rules: TrustRules| {
            let how = async { Pull::default() }.boxed();
            images.verify(&rules, (&name, image()), how, PATIENCE).await.is_ok()
        };
        assert!(!accepts(rules("*", KEY).into_iter().chain([of_others]).collect()).await);
        assert!(apart.seen("").is_empty());
        assert!(accepts([rule].into()).await);
        assert_eq!(stored_verdict(&images, image(), KEY).await, "accepted");
    }
    assert_eq!(signature_repository("shop/signatures").unwrap(), "docker.io/shop/signatures");
    assert!(["shop/signatures:1", "shop/*", ""].iter().all(|it| signature_repository(it).is_err()));
}

#[test]
async fn the_login_for_an_image_goes_to_no_other_registry_with_signatures() {
    let ((_dir, images), name) = (images(), registry(image(), &[]).name("v0"));
    let apart = Registry::new(&layout(), |_| {
        Some(Reply::new(401, "").with("www-authenticate", r#"Basic realm="x""#))
    });
    let signatures = Some(format!("{}/app", apart.address));
    let rules = [TrustRule { images: "*".to_owned(), key: KEY.to_owned(), signatures }].into();
    let login =
        Login::Preferred(Credentials::Password { user: "me".into(), password: "secret".into() });
    let how = async { Pull { login, ..Pull::default() } }.boxed();
    assert!(images.verify(&rules, (&name, image()), how, PATIENCE).await.unwrap_err().is_uncertain);
    let seen = apart.seen("");
    assert!(!seen.is_empty() && seen.iter().all(|it| it.header("authorization").is_empty()));
}

#[test]
async fn a_failure_is_not_taken_for_an_unsigned_image_and_hides_no_signature() {
    let (_dir, images) = images();
    let broken = Registry::new(&layout(), |_| Some(Reply::new(500, "")));
    let said = verdict(&images, &broken.name("v0"), image(), KEY).await;
    assert!(said.contains("answered 500") && !said.contains("unsigned"), "{said}");
    let attestations = Digest::of(ATTESTATIONS.as_bytes()).hex();
    let paged = Registry::new(&layout(), move |request| match request.path.as_str() {
        it if it.ends_with("?page=2") => Some(Reply::new(200, REFERRERS)),
        it if it.contains("/referrers/") => {
            Some(Reply::new(200, "{}").with("link", "</x?page=2>; rel=next"))
        }
        it => (it.contains("sha256-") || it.ends_with(&attestations)).then(|| Reply::new(500, "")),
    });
    assert_eq!(verdict(&images, &paged.name("v0"), image(), KEY).await, "accepted");
}

#[test]
async fn signatures_stay_with_their_image_and_travel_in_archives_and_pushes() {
    let ((dir, first), how) = (images(), Pull::default());
    let source = registry(image(), &[("sha256-#", REFERRERS), ("sha256-#.sig", PAYLOADS)]);
    let name = source.name("v0");
    first.pull(&name, &how).await.unwrap();
    assert!(source.seen("sha256-").is_empty(), "a pull without rules asks for no signature");
    first.fetch_signatures((&name, image()), &how, PATIENCE).await.unwrap();
    first.prune(false).unwrap();
    let mut archive = Vec::new();
    first.save(std::slice::from_ref(&name), &mut archive).unwrap();
    drop(first);
    let first = Images::open_read_only(dir.path(), settings(), String::new()).unwrap();
    let asked = source.seen("").len();
    assert_eq!(verdict(&first, &name, image(), KEY).await, "accepted");
    assert_eq!(source.seen("").len(), asked);

    let ((_second_dir, second), target) = (images(), registry(image(), &[]));
    assert_eq!(second.load(archive.as_slice()).unwrap().len(), 1);
    let copy = target.name("copy");
    second.tag(&name, &copy).unwrap();
    for _twice in 0..2 {
        assert_eq!(second.push(&copy, &Push::default()).await.unwrap().warning, None);
        assert_eq!(target.seen("sha256-").iter().filter(|it| it.method == "PUT").count(), 2);
    }
    second.prune(true).unwrap();
    assert_eq!(
        (second.names().signatures(image()), second.blobs().all().unwrap()),
        (None, Vec::new())
    );
    second.fetch_signatures((&copy, image()), &how, PATIENCE).await.unwrap();
    let keys = keys_for(&rules("*", KEY), &copy).unwrap();
    let pushed = second.stored_signatures(image());
    assert_eq!(pushed.iter().filter(|it| it.verify(&keys, image()).is_ok()).count(), 2);
}

#[test]
async fn an_archive_of_cosign_signs_an_image_that_was_refused_before() {
    let ((_dir, images), mut layout) = (images(), layout());
    images.load(layout.tar().as_slice()).unwrap();
    assert!(stored_verdict(&images, image(), KEY).await.contains("unsigned"));
    let list: Value = serde_json::from_str(include_str!("cosign/saved.json")).unwrap();
    layout.list = list["manifests"].as_array().unwrap().clone();
    assert_eq!(images.load(layout.tar().as_slice()).unwrap().len(), 1);
    assert_eq!(stored_verdict(&images, image(), KEY).await, "accepted");
}

#[test]
fn an_image_that_is_tagged_like_a_signature_is_loaded() {
    let ((_first_dir, first), (_second_dir, second)) = (images(), images());
    let (mut layout, text) = (Layout::default(), format!("app:sha256-{}", image().hex()));
    let digest = layout.image(&text, &[Tar::new().file("a", "1").bytes()], json!({}));
    first.load(layout.tar().as_slice()).unwrap();
    let (name, mut archive) = (text.parse::<Reference>().unwrap(), Vec::new());
    first.save(std::slice::from_ref(&name), &mut archive).unwrap();
    second.load(archive.as_slice()).unwrap();
    assert_eq!(second.find(&name).unwrap(), digest);
}

fn bundles(image: Digest, contents: Vec<Vec<u8>>) -> Vec<u8> {
    let one = |it: Vec<u8>| Signature {
        format: Format::Bundle,
        content: it.into(),
        annotations: [].into(),
    };
    SignatureSet::of(image, contents.into_iter().map(one).collect()).encode()
}

#[test]
async fn a_flood_of_signatures_neither_blocks_nor_displaces_a_valid_one() {
    let ((_dir, images), source) = (images(), registry(image(), &[("sha256-#", REFERRERS)]));
    let flood = |round: u8| bundles(image(), (0..100).map(|it| vec![round, it]).collect());
    images.add_signatures(image(), &flood(0)).unwrap();
    assert_eq!(verdict(&images, &source.name("v0"), image(), KEY).await, "accepted");
    images.add_signatures(image(), &flood(1)).unwrap();
    assert_eq!(stored_verdict(&images, image(), KEY).await, "accepted");
}

#[test]
async fn a_signed_index_covers_no_manifest_that_it_does_not_list() {
    let ((_dir, images), mut layout, key) = (images(), Layout::default(), PrivateKey::generate());
    let (entry, listed) = layout.manifest(&Platform::here(), &[], json!({"Cmd": ["listed"]}));
    let (_entry, other) = layout.manifest(&Platform::here(), &[], json!({"Cmd": ["other"]}));
    let bytes = json!({"schemaVersion": 2, "manifests": [entry]}).to_string().into_bytes();
    let (index, public) = (Digest::of(&bytes), key.public().to_pem());
    layout.blob(bytes);
    for (image, expected) in [(index, "accepted"), (other, "another digest")] {
        images
            .add_signatures(image, &bundles(image, vec![sign_bundle(&key, &index.to_string())]))
            .unwrap();
        assert!(stored_verdict(&images, image, &public).await.contains(expected));
    }
    layout.blobs.insert(listed, layout.blobs[&other].clone());
    let name = Registry::new(&layout, |_| None).name("v0").pinned(index);
    let error = images.pull(&name, &Pull::default()).await.unwrap_err();
    assert!(matches!(error, crate::Error::WrongContent { .. }), "{error}");
}

#[test]
fn patterns_match_whole_hosts_and_repositories() {
    for (pattern, inside, outside) in [
        ("r.example/shop/*", "r.example/shop/a/b:1", "r.example/shop2/a"),
        ("r.example/*", "r.example/a", "r.example.net/a"),
        ("r.example:5000/*", "r.example:5000/a", "r.example/a"),
        ("shop/web-*", "index.docker.io/shop/web-a", "r.example/shop/web-a"),
        ("docker.io/*", "shop/web", "r.example/docker.io/a"),
        ("app", "docker.io/library/app:2", "app2"),
    ] {
        let covers = |name: &str| keys_for(&rules(pattern, KEY), &name.parse().unwrap()).is_ok();
        assert_eq!((covers(inside), covers(outside)), (true, false), "{pattern}");
    }
    for bad in [
        "",
        "r.example*",
        "*/shop",
        "a/*/b",
        "a/**",
        "app:1",
        "a/b:*",
        "https://r.example/*",
        "a/B*",
    ] {
        assert!(image_pattern(bad).is_err(), "{bad}");
    }
}
