//! Errors in what the caller gives. What goes wrong at a CA is a [`Problem`](crate::Problem) in the record.

/// Nothing has changed, and a retry with the same input fails again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A text is not a host.
    #[error(
        "{0:?} is not a host: write an address, or an ASCII name like example.org or *.example.org"
    )]
    Host(String),
    /// A certificate or its key cannot be used.
    #[error("the certificate cannot be used: {0}")]
    Certificate(String),
    /// A setting is invalid.
    #[error("{setting} is invalid: {reason}")]
    Setting {
        /// Which one.
        setting: &'static str,
        /// What is expected.
        reason: String,
    },
}

impl Error {
    pub(crate) fn certificate(reason: impl ToString) -> Self {
        Self::Certificate(reason.to_string())
    }

    pub(crate) fn setting(setting: &'static str, reason: impl ToString) -> Self {
        Self::Setting { setting, reason: reason.to_string() }
    }
}
