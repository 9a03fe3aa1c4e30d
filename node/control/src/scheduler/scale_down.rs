//! The order in which the running tasks of a service would be placed. A scale-down ends them in reverse.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use swarm_model::id::NodeId;
use swarm_model::ordering::OrderBy as _;
use swarm_model::service::Service;
use swarm_model::slot::Slot;

use super::node_info::NodeSet;
use super::preferences::{self, Level, Preferences};
use crate::round_context::RoundContext;

/// Sorts `slots`, which are in ascending order, as if their tasks had been placed one by one by the service's
/// preferences. Each slot comes with the node of its task.
pub(crate) fn by_preference(
    facts: RoundContext<'_>,
    service: &Service,
    slots: &[(Slot, NodeId)],
) -> Vec<Slot> {
    let mut nodes = NodeSet::new(facts.view, &BTreeSet::new());
    let Preferences { levels, packs, .. } =
        Preferences::of(&mut nodes, service, &mut |nodes, target| {
            preferences::meets(facts, nodes, service, target)
        });
    let position =
        |&(slot, node): &(Slot, NodeId)| (slot, nodes.position(node).unwrap_or_default());
    let mut slots: Vec<(Slot, usize)> = slots.iter().map(position).collect();
    let path = |at: usize, depth: usize| {
        let value = |level: &Level| match level {
            Level::Even(attribute) => i64::from(nodes.value(*attribute, at)),
            Level::Best(scores) => scores[at],
        };
        levels[..=depth].iter().map(value).collect()
    };
    if packs {
        slots.order_by_key(|&(_, at)| (Reverse((nodes.at(at).fullness(), nodes.at(at).tasks)), at));
    } else {
        slots = in_turns(slots, &|at| Vec::from_iter(i64::try_from(at)));
    }
    for (depth, level) in levels.iter().enumerate().rev() {
        match level {
            Level::Even(_) => slots = in_turns(slots, &|at| path(at, depth)),
            Level::Best(scores) => slots.order_by_key(|&(_, at)| Reverse(scores[at])),
        }
    }
    slots.into_iter().map(|(slot, _)| slot).collect()
}

/// Lets groups of nodes take turns: the tenth task of a group comes after the ninth task of every other group.
fn in_turns(slots: Vec<(Slot, usize)>, group: &dyn Fn(usize) -> Vec<i64>) -> Vec<(Slot, usize)> {
    let mut crowds: BTreeMap<Vec<i64>, usize> = BTreeMap::new();
    let mut order = Vec::with_capacity(slots.len());
    for (slot, at) in slots {
        let crowd = crowds.entry(group(at)).or_default();
        *crowd += 1;
        order.push((*crowd, slot, at));
    }
    order.order_by_key(|turn| *turn);
    order.into_iter().map(|(_, slot, at)| (slot, at)).collect()
}
