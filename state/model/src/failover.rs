//! The settings of a service for the loss of a node. The module `anchor` has the rule that reads them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::backup::BackupRuleSpec;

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
    /// The targets of the bind mounts that hold their slots. A client names those whose source is relative in the
    /// service's file, and the node adds the others. `None` if a release has stored it that did not record this.
    pub folders: Option<Vec<String>>,
    /// The targets of the writable bind mounts whose files are no data: they hold no slot, and get no backups.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scratch: Vec<String>,
    /// Changes of the default policy for backups, by the name of a volume. `*` stands for all other data.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub backups: BTreeMap<String, BackupRuleSpec>,
}

/// The key in [`FailoverSpec::backups`] for all data of the service.
pub const ALL_DATA: &str = "*";

impl FailoverSpec {
    /// Total size of the strings, in bytes.
    pub(crate) fn weight(&self) -> usize {
        let texts =
            self.backups.values().flat_map(|it| [&it.schedule, &it.keep, &it.pre]).flatten();
        let names = self.folders.iter().flatten().chain(&self.scratch).chain(self.backups.keys());
        names.chain(texts).map(|it| it.len() + 1).sum()
    }

    /// Drops what a translation has derived. What only a user can have asked for stays.
    pub fn drop_derived(&mut self, is_delay_asked: bool) {
        (self.identity, self.folders) = (false, None);
        self.after_ms.take_if(|_| !is_delay_asked);
    }

    /// Whether nothing is declared.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
