//! Authentication challenges of a registry: the header `WWW-Authenticate`.

/// A challenge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Challenge {
    /// User name and password.
    Basic,
    /// A token from another server.
    Bearer(Realm),
}

/// The server that issues the token, and the token's scope.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Realm {
    pub(super) url: String,
    pub(super) service: Option<String>,
    pub(super) scope: Option<String>,
}

impl Challenge {
    /// Parses a header; `None` if the challenge is not supported.
    pub(super) fn read(header: &str) -> Option<Self> {
        let (scheme, rest) = header.trim().split_once(' ').unwrap_or((header.trim(), ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Self::Basic);
        }
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        let mut realm = Realm::default();
        for (key, value) in pairs(rest) {
            match key.to_ascii_lowercase().as_str() {
                "realm" => realm.url = value,
                "service" => realm.service = Some(value),
                "scope" => realm.scope = Some(value),
                _other => {}
            }
        }
        (!realm.url.is_empty()).then_some(Self::Bearer(realm))
    }
}

/// Parses `key="value", key=value`; a quoted value may contain commas.
fn pairs(mut text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    while let Some((key, rest)) = text.split_once('=') {
        let rest = rest.trim_start();
        let (value, rest) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => {
                let end = rest.find(',').unwrap_or(rest.len());
                rest.split_at(end)
            }
        };
        let key = key.trim_matches(|c: char| c == ',' || c.is_whitespace());
        found.push((key.to_owned(), value.trim().to_owned()));
        text = rest;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authentication_challenges_of_common_registries_are_understood() {
        let realm = |url: &str, service: Option<&str>, scope: Option<&str>| {
            let owned = |text: Option<&str>| text.map(str::to_owned);
            let (service, scope) = (owned(service), owned(scope));
            Some(Challenge::Bearer(Realm { url: url.to_owned(), service, scope }))
        };
        let hub = concat!(
            r#"Bearer realm="https://auth.docker.io/token",service="registry.docker.io","#,
            r#"scope="repository:a/b:pull,push""#
        );
        let (url, service) = ("https://auth.docker.io/token", Some("registry.docker.io"));
        assert_eq!(Challenge::read(hub), realm(url, service, Some("repository:a/b:pull,push")));
        assert_eq!(
            Challenge::read("bearer realm=http://x/t , error=\"a,b\", service=s"),
            realm("http://x/t", Some("s"), None)
        );
        assert_eq!(Challenge::read("Basic realm=\"x\""), Some(Challenge::Basic));
        assert_eq!(Challenge::read("Basic"), Some(Challenge::Basic));
        for none in ["", "Negotiate", "Bearer", "Bearer service=\"s\"", "Bearer realm=\""] {
            assert_eq!(Challenge::read(none), None, "{none}");
        }
    }
}
