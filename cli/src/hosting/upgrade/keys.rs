//! The keys that a node's programs must be signed with. They are a local file, which no request can change.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use swarm_node::setup::directory_lock::UPGRADE_KEYS;
use swarm_signature::PublicKey;
use swarm_signature::program::Version;

use crate::exit::Failure;

/// A warning if a daemon of this version does not check programs.
pub(crate) fn ignored_by(version: &str) -> Option<String> {
    (version.parse::<Version>() < "0.12.0".parse::<Version>()).then(|| {
        format!(
            "a daemon of version {version} ignores the keys, and accepts any program from a manager"
        )
    })
}

/// The keys of a data directory. Without keys, any program is accepted.
///
/// # Errors
/// When the file exists and cannot be read.
pub(crate) fn load(data_dir: &Path) -> Result<Vec<PublicKey>, Failure> {
    let path = data_dir.join(UPGRADE_KEYS);
    let shown = path.display();
    let keys = match swarm_file::read(&path) {
        Ok(text) => serde_json::from_slice(&text).ok(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Some(Vec::new()),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
        Err(error) => return Err(Failure::failed(format!("cannot read {shown}: {error}"))),
    };
    keys.ok_or_else(|| {
        Failure::failed(format!(
            "{shown} is damaged: remove it, and repeat `swarm trust add --upgrades`"
        ))
    })
}

/// Stores the keys. The caller has the lock of upgrades.
///
/// # Errors
/// When the disk fails.
pub(crate) fn save(data_dir: &Path, mut keys: Vec<PublicKey>) -> Result<(), Failure> {
    let path = data_dir.join(UPGRADE_KEYS);
    keys.sort();
    keys.dedup();
    let saved = match keys.is_empty() {
        true => swarm_file::remove(&path),
        false => swarm_file::write(&path, serde_json::json!(keys).to_string().as_bytes()),
    };
    saved.map_err(|error| Failure::failed(format!("cannot write {}: {error}", path.display())))
}

/// The replacement of a key, which that key has signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rotation {
    pub(super) old: PublicKey,
    pub(super) new: PublicKey,
}

impl Rotation {
    /// Replaces the old key, if the node still has it.
    pub(super) fn apply(&self, data_dir: &Path) -> Result<(), Failure> {
        let mut keys = load(data_dir)?;
        let Some(key) = keys.iter_mut().find(|it| **it == self.old) else { return Ok(()) };
        key.clone_from(&self.new);
        save(data_dir, keys)
    }
}
