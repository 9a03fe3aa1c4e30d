//! The settings of a service for the loss of a node. The module `anchor` has the rule that reads them.

use serde::{Deserialize, Serialize};

/// What a service declares about the loss of a node. A change of these settings replaces no task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct FailoverSpec {
    /// Whether each slot is a member with a name of its own, like a pod of a StatefulSet. A slot then never has
    /// two running tasks. Updates and scale-downs begin at the last slot.
    pub identity: bool,
    /// How long a task waits for its silent node before it is replaced. When unset, a job waits 5 minutes, and
    /// other tasks do not wait.
    pub after_ms: Option<u64>,
    /// The targets of the bind mounts whose source is relative in the service's file. `None` if the service does
    /// not come from such a file, or comes from a release that did not record this.
    pub folders: Option<Vec<String>>,
}

impl FailoverSpec {
    /// Whether nothing is declared.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
