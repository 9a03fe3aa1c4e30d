//! Other addresses of registries: mirrors, and registries without TLS.

use std::fmt;
use std::sync::Arc;

use http::Uri;

use super::address::Address;

type Find = dyn Fn(&str) -> Vec<String> + Send + Sync;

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
        read(address).map(|place| place.to_string())
    }

    /// The mirrors of a registry.
    pub(super) fn of(&self, registry: &str) -> Result<Vec<Address>, String> {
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

fn read(address: &str) -> Result<Address, String> {
    let uri: Option<Uri> = address.parse().ok();
    let is_server = |uri: &Uri| {
        let has_login = uri.authority().is_some_and(|authority| authority.as_str().contains('@'));
        !has_login && uri.path_and_query().is_none_or(|rest| rest.as_str() == "/")
    };
    uri.filter(is_server).as_ref().and_then(Address::of).ok_or_else(|| {
        format!("{address:?} is not a mirror address: write it like https://mirror.example")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_is_a_server_without_path_and_login() {
        for (address, short) in [
            ("https://mirror.example/", Some("https://mirror.example")),
            ("http://10.0.0.5:5000", Some("http://10.0.0.5:5000")),
            ("https://[::1]:443", Some("https://[::1]")),
            ("mirror.example", None),
            ("ftp://mirror.example", None),
            ("https://mirror.example/v2/cache", None),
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
