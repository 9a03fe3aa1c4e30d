//! Parses the paths and credentials in requests of the OCI distribution protocol. This module does no I/O.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use swarm_images::Digest;

/// The resource that a request path refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target<'a> {
    /// `/v2/`, which clients request to check their login.
    Base,
    /// A manifest by its tag or digest.
    Manifest {
        repository: &'a str,
        reference: &'a str,
    },
    Blob(Digest),
    /// An upload. Once the content is stored, the server returns an upload path that ends with the content's
    /// digest. The client sends that path back in its next request, so the server does not have to keep any state.
    Upload {
        repository: &'a str,
        stored: Option<Digest>,
    },
}

impl<'a> Target<'a> {
    pub(super) fn parse(path: &'a str) -> Option<Self> {
        let rest = path.strip_prefix("/v2/").or((path == "/v2").then_some(""))?;
        let Some((start, last)) = rest.rsplit_once('/') else {
            return rest.is_empty().then_some(Self::Base);
        };
        if let Some(repository) = start.strip_suffix("/blobs/uploads") {
            return Some(Self::Upload { repository, stored: Digest::from_hex(last) });
        }
        match start.rsplit_once('/')? {
            (repository, "manifests") => Some(Self::Manifest { repository, reference: last }),
            (_repository, "blobs") => digest(last).map(Self::Blob),
            _ => None,
        }
    }
}

/// Parses a digest. The colon may be percent-encoded.
pub(super) fn digest(text: &str) -> Option<Digest> {
    text.replace("%3A", ":").replace("%3a", ":").parse().ok()
}

/// Whether the `Authorization` header contains the right password. `password` is the digest of that password.
/// Digests are compared instead of passwords, so that timing reveals nothing about the password.
pub(super) fn has_password(header: &str, password: Digest) -> bool {
    let login = header.split_once(' ').filter(|(kind, _)| kind.eq_ignore_ascii_case("basic"));
    let login = login.and_then(|(_, login)| STANDARD.decode(login.trim()).ok()).unwrap_or_default();
    login.splitn(2, |byte| *byte == b':').nth(1).is_some_and(|given| Digest::of(given) == password)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repositories_may_have_the_names_of_routes() {
        let repository = "a/blobs/manifests";
        let manifest = Target::Manifest { repository, reference: "1" };
        assert_eq!(Target::parse("/v2/a/blobs/manifests/manifests/1"), Some(manifest));
        let upload = Target::Upload { repository, stored: None };
        assert_eq!(Target::parse("/v2/a/blobs/manifests/blobs/uploads/"), Some(upload));
        for path in ["/", "/v2/_catalog", "/v2/a/blobs/..%2f..%2fservices", "/v2/a/tags/list"] {
            assert_eq!(Target::parse(path), None, "{path}");
        }
    }

    #[test]
    fn only_the_password_counts() {
        let has = |login: &str| {
            has_password(&format!("Basic {}", STANDARD.encode(login)), Digest::of(b"a:b"))
        };
        assert!(has("me:a:b") && has(":a:b"));
        assert!(!has("a:b") && !has("me:a:bc") && !has("") && !has_password("", Digest::of(b"")));
    }
}
