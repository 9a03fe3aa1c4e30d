//! Which backups of a volume's former nodes the present holder may remove.

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::view::View;

use crate::copies::Copies;
use crate::holders::{holds, is_entrusted, namespace, slots};
use crate::point::RestorePoint;
use crate::retention::{Dated, kept};
use crate::tags;

/// Whether `heir`, and no other node, has the data of a backup with the slots `saved`.
fn has_all(view: &View, id: ObjectId, heir: NodeId, saved: &[u32]) -> bool {
    let holders = || view.volume_data.get(&id).into_iter().flat_map(|it| it.nodes.keys().copied());
    let is_own = |slot: &u32| holders().filter(|it| slots(view, id, *it).contains(slot)).eq([heir]);
    if saved.is_empty() { holders().eq([heir]) } else { saved.iter().all(is_own) }
}

/// The nodes that have made backups of the volume, and whose data `heir` has now.
pub fn nodes(view: &View, id: ObjectId, heir: NodeId) -> Vec<NodeId> {
    let may_inherit = namespace(view, id).is_some() && is_entrusted(view, id, heir);
    let is_former = |node: &NodeId| {
        let last = Copies::of(view, id, *node).ancestors.into_iter().max_by_key(|it| it.position);
        let saved = last.map(|it| it.slots).unwrap_or_default();
        may_inherit && !holds(view, id, *node) && has_all(view, id, heir, &saved)
    };
    let writers = view.backups.get(&id).into_iter().flat_map(|it| it.reports.keys().copied());
    writers.filter(is_former).collect()
}

/// The indexes of the backups `old` that expire, if they form one series with the backups `own`.
pub fn expired(
    view: &View,
    id: ObjectId,
    (heir, own): (NodeId, &[RestorePoint]),
    (former, old): (NodeId, &[RestorePoint]),
    now: Dated,
) -> Vec<usize> {
    let has_run = Copies::of(view, id, heir).ancestors.iter().any(|it| !it.is_restored);
    let Some(plan) = view.backups.get(&id).filter(|_| has_run) else { return Vec::new() };
    let mut latest = Copies::default();
    for ancestor in Copies::all(view, id).into_iter().flat_map(|(_, it)| it.ancestors) {
        latest.descend(ancestor);
    }

    // A backup after the last accepted report may have diverged.
    let (epoch, good_at) = (tags::epoch(view), plan.reports.get(&former).and_then(|it| it.good_at));
    let may_go = |point: &RestorePoint| {
        let (copy, mut ancestors) = (point.origin().to_string(), latest.ancestors.iter());
        point.epoch == epoch
            && Some(point.time) <= good_at
            && has_all(view, id, heir, &point.slots)
            && !ancestors.any(|it| it.copy == copy || Some(it.position) == point.position)
    };
    let open = Vec::from_iter((0..old.len()).filter(|it| may_go(&old[*it])));
    let saved = || open.iter().flat_map(|it| &old[*it].slots);
    let later = own.iter().filter(|it| saved().all(|slot| it.slots.contains(slot)));

    // The running times of two nodes cannot be compared.
    let dates = open.iter().map(|it| Dated { time: old[*it].time, run_ms: None });
    let stays = kept(plan.policy.keep, &Vec::from_iter(dates.chain(later.map(Dated::of))), now);
    open.iter().zip(stays).filter_map(|(index, stays)| (!stays).then_some(*index)).collect()
}
