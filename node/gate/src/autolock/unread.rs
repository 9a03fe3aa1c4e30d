//! The record of an unlock key that no user has read yet.

use swarm_model::id::SealingKeyId;
use swarm_model::record::UNREAD_KEYS;
use swarm_model::view::View;

/// Why a node is pending.
pub(super) const REASON: &str = "nobody has read the new unlock key: run `swarm unlock-key`";

/// The key of the record that exists while the unlock key `id` is unread.
pub fn record_key(id: SealingKeyId) -> String {
    format!("{UNREAD_KEYS}{id}")
}

/// Whether the current unlock key waits for its first reader.
pub fn is_held(view: &View) -> bool {
    let current = view.autolock.as_ref().and_then(|it| it.key());
    current.is_some_and(|id| view.records.contains_key(record_key(id).as_str()))
}
