//! Rebalancing of one service: computes the benefit of moving one of its tasks to another node. The benefit is
//! judged by the placement criteria, and takes earlier moves into account.
//!
//! This module chooses nodes, not tasks. If two nodes differ by only one task, no task is moved, because the move
//! would only reverse the difference.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::id::{NodeId, ServiceId};
use swarm_model::placement::{Affinity, AffinityTarget, Preference};
use swarm_model::service::Service;

use super::class::Class;
use super::filter;
use super::node_info::NodeSet;
use super::preferences::Level;
use crate::round_context::RoundContext;

/// The smallest difference in the number of tasks that justifies a move.
const WORTH: u64 = 2;

/// The benefit of a move for a service. A greater value is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Gain {
    /// The criterion that improves. More important criteria compare as greater. The service's first placement
    /// preference is the most important one.
    what: What,
    /// How much the old node and the new node differ in this criterion before the move.
    pub(crate) gap: u64,
}

/// A criterion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum What {
    /// All tasks on a node.
    Tasks,
    /// Tasks of the service on a node.
    Service,
    /// A placement preference of the service. The preferences are numbered backwards, so the last one has the
    /// number 1.
    Level(usize),
}

/// A move from one node to another.
#[derive(Debug, Clone)]
pub(crate) struct Pair {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) gain: Gain,
    /// A text that says which nodes have too many tasks and which have too few.
    pub(crate) reason: String,
}

/// The nodes during a series of moves.
#[derive(Debug)]
pub(crate) struct Balance<'a> {
    facts: RoundContext<'a>,
    nodes: NodeSet<'a>,
    /// For each service that has moved a task, the scheduler's data on that service, such as its tasks per node.
    classes: BTreeMap<ServiceId, Class<'a>>,
    /// Number of tasks that leave each node.
    leaving: BTreeMap<usize, u32>,
}

impl<'a> Balance<'a> {
    pub(crate) fn new(facts: RoundContext<'a>) -> Self {
        let nodes = NodeSet::new(facts.view, &BTreeSet::new());
        Self { facts, nodes, classes: BTreeMap::new(), leaving: BTreeMap::new() }
    }

    /// The id of the node at position `at`.
    pub(crate) fn node(&self, at: usize) -> NodeId {
        self.nodes.at(at).node.id
    }

    /// The move with the greatest benefit for `service`.
    pub(crate) fn best(&mut self, service: &'a Service) -> Option<Pair> {
        let known = self.classes.remove(&service.id);
        let was_moved = known.is_some();
        let class = known.unwrap_or_else(|| Class::new(self.facts, &mut self.nodes, service, 1));
        let pair = Weighing::new(&mut self.nodes, &class, &self.leaving).best();
        if was_moved {
            self.classes.insert(service.id, class);
        }
        pair
    }

    /// Counts the move of one task of `service` between the nodes of `pair`.
    pub(crate) fn carry(&mut self, service: &'a Service, pair: &Pair) {
        let (facts, nodes) = (self.facts, &mut self.nodes);
        let class = self.classes.entry(service.id);
        let class = class.or_insert_with(|| Class::new(facts, nodes, service, 1));
        // The old task occupies its node until the new task is running, so reduce only `staying`, not `held`.
        class.shares[pair.from].staying = class.shares[pair.from].staying.saturating_sub(1);
        class.take(&mut self.nodes, pair.to);
        *self.leaving.entry(pair.from).or_default() += 1;
    }
}

/// All nodes from the perspective of one service.
struct Weighing<'n, 'a> {
    nodes: &'n NodeSet<'a>,
    class: &'n Class<'a>,
    leaving: &'n BTreeMap<usize, u32>,
    /// The path of each node that has a task of the service or could take one. Each placement preference divides
    /// the nodes into groups, for example into zones and then into racks. A path lists the groups that contain the
    /// node, in the order of the preferences.
    paths: BTreeMap<usize, Vec<i64>>,
    /// Number of tasks of the service in each group, by the group's path.
    sums: BTreeMap<Vec<i64>, u64>,
    /// Nodes where one more task would fit.
    open: Vec<usize>,
}

impl<'n, 'a> Weighing<'n, 'a> {
    fn new(
        nodes: &'n mut NodeSet<'a>,
        class: &'n Class<'a>,
        leaving: &'n BTreeMap<usize, u32>,
    ) -> Self {
        let (mut paths, mut sums, mut open) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        // Several moves together could break a required rule about other tasks.
        let is_bound = class.service.template.placement.neighbours.iter().any(|it| it.weight == 0);
        // With the placement preference `binpack`, full nodes are preferred, so an uneven distribution needs no
        // correction.
        let count = if class.preferences.packs || is_bound { 0 } else { nodes.len() };
        for at in 0..count {
            let share = &class.shares[at];
            let room = filter::check_again(&class.candidate(nodes, at)).is_ok();
            let fits = room && !share.is_last_choice() && class.may_use(nodes, at);
            if !fits && share.staying == 0 {
                continue;
            }
            open.extend(fits.then_some(at));
            let mut path = Vec::with_capacity(class.preferences.levels.len());
            for level in &class.preferences.levels {
                path.push(match level {
                    Level::Even(attribute) => i64::from(nodes.value(*attribute, at)),
                    Level::Best(scores) => scores[at],
                });
                *sums.entry(path.clone()).or_default() += u64::from(share.staying);
            }
            paths.insert(at, path);
        }
        Self { nodes, class, leaving, paths, sums, open }
    }

    fn best(&self) -> Option<Pair> {
        let staying = |at: &&usize| self.class.shares[**at].staying > 0;
        // If moves have the same benefit, choose the one whose nodes differ most in their tasks of this service,
        // and then in their total number of tasks.
        let rank = |gain: Gain, from: usize, to: usize| {
            let staying = |at: usize| i64::from(self.class.shares[at].staying);
            let tasks = |at: usize| i64::try_from(self.tasks(at)).unwrap_or(i64::MAX);
            (gain, staying(from) - staying(to), tasks(from) - tasks(to))
        };
        let mut best: Option<(_, usize, usize)> = None;
        for from in self.paths.keys().filter(staying) {
            for to in self.open.iter().filter(|to| *to != from) {
                let Some(gain) = self.gain(*from, *to) else { continue };
                let rank = rank(gain, *from, *to);
                if best.is_none_or(|(known, ..)| known < rank) {
                    best = Some((rank, *from, *to));
                }
            }
        }
        let ((gain, ..), from, to) = best?;
        Some(Pair { from, to, gain, reason: self.reason(gain, from, to) })
    }

    /// The benefit of a move; `None` if the move has no benefit, or if a more important criterion gets worse.
    fn gain(&self, from: usize, to: usize) -> Option<Gain> {
        let (there, here) = (self.paths.get(&to)?, self.paths.get(&from)?);
        let levels = &self.class.preferences.levels;
        for (at, level) in levels.iter().enumerate() {
            if there[at] == here[at] {
                continue;
            }
            let gap = match level {
                Level::Even(_) => {
                    let sum = |path: &[i64]| self.sums.get(path).copied().unwrap_or_default();
                    sum(&here[..=at]).saturating_sub(sum(&there[..=at]))
                }
                // An affinity to another service does not justify a move, because that service's tasks may move
                // too.
                Level::Best(_) if self.follows_others() => 0,
                Level::Best(_) if there[at] > here[at] => there[at].abs_diff(here[at]).max(WORTH),
                Level::Best(_) => 0,
            };
            let what = What::Level(levels.len() - at);
            return (gap >= WORTH).then_some(Gain { what, gap });
        }
        let staying = |at: usize| u64::from(self.class.shares[at].staying);
        let gap = staying(from).saturating_sub(staying(to));
        if gap >= WORTH {
            return Some(Gain { what: What::Service, gap });
        }
        // With a difference of one, the move leaves this service's tasks as evenly spread as before. The move can
        // still even out the total number of tasks per node.
        let more = self.tasks(from).saturating_sub(self.tasks(to));
        (gap == 1 && more >= WORTH).then_some(Gain { what: What::Tasks, gap: more })
    }

    fn follows_others(&self) -> bool {
        self.class.service.template.placement.preferences.iter().any(
            |preference| match preference {
                Preference::Affinity(Affinity { to: AffinityTarget::Service(_), .. }) => true,
                Preference::Affinity(Affinity { to: AffinityTarget::Node(_), .. })
                | Preference::Spread(_)
                | Preference::Binpack => false,
            },
        )
    }

    /// Number of tasks on the node at `at`, not counting the tasks that are moving away.
    fn tasks(&self, at: usize) -> u64 {
        let leaving = self.leaving.get(&at).copied().unwrap_or_default();
        u64::from(self.nodes.at(at).tasks.saturating_sub(leaving))
    }

    fn reason(&self, gain: Gain, from: usize, to: usize) -> String {
        let staying = |at: usize| self.class.shares[at].staying;
        match gain.what {
            What::Tasks => {
                let (more, less) = (self.tasks(from), self.tasks(to));
                format!("{more} tasks on the old node, {less} on the new one")
            }
            What::Service => {
                let (more, less) = (staying(from), staying(to));
                format!("{more} of its tasks on the old node, {less} on the new one")
            }
            What::Level(level) => {
                let at = self.class.preferences.levels.len() - level;
                let text = |node: usize, attribute: usize| {
                    self.nodes.text(attribute, node).unwrap_or_default()
                };
                let sum = |node: usize| {
                    let path = self.paths.get(&node).map(|path| &path[..=at]);
                    path.and_then(|path| self.sums.get(path)).copied().unwrap_or_default()
                };
                match self.class.preferences.levels.get(at) {
                    Some(Level::Even(attribute)) => format!(
                        "\"{}\" has {} of its tasks, \"{}\" {}",
                        text(from, *attribute),
                        sum(from),
                        text(to, *attribute),
                        sum(to)
                    ),
                    Some(Level::Best(_)) | None => "its preferences".to_owned(),
                }
            }
        }
    }
}
