//! Chooses the slots that a scale-down frees.
//!
//! The choice is the reverse of placement, so that the remaining tasks follow the service's preferences without
//! moves.

use std::collections::BTreeSet;

use swarm_model::id::NodeId;
use swarm_model::service::Service;
use swarm_model::slot::Slot;

use crate::round_context::RoundContext;
use crate::scheduler::by_preference;

/// Chooses `count` slots to free. `slots` must be in ascending order, and pairs each slot with the node of its
/// running task. Slots without a running task are chosen first, and then those that would be placed last. For
/// example, if tasks are spread over zones, the choice goes to the fullest zone, and then to its fullest node. In
/// a tie, the slot with the highest number is chosen. Slots with an identity are freed from the highest down.
pub(super) fn surplus(
    facts: RoundContext<'_>,
    service: &Service,
    slots: impl Iterator<Item = (Slot, Option<NodeId>)>,
    count: usize,
) -> BTreeSet<Slot> {
    if service.spec.has_identity() {
        let all: Vec<Slot> = slots.map(|(slot, _)| slot).collect();
        return all.into_iter().rev().take(count).collect();
    }
    let (mut idle, mut served) = (Vec::new(), Vec::new());
    for (slot, node) in slots {
        match node {
            Some(node) => served.push((slot, node)),
            None => idle.push(slot),
        }
    }
    let mut chosen: BTreeSet<Slot> = idle.into_iter().rev().take(count).collect();
    if chosen.len() < count {
        let left = count - chosen.len();
        chosen.extend(by_preference(facts, service, &served).into_iter().rev().take(left));
    }
    chosen
}
