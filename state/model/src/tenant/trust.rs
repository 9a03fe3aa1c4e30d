//! The keys that must have signed the images of a namespace. `node/images` reads and applies them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// Maximum number of rules of a namespace. Each assignment has a copy.
pub const TRUST_RULES_MAX: usize = 64;

/// The rules of a namespace. With one rule, all its images need a signature.
pub type TrustRules = BTreeSet<TrustRule>;

/// A key, and the images that it may sign.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct TrustRule {
    /// A registry and a repository. A final `*` stands for any rest.
    pub images: String,
    /// An ECDSA P-256 public key as PEM.
    pub key: String,
    /// A repository that has the key's signatures, like cosign's `COSIGN_REPOSITORY`. The repository of the image
    /// is searched too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signatures: Option<String>,
}
