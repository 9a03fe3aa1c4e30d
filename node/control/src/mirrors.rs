//! The leader's decisions about mirrored volumes: which nodes have copies, when they grow, and the move off a
//! drained node. The nodes of the copies decide about failovers.

use std::cmp::Reverse;
use std::time::Duration;

use swarm_data::holders::{is_in_transfer, is_up, namespace, transfers_of};
use swarm_data::mirrors::{allows, unfit};
use swarm_data::{data_set, volume_users};
use swarm_model::command::Op;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::mirror::record::Standing;
use swarm_model::mirror::{Arrangement, CopySet, Mirror, MirrorEdit};
use swarm_model::node::{Availability, Node};
use swarm_model::transfer::{TransferEdit, TransferStep};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::transfers::plan_move;

/// A copy is replaced once its node has been down for this long. A reboot or an update takes less.
pub const GONE_AFTER: Duration = Duration::from_secs(600);
/// The pause after the move off a drained node has failed.
const RETRY: Duration = Duration::from_secs(60);
/// The most copies beyond the wanted ones, while some are replaced.
const EXTRA_MAX: usize = 2;

/// The next command for `volume`. A move gets the id `fresh`.
pub fn next(view: &View, volume: ObjectId, fresh: ObjectId, now: Timestamp) -> Option<Op> {
    let mirror = view.mirrors.get(&volume)?;
    // Without its primary, each other copy may be the best one that is left.
    let set = mirror.set.as_ref().filter(|it| is_up(view, it.primary()))?;
    let copies = Copies { view, volume, mirror, set, now };
    let wish =
        copies.removal().filter(|_| !mirror.has_failed(set.primary())).map(Arrangement::Remove);
    let wish = wish.or_else(|| copies.addition().map(Arrangement::Add)).or_else(|| copies.growth());
    match wish {
        Some(wish) => Some(Op::Mirror(Box::new(MirrorEdit::Arrange(volume, set.version(), wish)))),
        None => copies.departure(fresh),
    }
}

/// Whether [`next`] may have a command for `volume` later, without a change of the state.
pub fn has_deadline(view: &View, volume: ObjectId) -> bool {
    let mut holders = view.copy_set(volume).into_iter().flat_map(|it| it.holders.keys());
    holders.any(|id| view.nodes.get(id).is_some_and(|it| !it.takes_tasks()))
}

struct Copies<'a> {
    view: &'a View,
    volume: ObjectId,
    mirror: &'a Mirror,
    set: &'a CopySet,
    now: Timestamp,
}

impl Copies<'_> {
    fn wanted(&self) -> usize {
        usize::from(self.mirror.spec.copies)
    }

    fn is_fit(&self, node: &Node) -> bool {
        namespace(self.view, self.volume).is_some_and(|it| unfit(self.view, it, node).is_none())
    }

    /// Whether the copy of `id` is current, or is expected to become so.
    fn counts(&self, id: NodeId) -> bool {
        let Some(node) = self.view.nodes.get(&id) else { return false };
        let is_gone = !is_up(self.view, id) && self.now.since(node.status.since) >= GONE_AFTER;
        let has_failed =
            self.set.standing(id) == Some(Standing::Behind) && self.mirror.has_failed(id);
        id == self.set.primary() || !is_gone && !has_failed && self.is_fit(node)
    }

    /// How well `node` could take over: by the users' constraints, and by the copies of their other volumes.
    fn merit(&self, node: &Node) -> (bool, usize) {
        let view = self.view;
        let others =
            data_set::volumes(view, self.volume).into_iter().filter_map(|it| view.copy_set(it));
        let with = others.filter(|it| it.id != self.set.id && it.holders.contains_key(&node.id));
        (volume_users::services(view, self.volume).all(|it| allows(it, node)), with.count())
    }

    /// The secondaries of the data set's first volume. Its other volumes need one of them to fail over with it.
    fn shared_nodes(&self) -> Vec<NodeId> {
        let Self { view, volume, set, .. } = *self;
        let earlier = data_set::volumes(view, volume).into_iter().filter(|it| *it < volume);
        let sets = earlier.filter_map(|id| Some((id, view.copy_set(id)?)));
        let first = sets.filter(|(_, it)| it.primary() == set.primary()).min_by_key(|(id, _)| *id);
        let nodes = first.into_iter().flat_map(|(_, it)| it.secondaries());
        nodes.filter(|it| self.mirror.spec.is_on() && self.counts(*it)).collect()
    }

    fn removal(&self) -> Option<NodeId> {
        let Self { view, set, .. } = self;
        let is_banned = |id: &NodeId| view.nodes.get(id).is_none_or(|it| !self.is_fit(it));
        let is_good = |id: &NodeId| set.is_current(*id) && self.counts(*id);
        let mut shared = self.shared_nodes();
        shared.retain(|it| set.holders.contains_key(it));
        let has_enough = set.holders.keys().filter(|it| is_good(it)).count() >= self.wanted()
            && (shared.is_empty() || shared.iter().any(is_good))
            && !is_in_transfer(view, self.volume);
        let worth = |id: &NodeId| {
            let node = view.nodes.get(id).map(|it| (it.takes_tasks(), self.merit(it)));
            (is_good(id), shared.contains(id), node)
        };
        let surplus = || set.secondaries().min_by_key(worth);
        let has_surplus = has_enough && set.holders.len() > self.wanted();
        set.secondaries().find(is_banned).or_else(|| has_surplus.then(surplus)?)
    }

    fn addition(&self) -> Option<NodeId> {
        let Self { view, set, mirror, .. } = self;
        let is_free = |id: &NodeId| !set.holders.contains_key(id) && !mirror.spare.contains_key(id);
        let moves = transfers_of(view, self.volume).filter(|it| it.is_move());
        let mut targets = moves.filter(|it| it.step == TransferStep::Filling).map(|it| it.to);
        if let Some(target) = targets.find(is_free) {
            return view.nodes.get(&target).filter(|it| self.is_fit(it)).map(|it| it.id);
        }

        let counted = set.holders.keys().filter(|it| self.counts(**it)).count();
        if set.holders.len() >= self.wanted() + EXTRA_MAX {
            return None;
        } else if counted >= self.wanted() {
            let shared = self.shared_nodes();
            let is_apart = !shared.iter().any(|it| set.holders.contains_key(it));
            let is_active = |id: &NodeId| view.nodes.get(id).is_some_and(|it| it.takes_tasks());
            return shared.into_iter().find(|it| is_apart && is_free(it) && is_active(it));
        }
        let load = |id: NodeId| {
            let sets = view.mirrors.values().filter_map(|it| it.set.as_ref());
            sets.filter(|it| it.holders.contains_key(&id)).map(|it| it.record.size()).sum::<u64>()
        };
        let able =
            view.nodes.values().filter(|it| is_free(&it.id) && it.takes_tasks() && self.is_fit(it));
        able.min_by_key(|node| (Reverse(self.merit(node)), load(node.id))).map(|it| it.id)
    }

    /// A copy that is behind makes its room later, so it keeps no other from growing.
    fn growth(&self) -> Option<Arrangement> {
        let Self { set, mirror, .. } = self;
        let size = mirror.spec.size;
        let has_room = |id: &NodeId| {
            set.standing(*id) == Some(Standing::Behind)
                || mirror.reports.get(id).is_some_and(|it| it.reserved >= size)
        };
        let is_due = mirror.spec.is_on() && size.0 > set.record.size();
        (is_due && set.holders.keys().all(has_room)).then_some(Arrangement::Grow(size))
    }

    /// The move of the primary off a drained node. Plain volumes move only by a command, and hold this one.
    fn departure(&self, fresh: ObjectId) -> Option<Op> {
        let Self { view, volume, set, now, .. } = *self;
        let from = view.nodes.get(&set.primary())?;
        let is_recent = transfers_of(view, volume).any(|it| match it.result() {
            None => true,
            Some(result) => result.is_err() && now.since(it.since) < RETRY,
        });
        if from.spec.availability != Availability::Drain || is_recent || !self.mirror.spec.is_on() {
            return None;
        }
        let transfer = plan_move(view, fresh, (volume, None), (from.id, None), now).ok()?;
        let is_mirrored = transfer.parts.iter().all(|it| it.is_mirrored);
        is_mirrored.then(|| Op::Transfer(Box::new(TransferEdit::Begin(transfer))))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_data::sample::{VOLUME, minute, mirror, node, view};
    use swarm_model::mirror::CopyReport;
    use swarm_model::mirror::record::Standing::{Behind, Current};
    use swarm_model::node::Reachability;
    use swarm_model::units::Bytes;

    use super::*;

    /// The wish at `minutes` after the nodes `down` have gone.
    fn wish(mut view: View, down: &[u128], minutes: u64) -> Option<Arrangement> {
        for number in down {
            let mut gone = (*view.nodes[&node(*number)]).clone();
            (gone.status.reachability, gone.status.since) = (Reachability::Down, minute(0));
            view.nodes.insert(gone.id, Arc::new(gone));
        }
        let Op::Mirror(edit) = next(&view, VOLUME, VOLUME, minute(minutes))? else { return None };
        if let MirrorEdit::Arrange(.., wish) = *edit { Some(wish) } else { None }
    }

    fn with(secondaries: &[(u128, Standing)]) -> View {
        let mut view = view(&[(1, 1)]);
        mirror(&mut view, VOLUME, secondaries);
        view
    }

    #[test]
    fn a_copy_is_replaced_once_its_node_is_gone_and_removed_once_its_successor_is_current() {
        assert_eq!(wish(with(&[]), &[], 0), Some(Arrangement::Add(node(2))));
        assert_eq!(wish(with(&[(2, Behind)]), &[2], 9), None);
        assert_eq!(wish(with(&[(2, Behind)]), &[2], 10), Some(Arrangement::Add(node(3))));
        assert_eq!(wish(with(&[(2, Behind), (3, Behind)]), &[2], 11), None);
        let replaced = with(&[(2, Behind), (3, Current)]);
        assert_eq!(wish(replaced.clone(), &[2], 11), Some(Arrangement::Remove(node(2))));
        assert_eq!(wish(replaced, &[1, 2], 11), None);
    }

    #[test]
    fn a_volume_grows_once_each_current_copy_has_room() {
        let (mut view, size) = (with(&[(2, Current)]), Bytes(1 << 30));
        for number in [1, 2] {
            assert_eq!(wish(view.clone(), &[], 0), None);
            let mirror = Arc::make_mut(view.mirrors.get_mut(&VOLUME).unwrap());
            mirror.spec.size = size;
            mirror
                .reports
                .insert(node(number), CopyReport { reserved: size, ..CopyReport::default() });
        }
        assert_eq!(wish(view, &[], 0), Some(Arrangement::Grow(size)));
    }
}
