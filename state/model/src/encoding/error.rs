//! Errors of writing and reading values.

use std::fmt::Display;

use super::Format;

/// Why a value cannot be written, or bytes cannot be read. Retrying does not help.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The value contains something that the format does not know.
    #[error("{name}.{part} is not known to older formats")]
    Newer {
        /// The type.
        name: &'static str,
        /// The field or variant.
        part: &'static str,
        /// The first format that knows the field or variant.
        since: Format,
    },
    /// The bytes have a field or variant that this program does not know: a newer program wrote them.
    #[error("{name} has no \"{part}\" in this version of swarm: upgrade this node")]
    Unknown {
        /// The type.
        name: &'static str,
        /// The field or variant.
        part: String,
    },
    /// The bytes end before the value does, or a length prefix exceeds the remaining input.
    #[error("the data ends in the middle of a value")]
    TooShort,
    /// The bytes do not match the type.
    #[error("{0}")]
    Invalid(String),
}

impl Error {
    /// Unknown names are cut to this many bytes in error messages.
    const NAME_MAX: usize = 64;

    pub(super) fn unknown(name: &'static str, part: &str) -> Self {
        let part = part[..part.floor_char_boundary(Self::NAME_MAX)].to_owned();
        Self::Unknown { name, part }
    }

    pub(super) fn invalid(what: impl Into<String>) -> Self {
        Self::Invalid(what.into())
    }
}

impl serde::ser::Error for Error {
    fn custom<T: Display>(reason: T) -> Self {
        Self::Invalid(reason.to_string())
    }
}

impl serde::de::Error for Error {
    fn custom<T: Display>(reason: T) -> Self {
        Self::Invalid(reason.to_string())
    }
}
