//! Chooses the slots that a scale-down frees.
//!
//! The choice is the reverse of placement, so that the remaining tasks are spread as evenly as possible without
//! moves. The only placement preference that is considered is `spread=`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use swarm_model::id::NodeId;
use swarm_model::placement::{NodeAttribute, Preference};
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::view::View;

/// A node's value for each attribute over which tasks are spread, the outermost first.
type Path<'v> = Vec<Option<Cow<'v, str>>>;

/// Chooses `count` slots to free. `slots` must be in ascending order, and pairs each slot with the node of its
/// running task. Slots without a running task are chosen first. The other slots are chosen one by one, each from
/// the group of nodes that has the most tasks of the service. For example, if tasks are spread over zones and
/// racks, the choice goes to the fullest zone, then to the fullest rack in that zone, then to the fullest node in
/// that rack. In a tie, the slot with the highest number is chosen. Slots with an identity are freed from the
/// highest down.
pub(super) fn surplus(
    view: &View,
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
        let order = by_crowd(view, service, served);
        chosen.extend(order.into_iter().rev().take(left).map(|(slot, _)| slot));
    }
    chosen
}

/// Sorts the slots as if their tasks had been placed one by one, as evenly as possible. For example, a node's
/// tenth task comes after the ninth task of every other node in the same group, such as a rack. The same rule
/// applies between groups.
fn by_crowd(view: &View, service: &Service, mut slots: Vec<(Slot, NodeId)>) -> Vec<(Slot, NodeId)> {
    let attributes = spread_attributes(service);
    let paths: BTreeMap<NodeId, Path<'_>> = slots
        .iter()
        .map(|(_, node)| *node)
        .collect::<BTreeSet<_>>()
        .into_iter()
        .map(|id| {
            let value = |of: &NodeAttribute| view.nodes.get(&id).and_then(|node| of.of(node));
            (id, attributes.iter().map(value).collect())
        })
        .collect();
    for depth in (1..=attributes.len()).rev() {
        let mut crowds: BTreeMap<&[Option<Cow<'_, str>>], usize> = BTreeMap::new();
        let mut order: Vec<(usize, (Slot, NodeId))> = Vec::with_capacity(slots.len());
        for (slot, node) in slots {
            let crowd = crowds.entry(&paths[&node][..depth]).or_default();
            *crowd += 1;
            order.push((*crowd, (slot, node)));
        }
        order.sort_unstable();
        slots = order.into_iter().map(|(_, slot)| slot).collect();
    }
    slots
}

/// The attributes that the tasks of `service` are spread over, the outermost first. The last attribute is the node
/// itself.
fn spread_attributes(service: &Service) -> Vec<NodeAttribute> {
    let spread = |preference: &Preference| match preference {
        Preference::Spread(attribute) => Some(attribute.clone()),
        Preference::Binpack | Preference::Affinity(_) => None,
    };
    let preferences = service.template.placement.preferences.iter();
    preferences.filter_map(spread).chain([NodeAttribute::Id]).collect()
}
