//! Validation errors of specs.

use serde::{Deserialize, Serialize};

/// Why a spec is invalid. Nothing was changed; correct the field and try again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{field}: {reason}")]
pub struct SpecError {
    /// The field's name in the API.
    pub field: String,
    /// The problem, and what would be valid.
    pub reason: String,
}

impl SpecError {
    /// An error of one field.
    pub fn new(field: &str, reason: impl Into<String>) -> Self {
        Self { field: field.to_owned(), reason: reason.into() }
    }
}

/// Checks the length of a text.
///
/// # Errors
/// When the text is longer than `most` bytes.
pub(crate) fn at_most(field: &str, text: &str, most: usize) -> Result<(), SpecError> {
    if text.len() > most {
        let reason = format!("{} bytes are more than the {most} allowed", text.len());
        return Err(SpecError::new(field, reason));
    }
    Ok(())
}
