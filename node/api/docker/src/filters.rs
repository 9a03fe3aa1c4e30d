//! The `filters` parameter of requests that list objects. The native API evaluates most filters, and this crate
//! applies the rest.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use swarm_model::units::Timestamp;

use super::error::Error;
use super::query::Query;

/// The values of each key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Filters(BTreeMap<String, Vec<String>>);

/// The values of one key. Clients write them as a list, as a single string, or as an object like `{"value":
/// true}`.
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

    /// Adds a value to a key.
    pub(crate) fn add(&mut self, key: &str, value: &str) {
        self.0.entry(key.to_owned()).or_default().push(value.to_owned());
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

    /// Checks that all values of `key` are in `known`. Returns whether the key has a value.
    ///
    /// # Errors
    /// When a value is unknown.
    pub(crate) fn only(&self, key: &str, known: &[&str]) -> Result<bool, Error> {
        let values = self.0.get(key).map_or(&[][..], Vec::as_slice);
        match values.iter().find(|value| !known.contains(&value.as_str())) {
            None => Ok(!values.is_empty()),
            Some(value) => {
                let known = known.join(", ");
                Err(Error::invalid(format!("invalid filter '{key}={value}': use {known}")))
            }
        }
    }

    /// Removes the key `until`, and returns its value as a time. The value is a duration before `now`, Unix
    /// seconds, a date, or RFC 3339.
    ///
    /// # Errors
    /// When the value is invalid, or there are several.
    pub(crate) fn take_until(&mut self, now: Timestamp) -> Result<Option<Timestamp>, Error> {
        let values = self.take("until");
        let [text] = values.as_slice() else {
            let several = Error::invalid("more than one until filter specified");
            return if values.is_empty() { Ok(None) } else { Err(several) };
        };
        let seconds =
            text.split('.').next().filter(|_| text.ends_with(|it: char| it.is_ascii_digit()));
        let unix = seconds.and_then(|it| it.parse::<u64>().ok()).map(|it| it.saturating_mul(1000));
        let ago = || {
            let span =
                u64::try_from(swarm_manifest::duration::parse(text).ok()?.as_millis()).ok()?;
            Some(now.as_millis().saturating_sub(span))
        };
        let written = || {
            let mut forms = ["", "Z", ":00Z", "T00:00:00Z"].iter();
            forms.find_map(|end| Timestamp::parse_rfc3339(&format!("{text}{end}")).ok())
        };
        let time = unix.or_else(ago).map(Timestamp::from_millis).or_else(written);
        let invalid = || format!("invalid filter 'until={text}': write it like 24h or 2026-01-31");
        time.map(Some).ok_or_else(|| Error::invalid(invalid()))
    }

    /// Whether `labels` match all values of the filter `label`, and no value of the filter `label!`.
    pub(crate) fn admits_labels(&self, labels: &BTreeMap<String, String>) -> bool {
        let values = |key: &str| self.0.get(key).into_iter().flatten();
        values("label").all(|it| Self::has_label(labels, it))
            && !values("label!").any(|it| Self::has_label(labels, it))
    }

    /// Whether `name` contains `pattern`. `^` and `$` anchor the pattern.
    pub(crate) fn has_name(name: &str, pattern: &str) -> bool {
        format!("^{name}$").contains(pattern)
    }

    /// Whether an object passes the filters. The callback `matches` tests the object against one key and one
    /// value. For `label` and `label!`, all values must match; for other keys, one value is enough.
    pub(crate) fn all(&self, matches: &dyn Fn(&str, &str) -> bool) -> bool {
        self.0.iter().all(|(key, values)| match key.starts_with("label") {
            true => values.iter().all(|value| matches(key, value)),
            false => values.is_empty() || values.iter().any(|value| matches(key, value)),
        })
    }

    /// Whether `labels` contain the label `wanted`, which is written as `KEY` or `KEY=VALUE`.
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
    fn until_takes_durations_seconds_and_dates() {
        let now = Timestamp::from_millis(200_000_000);
        let read = |text| Filters::one("until", text).take_until(now).ok().flatten();
        for (text, millis) in [
            ("1.5h", 194_600_000),
            ("7.25", 7000),
            ("1970-01-02", 86_400_000),
            ("1970-01-01T00:01", 60_000),
            ("1970-01-01T01:00:02+01:00", 2000),
        ] {
            assert_eq!(read(text), Some(Timestamp::from_millis(millis)), "{text}");
        }
        assert!(Filters::one("until", "soon").take_until(now).is_err());
    }

    #[test]
    fn all_forms_of_filters_are_read() {
        let read = |text: &str| {
            let query =
                Query::parse(Some(&format!("filters={}", swarm_model::percent::encode(text))));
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
