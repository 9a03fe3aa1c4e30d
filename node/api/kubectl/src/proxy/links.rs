//! Leads the links and redirects of a pod's pages through the proxy. Pure.

use bytes::Bytes;

/// The attributes that have links.
const ATTRIBUTES: [&[u8]; 3] = [b"href=", b"src=", b"action="];

/// The path of the redirect to `given` from `asked`; `None` unless it stays in the pod, whose name is `host`.
///
/// Clients repeat a redirected request with their credentials, so a pod must not send them anywhere else.
pub(super) fn location(host: &str, asked: &str, given: &str) -> Option<String> {
    let given = match given.split_once("://").filter(|it| matches!(it.0, "http" | "https")) {
        Some((_, rest)) => {
            let (server, path) = rest.split_at(rest.find('/')?);
            (server.split(':').next() == Some(host)).then(|| path.to_owned())?
        }
        None if given.is_empty() || given.starts_with('/') => given.to_owned(),
        None => format!("{}/{given}", asked.rsplit_once('/')?.0),
    };
    let path = given.split('?').next().unwrap_or_default().to_ascii_lowercase();
    let is_inside = path.starts_with('/')
        && path.bytes().all(|it| it.is_ascii_graphic())
        && ["//", "..", "%2e", "\\"].iter().all(|it| !path.contains(it));
    is_inside.then_some(given)
}

/// Puts a prefix before the absolute paths in the links of a page, which arrives in pieces.
pub(super) struct Links {
    prefix: String,
    /// The last bytes of the page so far.
    recent: [u8; 8],
    /// Whether the first slash of a link is held back. A second one would begin a host name.
    holds_slash: bool,
}

impl Links {
    pub(super) fn new(prefix: String) -> Self {
        Self { prefix, recent: [0; 8], holds_slash: false }
    }

    pub(super) fn rewrite(&mut self, piece: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(piece.len());
        for &byte in piece {
            if self.holds_slash {
                out.extend(self.prefix.bytes().filter(|_| byte != b'/').chain(*b"/"));
            }
            let [before @ .., quote] = self.recent;
            self.holds_slash = byte == b'/'
                && matches!(quote, b'"' | b'\'')
                && ATTRIBUTES.iter().any(|it| before.ends_with(it));
            out.extend((!self.holds_slash).then_some(byte));
            self.recent.rotate_left(1);
            self.recent[7] = byte.to_ascii_lowercase();
        }
        out.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_absolute_paths_get_the_prefix_wherever_the_page_is_cut() {
        let page = r#"<a HREF="/a">"/b"<img src='//c/d'><form action="/"><a href="e/f">"#;
        let wanted = r#"<a HREF="/p/a">"/b"<img src='//c/d'><form action="/p/"><a href="e/f">"#;
        for size in 1..=page.len() {
            let mut links = Links::new("/p".to_owned());
            let pieces = page.as_bytes().chunks(size).flat_map(|it| links.rewrite(it));
            assert_eq!(String::from_utf8(pieces.collect()).unwrap(), wanted);
        }
    }

    #[test]
    fn a_redirect_cannot_leave_its_pod() {
        for given in ["/a/b?to=../c", "b?to=../c", "http://web:8080/a/b?to=../c"] {
            assert_eq!(location("web", "/a/page", given).as_deref(), Some("/a/b?to=../c"));
        }
        for given in ["", "../exec", "https://a/", "//a", "/../a", "/%2E./a", "/.\t./a", "/\\a"] {
            assert_eq!(location("web", "/", given), None, "{given}");
        }
    }
}
