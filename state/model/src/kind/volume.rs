//! Volumes: directories that outlive the tasks that use them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::kind::Named;
use crate::labels::validate_labels;
use crate::name::Name;
use crate::spec_error::SpecError;

/// The only driver: a directory on each node that uses the volume.
pub const LOCAL: &str = "local";

/// The spec of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct VolumeSpec {
    /// Unique among volumes.
    pub name: Name,
    /// Labels, for information and for filtering.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The driver that stores the data; empty means `local`.
    #[serde(default)]
    pub driver: String,
    /// Options of the driver.
    #[serde(default)]
    pub options: BTreeMap<String, String>,
}

impl Named for VolumeSpec {
    const ABOUT: &'static str = "directories that outlive tasks";

    fn name(&self) -> &Name {
        &self.name
    }

    fn labels(&self) -> &BTreeMap<String, String> {
        &self.labels
    }

    fn validate(&self) -> Result<(), SpecError> {
        if !matches!(&*self.driver, "" | LOCAL) {
            let reason = format!("\"{}\" is not a driver: the only one is {LOCAL}", self.driver);
            return Err(SpecError::new("Driver", reason));
        }
        if let Some(option) = self.options.keys().next() {
            let reason = format!("the driver {LOCAL} has no option \"{option}\"");
            return Err(SpecError::new("Options", reason));
        }
        validate_labels("Labels", &self.labels)
    }
}
