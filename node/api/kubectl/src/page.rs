//! The part of a list that a request asks for: `limit`, `continue`, and an exact `resourceVersion`. No I/O.
//!
//! All pages of a list show the same revision as the first page. The `continue` token contains that revision and
//! the key of the last object, so the node keeps no state for a client.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

use crate::reply::Error;

/// The parameters of a list.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Page {
    /// The revision to list; `None` for the newest one.
    pub(crate) revision: Option<u64>,
    /// The key of the last object of the previous page. A key consists of namespace, name and uid.
    after: Option<[String; 3]>,
    /// Maximum number of objects.
    pub(crate) limit: usize,
}

impl Page {
    /// Reads the parameters. `parameter` returns an empty string for a missing parameter.
    ///
    /// # Errors
    /// When a parameter is invalid, or the parameters contradict each other.
    pub(crate) fn of<'a>(parameter: impl Fn(&str) -> &'a str) -> Result<Self, Error> {
        let invalid = |name: &str| {
            Error::bad(format!("{:?} is not a valid value of {name}", parameter(name)))
        };
        let limit = match parameter("limit") {
            "" | "0" => usize::MAX,
            text => text.parse().ok().filter(|it| *it > 0).ok_or_else(|| invalid("limit"))?,
        };
        let (version, token) = (parameter("resourceVersion"), parameter("continue"));
        if token.is_empty() {
            let exact = (parameter("resourceVersionMatch") == "Exact").then(|| version.parse());
            let revision = exact.transpose().map_err(|_text| invalid("resourceVersion"))?;
            return Ok(Self { revision, after: None, limit });
        }
        if !matches!(version, "" | "0") {
            return Err(Error::bad(
                "specifying resource version is not allowed when using continue",
            ));
        }
        let json = BASE64_URL_SAFE_NO_PAD.decode(token).unwrap_or_default();
        let (revision, after) =
            serde_json::from_slice(&json).map_err(|_text| invalid("continue"))?;
        Ok(Self { revision: Some(revision), after: Some(after), limit })
    }

    /// Whether the object with this key comes after the previous page.
    pub(crate) fn is_ahead(&self, key: [&str; 3]) -> bool {
        self.after.as_ref().is_none_or(|after| after.each_ref().map(String::as_str) < key)
    }

    /// The value of `continue` for the page after the object with the key `last`.
    pub(crate) fn token(revision: u64, last: [&str; 3]) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(serde_json::json!([revision, last]).to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(query: &str) -> Result<Page, String> {
        let pairs = || query.split('&').filter_map(|it| it.split_once('='));
        Page::of(|name| pairs().find(|it| it.0 == name).map_or("", |it| it.1))
            .map_err(|it| it.message)
    }

    #[test]
    fn a_token_continues_at_its_revision_after_its_object() {
        let token = Page::token(7, ["b", "b", "1"]);
        let next = page(&format!("limit=2&continue={token}")).expect("is valid");
        assert_eq!((next.revision, next.limit), (Some(7), 2));
        let keys = [["a", "z", "9"], ["b", "b", "1"], ["b", "b", "2"], ["c", "a", "0"]];
        assert_eq!(keys.map(|key| next.is_ahead(key)), [false, false, true, true]);
        assert!(page(&format!("continue={token}&resourceVersion=7")).is_err());
    }

    #[test]
    fn parameters_are_optional_and_invalid_ones_are_named() {
        let all = Page { revision: None, after: None, limit: usize::MAX };
        assert_eq!(page("limit=0&resourceVersion=5"), Ok(all));
        let exact = page("resourceVersionMatch=Exact&resourceVersion=5");
        assert_eq!(exact.map(|it| it.revision), Ok(Some(5)));
        for (query, name) in [
            ("limit=-1", "limit"),
            ("continue=e30", "continue"),
            ("continue=%", "continue"),
            ("resourceVersionMatch=Exact", "resourceVersion"),
        ] {
            assert!(page(query).is_err_and(|it| it.ends_with(name)), "{query}");
        }
    }
}
