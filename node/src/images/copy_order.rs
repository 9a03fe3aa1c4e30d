//! Decides when a node copies an image that too few nodes have. All nodes compute the same order, so they need no
//! coordinator. This module uses no I/O and reads no clock.

use std::time::Duration;

use swarm_model::fnv;
use swarm_model::id::NodeId;
use swarm_model::image_copies::LoadedImage;
use swarm_model::node::{Availability, Node, Reachability, Role};
use swarm_model::view::View;

/// The number of nodes that keep an image that is in no registry.
const COPIES: usize = 3;
/// How long the nodes wait for a holder that is down, or for a node that should copy the image before them.
const TURN: Duration = Duration::from_secs(60);

/// How long `image` must have lacked copies before `node` makes one; `None` if the node makes none.
pub(super) fn delay(view: &View, image: &LoadedImage<'_>, node: NodeId) -> Option<Duration> {
    let is_up = |node: &Node| node.status.reachability == Reachability::Ready && !node.is_metered();
    let holders = image.holders.iter().filter_map(|id| view.nodes.get(id));
    let sources: Vec<_> = holders.filter(|it| is_up(it)).collect();
    let missing = COPIES.checked_sub(sources.len()).filter(|missing| *missing > 0)?;
    // A node stores only the variant for its own architecture.
    let can_copy = |it: &Node| {
        is_up(it)
            && it.spec.availability != Availability::Drain
            && !image.holders.contains(&it.id)
            && sources.iter().any(|source| source.description.arch == it.description.arch)
    };
    let place = |it: &Node| {
        let luck = fnv::hash64(it.id.raw().to_le_bytes().into_iter().chain(image.digest.bytes()));
        (it.spec.role != Role::Manager, luck, it.id)
    };
    let own = place(view.nodes.get(&node).filter(|it| can_copy(it))?);
    let before = view.nodes.values().filter(|it| can_copy(it) && place(it) < own).count();
    let turns = before / missing + usize::from(image.holders.len() >= COPIES);
    Some(TURN * u32::try_from(turns).ok()?)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_model::fuzz::sample;

    use super::*;

    /// The turns of the nodes 1 to 5, of which 1 to 3 are managers, in ascending order.
    fn turns(holders: &[u128], change: impl Fn(&mut Node)) -> Vec<u64> {
        let mut view = View::default();
        for raw in 1..=5 {
            let role = if raw <= 3 { Role::Manager } else { Role::Worker };
            let mut node = sample::node(NodeId::from_raw(raw), role);
            node.status.reachability = Reachability::Ready;
            node.spec.availability = Availability::Active;
            change(&mut node);
            view.nodes.insert(node.id, Arc::new(node));
        }
        let holders = holders.iter().copied().map(NodeId::from_raw).collect();
        let image = LoadedImage { name: "app:1", digest: "sha256:1", tenant: None, holders };
        let delays = view.nodes.keys().filter_map(|node| delay(&view, &image, *node));
        let mut turns: Vec<_> = delays.map(|it| it.as_secs() / TURN.as_secs()).collect();
        turns.sort_unstable();
        turns
    }

    #[test]
    fn as_many_nodes_copy_at_once_as_copies_are_missing() {
        assert_eq!(turns(&[1], |_| {}), [0, 0, 1, 1]);
        assert_eq!(turns(&[1, 2], |_| {}), [0, 1, 2]);
        assert_eq!(turns(&[1, 2, 3], |_| {}), [0; 0]);
        assert_eq!(turns(&[], |_| {}), [0; 0], "no node has the image");
    }

    #[test]
    fn holder_that_is_down_is_replaced_after_one_turn() {
        let first_is_down = |node: &mut Node| {
            if node.id.raw() == 1 {
                node.status.reachability = Reachability::Down;
            }
        };
        assert_eq!(turns(&[1, 2, 3], first_is_down), [1, 2]);
        assert_eq!(turns(&[1], first_is_down), [0; 0]);
    }

    #[test]
    fn drained_nodes_and_other_architectures_make_no_copy() {
        let unfit = |node: &mut Node| match node.id.raw() {
            2 => node.spec.availability = Availability::Drain,
            3 | 4 => node.description.arch = "other".to_owned(),
            _ => {}
        };
        assert_eq!(turns(&[1], unfit), [0]);
    }
}
