//! What a node may write into the record of copies.

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::record::{self, RecordChange, RecordEdit};
use swarm_model::view::View;

use crate::copies::{Ancestor, Copies, Position, SNAPSHOTS_MAX, is_snapshot_name, key};
use crate::holders::{is_entrusted, namespace, slots};
use crate::lease::wanted_fence;

/// The most edits in one command.
pub const EDITS_MAX: usize = 64;
/// The most bytes in the record of a node without data, and in that of a node with many slots.
const RECORD_MAX: usize = 5 << 10;
const HOLDER_RECORD_MAX: usize = 64 << 10;

/// Whether `node` may record `ancestor`. It steers later restores, so the node must have been given these slots,
/// and the position must not outrank those of later holders.
pub fn may_descend(view: &View, volume: ObjectId, node: NodeId, ancestor: &Ancestor) -> bool {
    let own = slots(view, volume, node);
    is_entrusted(view, volume, node)
        && ancestor.slots.iter().all(|it| own.contains(it))
        && ancestor.position <= Position::at(view, u64::MAX)
}

/// Whether the worker `node` may make `edits`.
pub fn are_own(view: &View, node: NodeId, edits: &[RecordEdit]) -> bool {
    (1..=EDITS_MAX).contains(&edits.len()) && edits.iter().all(|it| is_own_report(view, node, it))
}

fn is_own_report(view: &View, node: NodeId, edit: &RecordEdit) -> bool {
    let Some((volume, _)) = record::holder(&edit.key) else { return false };
    let (old, has_data) = (Copies::of(view, volume, node), is_entrusted(view, volume, node));
    let most = if has_data || !old.ancestors.is_empty() { HOLDER_RECORD_MAX } else { RECORD_MAX };
    let new = match &edit.change {
        RecordChange::Remove => Some(Copies::default()),
        RecordChange::Put { value, sealed: None } if value.as_slice().len() <= most => {
            serde_json::from_slice(value.as_slice()).ok()
        }
        RecordChange::Put { .. } | RecordChange::Keep => None,
    };
    let Some(new) = new else { return false };
    let fence = new.fence_ms.map(std::time::Duration::from_millis);
    edit.key == key(volume, node)
        && namespace(view, volume).is_some()
        && new.snapshots.len() <= SNAPSHOTS_MAX
        && new.snapshots.iter().all(|(name, _)| is_snapshot_name(name))
        && (new.fence_ms == old.fence_ms || fence <= wanted_fence(view, volume, node))
        && (has_data || new.ancestors == old.ancestors && new.bypassed == old.bypassed)
        && new
            .ancestors
            .iter()
            .all(|it| old.ancestors.contains(it) || may_descend(view, volume, node, it))
}
