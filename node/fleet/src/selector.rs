//! Selectors choose sites by name and by the labels that are set on the hub.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use swarm_model::labels::Labels;

use crate::error::Error;
use crate::text::as_text;

/// The name under which a hub is its own site.
pub const LOCAL: &str = "local";
/// The key of the architectures that a site reports.
const ARCH: &str = "facts.arch";
const TEXT_BYTES_MAX: usize = 4096;

/// `all`, or terms that must all hold: `kind==store,region==de|at,name!=berlin-7,facts.arch==arm64`.
/// `&` also separates terms.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Selector(Vec<Term>);

as_text!(Selector);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Term {
    key: String,
    is_equal: bool,
    values: Vec<String>,
}

impl Term {
    fn holds(&self, value: Option<&str>) -> bool {
        swarm_model::labels::passes(value, &self.values, !self.is_equal)
    }
}

impl Selector {
    /// Whether the site is selected. Facts are ignored. Only a selector with `==` selects the hub itself.
    pub fn matches(&self, site: &str, labels: &Labels) -> bool {
        let mut terms = self.0.iter().filter(|term| term.key != ARCH);
        (site != LOCAL || terms.clone().any(|term| term.is_equal))
            && terms.all(|term| match term.key.as_str() {
                "name" => term.holds(Some(site)),
                key => term.holds(labels.get(key).map(String::as_str)),
            })
    }

    /// The terms about facts, which the site checks itself. They name no other site.
    pub fn facts(&self) -> Self {
        Self(self.0.iter().filter(|term| term.key == ARCH).cloned().collect())
    }

    /// Whether a term is about facts. Such a selector must not grant rights.
    pub fn has_facts(&self) -> bool {
        self.0.iter().any(|term| term.key == ARCH)
    }

    /// Whether a site with these architectures meets the terms about facts.
    pub fn admits(&self, architectures: &[String]) -> bool {
        let mut terms = self.0.iter().filter(|term| term.key == ARCH);
        terms.all(|term| architectures.iter().any(|name| term.holds(Some(name))))
    }
}

fn is_key(key: &str) -> bool {
    (1..=128).contains(&key.len())
        && key.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c))
}

/// Checks the labels of a site or a site token.
///
/// # Errors
/// A key is malformed or reserved, or the labels are too large.
pub fn check_labels(labels: &Labels) -> Result<(), Error> {
    let bytes: usize = labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes > TEXT_BYTES_MAX {
        return Err(Error::Invalid(format!(
            "a site's labels may have {TEXT_BYTES_MAX} bytes in all"
        )));
    }
    for (key, value) in labels {
        let fault = if !is_key(key) {
            "a key has 1 to 128 letters, digits, `-`, `_`, `.` or `/`"
        } else if key == "name" || key.starts_with("facts.") {
            "selectors reserve `name` and `facts.*`"
        } else if value.contains(char::is_control) {
            "its value has a control character"
        } else {
            continue;
        };
        return Err(Error::Invalid(format!("invalid label {key:?}: {fault}")));
    }
    Ok(())
}

impl FromStr for Selector {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "a selector may have {TEXT_BYTES_MAX} bytes; use a label"
            )));
        }
        if text.trim() == "all" {
            return Ok(Self::default());
        }
        let term = |term: &str| {
            let (key, values) = term.split_once("==").or_else(|| term.split_once("!="))?;
            let key = key.trim().to_owned();
            let values: Vec<_> = values.split('|').map(|value| value.trim().to_owned()).collect();
            let is_valid = is_key(&key)
                && (key == ARCH || !key.starts_with("facts."))
                && values.iter().all(|value| {
                    !value.is_empty() && !value.contains(|c: char| c == '=' || c.is_control())
                });
            is_valid.then(|| Term { key, is_equal: term.contains("=="), values })
        };
        text.split([',', '&']).map(term).collect::<Option<_>>().map(Self).ok_or_else(|| {
            Error::Invalid(format!(
                "invalid selector {text:?}: write `all`, or terms such as `kind==store,region!=de`; \
                 a key is a label, `name` or `{ARCH}`"
            ))
        })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("all");
        }
        for (index, term) in self.0.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            let operator = if term.is_equal { "==" } else { "!=" };
            write!(f, "{comma}{}{operator}{}", term.key, term.values.join("|"))?;
        }
        Ok(())
    }
}
