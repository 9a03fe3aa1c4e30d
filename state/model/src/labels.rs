//! Labels: key-value pairs for people and filters.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::spec_error::SpecError;

/// The longest label key or value, in bytes.
pub const LABEL_MAX: usize = 4096;
/// Maximum number of labels on one object.
pub const LABELS_MAX: usize = 256;
/// Maximum total size of an object's label keys and values, in bytes.
pub const LABELS_BYTES_MAX: usize = 64 * 1024;

/// Size of all keys and values in bytes.
pub(crate) fn weight(texts: &BTreeMap<String, String>) -> usize {
    texts.iter().map(|(key, value)| key.len() + value.len()).sum()
}

/// Checks keys and values of a label map.
///
/// # Errors
/// For too many labels or bytes, an overlong key or value, or a key that is empty or contains white space or `=`.
pub fn validate_labels(field: &str, labels: &BTreeMap<String, String>) -> Result<(), SpecError> {
    if labels.len() > LABELS_MAX {
        let reason = format!("{} labels are more than the {LABELS_MAX} allowed", labels.len());
        return Err(SpecError::new(field, reason));
    }
    let bytes = weight(labels);
    if bytes > LABELS_BYTES_MAX {
        let reason =
            format!("{bytes} bytes of labels are more than the {LABELS_BYTES_MAX} allowed");
        return Err(SpecError::new(field, reason));
    }
    for (key, value) in labels {
        if key.is_empty() || key.chars().any(|c| c.is_whitespace() || c == '=') {
            let reason =
                format!("\"{key}\" is not a valid label key: it is empty, or has spaces or '='");
            return Err(SpecError::new(field, reason));
        }
        if key.len() > LABEL_MAX || value.len() > LABEL_MAX {
            let reason = format!("label keys and values have at most {LABEL_MAX} bytes");
            return Err(SpecError::new(field, reason));
        }
    }
    Ok(())
}

/// Values by key.
pub type Labels = BTreeMap<String, String>;

/// A spec with fields that clients read and write as labels: see [`crate::released_labels`].
pub trait Labelled {
    /// The labels as clients see them.
    fn all_labels(&self) -> Cow<'_, Labels>;

    /// Replaces the labels and the fields that they stand for.
    fn set_labels(&mut self, all: Labels);

    /// Changes the labels as clients see them.
    fn edit_labels<T>(&mut self, edit: impl FnOnce(&mut Labels) -> T) -> T {
        let mut all = self.all_labels().into_owned();
        let result = edit(&mut all);
        self.set_labels(all);
        result
    }
}

/// Whether a label passes a test of a selector: it has one of the `wanted` values, or any value if none is listed.
/// `None` is a missing label, which passes only negated tests.
pub fn passes(
    value: Option<&str>,
    wanted: impl IntoIterator<Item: AsRef<str>>,
    is_negated: bool,
) -> bool {
    let mut wanted = wanted.into_iter().peekable();
    value.is_some_and(|value| wanted.peek().is_none() || wanted.any(|it| it.as_ref() == value))
        != is_negated
}
