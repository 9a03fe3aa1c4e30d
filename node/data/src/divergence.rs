//! Finds the snapshots with writes that the live data may lack.

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::transfer::TransferPart;
use swarm_model::view::View;

use crate::copies::{Copies, SnapshotKind};
use crate::holders::transfers_of;
use crate::origin::Origin;

/// So many names fit into a node's part of the record, however long they are.
const BYPASSED_MAX: usize = 256;

/// The snapshots of moves that may be newer than the copy which `part` restores on another node. If the old node
/// never returns, they have the last copy of some writes.
pub fn bypassed_by(view: &View, part: &TransferPart) -> Vec<String> {
    let listed = Copies::all(view, part.volume).into_iter().flat_map(|(_, it)| it.snapshots);
    let listed = listed.filter(|(_, kind)| *kind == SnapshotKind::Moved).map(|(name, _)| name);
    // The source of a move may not have reported its snapshot yet.
    let moves = transfers_of(view, part.volume).filter(|it| it.is_move());
    let restored = Origin::parse(&part.origin).map(|it| it.name);
    let all = moves.map(|it| SnapshotKind::Moved.name(it.id)).chain(listed);
    all.filter(|it| Some(it.as_str()) != restored).take(BYPASSED_MAX).collect()
}

/// Whether a snapshot may have writes that exist nowhere else. Only a user removes it then.
pub fn is_diverged(view: &View, volume: ObjectId, name: &str, kind: SnapshotKind) -> bool {
    let names_it = |(_, copies): &(NodeId, Copies)| copies.bypassed.iter().any(|it| it == name);
    kind == SnapshotKind::Diverged
        || kind == SnapshotKind::Moved && Copies::all(view, volume).iter().any(names_it)
}
