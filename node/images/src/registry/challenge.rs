//! Authentication challenges of a registry: the header `WWW-Authenticate`.

use http::HeaderMap;
use http::header::WWW_AUTHENTICATE;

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

impl Realm {
    /// The scopes to request for `actions`, such as `pull,push`, on `repository`. A challenge names only the
    /// actions of one request, but Quay creates a repository only for a token with `push`. The challenge's name
    /// for the repository is kept, because a gateway may have changed it.
    pub(super) fn scopes(&self, repository: Option<&str>, actions: &str) -> Vec<String> {
        let widened = |scope: &str| match scope.rsplit_once(':') {
            Some((name, named)) if repository.is_some() && name.starts_with("repository:") => {
                let more = named.split(',').filter(|it| !actions.split(',').any(|own| own == *it));
                let all: Vec<_> = actions.split(',').chain(more).collect();
                format!("{name}:{}", all.join(","))
            }
            _ => scope.to_owned(),
        };
        let named = self.scope.as_deref().unwrap_or_default().split_whitespace();
        let mut scopes: Vec<_> = named.map(widened).collect();
        if scopes.is_empty() {
            scopes.extend(repository.map(|name| format!("repository:{name}:{actions}")));
        }
        scopes
    }
}

impl Challenge {
    /// The challenge to answer. A token is preferred over sending the password with each request.
    pub(super) fn best(headers: &HeaderMap) -> Option<Self> {
        let all = headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|it| it.to_str().ok());
        all.filter_map(Self::read).min_by_key(|challenge| *challenge == Self::Basic)
    }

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
    fn a_token_is_requested_for_the_actions_of_the_challenge_and_of_the_session() {
        for (named, expected) in [
            (None, "repository:a/b:pull,push"),
            (Some("repository:a/b:pull"), "repository:a/b:pull,push"),
            (Some("repository:org/a/b:push,delete"), "repository:org/a/b:pull,push,delete"),
            (Some("aws"), "aws"),
        ] {
            let realm = Realm { scope: named.map(str::to_owned), ..Realm::default() };
            assert_eq!(realm.scopes(Some("a/b"), "pull,push").join(" "), expected);
        }
        assert!(Realm::default().scopes(None, "pull").is_empty());
    }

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
