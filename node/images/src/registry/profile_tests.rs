//! Pulls and pushes against the behaviour of public registries, and where logins may go.

use std::fs;
use std::net::TcpListener;

use serde_json::{Value, json};

use crate::testing::profiles::{LOGIN, Profile, mirror_below_path, redirect, vanity};
use crate::testing::registry::{Registry, Reply};
use crate::testing::{Layout, Tar, images, settings};
use crate::{Credentials, Digest, Error, Images, Login, Mirrors, Platform, Pull, Push, Reference};

fn login(password: &str) -> Credentials {
    Credentials::Password { user: "me".to_owned(), password: password.to_owned() }
}

fn pull_as(password: &str) -> Pull {
    Pull { login: Login::Given(login(password)), ..Pull::default() }
}

fn push() -> Push {
    Push { login: Login::Given(login("secret")), ..Push::default() }
}

/// An index for this machine and two others, and the digests of the index and of its manifests.
fn layout() -> (Layout, Digest, Vec<Digest>) {
    let (mut layout, mut entries, mut digests) = (Layout::default(), Vec::new(), Vec::new());
    for platform in
        [Platform::here(), "linux/s390x".parse().unwrap(), "linux/mips".parse().unwrap()]
    {
        let layer = Tar::new().file("platform", &platform.to_string()).bytes();
        let (mut entry, digest) = layout.manifest(&platform, &[layer], json!({}));
        entry["platform"] = json!(platform);
        entries.push(entry);
        digests.push(digest);
    }
    let index = json!({"schemaVersion": 2, "manifests": entries}).to_string().into_bytes();
    let digest = Digest::of(&index);
    let entry = layout.blob(index);
    layout.list.push(entry);
    (layout, digest, digests)
}

fn manifest_gets(registry: &Registry) -> usize {
    registry.seen("/manifests/").iter().filter(|request| request.method == "GET").count()
}

fn has_seen_login(server: &Registry) -> bool {
    server.seen("").iter().any(|request| {
        let given = request.header("authorization");
        given == LOGIN || given.contains("me-") || !request.body.is_empty()
    })
}

#[test(needs(ROOT))]
async fn all_platforms_of_an_image_go_from_each_registry_to_a_new_repository() {
    let (layout, digest, _manifests) = layout();
    for profile in Profile::ALL {
        let (from, to) = (profile.start(&layout), profile.start(&Layout::default()));
        let (_dir, images) = images();
        let (source, target) = (from.registry.name("v0"), to.registry.name("copy"));
        Box::pin(images.pull(&source, &pull_as("secret"))).await.unwrap();
        assert_eq!(manifest_gets(&from.registry), 2, "{profile:?}");
        let stored = images.blobs().all().unwrap().len();
        images.tag(&source, &target).unwrap();
        let pushed = images.push(&target, &Push { source: pull_as("secret"), ..push() }).await;
        let pushed = pushed.unwrap();
        assert_eq!((pushed.digest, pushed.warning), (digest, None), "{profile:?}");
        assert_eq!(to.registry.tag("copy"), Some(digest));
        assert!(layout.blobs.keys().all(|blob| to.registry.blob(*blob).is_some()), "{profile:?}");
        assert_eq!(images.blobs().all().unwrap().len(), stored, "other platforms do not stay");
        for servers in [from, to] {
            assert!(servers.tokens.seen("").len() <= 1, "{profile:?} issued several tokens");
            assert!(!has_seen_login(&servers.files));
        }
    }
}

#[test(needs(ROOT))]
async fn a_push_names_the_platforms_that_cannot_be_had() {
    let (layout, _digest, manifests) = layout();
    for (gone, named) in
        [(&manifests[2..], "linux/mips"), (&manifests[1..], "linux/s390x, linux/mips")]
    {
        let mut sparse = layout.clone();
        sparse.blobs.retain(|digest, _bytes| !gone.contains(digest));
        let from = Registry::new(&sparse, |_request| None);
        let to = Registry::new(&Layout::default(), |_request| None);
        let (_dir, images) = images();
        Box::pin(images.pull(&from.name("v0"), &Pull::default())).await.unwrap();
        images.tag(&from.name("v0"), &to.name("copy")).unwrap();
        let pushed = images.push(&to.name("copy"), &push()).await.unwrap();
        let warning = pushed.warning.unwrap();
        assert!(warning.contains(&format!("pushed without {named}, and")), "{warning}");
        assert_eq!(to.tag("copy"), Some(pushed.digest));
        let document: Value = serde_json::from_slice(&to.blob(pushed.digest).unwrap()).unwrap();
        match gone.len() {
            1 => assert_eq!(document["manifests"].as_array().unwrap().len(), 2),
            _ => assert_eq!(pushed.digest, manifests[0]),
        }
    }
}

#[test]
async fn lookups_share_their_documents_their_token_and_their_connection() {
    let (layout, digest, _manifests) = layout();
    let hub = Profile::DockerHub(2).start(&layout);
    let (_dir, images) = images();
    let (name, how) = (hub.registry.name("v0"), Pull::default());
    let pinned = name.pinned(digest);
    for _deploy in 0..3 {
        assert_eq!(images.resolve(&name, &how).await.unwrap(), digest);
        let (platforms, defaults) =
            tokio::join!(images.platforms(&pinned, &how), images.defaults(&pinned, &how));
        assert_eq!(platforms.unwrap().len(), 3);
        defaults.unwrap();
    }
    assert_eq!((manifest_gets(&hub.registry), hub.tokens.seen("").len()), (2, 1));
    // On a loaded machine, the client may give up a connection whose unneeded body is late.
    assert!(hub.registry.connections() <= 2, "{}", hub.registry.connections());
    assert!(matches!(images.find(&pinned), Err(Error::Unknown { .. })), "it has no layers");
}

#[test]
async fn a_connection_that_the_server_has_closed_is_replaced() {
    let (layout, digest, _manifests) = layout();
    let reply = Reply::new(200, "").with("docker-content-digest", digest.to_string());
    let registry =
        Registry::new(&layout, move |_| Some(Reply { cut_at: Some(0), ..reply.clone() }));
    let (_dir, images) = images();
    for _again in 0..5 {
        assert_eq!(images.resolve(&registry.name("v0"), &Pull::default()).await.unwrap(), digest);
    }
}

#[test]
async fn the_pull_limit_pauses_all_pulls_of_a_node_until_it_has_a_login() {
    let (layout, digest, _manifests) = layout();
    let hub = Profile::DockerHub(0).start(&layout);
    let (_dir, images) = images();
    let (name, how) = (hub.registry.name("v0"), Pull::default());
    for other in 0..5_u8 {
        let pulled = Box::pin(images.pull(&name.pinned(Digest::of(&[other])), &how)).await;
        let told = pulled.unwrap_err().to_string();
        assert!(told.contains("(You have reached your pull rate limit), so this node"), "{told}");
        assert!(told.contains("raise the limit with `swarm registry login 127"), "{told}");
    }
    assert_eq!(manifest_gets(&hub.registry), 2, "one got the challenge, and one the refusal");
    assert_eq!(images.resolve(&name, &how).await.unwrap(), digest, "HEAD is not limited");
    images.defaults(&name.pinned(digest), &pull_as("secret")).await.unwrap();
}

#[test]
async fn the_login_of_the_node_replaces_an_expired_one() {
    let (layout, digest, _manifests) = layout();
    for profile in [Profile::Ecr, Profile::Ghcr] {
        let servers = profile.start(&layout);
        let (dir, name) = (tempfile::tempdir().unwrap(), servers.registry.name("v0"));
        let (mut settings, config) = (settings(), dir.path().join("config.json"));
        settings.registries.docker_config = Some(config.clone());
        let images = Images::open(&dir.path().join("images"), settings).unwrap();
        let told = images.resolve(&name, &Pull::default()).await.unwrap_err().to_string();
        assert!(told.contains("requires a login"), "{told}");
        let how = Pull { login: Login::Preferred(login("old")), ..Pull::default() };
        let error = images.resolve(&name, &how).await.unwrap_err();
        let remedy = if profile == Profile::Ecr { "credential helper" } else { "registry login" };
        assert!(error.is_refusal() && error.to_string().contains(remedy), "{error}");

        fs::write(&config, r#"{"credsStore": "absent"}"#).unwrap();
        let told = images.resolve(&name, &Pull::default()).await.unwrap_err().to_string();
        assert!(told.contains("cannot run the credential helper"), "{told}");

        let kept = json!({"auths": {name.registry(): {"auth": "bWU6c2VjcmV0"}}});
        fs::write(&config, kept.to_string()).unwrap();
        assert_eq!(images.resolve(&name, &how).await.unwrap(), digest);
        // Neither the stored login nor its token serves a request that may not use it.
        for login in [Login::Given(login("old")), Login::Nobody] {
            let refused = images.resolve(&name, &Pull { login, ..Pull::default() }).await;
            assert!(refused.unwrap_err().is_refusal());
        }
    }
}

/// Imports an image as `name`, and returns the error of its push.
async fn refused_push(images: &Images, name: &Reference) -> Error {
    images.import(Tar::new().file("a", "1").bytes().as_slice(), name, Default::default()).unwrap();
    images.push(name, &push()).await.unwrap_err()
}

#[test]
async fn a_push_to_a_missing_repository_says_so() {
    let ecr = Profile::Ecr.start(&Layout::default());
    let (_dir, images) = images();
    let name = format!("{}/other:1", ecr.registry.address).parse().unwrap();
    let told = refused_push(&images, &name).await.to_string();
    assert!(told.contains("does not exist in the registry): check the name, or create"), "{told}");
}

#[test]
async fn a_vanity_domain_leads_to_public_images_and_passes_on_no_login() {
    let (layout, digest, _manifests) = layout();
    for profile in Profile::ALL {
        let servers = profile.start(&layout);
        let (domain, (_dir, images)) = (vanity(&servers.registry), images());
        let found = images.defaults(&domain.name("v0").pinned(digest), &pull_as("secret")).await;
        match profile {
            Profile::Ghcr | Profile::Ecr => {
                assert!(matches!(found, Err(Error::Redirected { .. })), "{found:?}");
            }
            Profile::DockerHub(_) | Profile::Quay | Profile::ArtifactRegistry => {
                found.unwrap();
            }
        }
        let error = refused_push(&images, &domain.name("new")).await;
        assert!(matches!(error, Error::Redirected { .. }), "{error}");
        assert!(
            ![&servers.registry, &servers.tokens, &servers.files].into_iter().any(has_seen_login)
        );
    }
}

#[test]
async fn a_login_follows_the_redirect_of_a_token_server_only_to_the_same_server() {
    let (layout, digest, _manifests) = layout();
    let token = || Reply::new(200, r#"{"token":"t"}"#);
    let other = Registry::new(&layout, move |_request| Some(token()));
    for is_same in [true, false] {
        let next = if is_same { "/moved".to_owned() } else { format!("http://{}/", other.address) };
        let registry = Registry::new(&layout, move |request| {
            let challenge = format!("Bearer realm=\"http://{}/token\"", request.header("host"));
            match request.path.split('?').next() {
                Some("/token") => Some(redirect(next.clone())),
                Some("/moved") => Some(token()),
                _ if request.header("authorization") == "Bearer t" => None,
                _ => Some(Reply::new(401, "").with("www-authenticate", challenge)),
            }
        });
        let ((_dir, images), name) = (images(), registry.name("v0"));
        assert_eq!(images.resolve(&name, &pull_as("secret")).await.unwrap(), digest);
        let login = Login::Given(Credentials::Identity("secret".to_owned()));
        let with_identity = images.resolve(&name, &Pull { login, ..Pull::default() }).await;
        assert_eq!(with_identity.is_ok(), is_same, "{with_identity:?}");
        let moved = registry.seen("/moved");
        assert_eq!(moved.iter().any(|it| it.header("authorization") == LOGIN), is_same);
    }
    assert!(other.seen("").len() == 1 && !has_seen_login(&other));
}

#[test]
async fn a_mirror_is_served_below_a_path() {
    let (layout, digest, _manifests) = layout();
    let mirror = mirror_below_path(&layout);
    let down = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let name: Reference = format!("{down}/app:v0").parse().unwrap();
    for path in ["/cache/hub/", "/cache/hub/v2"] {
        let (dir, mut settings) = (tempfile::tempdir().unwrap(), settings());
        let address = format!("http://{}{path}", mirror.address);
        settings.registries.mirrors = Mirrors::new(move |_registry| vec![address.clone()]);
        let images = Images::open(dir.path(), settings).unwrap();
        assert_eq!(images.resolve(&name, &pull_as("secret")).await.unwrap(), digest);
        images.defaults(&name.pinned(digest), &pull_as("secret")).await.unwrap();
        let error = refused_push(&images, &name).await;
        assert!(matches!(error, Error::Unreachable { .. }), "a mirror gets no push: {error}");
    }
    assert!(!has_seen_login(&mirror));
}

#[test(needs(ROOT))]
async fn an_image_with_a_wrong_label_runs_if_its_programs_fit() {
    let own = fs::read(std::env::current_exe().unwrap()).unwrap()[..20].to_vec();
    let foreign = [&own[..18], &[8, 0]].concat();
    for (program, fits) in [(own, true), (foreign, false)] {
        let mut layout = Layout::default();
        let layers =
            [Tar::new().program("app", &program).bytes(), Tar::new().file("a", "").bytes()];
        let (entry, _digest) = layout.manifest(&"linux/mips".parse().unwrap(), &layers, json!({}));
        layout.list.push(entry);
        let (registry, (_dir, images)) = (Registry::new(&layout, |_request| None), images());
        match Box::pin(images.pull(&registry.name("v0"), &Pull::default())).await {
            Ok(_pulled) => assert!(fits),
            Err(error) => assert!(!fits && matches!(error, Error::OtherPlatform { .. }), "{error}"),
        }
    }
}
