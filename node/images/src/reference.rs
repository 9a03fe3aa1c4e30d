//! Image names, with Docker's grammar: `nginx`, `nginx:1.27`, `host:5000/team/app@sha256:…`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Digest, Error};

/// The default registry.
const DOCKER_HUB: &str = "docker.io";
/// The namespace of Docker Hub's official images. Short names omit this namespace.
const OFFICIAL: &str = "library/";
/// The default tag.
const LATEST: &str = "latest";
/// Maximum length of registry and repository together.
const NAME_MAX: usize = 255;
/// Maximum length of a tag.
const TAG_MAX: usize = 128;

/// A complete image name: registry, repository, and a tag or a digest or both.
///
/// A name is always displayed in full: `docker.io/library/nginx:latest` for `nginx`. [`Reference::familiar`]
/// returns the short form.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Reference {
    registry: String,
    repository: String,
    tag: Option<String>,
    digest: Option<Digest>,
}

impl Reference {
    /// Splits `text` into the name of the repository, the tag and the digest, each as it is written. Nothing is
    /// validated, and no default is added.
    pub fn split(text: &str) -> (&str, Option<&str>, Option<&str>) {
        let (rest, digest) = text.split_once('@').map_or((text, None), |it| (it.0, Some(it.1)));
        // A colon before the last slash belongs to the port of the registry.
        match rest.rsplit_once(':') {
            Some((name, tag)) if !tag.contains('/') => (name, Some(tag), digest),
            _ => (rest, None, digest),
        }
    }

    /// The registry at `address`, as it is written in image names. `address` is a host or a URL. An empty address
    /// means Docker Hub.
    pub fn registry_at(address: &str) -> &str {
        let rest = address.trim_start_matches("https://").trim_start_matches("http://");
        match rest.split('/').next().unwrap_or(rest) {
            "" | "index.docker.io" | "registry-1.docker.io" => DOCKER_HUB,
            host => host,
        }
    }

    /// The registry's host, with its port if the name has one.
    pub fn registry(&self) -> &str {
        &self.registry
    }

    /// Whether the short form of the name has neither a registry nor a namespace, like `app:1`. Such a name refers
    /// to Docker Hub's official images, so users cannot push it.
    pub fn is_bare(&self) -> bool {
        self.registry() == DOCKER_HUB && self.repository().starts_with("library/")
    }

    /// Whether both names have the same registry and repository.
    pub fn shares_repository(&self, other: &Self) -> bool {
        (self.registry(), self.repository()) == (other.registry(), other.repository())
    }

    /// The repository in that registry.
    pub fn repository(&self) -> &str {
        &self.repository
    }

    /// The tag; `latest` if the name has neither tag nor digest.
    pub fn tag(&self) -> Option<&str> {
        self.tag.as_deref()
    }

    /// The digest. If there is one, the tag is ignored.
    pub fn digest(&self) -> Option<Digest> {
        self.digest
    }

    /// The same name with a digest.
    #[must_use]
    pub fn pinned(&self, digest: Digest) -> Self {
        Self { digest: Some(digest), ..self.clone() }
    }

    /// The same name without its digest. The image store records tags in this form. `None` if the name has no tag.
    pub fn tagged(&self) -> Option<Self> {
        self.tag.is_some().then(|| Self { digest: None, ..self.clone() })
    }

    /// The short form: `nginx:latest`.
    pub fn familiar(&self) -> String {
        let full = self.to_string();
        match full.strip_prefix("docker.io/") {
            Some(short) => short.strip_prefix(OFFICIAL).unwrap_or(short).to_owned(),
            None => full,
        }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.registry, self.repository)?;
        if let Some(tag) = &self.tag {
            write!(f, ":{tag}")?;
        }
        if let Some(digest) = self.digest {
            write!(f, "@{digest}")?;
        }
        Ok(())
    }
}

impl FromStr for Reference {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        read(text)
            .map_err(|why| Error::BadReference { text: text.chars().take(300).collect(), why })
    }
}

fn read(text: &str) -> Result<Reference, &'static str> {
    let (name, tag, digest) = Reference::split(text);
    let digest = digest.map(str::parse::<Digest>).transpose();
    let digest = digest.map_err(|_bad| "@ must be followed by sha256: and 64 hex digits")?;
    if tag.is_some_and(|tag| !is_tag(tag)) {
        return Err(
            "a tag has up to 128 letters, digits, _, . and -, and begins with neither . nor -",
        );
    }
    let (registry, path) = match name.split_once('/') {
        Some((first, path)) if is_host(first) => (first, path),
        _ => (DOCKER_HUB, name),
    };
    if !is_domain(registry) {
        return Err("the registry before the first / is not a host name");
    }
    let registry = if registry == "index.docker.io" { DOCKER_HUB } else { registry };
    let official = registry == DOCKER_HUB && !path.contains('/');
    let repository = if official { format!("{OFFICIAL}{path}") } else { path.to_owned() };
    if path.is_empty() {
        return Err("it has no repository");
    }
    if path.chars().any(|c| c.is_ascii_uppercase()) {
        return Err("the repository name must be lower case");
    }
    if official && Digest::from_hex(path).is_some() {
        return Err("it is an image's id; put sha256: before it");
    }
    if !repository.split('/').all(is_component) {
        return Err(
            "a repository has lower-case letters and digits, with single . _ / or - between them",
        );
    }
    if registry.len() + 1 + repository.len() > NAME_MAX {
        return Err("it is longer than 255 characters");
    }
    let latest = digest.is_none().then(|| LATEST.to_owned());
    let tag = tag.map(str::to_owned).or(latest);
    Ok(Reference { registry: registry.to_owned(), repository, tag, digest })
}

/// Whether the part before the first slash is a registry, and not a Docker Hub namespace.
fn is_host(first: &str) -> bool {
    first == "localhost"
        || first.contains(['.', ':'])
        || first.chars().any(|c| c.is_ascii_uppercase())
}

fn is_domain(text: &str) -> bool {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => (host, Some(port)),
        _ => (text, None),
    };
    let label = |label: &str| {
        let inner = label.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'-');
        !label.is_empty() && inner && !label.starts_with('-') && !label.ends_with('-')
    };
    let address = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let named = address.map_or_else(
        || host.split('.').all(label),
        |address| address.parse::<std::net::Ipv6Addr>().is_ok(),
    );
    named && port.is_none_or(|port| port.parse::<u16>().is_ok_and(|port| port > 0))
}

fn is_tag(text: &str) -> bool {
    let word = |c: u8| c.is_ascii_alphanumeric() || c == b'_';
    text.len() <= TAG_MAX
        && text.bytes().next().is_some_and(word)
        && text.bytes().all(|c| word(c) || c == b'.' || c == b'-')
}

fn is_component(text: &str) -> bool {
    let inner = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let separators = text.split(inner).filter(|part| !part.is_empty());
    let known = |part: &str| matches!(part, "." | "_" | "__") || part.bytes().all(|c| c == b'-');
    text.starts_with(inner) && text.ends_with(inner) && separators.into_iter().all(known)
}

impl TryFrom<String> for Reference {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        text.parse()
    }
}

impl From<Reference> for String {
    fn from(reference: Reference) -> Self {
        reference.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_completed_as_docker_does_it() {
        let pin = format!("sha256:{}", "a".repeat(64));
        for (text, full, short) in [
            ("nginx", "docker.io/library/nginx:latest", "nginx:latest"),
            ("nginx:1.27", "docker.io/library/nginx:1.27", "nginx:1.27"),
            ("team/app", "docker.io/team/app:latest", "team/app:latest"),
            ("index.docker.io/nginx", "docker.io/library/nginx:latest", "nginx:latest"),
            ("localhost/app", "localhost/app:latest", "localhost/app:latest"),
            ("host:5000/a/b", "host:5000/a/b:latest", "host:5000/a/b:latest"),
            ("host:5000/a/b:v1", "host:5000/a/b:v1", "host:5000/a/b:v1"),
            (
                "[::1]:5000/a__b/c--d.e",
                "[::1]:5000/a__b/c--d.e:latest",
                "[::1]:5000/a__b/c--d.e:latest",
            ),
            (
                &format!("nginx@{pin}"),
                &format!("docker.io/library/nginx@{pin}"),
                &format!("nginx@{pin}"),
            ),
            (&format!("h.io/x:1@{pin}"), &format!("h.io/x:1@{pin}"), &format!("h.io/x:1@{pin}")),
        ] {
            let reference: Reference = text.parse().unwrap();
            assert_eq!(reference.to_string(), full);
            assert_eq!(reference.familiar(), short);
            assert_eq!(full.parse::<Reference>().unwrap(), reference);
            assert_eq!(short.parse::<Reference>().unwrap(), reference);
        }
    }

    #[test]
    fn a_name_is_split_as_it_is_written() {
        assert_eq!(Reference::split("host:5000/app"), ("host:5000/app", None, None));
        assert_eq!(Reference::split("app:1@sha256:ab"), ("app", Some("1"), Some("sha256:ab")));
    }

    #[test]
    fn invalid_names_are_refused_with_the_reason() {
        for (text, word) in [
            ("", "no repository"),
            ("Nginx", "lower case"),
            ("nginx:", "a tag has"),
            ("nginx:-1", "a tag has"),
            ("nginx latest", "a repository has"),
            ("a//b", "a repository has"),
            ("a/../b", "a repository has"),
            ("a...b/c", "not a host name"),
            ("host:99999/a", "not a host name"),
            ("nginx@sha256:12", "64 hex digits"),
            (&"a".repeat(64), "an image's id"),
            (&"a/".repeat(200), "a repository has"),
            (&"b".repeat(300), "longer than 255"),
        ] {
            let error = text.parse::<Reference>().unwrap_err().to_string();
            assert!(error.contains(word), "{text}: {error}");
        }
    }
}
