//! A record of committed changes that the cluster no longer has.
//!
//! The record is stored in a separate file, so that it survives when the replica is discarded.

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_model::meta::Revision;
use swarm_model::units::Timestamp;

use crate::config::{self, ConfigError};

/// The file that records the loss.
const LOSS_FILE: &str = "lost.json";
/// How long a loss is shown to users.
const SHOWN: Duration = Duration::from_secs(30 * 24 * 3600);

/// Log records that this node's replica had, but that are missing in the cluster's history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Loss {
    /// The first missing record.
    pub from: Revision,
    /// The last missing record.
    pub to: Revision,
    /// When the first and the last command in the missing records were made; `None` if these records contain no
    /// command or could not be read.
    pub made: Option<(Timestamp, Timestamp)>,
    /// When the loss was detected.
    pub found_at: Timestamp,
}

impl Loss {
    /// The message for users; `None` once the loss is older than [`SHOWN`].
    pub(crate) fn shown(&self, now: Timestamp) -> Option<String> {
        (now.since(self.found_at) < SHOWN).then(|| self.reason())
    }

    /// The message for users.
    pub fn reason(&self) -> String {
        let Self { from, to, made, found_at } = self;
        let made =
            made.map_or_else(String::new, |(first, last)| format!(", made {first} to {last},"));
        format!(
            "revisions {from} to {to} of this node{made} are lost: at {found_at}, the majority of the \
             managers had different changes at these revisions. A node probably runs on an old copy of its \
             disk, or on a disk of another cluster"
        )
    }
}

/// The last recorded loss of the node in `dir`, if any. Blocks on the disk.
///
/// # Errors
/// See [`ConfigError`].
pub fn last(dir: &Path) -> Result<Option<Loss>, ConfigError> {
    config::load(&dir.join(LOSS_FILE))
}

/// Records a loss durably. Blocks on the disk.
///
/// # Errors
/// See [`ConfigError`].
pub(crate) fn note(dir: &Path, loss: &Loss) -> Result<(), ConfigError> {
    config::save(&dir.join(LOSS_FILE), loss)
}

#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;

    use super::{Loss, Revision, Timestamp};
    use swarm_runtime::fuzz::{json, json_of};

    /// The loss on the disk.
    pub(crate) const FILE: Target = Target::new("node.loss-file", json::<Loss>, || {
        let at = Timestamp::from_millis(1_769_860_800_123);
        let loss = |made| Loss { from: Revision(41), to: Revision(60), made, found_at: at };
        vec![json_of(&loss(Some((at, at)))), json_of(&loss(None))]
    });
}
