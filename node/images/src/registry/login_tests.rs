//! Logins that a registry accepts, refuses, or accepts without granting a permission.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::json;

use super::{Credentials, Login};
use crate::testing::profiles::LOGIN;
use crate::testing::registry::{Registry, Reply};
use crate::testing::{Layout, Tar, images};
use crate::{Digest, Error, Pull, Push};

fn login(password: &str) -> Credentials {
    Credentials::Password { user: "me".to_owned(), password: password.to_owned() }
}

fn layout() -> (Layout, Digest) {
    let mut layout = Layout::default();
    let digest = layout.image("app:1", &[Tar::new().file("a", "1").bytes()], json!({}));
    (layout, digest)
}

/// A registry that requires the password with each request, instead of a token.
fn with_password(layout: &Layout) -> Registry {
    Registry::new(layout, |request| match request.header("authorization") {
        LOGIN if request.path == "/v2/" => Some(Reply::new(200, "{}")),
        LOGIN => None,
        _other => Some(Reply::new(401, "").with("www-authenticate", "Basic realm=\"x\"")),
    })
}

/// A registry with tokens that are valid for two requests. They allow pulls but no pushes.
fn with_tokens(layout: &Layout) -> Registry {
    let uses = Arc::new(AtomicUsize::new(2));
    Registry::new(layout, move |request| {
        let (path, given) = (request.path.as_str(), request.header("authorization"));
        if path.starts_with("/token") {
            uses.store(0, Ordering::Relaxed);
            let token = Reply::new(200, r#"{"token": "t"}"#);
            return Some(if given == LOGIN { token } else { Reply::new(401, "") });
        }
        let is_valid = given == "Bearer t" && uses.fetch_add(1, Ordering::Relaxed) < 2;
        if is_valid && (request.method == "GET" || request.method == "HEAD") {
            return (path == "/v2/").then(|| Reply::new(200, "{}"));
        }
        let demand = format!("Bearer realm=\"http://{}/token\"", request.header("host"));
        let why = r#"{"errors":[{"message":"access to the resource is denied"}]}"#;
        Some(Reply::new(401, why).with("www-authenticate", demand))
    })
}

#[test]
async fn a_registry_is_asked_whether_it_accepts_a_login() {
    let (_dir, images) = images();
    let (layout, _digest) = layout();
    for registry in [with_password(&layout), with_tokens(&layout)] {
        let address = registry.address.to_string();
        images.check_login(&address, login("secret")).await.unwrap();
        let error = images.check_login(&address, login("other")).await.unwrap_err().to_string();
        assert!(
            error.contains("does not accept the login for its images: check the user"),
            "{error}"
        );
        assert!(error.contains(&format!("`swarm registry login {address}`")), "{error}");
    }
    let open =
        Registry::new(&layout, |request| (request.path == "/v2/").then(|| Reply::new(200, "{}")));
    images.check_login(&open.address.to_string(), login("any")).await.unwrap();
}

#[test(needs(ROOT))]
async fn an_expired_token_is_renewed_and_a_missing_permission_is_no_wrong_password() {
    let (_dir, images) = images();
    let (layout, digest) = layout();
    let registry = with_tokens(&layout);
    let name = registry.name("v0");
    let how = Pull { login: Login::Given(login("secret")), ..Pull::default() };
    for _again in 0..3 {
        assert_eq!(images.pull(&name, &how).await.unwrap().digest, digest);
    }
    let other = registry.name("other");
    images
        .import(Tar::new().file("b", "2").bytes().as_slice(), &other, Default::default())
        .unwrap();
    let push = Push { login: how.login, ..Push::default() };
    let error = images.push(&other, &push).await.unwrap_err();
    assert!(matches!(error, Error::Forbidden { .. }), "{error}");
    assert!(error.to_string().contains("(access to the resource is denied)"), "{error}");
    let error = images.push(&other, &Push::default()).await.unwrap_err().to_string();
    assert!(error.contains("requires a login"), "{error}");
}
