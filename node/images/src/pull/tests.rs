//! Tests pulling images from registries, including faulty ones, and from other nodes.

use std::collections::BTreeSet;
use std::fs;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{FutureExt as _, join_all};
use serde_json::json;
use swarm_web::Proxies;

use super::*;
use crate::testing::registry::{Registry, Reply, Request};
use crate::testing::{Layout, Tar, settings};
use crate::{Credentials, Mirrors};

/// An image with a small layer, and a large one that compresses poorly. Also returns the image's digest, and the
/// digest of the large layer's blob.
fn layout() -> (Layout, Digest, Digest) {
    let mut layout = Layout::default();
    let mut noise = Digest::of(b"seed");
    let mut large = String::new();
    while large.len() < 600_000 {
        noise = Digest::of(noise.as_bytes());
        large.push_str(&noise.hex());
    }
    let layers = [Tar::new().file("large", &large).bytes(), Tar::new().file("small", "s").bytes()];
    let digest = layout.image("app", &layers, json!({"Cmd": ["/large"]}));
    let blob = layout.blobs.iter().max_by_key(|(_digest, bytes)| bytes.len()).unwrap().0;
    let blob = *blob;
    (layout, digest, blob)
}

fn open(dir: &std::path::Path, patience: u64) -> Images {
    let mut settings = settings();
    settings.registries.patience = Duration::from_millis(patience);
    Images::open(dir, settings).unwrap()
}

fn node() -> (tempfile::TempDir, Images) {
    let dir = tempfile::tempdir().unwrap();
    let images = open(dir.path(), 60_000);
    (dir, images)
}

fn honest(_request: &Request) -> Option<Reply> {
    None
}

fn is_whole(images: &Images, digest: Digest) -> bool {
    let image = images.image(digest).unwrap();
    image.layers.len() == 2 && image.layers[1].join("large").metadata().unwrap().len() >= 600_000
}

#[test(needs(ROOT))]
async fn concurrent_pulls_download_an_image_once() {
    let (layout, digest, blob) = layout();
    let registry = Registry::new(&layout, honest);
    let (_dir, images) = node();
    let told = Arc::new(AtomicUsize::new(0));
    let how = Pull {
        progress: Some(Arc::new({
            let told = told.clone();
            move |progress: Progress| {
                assert!(progress.done <= progress.size);
                told.fetch_add(
                    usize::from(progress.digest == blob && progress.done > 0),
                    Ordering::Relaxed,
                );
            }
        })),
        ..Pull::default()
    };
    let name = registry.name("v0");
    let pulls = (0..5).map(|_at| images.pull(&name, &how));
    for pulled in join_all(pulls).await {
        assert_eq!(pulled.unwrap().digest, digest);
    }
    assert!(is_whole(&images, digest));
    assert_eq!(images.find(&name).unwrap(), digest);
    assert_eq!(registry.seen(&blob.to_string()).len(), 1);
    assert!(told.load(Ordering::Relaxed) >= 5, "each pull reports progress");
    let pinned = name.pinned(digest);
    images.pull(&pinned, &Pull::default()).await.unwrap();
    assert_eq!(registry.seen("/blobs/").len(), 3, "two layers and the configuration");
    assert_eq!(images.resolve(&name, &Pull::default()).await.unwrap(), digest);
    let platforms = images.platforms(&pinned, &Pull::default()).await.unwrap();
    assert_eq!(platforms, [Platform { variant: None, ..Platform::here() }]);
}

#[test(needs(ROOT))]
async fn a_pull_tells_why_it_tries_again() {
    let (layout, _digest, blob) = layout();
    for status in [429, 500, 503] {
        let asked = AtomicUsize::new(0);
        let registry = Registry::new(&layout, move |request| {
            let is_it = request.path.ends_with(&blob.to_string());
            let is_first = is_it && asked.fetch_add(1, Ordering::Relaxed) == 0;
            is_first.then(|| Reply::new(status, "").with("retry-after", "0"))
        });
        let ((_dir, images), told) = (node(), Arc::new(OnceLock::new()));
        let own = told.clone();
        let on_retry: OnRetry = Arc::new(move |error| drop(own.set(error.to_string())));
        let how = Pull { on_retry: Some(on_retry), ..Pull::default() };
        images.pull(&registry.name("v0"), &how).await.unwrap();
        let address = registry.address.to_string();
        assert!(told.get().is_some_and(|it| it.contains(&address)), "{status}: {told:?}");
    }
}

#[test(needs(ROOT))]
async fn an_interrupted_download_continues_from_its_end() {
    let (layout, digest, blob) = layout();
    for takes_ranges in [true, false] {
        let cuts = AtomicUsize::new(0);
        let bytes = layout.blobs[&blob].clone();
        let registry = Registry::new(&layout, move |request| {
            let is_it = request.path.ends_with(&blob.to_string());
            let is_first = is_it && cuts.fetch_add(1, Ordering::Relaxed) == 0;
            let all = || Reply::new(200, bytes.clone());
            match is_it {
                true if is_first => Some(Reply { cut_at: Some(300_000), ..all() }),
                true if !takes_ranges => Some(all()),
                _ => None,
            }
        });
        let (_dir, images) = node();
        images.pull(&registry.name("v0"), &Pull::default()).await.unwrap();
        assert!(is_whole(&images, digest));
        let seen = registry.seen(&blob.to_string());
        assert_eq!(seen.len(), 2);
        assert_eq!(seen[1].headers["range"], "bytes=300000-");
    }
}

#[test(needs(ROOT))]
async fn the_next_pull_continues_after_a_failure_and_a_restart() {
    let (layout, digest, blob) = layout();
    let is_well = Arc::new(AtomicBool::new(false));
    let registry = Registry::new(&layout, {
        let (is_well, bytes) = (is_well.clone(), layout.blobs[&blob].clone());
        move |request| {
            let fails =
                !is_well.load(Ordering::Relaxed) && request.path.ends_with(&blob.to_string());
            let is_first = !request.headers.contains_key("range");
            let cut = || Reply { cut_at: Some(200_000), ..Reply::new(200, bytes.clone()) };
            fails.then(|| if is_first { cut() } else { Reply::new(500, "") })
        }
    });
    let dir = tempfile::tempdir().unwrap();
    let images = open(dir.path(), 20_000);
    let name = registry.name("v0");
    let error = images.pull(&name, &Pull::default()).await.unwrap_err().to_string();
    assert!(error.contains("500"), "{error}");
    assert!(images.list().is_empty());
    drop(images);
    is_well.store(true, Ordering::Relaxed);
    for damage in [false, true] {
        let images = open(dir.path(), 20_000);
        let partial = images.blobs().partial(blob);
        if damage {
            // After a power cut a file may end with zeros.
            fs::remove_file(images.blobs().path(blob)).unwrap();
            fs::remove_dir_all(dir.path().join("layers")).unwrap();
            fs::write(&partial, vec![0; 200_000]).unwrap();
            drop(images);
            let images = open(dir.path(), 20_000);
            images.pull(&name, &Pull::default()).await.unwrap();
            assert!(is_whole(&images, digest));
            continue;
        }
        assert_eq!(fs::metadata(partial).unwrap().len(), 200_000);
        images.pull(&name, &Pull::default()).await.unwrap();
        assert!(is_whole(&images, digest));
        assert_eq!(
            registry.seen(&blob.to_string()).last().unwrap().headers["range"],
            "bytes=200000-"
        );
    }
}

type Fault = Box<dyn Fn(&Request) -> Option<Reply> + Send + Sync>;

/// Ways in which a registry can serve a manifest incorrectly, and the resulting messages.
fn faults(elsewhere: String) -> Vec<(Fault, &'static str)> {
    let lie = Reply::new(200, "{}").with("docker-content-digest", Digest::of(b"x").to_string());
    let forbidden = Reply::new(403, r#"{"errors":[{"message":"not\nyours"}]}"#);
    let login = Reply::new(401, "").with("www-authenticate", "Basic realm=\"x\"");
    let hanging = Reply { hangs: true, cut_at: Some(1), ..Reply::new(200, "{}") };
    let replies = [
        (lie, "sent a manifest that is not"),
        (Reply::new(200, "{}"), "neither manifests nor layers"),
        (Reply::new(404, ""), "has no image"),
        (forbidden, "(not?yours)"),
        (Reply::new(429, "").with("retry-after", "900"), "is rate-limiting requests"),
        (login, "requires a login"),
        (Reply::new(307, "").with("location", elsewhere), "which is not allowed"),
        (Reply::new(307, ""), "a redirect without an address"),
        (hanging, "no answer within"),
    ];
    let fault = |(reply, word): (Reply, _)| {
        let fault =
            move |request: &Request| request.path.contains("/manifests/").then(|| reply.clone());
        (Box::new(fault) as Fault, word)
    };
    replies.into_iter().map(fault).collect()
}

#[test]
async fn each_failure_of_a_registry_has_its_own_message() {
    let (layout, _digest, blob) = layout();
    let elsewhere = Registry::new(&layout, honest);
    let mut faults = faults(format!("http://localhost:{}/x", elsewhere.address.port()));
    let is_layer = move |request: &Request| request.path.ends_with(&blob.to_string());
    let lies =
        move |request: &Request| is_layer(request).then(|| Reply::new(200, vec![7; 700_000]));
    faults.push((Box::new(lies), "sent a layer that is not"));
    for (fault, word) in faults {
        let registry = Registry::new(&layout, fault);
        let dir = tempfile::tempdir().unwrap();
        let images = open(dir.path(), 1500);
        let error =
            images.pull(&registry.name("v0"), &Pull::default()).await.unwrap_err().to_string();
        assert!(error.contains(word), "{word}: {error}");
        assert!(images.list().is_empty());
    }
    assert!(elsewhere.seen("").is_empty());
    let (_dir, images) = node();
    let nobody = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let name = format!("{nobody}/app").parse().unwrap();
    let error = images.pull(&name, &Pull::default()).await.unwrap_err().to_string();
    assert!(error.contains("cannot be reached: Connection refused"), "{error}");
}

#[test(needs(ROOT))]
async fn a_token_is_fetched_with_the_login_and_sent_to_no_other_server() {
    let (layout, digest, blob) = layout();
    let bytes = layout.blobs[&blob].clone();
    let files = Registry::new(&layout, move |_request| Some(Reply::new(200, bytes.clone())));
    let elsewhere = format!("http://{}/file", files.address);
    let registry = Registry::new(&layout, move |request| {
        let login = request.headers.get("authorization").map(String::as_str);
        if request.path.starts_with("/token?") {
            // me:secret
            let is_me = login == Some("Basic bWU6c2VjcmV0");
            return Some(if is_me {
                Reply::new(200, r#"{"token":"t1"}"#)
            } else {
                Reply::new(401, "")
            });
        }
        if login != Some("Bearer t1") {
            let demand = format!(
                "Bearer realm=\"http://{}/token\",service=\"a b\"",
                request.headers["host"]
            );
            return Some(Reply::new(401, "").with("www-authenticate", demand));
        }
        let is_layer = request.path.ends_with(&blob.to_string());
        is_layer.then(|| Reply::new(307, "").with("location", elsewhere.clone()))
    });
    let (dir, images) = node();
    let name = registry.name("v0");
    let login = |password: &str| Pull {
        login: Login::Given(Credentials::Password {
            user: "me".to_owned(),
            password: password.to_owned(),
        }),
        ..Pull::default()
    };
    let error = images.pull(&name, &login("wrong")).await.unwrap_err().to_string();
    assert!(error.contains("does not accept the login"), "{error}");
    images.pull(&name, &login("secret")).await.unwrap();
    assert!(is_whole(&images, digest));
    let token = &registry.seen("/token?")[1].path;
    assert!(token.contains("scope=repository:app:pull&service=a%20b"), "{token}");
    assert!(!files.seen("/file")[0].headers.contains_key("authorization"));

    // A login that was stored by `docker login` works, too.
    drop(images);
    let config = dir.path().join("config.json");
    let kept = json!({"auths": {registry.address.to_string(): {"auth": "bWU6c2VjcmV0"}}});
    fs::write(&config, kept.to_string()).unwrap();
    let mut settings = settings();
    settings.registries.docker_config = Some(config);
    let images = Images::open(dir.path(), settings).unwrap();
    images.resolve(&name, &Pull::default()).await.unwrap();
    let public = Pull { login: Login::Nobody, ..Pull::default() };
    let error = images.resolve(&name, &public).await.unwrap_err().to_string();
    assert!(error.contains("requires a login"), "{error}");
}

fn node_with_mirror(
    registry: &Registry,
    mirror: &Registry,
    patience: u64,
) -> (tempfile::TempDir, Images) {
    let dir = tempfile::tempdir().unwrap();
    let mut settings = settings();
    let (origin, address) = (registry.address.to_string(), format!("http://{}", mirror.address));
    settings.registries.mirrors =
        Mirrors::new(move |asked| (asked == origin).then(|| address.clone()).into_iter().collect());
    settings.registries.patience = Duration::from_secs(patience);
    let images = Images::open(dir.path(), settings).unwrap();
    (dir, images)
}

#[test(needs(ROOT))]
async fn the_registry_answers_for_a_mirror_that_is_overloaded_or_sends_a_web_page() {
    let (layout, digest, _blob) = layout();
    for reply in [Reply::new(503, "").with("retry-after", "20"), Reply::new(200, "<html>")] {
        let registry = Registry::new(&layout, honest);
        let mirror = Registry::new(&layout, move |_request| Some(reply.clone()));
        let (_dir, images) = node_with_mirror(&registry, &mirror, 15);
        images.pull(&registry.name("v0"), &Pull::default()).await.unwrap();
        assert!(is_whole(&images, digest));
        let asked: Vec<_> = mirror.seen("").into_iter().map(|it| (it.method, it.path)).collect();
        let distinct: BTreeSet<_> = asked.iter().collect();
        assert_eq!(asked.len(), distinct.len(), "the pull waited for the mirror: {asked:?}");
    }
}

#[test]
async fn a_slow_mirror_is_awaited_if_the_registry_fails() {
    let (layout, digest, _blob) = layout();
    let registry_asked = Arc::new(OnceLock::new());
    let registry = Registry::new(&layout, {
        let registry_asked = registry_asked.clone();
        move |_request| {
            registry_asked.get_or_init(|| ());
            Some(Reply::new(500, ""))
        }
    });
    let mirror = Registry::new(&layout, move |_request| {
        registry_asked.wait();
        None
    });
    let (_dir, images) = node_with_mirror(&registry, &mirror, 15);
    let resolved = images.resolve(&registry.name("v0"), &Pull::default()).await.unwrap();
    assert_eq!(resolved, digest);
}

#[test(needs(ROOT))]
async fn a_mirror_is_asked_first_and_the_registry_if_it_fails() {
    let (layout, digest, blob) = layout();
    let registry = Registry::new(&layout, honest);
    let mirror = Registry::new(&layout, move |request| {
        request.path.ends_with(&blob.to_string()).then(|| Reply::new(404, ""))
    });
    let (_dir, images) = node_with_mirror(&registry, &mirror, 600);
    images.pull(&registry.name("v0"), &Pull::default()).await.unwrap();
    assert!(is_whole(&images, digest));
    let asked: Vec<_> = registry.seen("").into_iter().map(|request| request.path).collect();
    assert_eq!(asked, [format!("/v2/app/blobs/{blob}")]);
}

/// Another node, simulated in this process.
#[derive(Debug)]
struct Peer {
    name: String,
    images: Images,
}

impl Source for Peer {
    fn name(&self) -> &str {
        &self.name
    }

    fn is_pulling(&self) -> bool {
        true
    }

    fn has(&self, digest: Digest) -> BoxFuture<'_, Option<Held>> {
        async move { Some(self.images.held(digest)) }.boxed()
    }

    fn read(&self, digest: Digest, offset: u64) -> BoxFuture<'_, std::io::Result<Chunks>> {
        async move { Ok(self.images.serve(digest, offset)) }.boxed()
    }
}

#[test(needs(ROOT))]
async fn ten_nodes_need_one_download() {
    let (layout, digest, blob) = layout();
    let registry = Registry::new(&layout, honest);
    let nodes: Vec<_> = (0..10).map(|_at| node()).collect();
    let peers: Vec<Arc<dyn Source>> = nodes
        .iter()
        .enumerate()
        .map(|(at, (_dir, images))| {
            Arc::new(Peer { name: format!("node{at}"), images: images.clone() }) as Arc<dyn Source>
        })
        .collect();
    let name = registry.name("v0").pinned(digest);
    let pulls = nodes.iter().enumerate().map(|(at, (_dir, images))| {
        let (mut sources, name) = (peers.clone(), name.clone());
        sources.remove(at);
        let how = Pull { sources, own_name: format!("node{at}"), ..Pull::default() };
        async move { images.pull(&name, &how).await }
    });
    for pulled in join_all(pulls).await {
        pulled.unwrap();
    }
    assert!(nodes.iter().all(|(_dir, images)| is_whole(images, digest)));
    assert_eq!(registry.seen(&blob.to_string()).len(), 1);
    assert_eq!(registry.seen("").len(), 4, "a manifest, a configuration, two layers");
}

#[test(needs(ROOT))]
async fn an_image_that_was_loaded_on_one_node_is_enough_for_all() {
    let (mut layout, digest, _blob) = layout();
    // No program listens on this address.
    let down = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    layout.list[0]["annotations"] = json!({"io.containerd.image.name": format!("{down}/app:1")});
    let ((_dir, one), (_other_dir, other)) = (node(), node());
    let archive = layout.tar();
    one.load(archive.as_slice()).unwrap();
    let name: Reference = format!("{down}/app:1").parse().unwrap();
    assert_eq!(one.find(&name).unwrap(), digest);
    let peer = Peer { name: "one".to_owned(), images: one };
    let how =
        Pull { sources: vec![Arc::new(peer)], own_name: "other".to_owned(), ..Pull::default() };
    let pinned = name.pinned(digest);
    other.pull(&pinned, &how).await.unwrap();
    assert!(is_whole(&other, digest));
    assert_eq!(other.list()[0].source, Some(pinned));
    assert!(
        matches!(other.find(&name), Err(Error::Unknown { .. })),
        "a pull by digest sets no tag"
    );
    other.pin(&BTreeSet::from([digest])).unwrap();
    other.make_room(u64::MAX).unwrap();
    assert_eq!(other.missing(digest), None, "blobs that no registry is known to have are kept");
    assert!(other.is_pulled(digest));
    other.load(archive.as_slice()).unwrap();
    assert!(!other.is_pulled(digest), "a pulled image counts as loaded once it is loaded too");
    other.pull(&name.pinned(digest), &how).await.unwrap();
    assert!(!other.is_pulled(digest), "the image still counts as loaded after a pull by digest");
}

/// Another node behind a link that delays its first answer, and the start of each blob.
#[derive(Debug)]
struct DistantPeer(Images, AtomicBool);

impl Source for DistantPeer {
    fn name(&self) -> &str {
        "distant"
    }

    fn is_pulling(&self) -> bool {
        false
    }

    fn has(&self, digest: Digest) -> BoxFuture<'_, Option<Held>> {
        let delay = if self.1.swap(true, Ordering::Relaxed) { 0 } else { 1200 };
        let held = Some(self.0.held(digest));
        tokio::time::sleep(Duration::from_millis(delay)).map(move |()| held).boxed()
    }

    fn link_time(&self, _bytes: usize) -> Duration {
        Duration::from_secs(60)
    }

    fn read(&self, digest: Digest, offset: u64) -> BoxFuture<'_, std::io::Result<Chunks>> {
        // A document has the whole patience, and a layer only a quarter of it.
        let is_layer = self.0.blobs().size(digest).is_some_and(|size| size > 100_000);
        let late = tokio::time::sleep(Duration::from_millis(if is_layer { 1500 } else { 0 }));
        let chunks = self.0.serve(digest, offset);
        let chunks: Chunks = Box::pin(late.map(move |()| chunks).flatten_stream());
        async move { Ok(chunks) }.boxed()
    }
}

#[test(needs(ROOT))]
async fn an_image_is_copied_over_a_slow_link() {
    let (mut layout, digest, _blob) = layout();
    // No program listens on this address.
    let down = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    layout.list[0]["annotations"] = json!({"io.containerd.image.name": format!("{down}/app:1")});
    let ((_dir, one), other_dir) = (node(), tempfile::tempdir().unwrap());
    one.load(layout.tar().as_slice()).unwrap();
    let other = open(other_dir.path(), 4000);
    let peer = DistantPeer(one, AtomicBool::new(false));
    let how =
        Pull { sources: vec![Arc::new(peer)], own_name: "other".to_owned(), ..Pull::default() };
    let name: Reference = format!("{down}/app:1").parse().unwrap();
    other.pull(&name.pinned(digest), &how).await.unwrap();
    assert!(is_whole(&other, digest));
}

#[test(needs(ROOT))]
async fn a_pull_stores_the_blobs_of_layers_that_are_already_unpacked() {
    let (layout, digest, blob) = layout();
    let is_gone = Arc::new(AtomicBool::new(false));
    let registry = Registry::new(&layout, {
        let is_gone = is_gone.clone();
        move |_request| is_gone.load(Ordering::Relaxed).then(|| Reply::new(404, ""))
    });
    let name = registry.name("v0").pinned(digest);
    let (by_user, for_task) = (Pull::default(), Pull { is_for_task: true, ..Pull::default() });
    let (dir, images) = node();
    let has_all_after = async |images: &Images, how: &Pull| {
        drop(fs::remove_file(images.blobs().path(blob)));
        let pulled = Box::pin(images.pull(&name, how)).await;
        pulled.ok().map(|_pulled| images.missing(digest).is_none())
    };
    assert_eq!(has_all_after(&images, &for_task).await, Some(true));
    assert_eq!(has_all_after(&images, &for_task).await, Some(false), "the registry has the blob");
    assert_eq!(has_all_after(&images, &by_user).await, Some(true));
    // After a restart, the node does not know whether a registry has the image.
    drop(images);
    let images = open(dir.path(), 60_000);
    assert_eq!(has_all_after(&images, &for_task).await, Some(true));
    is_gone.store(true, Ordering::Relaxed);
    assert_eq!(has_all_after(&images, &for_task).await, Some(false), "a task needs no blob");
    assert_eq!(has_all_after(&images, &by_user).await, None);
}

#[test]
async fn an_image_that_is_larger_than_the_disk_is_not_begun() {
    let (mut layout, digest, blob) = layout();
    let manifest = String::from_utf8(layout.blobs[&digest].clone()).unwrap();
    let size = layout.blobs[&blob].len();
    let larger = manifest.replace(&format!(":{size}"), &format!(":{}", 1_u64 << 60));
    assert_ne!(manifest, larger);
    layout.list[0] = layout.blob(larger.into_bytes());
    let registry = Registry::new(&layout, honest);
    let (_dir, images) = node();
    let error = images.pull(&registry.name("v0"), &Pull::default()).await.unwrap_err();
    assert!(matches!(error, Error::DiskFull { .. }), "{error}");
    assert!(error.to_string().contains(" MiB must be free, and "), "{error}");
    assert!(registry.seen(&blob.to_string()).is_empty());
}

#[test]
async fn a_pull_frees_space_even_if_the_manifest_does_not_fit() {
    let (layout, _digest, _blob) = layout();
    let registry = Registry::new(&layout, honest);
    let (dir, images) = node();
    let unneeded = images.blobs().put(b"unneeded").unwrap();
    drop(images);
    let mut settings = settings();
    settings.reserve_bytes = 1 << 50;
    let images = Images::open(dir.path(), settings).unwrap();
    let error = images.pull(&registry.name("v0"), &Pull::default()).await.unwrap_err();
    assert!(error.to_string().contains(" MiB must be free, and "), "{error}");
    assert_eq!(images.blobs().size(unneeded), None);
}

#[test]
async fn a_pull_uses_the_proxy_with_its_login() {
    let (layout, digest, _blob) = layout();
    // For plain HTTP, clients send the whole URL to the proxy. This server is both the proxy and the registry
    // behind it.
    let proxy = Registry::new(&layout, |request| {
        // me:secret
        let login = request.headers.get("proxy-authorization").map(String::as_str);
        (login != Some("Basic bWU6c2VjcmV0")).then(|| Reply::new(407, ""))
    });
    let dir = tempfile::tempdir().unwrap();
    for (login, is_taken) in [("me:wrong", false), ("me:secret", true)] {
        let mut settings = settings();
        settings.registries.mirrors = Mirrors::new(|registry| vec![format!("http://{registry}")]);
        let url = format!("http://{login}@{}", proxy.address);
        settings.registries.proxies =
            Proxies::read(|name| (name == "HTTP_PROXY").then(|| url.clone()));
        let images = Images::open(dir.path(), settings).unwrap();
        let name = "registry.invalid/app:v0".parse().unwrap();
        match images.resolve(&name, &Pull::default()).await {
            Ok(found) => assert!(is_taken && found == digest),
            Err(error) => {
                let told = error.to_string();
                assert!(!is_taken && told.contains("407") && !told.contains("wrong"), "{told}");
            }
        }
    }
    assert!(proxy.seen("").iter().all(|it| it.path.starts_with("http://registry.invalid/v2/app/")));
}
