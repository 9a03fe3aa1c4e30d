//! Secrets: bytes that are readable only by the tasks that use them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::config::Data;
use crate::kind::Named;
use crate::labels::Labelled as _;
use crate::labels::validate_labels;
use crate::name::Name;
use crate::namespace::Namespace;
use crate::owner::Owner;
use crate::spec_error::SpecError;

/// Maximum size of a secret in bytes.
pub const SECRET_BYTES_MAX: usize = 500 * 1024;
/// The limit for a secret that is made from a resource. Members before version 0.10.0 refuse such a secret if it
/// is over [`SECRET_BYTES_MAX`], so it must not be proposed while the cluster has one.
const OWNED_BYTES_MAX: usize = 1 << 20;
/// Maximum number of bytes that sealing (encryption) adds to a secret.
const SEALED_MORE: usize = 1024;

/// As [`SecretSpec::registry`] in a tenant: the content has logins for any number of registries.
pub const ANY_REGISTRY: &str = "*";

/// The spec of a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
#[serde(remote = "Self")]
pub struct SecretSpec {
    /// Unique among secrets.
    pub name: Name,
    /// Labels, for information and for filtering.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The bytes; stored in encrypted form, and never shown.
    #[serde(default, skip_serializing_if = "Data::is_empty")]
    pub data: Data,
    /// The namespace. It cannot change.
    #[serde(default, skip_serializing_if = "Namespace::is_default")]
    pub namespace: Namespace,
    /// Who manages it.
    #[serde(skip)]
    pub owner: Owner,
    /// The registry for which the content is the login.
    #[serde(skip)]
    pub registry: Option<String>,
}

impl SecretSpec {
    /// A secret in `default`, with labels as clients write them.
    pub fn new(name: Name, labels: BTreeMap<String, String>, data: Data) -> Self {
        let mut spec = Self {
            name,
            labels: BTreeMap::new(),
            data,
            namespace: Namespace::default(),
            owner: Owner::default(),
            registry: None,
        };
        spec.set_labels(labels);
        spec
    }

    fn bytes_max(&self) -> usize {
        if self.owner.resource.is_some() { OWNED_BYTES_MAX } else { SECRET_BYTES_MAX }
    }

    /// Checks the content before it is sealed.
    ///
    /// # Errors
    /// When the content is too long.
    pub fn validate_content(&self) -> Result<(), SpecError> {
        let (length, most) = (self.data.as_slice().len(), self.bytes_max());
        if length > most {
            let reason = format!("{length} bytes are more than the {most} a secret may have");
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
        if self.data.as_slice().len() > self.bytes_max() + SEALED_MORE {
            return self.validate_content();
        }
        validate_labels("Labels", &self.all_labels())
    }
}
