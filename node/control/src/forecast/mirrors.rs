//! The moves of mirrored volumes off a drained node, with nodes that take each of their steps at once.

use std::collections::BTreeSet;

use swarm_model::command::Op;
use swarm_model::id::{IdSource, NodeId, ObjectId};
use swarm_model::mirror::record::{Change, Proposal, Standing};
use swarm_model::mirror::{MirrorEdit, MirrorStep};
use swarm_model::transfer::{Transfer, TransferEdit, TransferReport, TransferStep};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

/// The next command for the volumes whose primary is or was on one of `nodes`.
pub(super) fn next(
    view: &View,
    nodes: &BTreeSet<NodeId>,
    now: Timestamp,
    ids: &mut dyn IdSource,
) -> Option<Op> {
    nodes.iter().find_map(|node| {
        let moves = view.transfers.values().filter(|it| it.from == Some(*node) && it.is_move());
        let mut moves = moves.filter(|it| it.parts.iter().all(|part| part.is_mirrored));
        let mut own = view.mirrors.keys().filter(|it| view.primary_of(**it) == Some(*node));
        let decide = |id: &ObjectId| crate::mirrors::next(view, *id, ObjectId::draw(ids), now);
        moves.find_map(|it| step(view, it)).or_else(|| own.find_map(decide))
    })
}

fn step(view: &View, transfer: &Transfer) -> Option<Op> {
    let (node, report) = match &transfer.step {
        TransferStep::Filling => {
            let mut volumes = transfer.parts.iter().map(|it| it.volume);
            let lacks = |id: &_| !view.copy_set(*id).is_some_and(|it| it.is_current(transfer.to));
            if let Some(volume) = volumes.find(lacks) {
                return catch_up(view, volume, transfer.to);
            }
            (transfer.to, TransferReport::Filled)
        }
        TransferStep::Stopping if transfer.is_quiet(view) => {
            (transfer.to, TransferReport::Complete)
        }
        TransferStep::Switched { pending } => (*pending.first()?, TransferReport::Renamed),
        TransferStep::Stopping | TransferStep::Failed(_) => return None,
    };
    Some(Op::Transfer(Box::new(TransferEdit::Report(transfer.id, node, report))))
}

fn catch_up(view: &View, volume: ObjectId, node: NodeId) -> Option<Op> {
    let set = view.copy_set(volume)?;
    let copy = set.holders.get(&node)?.copy;
    let is_behind = set.standing(node) == Some(Standing::Behind);
    let change = if is_behind { Change::Enlist(copy) } else { Change::Admit(copy) };
    let step = MirrorStep::Change(set.id, Proposal { epoch: set.record.epoch(), change });
    Some(Op::Mirror(Box::new(MirrorEdit::Step(set.primary(), volume, step))))
}
