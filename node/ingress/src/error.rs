//! Why a part of a table cannot be used.

/// A fault in a route or a certificate. The rest of the table is served; correct the part and send it again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A value has the wrong form.
    #[error("{what} {value:?} is not valid: {reason}")]
    Invalid {
        /// The kind of value, like "the path".
        what: &'static str,
        /// The value.
        value: String,
        /// What would be valid.
        reason: String,
    },
    /// The source of the route asks for something that the proxy does not do.
    #[error("{0} is not supported")]
    Unsupported(String),
}

impl Error {
    pub(crate) fn invalid(what: &'static str, value: &str, reason: impl ToString) -> Self {
        Self::Invalid { what, value: value.to_owned(), reason: reason.to_string() }
    }
}
