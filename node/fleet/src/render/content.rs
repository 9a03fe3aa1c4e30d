//! The content of a release as it is stored and sent. It is JSON, so that an older site can name the field that it
//! does not know. A new field must be left out while it has its default.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::inputs::Inputs;

/// The most bytes of an encoded [`Content`].
pub const CONTENT_BYTES_MAX: usize = 1 << 20;

/// The language of a release.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schema(as = ReleaseFormat))]
pub enum Format {
    /// Compose files, which become a stack.
    Compose,
    /// Kubernetes manifests, which become a set.
    Kubernetes,
    /// Files for `swarm apply`, which become a set.
    #[default]
    Native,
    /// A version of `swarm` itself.
    Programs,
    /// Only a signature, which permits the removal of the releases up to its number.
    Removal,
}

/// What a release deploys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Content {
    /// The language of all entries and overrides.
    pub format: Format,
    /// The paths of the files that all sites merge, in order.
    pub entries: Vec<String>,
    /// The files that some sites merge afterwards, by position.
    pub overrides: BTreeMap<usize, Override>,
    /// The active profiles of Compose files.
    pub profiles: BTreeSet<String>,
    /// The Compose keys that were unknown at the deploy. A site refuses any other key that it does not know.
    pub ignored: BTreeSet<String>,
    /// Entries, overrides, and all that they read.
    pub inputs: Inputs,
    /// For each image name in the files, that name with its digest. Empty until the hub has resolved the name.
    pub images: BTreeMap<String, String>,
    /// The programs of an upgrade.
    pub programs: Vec<Program>,
    /// The services that other sites may call.
    pub exports: Vec<String>,
    /// The site for which a removal is meant, unless it is for all.
    pub only_site: Option<String>,
    /// The Kubernetes kinds that the author may not create. The hub sets them.
    pub denied: BTreeSet<String>,
    /// Covers all other fields except `denied`, which can only cause a refusal.
    pub signature: Option<Signature>,
}

/// A file for some sites.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct Override {
    /// The selector.
    pub sites: String,
    /// The path.
    pub file: String,
}

/// A `swarm` program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
#[cfg_attr(feature = "schema", schema(as = ReleaseProgram))]
pub struct Program {
    /// Its architecture, or empty for any.
    pub arch: String,
    /// Its bytes.
    pub size: u64,
    /// Its digest in hexadecimal.
    pub sha256: String,
}

/// A signature that stays valid when the parts for other sites are left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct Signature {
    /// The number of the release that was signed.
    pub number: u64,
    /// ECDSA P-256 with SHA-256, as DER in base64.
    pub value: String,
    /// The salt of each part, by the digest of its name. A site therefore cannot guess the secrets of others.
    pub salts: BTreeMap<String, String>,
    /// The salted digest of each part that is left out, by the digest of its name.
    pub withheld: BTreeMap<String, String>,
}

impl Content {
    /// The bytes that are stored and sent.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are texts or numbers")
    }

    /// Reads the result of [`Self::encode`].
    ///
    /// # Errors
    /// When the bytes are too many or damaged, or have a field of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        if bytes.len() > CONTENT_BYTES_MAX {
            return Err(format!(
                "the release has {} bytes, over the limit of {CONTENT_BYTES_MAX}: move large files into an image",
                bytes.len()
            ));
        }
        serde_json::from_slice(bytes).map_err(|error| {
            let text = error.to_string();
            match text.split('`').nth(1).filter(|_| text.starts_with("unknown ")) {
                Some(field) => too_old(field),
                None => format!("the release is damaged at byte {}", error.column()),
            }
        })
    }
}

pub(super) fn too_old(field: &str) -> String {
    format!("swarm {} is too old for {field}: upgrade it", env!("CARGO_PKG_VERSION"))
}
