//! The total and used resources of each node, and the node's attribute values.
//!
//! This module only keeps counts. A task uses its reservation from the time it is assigned to the node until it
//! has ended. The counts are valid for one *round*, which is one call of `reconcile`.
//!
//! *Room* means resources on a node. The scheduler can stop tasks to make room for a waiting task. That room is
//! reserved for the waiting task, and is not available to other tasks.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::node::Node;
use swarm_model::node_index::{Answers, Entry, NodeIndex};
use swarm_model::placement::{Constraint, NodeAttribute};
use swarm_model::resources::Resources;
use swarm_model::task::Task;
use swarm_model::units::{Bytes, MilliCpu};
use swarm_model::view::{NodeUsage, View};

use super::freed_resources::{self, Fate};
use crate::rootless::is_rootless;

/// One node and its used resources.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NodeInfo<'a> {
    /// The node.
    pub(crate) node: &'a Node,
    /// The usage in the view.
    usage: Option<&'a NodeUsage>,
    /// Whether the node is reachable and accepts tasks. This flag and the node's resources are copied here, so
    /// that a search over all nodes reads one contiguous block of memory.
    pub(crate) open: bool,
    offered_cpu: MilliCpu,
    offered_memory: Bytes,
    /// Used CPU, including this round's placements.
    cpu: MilliCpu,
    /// Used memory.
    memory: Bytes,
    /// Number of tasks, of all services, that occupy the node.
    pub(crate) tasks: u32,
}

impl NodeInfo<'_> {
    /// How full the node is: the sum of used CPU and used memory, each in thousandths of the node's total.
    pub(crate) fn fullness(&self) -> u64 {
        let part = |used: u64, of: u64| used.saturating_mul(1000).checked_div(of).unwrap_or(0);
        part(self.cpu.0, self.offered_cpu.0)
            .saturating_add(part(self.memory.0, self.offered_memory.0))
    }
}

/// Room on a node that is reserved for one task.
#[derive(Debug, Clone)]
struct Hold {
    by: TaskId,
    service: ServiceId,
    needs: Resources,
    /// Number of tasks that are stopped to make this room. Zero if enough room is freed by tasks that were already
    /// ending.
    ending: usize,
}

/// The reserved room on one node.
#[derive(Debug, Clone, Default)]
struct HeldResources {
    holds: Vec<Hold>,
    /// The total resources that the tasks in `holds` need.
    needs: Resources,
    /// The resources that will soon be free, because the tasks that use them are already being stopped.
    comes: Resources,
}

/// The result of one constraint for all nodes.
#[derive(Debug)]
struct Verdicts<'a> {
    rule: &'a Constraint,
    answers: Arc<Answers>,
    /// For each distinct value of the constraint's attribute, whether the constraint allows the value. The index
    /// is the number that `answers` gives to the value.
    allowed: Vec<bool>,
}

/// All nodes, sorted by id. A node is addressed by its position in this order, usually named `at`.
#[derive(Debug)]
pub(crate) struct NodeSet<'a> {
    roster: &'a NodeIndex,
    infos: Vec<NodeInfo<'a>>,
    /// Generic resources used by this round's placements.
    generic: BTreeMap<usize, Resources>,
    kept: BTreeMap<usize, HeldResources>,
    /// Maps each task with reserved room to the position of the node that has the room.
    held: BTreeMap<TaskId, usize>,
    /// Every placement of the round.
    picks: Vec<usize>,
    verdicts: Vec<Verdicts<'a>>,
    /// The attributes that a `spread` preference uses.
    attributes: Vec<(&'a NodeAttribute, Arc<Answers>)>,
    /// The positions of the nodes with taints, found on first use.
    tainted: OnceCell<Vec<usize>>,
    /// The same for the nodes without root.
    rootless: OnceCell<Vec<usize>>,
}

impl<'a> NodeSet<'a> {
    /// All nodes of `view` with their used resources. `gone` lists the waiting tasks for which no room is reserved
    /// any more.
    pub(crate) fn new(view: &'a View, gone: &BTreeSet<TaskId>) -> Self {
        let roster = view.nodes.roster();
        let mut usages = view.usage.iter().peekable();
        let info = |(id, entry): (&NodeId, &'a Entry)| {
            // Nodes and usages are both in the order of node ids.
            while usages.next_if(|(other, _)| *other < id).is_some() {}
            let usage = usages.next_if(|(other, _)| *other == id).map(|(_, usage)| usage);
            NodeInfo {
                node: &entry.node,
                usage,
                open: entry.open,
                offered_cpu: entry.cpu,
                offered_memory: entry.memory,
                cpu: usage.map_or(MilliCpu(0), |usage| usage.reserved.cpu),
                memory: usage.map_or(Bytes(0), |usage| usage.reserved.memory),
                tasks: usage.map_or(0, |usage| usage.tasks),
            }
        };
        let mut nodes = Self {
            roster,
            infos: roster.ids().iter().zip(roster.entries()).map(info).collect(),
            generic: BTreeMap::new(),
            kept: BTreeMap::new(),
            held: BTreeMap::new(),
            picks: Vec::new(),
            verdicts: Vec::new(),
            attributes: Vec::new(),
            tainted: OnceCell::new(),
            rootless: OnceCell::new(),
        };
        nodes.find_holds(view, gone);
        nodes
    }

    /// Reserves the room that is being made for waiting tasks, but only on nodes that accept tasks. Room on a node
    /// that has become unreachable, paused or drained cannot be used.
    fn find_holds(&mut self, view: &View, gone: &BTreeSet<TaskId>) {
        let mut pairs = view.making_room.iter().peekable();
        while let Some((by, first)) = pairs.next() {
            let mut on: BTreeMap<usize, usize> = BTreeMap::new();
            let mut note = |victim: &TaskId| {
                let task = view.tasks.get(victim)?;
                let at = self.position(task.node?).filter(|at| self.infos[*at].open)?;
                *on.entry(at).or_default() += 1;
                Some(())
            };
            note(first);
            while let Some((_, next)) = pairs.next_if(|(other, _)| other == by) {
                note(next);
            }
            let waits = view.waiting.contains(by) && !gone.contains(by);
            let Some(waiting) = view.tasks.get(by).filter(|_| waits) else { continue };
            // Room for the task may have been made on several nodes. This happens if the first node became
            // unreachable, a second node was chosen, and the first node came back. Use the node with the fewest
            // tasks to stop.
            if let Some((at, ending)) = on.into_iter().min_by_key(|(_, ending)| *ending) {
                let comes = match self.kept.get(&at) {
                    Some(kept) => kept.comes.clone(),
                    None => freed_resources::total(view, self.infos[at].node.id, &|_| Fate::Open),
                };
                self.hold(at, waiting, &waiting.template.needs(), ending, comes);
            }
        }
    }

    /// Reserves the resources `needs` for `task` on the node at `at`. `ending` is the number of tasks that are
    /// being stopped to make this room. `comes` is the total of the resources that will become free on the node.
    pub(crate) fn hold(
        &mut self,
        at: usize,
        task: &Task,
        needs: &Resources,
        ending: usize,
        comes: Resources,
    ) {
        let needs = needs.clone();
        let kept = self.kept.entry(at).or_default();
        kept.needs.add(&needs);
        kept.comes = comes;
        kept.holds.push(Hold { by: task.id, service: task.service, needs, ending });
        self.held.insert(task.id, at);
    }

    /// The node on which room is reserved for `task`, and how many tasks are stopped to make that room.
    pub(crate) fn held_for(&self, task: TaskId) -> Option<(usize, usize)> {
        let at = *self.held.get(&task)?;
        let hold = self.kept.get(&at)?.holds.iter().find(|hold| hold.by == task)?;
        Some((at, hold.ending))
    }

    /// Whether room is reserved for any task on the node at `at`.
    pub(crate) fn has_holds(&self, at: usize) -> bool {
        self.kept.contains_key(&at)
    }

    /// Number of tasks of `service` for which room is reserved at `at`.
    pub(crate) fn held_by(&self, at: usize, service: ServiceId) -> u32 {
        let holds = self.kept.get(&at).map_or(&[][..], |kept| &kept.holds);
        let count = holds.iter().filter(|hold| hold.service == service).count();
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// Releases the room that is reserved for `task`, because the task now uses that room or was placed on another
    /// node.
    pub(crate) fn release(&mut self, task: TaskId) {
        let Some(at) = self.held.remove(&task) else { return };
        let Some(kept) = self.kept.get_mut(&at) else { return };
        for hold in kept.holds.extract_if(.., |hold| hold.by == task) {
            kept.needs.subtract(&hold.needs);
        }
        if kept.holds.is_empty() {
            self.kept.remove(&at);
        }
    }

    /// The resources that the node at `at` would lack for one more task with `needs`, even after the resources in
    /// `comes` have become free. Room that is reserved for other tasks counts as used. Empty if the task will fit.
    pub(crate) fn lacks(&self, at: usize, needs: &Resources, comes: &Resources) -> Resources {
        let mut short = self.used(at, needs).plus(needs);
        if let Some(kept) = self.kept.get(&at) {
            short.add(&kept.needs);
        }
        let offered = &self.infos[at].node.description.resources;
        let generic = needs.generic.keys().map(|kind| (kind.clone(), offered.offers(kind)));
        let offered =
            Resources { generic: generic.collect(), ..Resources::new(offered.cpu, offered.memory) };
        short.generic.retain(|kind, _| needs.generic.contains_key(kind));
        let mut short = short.minus(comes).minus(&offered);
        if needs.cpu.0 == 0 {
            short.cpu.0 = 0;
        }
        if needs.memory.0 == 0 {
            short.memory.0 = 0;
        }
        short
    }

    /// The resources that can still be reserved on the node at `at`. Generic resources are included only for the
    /// kinds in `needs`.
    #[inline]
    pub(crate) fn free(&self, at: usize, needs: &Resources) -> Resources {
        if needs.generic.is_empty() && !self.kept.contains_key(&at) {
            // This is the common case, and it is called very often.
            let info = &self.infos[at];
            return Resources::new(
                MilliCpu(info.offered_cpu.0.saturating_sub(info.cpu.0)),
                Bytes(info.offered_memory.0.saturating_sub(info.memory.0)),
            );
        }
        self.left(at, needs, None, None)
    }

    /// Like `free`, but the room that is reserved for `task` counts as free.
    pub(crate) fn free_for(&self, at: usize, needs: &Resources, task: TaskId) -> Resources {
        self.left(at, needs, None, Some(task))
    }

    /// Like `free`, but assumes that one task on the node, `gone`, has ended.
    pub(crate) fn free_without(&self, at: usize, needs: &Resources, gone: &Task) -> Resources {
        self.left(at, needs, Some(gone), None)
    }

    fn left(
        &self,
        at: usize,
        needs: &Resources,
        gone: Option<&Task>,
        by: Option<TaskId>,
    ) -> Resources {
        let info = &self.infos[at];
        let kept = self.kept.get(&at);
        let mut used = self.used(at, needs);
        if let Some(task) = gone {
            used.subtract(&task.needs());
        }
        // Use the larger of the current usage and the future usage. The future usage applies once the ending tasks
        // are gone and the waiting tasks have taken their reserved room.
        let later = kept.map(|kept| {
            let own = kept.holds.iter().find(|hold| Some(hold.by) == by);
            let mut later = used.clone().plus(&kept.needs);
            if let Some(hold) = own {
                later.subtract(&hold.needs);
            }
            later.minus(&kept.comes)
        });
        let later = later.unwrap_or_default();
        let mut free = Resources::new(
            MilliCpu(info.offered_cpu.0.saturating_sub(used.cpu.max(later.cpu).0)),
            Bytes(info.offered_memory.0.saturating_sub(used.memory.max(later.memory).0)),
        );
        for kind in needs.generic.keys() {
            let offered = info.node.description.resources.offers(kind);
            let used = used.generic(kind).max(later.generic(kind));
            free.generic.insert(kind.clone(), offered.saturating_sub(used));
        }
        free
    }

    /// The resources that are used on the node at `at`. Generic resources are included only for the kinds in
    /// `needs`.
    fn used(&self, at: usize, needs: &Resources) -> Resources {
        let info = &self.infos[at];
        let mut used = Resources::new(info.cpu, info.memory);
        for kind in needs.generic.keys() {
            let taken = info.usage.map_or(0, |usage| usage.reserved.generic(kind));
            let picked = self.generic.get(&at).map_or(0, |picked| picked.generic(kind));
            used.generic.insert(kind.clone(), taken.saturating_add(picked));
        }
        used
    }

    /// Records that a task with `reservation` is placed on the node at `at`.
    pub(crate) fn take(&mut self, at: usize, reservation: &Resources) {
        let info = &mut self.infos[at];
        info.cpu.0 = info.cpu.0.saturating_add(reservation.cpu.0);
        info.memory.0 = info.memory.0.saturating_add(reservation.memory.0);
        info.tasks += 1;
        self.picks.push(at);
        if !reservation.generic.is_empty() {
            self.generic.entry(at).or_default().add(reservation);
        }
    }

    /// The nodes that were chosen in this round, one entry per placement.
    pub(crate) fn picks(&self) -> &[usize] {
        &self.picks
    }

    /// The positions of the nodes with taints.
    pub(crate) fn tainted(&self) -> &[usize] {
        self.tainted.get_or_init(|| {
            let has = |node: &Node| node.spec.taints.iter().next().is_some();
            (0..self.len()).filter(|at| has(self.infos[*at].node)).collect()
        })
    }

    /// The positions of the nodes without root.
    pub(crate) fn rootless(&self) -> &[usize] {
        let has = |at: &usize| is_rootless(self.infos[*at].node);
        self.rootless.get_or_init(|| (0..self.len()).filter(has).collect())
    }

    /// The index by which [`NodeSet::allows`] identifies `rule`.
    pub(crate) fn rule(&mut self, rule: &'a Constraint) -> usize {
        if let Some(at) = self.verdicts.iter().position(|known| known.rule == rule) {
            return at;
        }
        let answers = self.roster.answers(&rule.attribute);
        let allowed = answers.different().map(|answer| rule.allows_answer(answer)).collect();
        self.verdicts.push(Verdicts { rule, answers, allowed });
        self.verdicts.len() - 1
    }

    /// Whether the node at `at` meets a rule.
    pub(crate) fn allows(&self, rule: usize, at: usize) -> bool {
        let Verdicts { answers, allowed, .. } = &self.verdicts[rule];
        allowed[answers.number(at) as usize]
    }

    /// The index by which [`NodeSet::value`] identifies `attribute`.
    pub(crate) fn attribute(&mut self, attribute: &'a NodeAttribute) -> usize {
        if let Some(at) = self.attributes.iter().position(|(known, _)| *known == attribute) {
            return at;
        }
        self.attributes.push((attribute, self.roster.answers(attribute)));
        self.attributes.len() - 1
    }

    /// A number for the value of an attribute on the node at `at`; the numbers sort in the same order as the
    /// values.
    pub(crate) fn value(&self, attribute: usize, at: usize) -> u32 {
        self.attributes[attribute].1.number(at)
    }

    /// The text of an attribute on the node at `at`; `None` if the attribute is not set.
    pub(crate) fn text(&self, attribute: usize, at: usize) -> Option<&str> {
        self.attributes[attribute].1.text(at)
    }

    /// The values of the attribute with this name.
    pub(crate) fn domains(&self, attribute: &str) -> Option<Arc<Answers>> {
        Some(self.roster.answers(&attribute.parse().ok()?))
    }

    /// The position of `node` in the order of ids.
    pub(crate) fn position(&self, node: NodeId) -> Option<usize> {
        self.roster.ids().binary_search(&node).ok()
    }

    /// The node at `at`, which must be a valid position.
    pub(crate) fn at(&self, at: usize) -> &NodeInfo<'a> {
        &self.infos[at]
    }

    /// The number of nodes.
    pub(crate) fn len(&self) -> usize {
        self.infos.len()
    }
}
