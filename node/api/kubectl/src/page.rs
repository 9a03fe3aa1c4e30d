//! The options of lists and watches, and the part of a list that a request asks for. No I/O.
//!
//! All pages of a list show the same revision as the first page. The `continue` token contains that revision and
//! the key of the last object, so the node keeps no state for a client.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::StatusCode;
use serde_json::{Value, json};

use crate::reply::Error;

/// The parameters of a list.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Page {
    /// The revision to list; `None` for the newest one.
    pub(crate) revision: Option<u64>,
    /// The key of the last object of the previous page; empty for the first page.
    pub(crate) after: String,
    /// Maximum number of objects.
    pub(crate) limit: Option<usize>,
}

/// Reads a `resourceVersion`; 0 if it is missing.
pub(crate) fn version(text: &str) -> Result<u64, Error> {
    let invalid =
        |_text| Error::bad(format!("invalid resource version: {text:?} is not a resourceVersion"));
    if text.is_empty() { Ok(0) } else { text.parse().map_err(invalid) }
}

/// Reads a limit; `None` unless it is positive.
pub(crate) fn count(name: &str, text: &str) -> Result<Option<u32>, Error> {
    let invalid = |_text| Error::bad(format!("{text:?} is not a valid value of {name}"));
    let number: i64 = if text.is_empty() { 0 } else { text.parse().map_err(invalid)? };
    Ok(u32::try_from(number).ok().filter(|it| *it > 0))
}

/// Refuses the combinations of parameters that Kubernetes refuses, with the first of its reasons.
pub(crate) fn check_options<'a>(
    parameter: &dyn Fn(&str) -> &'a str,
    is_watch: bool,
) -> Result<(), Error> {
    const MATCH: &str = "resourceVersionMatch";
    const INITIAL: &str = "sendInitialEvents";
    let forbidden = |field, why: &str| (field, "FieldValueForbidden", format!("Forbidden: {why}"));
    let (field, reason, message) =
        match (parameter(MATCH), !parameter(INITIAL).is_empty(), parameter("resourceVersion")) {
            ("", false, _) => return Ok(()),
            (_, true, _) if !is_watch => {
                forbidden(INITIAL, "sendInitialEvents is forbidden for list")
            }
            (rule, true, _) if rule != "NotOlderThan" => forbidden(
                MATCH,
                "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan",
            ),
            (_, false, _) if is_watch => forbidden(
                MATCH,
                "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided",
            ),
            (_, false, "") => forbidden(
                MATCH,
                "resourceVersionMatch is forbidden unless resourceVersion is provided",
            ),
            _ if !parameter("continue").is_empty() => {
                forbidden(MATCH, "resourceVersionMatch is forbidden when continue is provided")
            }
            ("Exact", _, "0") => forbidden(
                MATCH,
                r#"resourceVersionMatch "exact" is forbidden for resourceVersion "0""#,
            ),
            ("Exact" | "NotOlderThan", ..) => return Ok(()),
            (rule, ..) => {
                let why = format!(
                    r#"Unsupported value: {rule:?}: supported values: "Exact", "NotOlderThan", """#
                );
                (MATCH, "FieldValueNotSupported", why)
            }
        };
    let cause = json!({"reason": reason, "message": message, "field": field});
    let details = json!({"group": "meta.k8s.io", "kind": "ListOptions", "causes": [cause]});
    let message = format!(r#"ListOptions.meta.k8s.io "" is invalid: {field}: {message}"#);
    Err(Error { details, ..Error::new(StatusCode::UNPROCESSABLE_ENTITY, message) })
}

impl Page {
    /// Reads the parameters. `parameter` returns an empty string for a missing parameter.
    ///
    /// # Errors
    /// When a parameter is invalid, or the parameters contradict each other.
    pub(crate) fn of<'a>(parameter: &dyn Fn(&str) -> &'a str) -> Result<Self, Error> {
        let limit = count("limit", parameter("limit"))?.map(|it| it as usize);
        let (version, token) = (version(parameter("resourceVersion"))?, parameter("continue"));
        if token.is_empty() {
            let rule = parameter("resourceVersionMatch");
            let is_exact = rule == "Exact" || rule.is_empty() && limit.is_some() && version > 0;
            return Ok(Self { revision: is_exact.then_some(version), after: String::new(), limit });
        }
        if version > 0 {
            return Err(Error::bad(
                "specifying resource version is not allowed when using continue",
            ));
        }
        let json = BASE64_URL_SAFE_NO_PAD.decode(token).unwrap_or_default();
        let invalid = |_text| {
            Error::bad(format!(
                "invalid continue token: {token:?} is not a valid value of continue"
            ))
        };
        let (revision, [namespace, name, _]): (_, [String; 3]) =
            serde_json::from_slice(&json).map_err(invalid)?;
        Ok(Self { revision, after: format!("{namespace}/{name}"), limit })
    }

    /// The value of `continue` for the page after the object with the key `last`.
    pub(crate) fn token(revision: Option<u64>, last: &str) -> String {
        let (namespace, name) = last.split_once('/').unwrap_or_default();
        // Older members also compare the uid, and `~` comes after all uids.
        BASE64_URL_SAFE_NO_PAD.encode(json!([revision, [namespace, name, "~"]]).to_string())
    }

    /// The status for a page whose revision is gone. Its token continues the list at the newest revision.
    pub(crate) fn expired(&self) -> Value {
        let message = "The resourceVersion for the provided list is too old.";
        let mut status = Error::new(StatusCode::GONE, message).status();
        if !self.after.is_empty() {
            status["metadata"]["continue"] = Self::token(None, &self.after).into();
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(query: &str) -> Result<Page, String> {
        let pairs = || query.split('&').filter_map(|it| it.split_once('='));
        Page::of(&|name| pairs().find(|it| it.0 == name).map_or("", |it| it.1))
            .map_err(|it| it.message)
    }

    #[test]
    fn a_token_continues_at_its_revision_after_its_object() {
        let token = Page::token(Some(7), "a/b");
        let next = page(&format!("limit=2&continue={token}")).expect("is valid");
        assert_eq!((next.revision, next.limit, &*next.after), (Some(7), Some(2), "a/b"));
        assert_eq!(next.expired()["metadata"]["continue"], Page::token(None, "a/b"));
        assert!(page(&format!("continue={token}&resourceVersion=7")).is_err());
    }

    #[test]
    fn parameters_are_optional_and_invalid_ones_are_named() {
        assert_eq!(page("limit=0&resourceVersion=5"), Ok(Page::default()));
        let exact = page("resourceVersionMatch=Exact&resourceVersion=5");
        assert_eq!(exact.map(|it| it.revision), Ok(Some(5)));
        for (query, name) in [
            ("limit=x", "limit"),
            ("continue=e30", "continue"),
            ("continue=%", "continue"),
            ("resourceVersion=-1", "resourceVersion"),
        ] {
            assert!(page(query).is_err_and(|it| it.ends_with(name)), "{query}");
        }
    }
}
