//! The query parameter `filters` of lists and events: parses Docker's JSON formats, and matches objects against
//! the filters.
//!
//! An object must match every key. A key matches if any of its values matches. Label filters are the exception:
//! all their values must match. This module does no I/O.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::Deserialize;

use crate::errors::ApiError;
use crate::types::Filters as ByKey;

/// The filters of one request.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Filters(ByKey);

/// A key's values in the formats of Docker's clients.
#[derive(Deserialize)]
#[serde(untagged)]
enum Values {
    One(String),
    Many(Vec<String>),
    Set(BTreeMap<String, bool>),
}

impl Filters {
    /// Parses `text` as JSON; a key that is not in `known` is refused.
    pub(crate) fn parse(text: Option<&str>, known: &[&str]) -> Result<Self, ApiError> {
        let Some(text) = text else { return Ok(Self::default()) };
        let given: BTreeMap<String, Values> = serde_json::from_str(text).map_err(|_not_it| {
            ApiError::invalid(format!(
                "filters: \"{text}\" is invalid: write {{\"key\":[\"value\"]}}"
            ))
        })?;
        if let Some(key) = given.keys().find(|key| !known.contains(&key.as_str())) {
            let known = known.join(", ");
            let message = format!("filter \"{key}\" is not supported here: use {known}");
            return Err(ApiError::invalid(message));
        }
        let values = |values| match values {
            Values::One(value) => vec![value],
            Values::Many(values) => values,
            Values::Set(values) => {
                values.into_iter().filter(|(_, on)| *on).map(|(v, _)| v).collect()
            }
        };
        let given = given.into_iter().map(|(key, given)| (key, values(given)));
        Ok(Self(given.filter(|(_, values)| !values.is_empty()).collect()))
    }

    /// The values of a key; empty if the key was not given.
    pub(crate) fn values(&self, key: &str) -> &[String] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }

    /// Refuses a value of `key` that is not in `words`.
    pub(crate) fn only<W: AsRef<str>>(&self, key: &str, words: &[W]) -> Result<(), ApiError> {
        let known = |value: &&String| words.iter().any(|word| word.as_ref() == value.as_str());
        let Some(value) = self.values(key).iter().find(|value| !known(value)) else {
            return Ok(());
        };
        let words: Vec<_> = words.iter().map(AsRef::as_ref).collect();
        let words = words.join(", ");
        Err(ApiError::invalid(format!("filter {key}: \"{value}\" is not one of: {words}")))
    }

    /// Whether any value of `key` matches. Also true if no value was given.
    pub(crate) fn any(&self, key: &str, matches: impl Fn(&str) -> bool) -> bool {
        let values = self.values(key);
        values.is_empty() || values.iter().any(|value| matches(value))
    }

    /// Whether `text` begins with a value of `key`.
    pub(crate) fn prefix(&self, key: &str, text: &str) -> bool {
        self.any(key, |value| text.starts_with(value))
    }

    /// Whether every value of `key`, written as `KEY` or `KEY=VALUE`, matches one of the maps in `labels`.
    pub(crate) fn labels(&self, key: &str, labels: &[&BTreeMap<String, String>]) -> bool {
        let meets = |value: &String| {
            labels.iter().any(|labels| match value.split_once('=') {
                None => labels.contains_key(value),
                Some((key, wanted)) => labels.get(key).is_some_and(|have| have == wanted),
            })
        };
        self.values(key).iter().all(meets)
    }

    /// The values of `key`, parsed as `T`.
    pub(crate) fn words<T>(&self, key: &str) -> Result<Words<T>, ApiError>
    where
        T: FromStr,
        T::Err: std::fmt::Display,
    {
        let parse = |value: &String| {
            value.parse().map_err(|error| ApiError::invalid(format!("filter {key}: {error}")))
        };
        self.values(key).iter().map(parse).collect::<Result<_, _>>().map(Words)
    }
}

/// The parsed values of one key.
#[derive(Debug)]
pub(crate) struct Words<T>(Vec<T>);

impl<T: PartialEq> Words<T> {
    /// Whether `value` is one of the given values, or no values were given.
    pub(crate) fn admit(&self, value: &T) -> bool {
        self.0.is_empty() || self.0.contains(value)
    }
}

impl<T> FromIterator<T> for Words<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        Self(values.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::node::Role;

    const KNOWN: &[&str] = &["name", "label", "role"];

    fn parse(text: &str) -> Result<Filters, ApiError> {
        Filters::parse(Some(text), KNOWN)
    }

    #[test]
    fn all_forms_of_docker_clients_mean_the_same() {
        let plain = parse(r#"{"name":["web"]}"#);
        assert_eq!(parse(r#"{"name":{"web":true,"api":false}}"#), plain);
        assert_eq!(parse(r#"{"name":"web"}"#), plain);
        assert_eq!(parse(r#"{"name":[]}"#), Ok(Filters::default()));
        assert_eq!(Filters::parse(None, KNOWN), Ok(Filters::default()));
    }

    #[test]
    fn unknown_keys_and_values_are_refused_with_a_list_of_valid_ones() {
        let error = parse(r#"{"color":["red"]}"#).expect_err("no such key");
        assert!(error.message.contains("name, label, role"), "{}", error.message);
        let error = parse(r#"{"role":["boss"]}"#).expect("a known key").words::<Role>("role");
        let error = error.expect_err("no such role");
        assert!(error.message.contains("worker, manager"), "{}", error.message);
        assert!(parse("name=web").is_err());
    }

    #[test]
    fn one_value_of_a_key_but_all_labels_have_to_match() {
        let filters = parse(r#"{"name":["web","api"],"label":["zone=a","ssd"]}"#).expect("valid");
        assert!(filters.prefix("name", "api-2"));
        assert!(!filters.prefix("name", "db"));
        let labels = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
            pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
        };
        assert!(filters.labels("label", &[&labels(&[("zone", "a"), ("ssd", "")])]));
        assert!(!filters.labels("label", &[&labels(&[("zone", "a")])]));
        assert!(filters.labels("label", &[&labels(&[("zone", "a")]), &labels(&[("ssd", "")])]));
        assert!(!filters.labels("label", &[&labels(&[("zone", "b"), ("ssd", "")])]));
    }
}
