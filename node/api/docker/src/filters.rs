//! The `filters` parameter of lists. The native API evaluates most filters, and this crate applies the rest.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::error::Error;
use super::query::Query;

/// The values of each key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Filters(BTreeMap<String, Vec<String>>);

/// Clients write the values as a list, or as an object whose fields are true.
#[derive(Deserialize)]
#[serde(untagged)]
enum Values {
    Set(BTreeMap<String, bool>),
    List(Vec<String>),
    One(String),
}

impl Filters {
    /// Reads the parameter `filters`.
    ///
    /// # Errors
    /// When the parameter is not a JSON object of filters.
    pub(crate) fn of(query: &Query) -> Result<Self, Error> {
        let text = query.text("filters").unwrap_or("{}");
        let read: BTreeMap<String, Values> = serde_json::from_str(text)
            .map_err(|error| Error::invalid(format!("invalid filter {text}: {error}")))?;
        let values = |values| match values {
            Values::Set(values) => {
                values.into_iter().filter(|(_, is_set)| *is_set).map(|(value, _)| value).collect()
            }
            Values::List(values) => values,
            Values::One(value) => vec![value],
        };
        Ok(Self(read.into_iter().map(|(key, given)| (key, values(given))).collect()))
    }

    /// A filter with one key and one value.
    pub(crate) fn one(key: &str, value: &str) -> Self {
        Self([(key.to_owned(), vec![value.to_owned()])].into())
    }

    /// Removes a key, and returns its values.
    pub(crate) fn take(&mut self, key: &str) -> Vec<String> {
        self.0.remove(key).unwrap_or_default()
    }

    /// Whether `wanted` contains `value` or is empty.
    pub(crate) fn admits(wanted: &[String], value: &str) -> bool {
        wanted.is_empty() || wanted.iter().any(|wanted| wanted == value)
    }

    /// Checks that all keys are in `known`.
    ///
    /// # Errors
    /// When a key is unknown.
    pub(crate) fn allow(&self, known: &[&str]) -> Result<(), Error> {
        let other = self.0.keys().find(|key| !known.contains(&key.as_str()));
        other.map_or(Ok(()), |key| {
            Err(Error::invalid(format!("invalid filter '{key}': use {}", known.join(", "))))
        })
    }

    /// Whether an object passes the filters. All label values must match; for other keys, one value is enough.
    pub(crate) fn all(&self, matches: &dyn Fn(&str, &str) -> bool) -> bool {
        self.0.iter().all(|(key, values)| match key.starts_with("label") {
            true => values.iter().all(|value| matches(key, value)),
            false => values.is_empty() || values.iter().any(|value| matches(key, value)),
        })
    }

    /// Whether `labels` have `KEY` or `KEY=VALUE`.
    pub(crate) fn has_label(labels: &BTreeMap<String, String>, wanted: &str) -> bool {
        match wanted.split_once('=') {
            Some((key, value)) => labels.get(key).is_some_and(|own| own == value),
            None => labels.contains_key(wanted),
        }
    }

    /// The JSON that the native API expects.
    pub(crate) fn to_text(&self) -> String {
        let values = |values: &Vec<String>| Value::from(values.clone());
        let fields = self.0.iter().map(|(key, given)| (key.clone(), values(given)));
        Value::Object(fields.collect()).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_of_filters_are_read() {
        let read = |text: &str| {
            let query = Query::parse(Some(&format!("filters={}", crate::encoding::encode(text))));
            Filters::of(&query).map(|filters| filters.to_text()).map_err(|error| error.message)
        };
        let expected = Ok(r#"{"label":["a=b"]}"#.to_owned());
        assert_eq!(read(r#"{"label":{"a=b":true,"c":false}}"#), expected);
        assert_eq!(read(r#"{"label":["a=b"]}"#), expected);
        assert_eq!(read(r#"{"label":"a=b"}"#), expected);
        assert!(read("name=web").is_err_and(|message| message.contains("invalid filter")));
        let mut filters = Filters::one("scope", "swarm");
        assert!(Filters::admits(&filters.take("scope"), "swarm"));
        assert!(!Filters::admits(&["local".to_owned()], "swarm"));
        assert!(Filters::admits(&filters.take("scope"), "anything"));
    }
}
