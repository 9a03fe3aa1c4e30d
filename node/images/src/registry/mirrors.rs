//! Other addresses of registries: mirrors, and registries without TLS.

use std::fmt;
use std::sync::Arc;

use http::Uri;
use swarm_web::address::Address;

type Find = dyn Fn(&str) -> Vec<String> + Send + Sync;

/// The address of a registry's API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) server: Address,
    /// The path in the address of a mirror, without a slash at the end.
    prefix: String,
}

impl Endpoint {
    /// The API at the root of `server`.
    pub(super) fn at(server: Address) -> Self {
        Self { server, prefix: String::new() }
    }

    /// The path below which the repositories are. As in Docker, `/v2` follows the prefix. A prefix that has this
    /// segment is complete: Harbor and ECR serve their caches as `/v2/PROJECT`.
    pub(super) fn root(&self) -> String {
        let is_complete = self.prefix.split('/').any(|segment| segment == "v2");
        if is_complete { self.prefix.clone() } else { format!("{}/v2", self.prefix) }
    }
}

/// Finds the mirrors of a registry: `docker.io` → `https://mirror.example`. The mirrors are tried in order, before
/// the registry. To use plain HTTP for a registry, list the registry as its own mirror with `http://`.
#[derive(Clone)]
pub struct Mirrors(Arc<Find>);

impl Mirrors {
    /// `find` returns the mirror addresses of a registry. It is called for each pull, with the registry's name as
    /// written in image names.
    pub fn new(find: impl Fn(&str) -> Vec<String> + Send + Sync + 'static) -> Self {
        Self(Arc::new(find))
    }

    /// Checks the address of a mirror, and returns it in its shortest form.
    ///
    /// # Errors
    /// A message that says what is wrong with the address.
    pub fn check(address: &str) -> Result<String, String> {
        read(address).map(|Endpoint { server, prefix }| format!("{server}{prefix}"))
    }

    /// The mirrors of a registry.
    pub(super) fn of(&self, registry: &str) -> Result<Vec<Endpoint>, String> {
        (self.0)(registry).iter().map(|address| read(address)).collect()
    }

    /// Whether the registry has no TLS.
    pub(super) fn is_plain(&self, registry: &str) -> bool {
        let own = read(&format!("http://{registry}"));
        own.is_ok_and(|own| self.of(registry).is_ok_and(|mirrors| mirrors.contains(&own)))
    }
}

impl Default for Mirrors {
    fn default() -> Self {
        Self::new(|_registry| Vec::new())
    }
}

impl fmt::Debug for Mirrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Mirrors")
    }
}

fn read(address: &str) -> Result<Endpoint, String> {
    let endpoint = |uri: Uri| {
        let has_login = uri.authority()?.as_str().contains('@');
        let prefix = uri.path().trim_end_matches('/').to_owned();
        let server = Address::of(&uri).filter(|_server| !has_login && uri.query().is_none())?;
        Some(Endpoint { server, prefix })
    };
    address.parse().ok().and_then(endpoint).ok_or_else(|| {
        format!("{address:?} is not a mirror address: write it like https://mirror.example")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_is_an_address_without_query_and_login() {
        for (address, short) in [
            ("https://mirror.example/", Some("https://mirror.example")),
            ("http://10.0.0.5:5000", Some("http://10.0.0.5:5000")),
            ("https://[::1]:443", Some("https://[::1]")),
            ("mirror.example", None),
            ("ftp://mirror.example", None),
            ("https://mirror.example/a/cache/", Some("https://mirror.example/a/cache")),
            ("https://mirror.example/cache?x=1", None),
            ("https://me:secret@mirror.example", None),
            ("", None),
        ] {
            assert_eq!(Mirrors::check(address).ok().as_deref(), short, "{address}");
        }
    }

    #[test]
    fn only_a_registry_that_is_its_own_mirror_without_tls_has_none() {
        let mirrors = Mirrors::new(|registry| match registry {
            "10.0.0.5:5000" => vec!["http://10.0.0.5:5000".to_owned()],
            "docker.io" => vec!["http://10.0.0.5:5000".to_owned()],
            _ => Vec::new(),
        });
        assert!(mirrors.is_plain("10.0.0.5:5000"));
        assert!(!mirrors.is_plain("docker.io") && !mirrors.is_plain("10.0.0.5"));
    }
}
