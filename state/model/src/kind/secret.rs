//! Secrets: bytes that are readable only by the tasks that use them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::config::Data;
use crate::kind::Named;
use crate::labels::validate_labels;
use crate::name::Name;
use crate::spec_error::SpecError;

/// Maximum size of a secret in bytes.
pub const SECRET_BYTES_MAX: usize = 500 * 1024;
/// The label for registry settings. A secret with this label is the login for a registry. A config with this label
/// lists the registry's mirrors. The label's value is the registry's host, including the port if there is one.
pub const REGISTRY_LABEL: &str = "swarm.registry";
/// Maximum number of bytes that sealing (encryption) adds to a secret.
const SEALED_MORE: usize = 1024;

/// The spec of a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct SecretSpec {
    /// Unique among secrets.
    pub name: Name,
    /// Labels, for information and for filtering.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The bytes; stored in encrypted form, and never shown.
    #[serde(default, skip_serializing_if = "Data::is_empty")]
    pub data: Data,
}

impl SecretSpec {
    /// Checks the content before it is sealed.
    ///
    /// # Errors
    /// When the content is too long.
    pub fn validate_content(&self) -> Result<(), SpecError> {
        let length = self.data.as_slice().len();
        if length > SECRET_BYTES_MAX {
            let reason =
                format!("{length} bytes are more than the {SECRET_BYTES_MAX} a secret may have");
            return Err(SpecError::new("Data", reason));
        }
        Ok(())
    }
}

impl Named for SecretSpec {
    const ABOUT: &'static str = "passwords and keys for services\n\n\
        The cluster stores secrets encrypted. No command shows their content. \
        `swarm service create --secret NAME` gives them to tasks.";
    const CONTENT_BYTES: RangeInclusive<usize> = 1..=SECRET_BYTES_MAX;

    fn name(&self) -> &Name {
        &self.name
    }

    fn labels(&self) -> &BTreeMap<String, String> {
        &self.labels
    }

    fn validate(&self) -> Result<(), SpecError> {
        if self.data.as_slice().len() > SECRET_BYTES_MAX + SEALED_MORE {
            return self.validate_content();
        }
        validate_labels("Labels", &self.labels)
    }
}
