//! Picks nodes from a tree. The tree groups the nodes by the placement preferences of a service, with the best
//! node at the top.
//!
//! At a `spread` level, nodes are grouped by the value of an attribute, and the group with the fewest tasks of the
//! service comes first. At an affinity level, nodes are grouped by score, and the highest score comes first.
//! Within a group, the node with the lowest rank comes first. The tree does not track resources. Instead, the
//! caller reports whether a node is still suitable, and gives the node's current rank.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use super::node_info::NodeSet;
use super::preferences::Level;

/// The rank of a node within its group; the lowest comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    /// Whether the node is the last choice, because tasks of the service failed on it repeatedly or because it has
    /// a `PreferNoSchedule` taint.
    pub(super) shunned: bool,
    /// Number of the service's tasks on the node; with `binpack`, how empty the node is.
    pub(super) first: u64,
    /// Number of all tasks on the node; inverted with `binpack`, so that a node with more tasks ranks first.
    pub(super) second: u64,
    /// The node's position among all nodes.
    pub(super) at: usize,
}

/// A node for the tree.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    /// Its rank.
    pub(super) rank: Rank,
    /// Number of the service's tasks on the node.
    pub(super) service_tasks: u32,
    /// Number of all tasks on the node.
    pub(super) tasks: u32,
    /// Whether the node may be picked. The node's tasks count towards the node's group in either case.
    pub(super) fits: bool,
}

/// Returns the current rank of a node that is about to be picked; `None` if it has no room left.
pub(super) type Look<'l> = dyn Fn(usize) -> Option<Rank> + 'l;

/// Nodes by preference.
#[derive(Debug)]
pub(super) enum Tree {
    /// Nodes that are equal in all preferences.
    Leaf(BinaryHeap<Reverse<Rank>>),
    /// Groups that differ in one preference.
    Branch(BinaryHeap<Group>),
}

/// The nodes that are equal in one preference.
#[derive(Debug)]
pub(super) struct Group {
    /// Lower is better. For a `spread` level, the rank is the pair that [`load`] returns. For an affinity level,
    /// the rank is the negated score.
    rank: (i64, u64),
    /// The group's position in its branch, in the order of attribute values. Used to break ties.
    at: usize,
    /// Whether each task of the service worsens the group's rank.
    even: bool,
    tree: Tree,
}

impl Tree {
    /// Builds a tree by grouping `entries` once for each of `levels`. The first level is the outermost.
    pub(super) fn new(nodes: &NodeSet<'_>, entries: Vec<Entry>, levels: &[Level]) -> Self {
        let Some((level, inner)) = levels.split_first() else {
            let fitting = entries.into_iter().filter(|entry| entry.fits);
            return Self::Leaf(fitting.map(|entry| Reverse(entry.rank)).collect());
        };
        let mut groups = match level {
            Level::Even(attribute) => {
                grouped(entries, |entry| nodes.value(*attribute, entry.rank.at))
            }
            Level::Best(scores) => grouped(entries, |entry| Reverse(scores[entry.rank.at])),
        };
        groups.retain(|group| group.iter().any(|entry| entry.fits));
        let group = |(at, entries): (usize, Vec<Entry>)| {
            let (even, rank) = match level {
                Level::Even(_) => (true, load(&entries)),
                Level::Best(scores) => {
                    let score = entries.first().map_or(0, |entry| scores[entry.rank.at]);
                    (false, (-score, 0))
                }
            };
            Group { rank, at, even, tree: Self::new(nodes, entries, inner) }
        };
        Self::Branch(groups.into_iter().enumerate().map(group).collect())
    }

    /// Picks the best suitable node, and counts the new task there.
    pub(super) fn pick(&mut self, look: &Look<'_>) -> Option<usize> {
        match self {
            Self::Leaf(nodes) => pick_node(nodes, look),
            Self::Branch(groups) => {
                let mut picked = None;
                while picked.is_none()
                    && let Some(mut group) = groups.pop()
                {
                    picked = group.tree.pick(look);
                    // A group without room is removed permanently.
                    if picked.is_some() {
                        group.rank.0 += i64::from(group.even);
                        groups.push(group);
                    }
                }
                picked
            }
        }
    }
}

/// Groups entries with the same key, in the order of keys.
fn grouped<K: Ord + Copy>(entries: Vec<Entry>, key: impl Fn(&Entry) -> K) -> Vec<Vec<Entry>> {
    let mut keyed: Vec<(K, Entry)> =
        entries.into_iter().map(|entry| (key(&entry), entry)).collect();
    keyed.sort_by_key(|(key, _)| *key);
    keyed
        .chunk_by(|(left, _), (right, _)| left == right)
        .map(|group| group.iter().map(|(_, entry)| *entry).collect())
        .collect()
}

/// The load of a group, as a pair. The first value is the number of the service's tasks in the group. The second
/// is the average number of all tasks per node, multiplied by 1000.
fn load(entries: &[Entry]) -> (i64, u64) {
    let service_tasks = entries.iter().map(|entry| i64::from(entry.service_tasks)).sum();
    let tasks: u64 = entries.iter().map(|entry| u64::from(entry.tasks)).sum();
    let nodes = u64::try_from(entries.len()).unwrap_or(u64::MAX).max(1);
    (service_tasks, tasks * 1000 / nodes)
}

/// Picks the best of `nodes`. The heap is updated lazily: when a node reaches the top, its rank is corrected, or
/// the node is removed permanently if it is full. Lazy updates require that ranks only increase. Only the rank of
/// the node that was just picked may decrease, because that node is already at the top.
fn pick_node(nodes: &mut BinaryHeap<Reverse<Rank>>, look: &Look<'_>) -> Option<usize> {
    let mut picked = None;
    while picked.is_none()
        && let Some(Reverse(rank)) = nodes.pop()
    {
        match look(rank.at) {
            None => {}
            Some(now) if now != rank => nodes.push(Reverse(now)),
            Some(_) => picked = Some(rank),
        }
    }
    let rank = picked?;
    // The rank becomes outdated as soon as the caller places the task. The rank is corrected when the node is at
    // the top again.
    nodes.push(Reverse(rank));
    Some(rank.at)
}

impl Ord for Group {
    /// The best group compares as the greatest, so that it is at the top of the heap.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.rank, other.at).cmp(&(self.rank, self.at))
    }
}

impl PartialOrd for Group {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Group {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Group {}
