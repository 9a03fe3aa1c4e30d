//! Test registries that behave as the public ones do, according to their documentation and issue trackers.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use super::Layout;
use super::registry::{Registry, Reply, Request};

/// `me:secret` and `me:old`, encoded for HTTP basic authentication. ECR says that the second one has expired.
pub(crate) const LOGIN: &str = "Basic bWU6c2VjcmV0";
const EXPIRED: &str = "Basic bWU6b2xk";

/// A public registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// Has a separate token server. Allows this number of anonymous manifest GETs; HEAD is free.
    DockerHub(usize),
    /// The image is private. Refuses with 403 where others send a challenge.
    Ghcr,
    /// Creates a repository when a token with `push` is requested, and answers 401 until then.
    Quay,
    /// Refuses a POST without a length, and redirects downloads to a path of its own.
    ArtifactRegistry,
    /// Has no tokens, wants a password for each request, and answers an expired one with 403.
    Ecr,
}

/// The servers of a profile.
pub(crate) struct Servers {
    pub(crate) registry: Registry,
    /// The file store to which downloads of blobs are redirected. Like S3, it refuses any authorization.
    pub(crate) files: Registry,
    /// Issues the tokens.
    pub(crate) tokens: Registry,
}

fn error(status: u16, code: &str, message: &str) -> Reply {
    Reply::new(status, format!(r#"{{"errors":[{{"code":"{code}","message":"{message}"}}]}}"#))
}

/// A redirect to `location`.
pub(crate) fn redirect(location: impl Into<String>) -> Reply {
    Reply::new(307, "moved").with("location", location)
}

impl Profile {
    pub(crate) const ALL: [Self; 5] =
        [Self::DockerHub(100), Self::Ghcr, Self::Quay, Self::ArtifactRegistry, Self::Ecr];

    /// Starts the servers. The repository `app` has the images of `layout`.
    pub(crate) fn start(self, layout: &Layout) -> Servers {
        let exists = Arc::new(AtomicBool::new(self != Self::Quay || !layout.list.is_empty()));
        let tokens = Registry::new(&Layout::default(), {
            let exists = exists.clone();
            move |request| Some(self.token(request, &exists))
        });
        let store = Arc::new(OnceLock::<Registry>::new());
        let download = {
            let store = store.clone();
            move |request: &Request| {
                let digest = request.path.rsplit('/').next()?.parse().ok()?;
                store.get()?.blob(digest).map(|bytes| Reply::new(200, bytes))
            }
        };
        let files = Registry::new(&Layout::default(), {
            let download = download.clone();
            move |request| match request.header("authorization") {
                "" => download(request),
                _any => Some(Reply::new(400, "Only one auth mechanism allowed")),
            }
        });
        let (realm, cdn, pulls) = (tokens.address, files.address, AtomicUsize::new(0));
        let registry = Registry::new(layout, move |request| {
            if request.path.starts_with("/artifacts-downloads/") {
                return download(request);
            }
            let realm = format!("http://{realm}/token");
            let refusal = self.refusal(request, &realm, exists.load(Ordering::Relaxed));
            refusal.or_else(|| self.peculiarity(request, &format!("http://{cdn}"), &pulls))
        });
        store.get_or_init(|| registry.clone());
        Servers { registry, files, tokens }
    }

    /// A token names its user and its actions.
    fn token(self, request: &Request, exists: &AtomicBool) -> Reply {
        let user = match request.header("authorization") {
            LOGIN => "me",
            "" if self == Self::Ghcr => return error(403, "DENIED", "denied"),
            "" => "anonymous",
            _wrong => return error(401, "UNAUTHORIZED", "incorrect username or password"),
        };
        let may_push = user == "me" && request.path.contains("push");
        exists.fetch_or(may_push, Ordering::Relaxed);
        let actions = if may_push { "pull,push" } else { "pull" };
        Reply::new(200, format!(r#"{{"token":"{user}-{actions}","expires_in":300}}"#))
    }

    fn refusal(self, request: &Request, realm: &str, exists: bool) -> Option<Reply> {
        let given = request.header("authorization");
        if self == Self::Ecr {
            let expired = "Your authorization token has expired. Reauthenticate and try again.";
            return match given {
                LOGIN => None,
                EXPIRED => Some(error(403, "DENIED", expired)),
                _other => Some(Reply::new(401, "").with("www-authenticate", "Basic realm=\"ecr\"")),
            };
        }
        let actions = if matches!(&*request.method, "GET" | "HEAD") { "pull" } else { "pull,push" };
        let has_token = given.starts_with("Bearer ");
        if has_token && given.contains(actions) && exists {
            return None;
        }
        if has_token && self == Self::Ghcr {
            return Some(error(403, "DENIED", "permission_denied"));
        }
        let challenge =
            format!(r#"Bearer realm="{realm}",service="test",scope="repository:app:{actions}""#);
        Some(error(401, "UNAUTHORIZED", "access denied").with("www-authenticate", challenge))
    }

    fn peculiarity(self, request: &Request, cdn: &str, pulls: &AtomicUsize) -> Option<Reply> {
        let mut segments = request.path.rsplit('/');
        let (last, kind) = (segments.next()?, segments.next()?);
        let is_anonymous = request.header("authorization").contains("anonymous");
        match (self, &*request.method, kind) {
            (Self::DockerHub(limit), "GET", "manifests") if is_anonymous => {
                let refusal =
                    error(429, "TOOMANYREQUESTS", "You have reached your pull rate limit");
                let refusal = refusal.with("ratelimit-remaining", "0;w=21600");
                (pulls.fetch_add(1, Ordering::Relaxed) >= limit).then_some(refusal)
            }
            (Self::ArtifactRegistry, "POST", _) if request.header("content-length").is_empty() => {
                Some(Reply::new(411, "<html>Length Required</html>"))
            }
            (Self::Ecr, "POST", _) if !request.path.starts_with("/v2/app/") => {
                Some(error(404, "NAME_UNKNOWN", "The repository does not exist in the registry"))
            }
            (Self::ArtifactRegistry, "GET", "blobs") => {
                Some(redirect(format!("/artifacts-downloads/{last}")))
            }
            (_, "GET", "blobs") => Some(redirect(format!("{cdn}/{last}"))),
            _ => None,
        }
    }
}

/// A vanity domain, which redirects every request to `registry`.
pub(crate) fn vanity(registry: &Registry) -> Registry {
    let to = registry.address;
    Registry::new(&Layout::default(), move |it| Some(redirect(format!("http://{to}{}", it.path))))
}

/// A cache that serves the images of `layout` only below `/cache/hub`.
pub(crate) fn mirror_below_path(layout: &Layout) -> Registry {
    Registry::new(layout, |it| {
        (!it.path.starts_with("/cache/hub/v2/")).then(|| Reply::new(404, ""))
    })
}
