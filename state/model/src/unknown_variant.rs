//! The error for a text that cannot be parsed as a value of an enum.

/// Why a text is not a value of an enum.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("\"{given}\" is not one of: {allowed}")]
pub struct UnknownVariant {
    /// The text that was given.
    pub given: String,
    /// The valid values.
    pub allowed: &'static str,
}
