//! The normal form of hosts and paths. A route is matched with the same path that its task gets.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use http::Uri;

/// Maximum length of a host name.
const HOST_MAX: usize = 253;
/// Maximum length of a path. Patterns and the search for misreadings take time in proportion to it.
pub(crate) const PATH_MAX: usize = 8 << 10;
/// The characters besides letters and digits whose encoding never has a meaning (RFC 3986, 2.3).
const UNRESERVED: &[u8] = b"-._~";
/// The other characters that may stand in a path without encoding.
const RESERVED: &[u8] = b"/!$&'()*+,;=:@";

/// Whether a connection has TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scheme {
    /// Without TLS.
    Http,
    /// With TLS.
    Https,
}

impl Scheme {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
        }
    }
}

/// The host of an authority, in lower case, without port, brackets and final dot; `None` if it is not valid.
pub(crate) fn host(authority: &str) -> Option<Cow<'_, str>> {
    let is_port = |rest: &str| {
        let digits = rest.strip_prefix(':');
        rest.is_empty() || digits.is_some_and(|it| it.bytes().all(|byte| byte.is_ascii_digit()))
    };
    if let Some(rest) = authority.strip_prefix('[') {
        let (address, rest) = rest.split_once(']')?;
        let address: Ipv6Addr = address.parse().ok()?;
        return is_port(rest).then(|| address.to_canonical().to_string().into());
    }

    let (name, rest) = authority.split_at(authority.find(':').unwrap_or(authority.len()));
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        !label.is_empty() && label.bytes().all(is_allowed)
    };
    if !is_port(rest) || name.len() > HOST_MAX || !name.split('.').all(is_label) {
        return None;
    }
    let has_upper = name.bytes().any(|byte| byte.is_ascii_uppercase());
    Some(if has_upper { name.to_ascii_lowercase().into() } else { name.into() })
}

/// A host as it stands in a URL.
pub(crate) fn authority(host: &str) -> Cow<'_, str> {
    if host.contains(':') { format!("[{host}]").into() } else { host.into() }
}

/// A path with the query of a URI.
pub(crate) fn with_path(uri: &Uri, path: &str) -> Option<Uri> {
    match (uri.path_and_query(), uri.query()) {
        (Some(same), _) if same.path() == path && same.as_str().starts_with('/') => {
            Some(same.clone().into())
        }
        (_, Some(query)) => format!("{path}?{query}").try_into().ok(),
        (_, None) => path.parse().ok(),
    }
}

/// The key under which a declared host is found: a host, `.example.org` for `*.example.org`, or the empty text.
pub(crate) fn host_key(declared: &str) -> Option<String> {
    if declared.is_empty() {
        return Some(String::new());
    }
    if let Ok(address) = declared.parse::<Ipv6Addr>() {
        return Some(address.to_canonical().to_string());
    }
    let (dot, name) = declared.strip_prefix("*.").map_or(("", declared), |parent| (".", parent));
    host(name).filter(|_| !name.contains(':')).map(|name| format!("{dot}{name}"))
}

/// The keys that apply to a host, the most specific first.
pub(crate) fn host_keys(host: &str) -> impl Iterator<Item = &str> {
    [Some(host), host.find('.').map(|dot| &host[dot..]), Some("")].into_iter().flatten()
}

/// A path without dot segments, double slashes and needless encoding; `None` if it is not valid.
pub(crate) fn path(raw: &str) -> Option<Cow<'_, str>> {
    if !raw.starts_with('/') {
        return None;
    }
    if raw.bytes().all(is_literal) && !raw.contains("//") && !raw.contains("/.") {
        return Some(raw.into());
    }
    Some(resolve(&spelling(raw)?).into())
}

/// A path with exactly the encoding that it needs.
pub(crate) fn spelling(raw: &str) -> Option<String> {
    recode(raw, is_unreserved)
}

/// The ways in which a server may misread a normal path: nginx decodes `%2F` before it looks for a file, IIS takes
/// a backslash for a slash, and Tomcat drops what follows a semicolon in a segment.
///
/// `None` if such a server would find a dot segment, with which a request could leave the route's prefix.
pub(crate) fn misreadings(normal: &str) -> Option<Vec<String>> {
    if !normal.contains(['%', ';']) {
        return Some(Vec::new());
    }
    let without_parameters = |path: &str| {
        let segments = path.split('/').map(|segment| segment.split(';').next().unwrap_or(segment));
        Vec::from_iter(segments).join("/")
    };
    let mut readings = BTreeSet::from([normal.to_owned(), without_parameters(normal)]);
    for reading in readings.clone() {
        let decoded = recode(&reading, is_literal)?;
        for decoded in [decoded.replace("%5C", "/"), decoded] {
            readings.extend([without_parameters(&decoded), decoded]);
        }
    }
    let has_dots = readings.iter().any(|reading| has_dot_segment(reading));
    let others = readings.iter().filter(|reading| *reading != normal);
    (!has_dots).then(|| others.map(|reading| resolve(reading)).collect())
}

pub(crate) fn has_dot_segment(path: &str) -> bool {
    path.split('/').any(|segment| segment == "." || segment == "..")
}

fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || UNRESERVED.contains(&byte)
}

fn is_literal(byte: u8) -> bool {
    is_unreserved(byte) || RESERVED.contains(&byte)
}

/// Decodes the bytes that `decodes` selects, and encodes those that must not stand in a path.
fn recode(raw: &str, decodes: fn(u8) -> bool) -> Option<String> {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    let mut text = String::with_capacity(raw.len());
    let mut bytes = raw.bytes();
    while let Some(first) = bytes.next() {
        let mut digit = || u8::try_from(char::from(bytes.next()?).to_digit(16)?).ok();
        let byte = if first == b'%' { digit()? << 4 | digit()? } else { first };
        if byte == 0 {
            return None;
        }
        if if first == b'%' { decodes(byte) } else { is_literal(byte) } {
            text.push(byte.into());
        } else {
            let digits = [byte >> 4, byte & 15].map(|half| char::from(DIGITS[usize::from(half)]));
            text.extend(['%', digits[0], digits[1]]);
        }
    }
    Some(text)
}

/// Removes empty segments and dot segments (RFC 3986, 5.2.4).
fn resolve(path: &str) -> String {
    let mut resolved = String::with_capacity(path.len());
    let mut is_folder = true;
    for segment in path.split('/') {
        is_folder = matches!(segment, "" | "." | "..");
        if segment == ".." {
            resolved.truncate(resolved.rfind('/').unwrap_or(0));
        } else if !is_folder {
            resolved.extend(["/", segment]);
        }
    }
    if is_folder {
        resolved.push('/');
    }
    resolved
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn hosts_lose_case_port_and_final_dot() {
        for (authority, normal) in [
            ("Shop.Example.ORG.:8443", "shop.example.org"),
            ("shop:", "shop"),
            ("192.0.2.1:80", "192.0.2.1"),
            ("[2001:DB8:0::1]:80", "2001:db8::1"),
            ("[::ffff:192.0.2.1]", "192.0.2.1"),
        ] {
            assert_eq!(host(authority).as_deref(), Some(normal), "{authority}");
        }
        for bad in
            ["", ".", ".a", "a..", "a@b", "a:1@b", "a/b", "a b", "a,b", "[a]", "[::1]x", "*.a"]
        {
            assert_eq!(host(bad), None, "{bad}");
        }
    }

    #[test]
    fn paths_have_one_spelling() {
        for (raw, normal) in [
            ("/", "/"),
            ("//a///b//", "/a/b/"),
            ("/a/./b/../c/.", "/a/c/"),
            ("/../../a/..", "/"),
            ("/%61dmin/%2e%2E/%7Ex", "/~x"),
            ("/a%2fb%3a:", "/a%2Fb%3A:"),
            ("/%252e%252e/.hidden", "/%252e%252e/.hidden"),
            ("/a\\b/é", "/a%5Cb/%C3%A9"),
        ] {
            assert_eq!(path(raw).as_deref(), Some(normal), "{raw}");
        }
        for bad in ["", "*", "a", "/%", "/%2", "/%zz", "/%+1", "/%00", "/%%32%65"] {
            assert_eq!(path(bad), None, "{bad}");
        }
    }

    proptest! {
        #[test]
        fn a_normal_path_stays_as_it_is(raw in "/(/|\\.|%2[eEfF5]|%5c|%41|[a2eF;\\\\]){0,12}") {
            let normal = path(&raw).expect("is valid");
            prop_assert!(!has_dot_segment(&normal) && !normal.contains("//"), "{normal}");
            prop_assert_eq!(path(&normal), Some(normal.clone()));
        }
    }
}
