//! The order in which a node asks other nodes for a blob, and its turn among those that pull the same image. Pure.
//!
//! All nodes compute the same ranking. A few nodes rank each other for each blob, and so share the downloads. Many
//! nodes have one ranking for all blobs and form a tree, because each question to another node may cost a
//! handshake, and no node can serve all others. Images share layers, so a ranking for each image would let two
//! nodes wait for each other.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use swarm_model::ordering::OrderBy as _;

use super::source::Source;
use crate::Digest;

/// Up to this many sources are asked at once, and this many nodes begin a pull at once.
pub(super) const FEW: usize = 12;
/// The children of a node in the tree.
const CHILDREN: usize = 4;
/// The sizes of the first two groups of many sources. Each further group is four times as large.
pub(super) const GROUPS: [usize; 2] = [2, 8];
/// Of the nodes that use an image, only this many with the highest ranks ask all sources.
const SEEKERS: usize = 4;
/// The time between the starts of two further nodes, and the latest start.
const STEP: Duration = Duration::from_millis(100);
const LATEST: Duration = Duration::from_secs(30);

/// A source, and whether it precedes this node in the ranking.
pub(super) type Ranked<'a> = (&'a Arc<dyn Source>, bool);

/// All sources, the highest-ranked first.
fn ranking<'a>(sources: &'a [Arc<dyn Source>], own: &str, key: &[u8]) -> Vec<Ranked<'a>> {
    let rank = |name: &str| Reverse(Digest::of(&[key, name.as_bytes()].concat()));
    let mut all: Vec<_> = sources.iter().map(|source| (rank(source.name()), source)).collect();
    all.order_by_key(|(rank, _source)| *rank);
    let own = rank(own);
    all.into_iter().map(|(rank, source)| (source, rank < own)).collect()
}

fn pulls_before((source, is_before): &Ranked<'_>) -> bool {
    *is_before && source.is_pulling()
}

/// The sources that this node may ask for `blob`, in that order. Of many sources, this node's parent in the tree
/// and the node before it come first, then the top of the tree, and then the likely holders.
pub(super) fn of<'a>(sources: &'a [Arc<dyn Source>], own: &str, blob: Digest) -> Vec<Ranked<'a>> {
    if sources.len() <= FEW {
        return ranking(sources, own, blob.as_bytes());
    }
    let all = ranking(sources, own, &[]);
    let is_seeker =
        all.iter().filter(|(it, is_before)| *is_before && it.is_user()).count() < SEEKERS;
    let (mut earlier, mut rest): (Vec<_>, Vec<_>) = all.into_iter().partition(pulls_before);
    let position = earlier.len();
    let parent = position.saturating_sub(1) / CHILDREN;
    let parents = parent.saturating_sub(1)..position.min(parent + 1);
    let mut order: Vec<_> = earlier.drain(parents).rev().collect();
    // The seekers find an image that an unlikely node holds.
    order.extend(earlier.drain(..earlier.len().min(2)));
    rest.extend(earlier);
    // A holder that is no user may have another architecture, and thus other layers.
    rest.order_by_key(|(it, _)| Reverse(it.is_holder().then(|| it.is_user())));
    order.extend(rest);
    if !is_seeker {
        order.truncate(GROUPS[1]);
    }
    order
}

/// How long this node waits before it pulls the image for a task, so that many nodes begin one after the other.
pub(super) fn turn(sources: &[Arc<dyn Source>], own: &str) -> Duration {
    let position = ranking(sources, own, &[]).into_iter().filter(pulls_before).count();
    let steps = u32::try_from(position.saturating_sub(FEW)).unwrap_or(u32::MAX);
    STEP.saturating_mul(steps).min(LATEST)
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeMap;
    use std::io;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::future::BoxFuture;

    use super::*;
    use crate::pull::{Chunks, Held};

    #[derive(Debug, Clone)]
    pub(in crate::pull) struct Node {
        pub(in crate::pull) name: String,
        pub(in crate::pull) held: Held,
        pub(in crate::pull) is_pulling: bool,
        pub(in crate::pull) is_user: bool,
        pub(in crate::pull) is_holder: bool,
        /// The count of questions to all nodes.
        pub(in crate::pull) asked: Arc<AtomicUsize>,
    }

    impl Source for Node {
        fn name(&self) -> &str {
            &self.name
        }

        fn is_pulling(&self) -> bool {
            self.is_pulling || self.held == Held::Part
        }

        fn is_user(&self) -> bool {
            self.is_user || self.is_pulling()
        }

        fn is_holder(&self) -> bool {
            self.is_holder
        }

        fn has(&self, _: Digest) -> BoxFuture<'_, Option<Held>> {
            let earlier = self.asked.fetch_add(1, Ordering::Relaxed);
            // A node that pulls is busy, and misses the first questions.
            Box::pin(async move { Some(self.held).filter(|it| *it != Held::Part || earlier >= 2) })
        }

        fn read(&self, _: Digest, _: u64) -> BoxFuture<'_, io::Result<Chunks>> {
            Box::pin(std::future::pending())
        }
    }

    pub(in crate::pull) fn sources(nodes: &[Node]) -> Vec<Arc<dyn Source>> {
        nodes.iter().map(|it| Arc::new(it.clone()) as Arc<dyn Source>).collect()
    }

    /// Nodes that all have `held`, in the order of their ranks among many.
    pub(in crate::pull) fn nodes(count: usize, held: Held) -> Vec<Node> {
        let asked = Arc::<AtomicUsize>::default();
        let node = |name| Node {
            name,
            held,
            is_pulling: false,
            is_user: false,
            is_holder: false,
            asked: asked.clone(),
        };
        let all = sources(&Vec::from_iter((0..count).map(|it| node(format!("n{it}")))));
        ranking(&all, "", &[]).into_iter().map(|it| node(it.0.name().to_owned())).collect()
    }

    #[test]
    fn holders_with_the_same_architecture_come_before_the_others() {
        let mut all = nodes(60, Held::Whole);
        let own = all.pop().unwrap();
        all.iter_mut().for_each(|it| it.is_holder = true);
        all[50..55].iter_mut().for_each(|it| it.is_user = true);
        let others = sources(&all);
        let order = of(&others, &own.name, Digest::of(b"layer"));
        assert_eq!(order.iter().take_while(|it| it.0.is_user()).count(), 5);
    }

    #[test]
    fn many_nodes_pull_in_turn_along_one_tree_and_few_of_them_ask_all() {
        let (all, mut served) = (nodes(200, Held::Part), BTreeMap::new());
        for (position, own) in all.iter().enumerate() {
            let mut others = sources(&all);
            others.remove(position);
            let names = |blob: &[u8]| {
                let order = of(&others, &own.name, Digest::of(blob));
                assert_eq!(order[0].1, position > 0);
                Vec::from_iter(order.iter().map(|it| it.0.name().to_owned()))
            };
            let order = names(b"layer");
            assert_eq!(order, names(b"another layer"));
            assert_eq!(order.len(), if position < 4 { 199 } else { 8 });
            *served.entry(order[0].clone()).or_insert(0) += 1;
            let steps = u32::try_from(position.saturating_sub(12)).unwrap();
            assert_eq!(turn(&others, &own.name), STEP * steps);
        }
        assert!(served.values().all(|count| *count <= 5), "{served:?}");
    }
}
