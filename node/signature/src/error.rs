//! Why a key or a signature is refused.

/// A refusal, which a retry does not change. Among those of several signatures, the greatest says the most.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Error {
    /// The text is not a usable key.
    #[error("{0}")]
    Key(&'static str),
    /// The signature cannot be read.
    #[error("the signature is malformed: {0}")]
    Malformed(&'static str),
    /// The signature relies on a certificate.
    #[error("the signature is keyless, which is not supported: sign with a key")]
    Keyless,
    /// No trusted key has made the signature.
    #[error("the signature was made by another key, or was altered")]
    Untrusted,
    /// A trusted key has signed a statement of this other type, such as an attestation.
    #[error("the key has signed another type of statement, {0:?}")]
    OtherStatement(String),
    /// A trusted key has signed this other digest.
    #[error("the signature is for another digest, {}", .0.escape_debug())]
    OtherDigest(String),
}
