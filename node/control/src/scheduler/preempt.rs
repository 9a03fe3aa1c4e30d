//! Preemption: chooses the tasks of lower priority that are stopped to make room for a task of higher priority.
//!
//! Preemption is used only if no node is suitable. To prevent cascades, the replacement of a preempted task never
//! preempts other tasks. No more tasks are stopped than necessary: if room will become free anyway, the new task
//! waits for that room. The freed room is reserved for the new task.
//!
//! A `Class` stands for all tasks of one service. A round is one call of `reconcile`.

use std::cmp::Reverse;
use std::sync::Arc;

use swarm_model::feature::Feature;
use swarm_model::id::NodeId;
use swarm_model::ordering::OrderBy as _;
use swarm_model::resources::Resources;
use swarm_model::service::{Priority, Service};
use swarm_model::task::Task;

use super::class::Class;
use super::filter;
use super::freed_resources::{self, Fate};
use super::node_info::NodeSet;
use crate::anchoring::is_at_home;
use crate::budget::{Budgets, Spent};
use crate::round_context::RoundContext;

/// Maximum number of nodes that are examined in one round, so that many waiting tasks in a full cluster do not
/// delay all other work. In tests the limit is small, so that a few nodes are enough to reach it.
const EXAMINED_MAX: usize = if cfg!(test) { 50 } else { 50_000 };
/// The part of [`EXAMINED_MAX`] that is spent on tasks in priority order. The rest is spent on randomly chosen
/// tasks. Otherwise, a few tasks that can never get room would use up the limit in every round, and block all
/// other tasks permanently.
const EXAMINED_IN_ORDER: usize = EXAMINED_MAX / 2;

/// The result of a search for room.
#[derive(Debug)]
pub(crate) enum PreemptionResult<'a> {
    /// No room can be made, or enough room becomes free without preemption.
    None,
    /// Other tasks have used up this round's limit.
    Later,
    /// These tasks must be stopped, all on one node.
    Victims(Vec<&'a Task>),
}

/// The state of preemption in one round.
#[derive(Debug)]
pub(super) struct Preemption {
    /// The lowest priority of any service.
    lowest: Option<Priority>,
    /// Number of services with tasks to place.
    services: usize,
    examined: usize,
}

/// The cost of stopping a set of tasks on one node: the highest priority among the tasks, the sum of their
/// priorities, their number, and the node's position. The set with the lowest cost is chosen.
type Harm = (Priority, u32, usize, usize);

/// The task that needs room.
#[derive(Clone, Copy)]
pub(super) struct Asker<'t> {
    /// The waiting task; `None` if the search is for a hypothetical further task of a service.
    pub(super) task: Option<&'t Task>,
    /// The effect that the plan under construction has on other tasks.
    pub(super) fate: &'t dyn Fn(&Task) -> Fate,
}

impl Preemption {
    /// The state for a round that places tasks of this many services.
    pub(super) fn new(services: usize) -> Self {
        Self { lowest: None, services, examined: 0 }
    }

    /// Chooses the tasks to stop for `task`, if any are needed, and reserves the room that becomes free.
    pub(super) fn make_room<'a>(
        &mut self,
        facts: RoundContext<'a>,
        nodes: &mut NodeSet<'a>,
        class: &mut Class<'a>,
        task: &Task,
        only: Option<NodeId>,
        fate: &dyn Fn(&Task) -> Fate,
    ) -> PreemptionResult<'a> {
        let priority = class.service.spec.priority;
        let services = || {
            let others = Vec::from_iter(
                facts.view.services_with(Feature::Prioritized).map(|it| it.spec.priority),
            );
            let default = (others.len() < facts.view.services.len()).then(Default::default);
            others.into_iter().chain(default).min()
        };
        let lowest = *self.lowest.get_or_insert_with(|| services().unwrap_or(priority));
        if priority <= lowest || task.restart.displaced {
            return PreemptionResult::None;
        }
        let asker = Asker { task: Some(task), fate };
        let held = nodes.held_for(task.id);
        if let Some((at, ending)) = held {
            nodes.release(task.id);
            let comes = coming(facts, nodes, class, at, asker);
            if is_nothing(&nodes.lacks(at, &class.needs, &comes)) {
                nodes.hold(at, task, &class.needs, ending, comes);
                return PreemptionResult::None;
            }
            // Some of the victims that were chosen for this task will not end, so the room will not be sufficient.
            // Search again immediately, because by the next round other tasks could have taken the room that does
            // become free.
        } else if class.yields_nowhere {
            return PreemptionResult::None;
        } else if only.is_none() && !self.has_turn(facts, class, nodes.len()) {
            return PreemptionResult::Later;
        }
        let places = match only {
            Some(node) => nodes.position(node).map_or(0..0, |at| at..at + 1),
            None => 0..nodes.len(),
        };
        let mut best: Option<(Harm, Vec<&'a Task>)> = None;
        let mut budgets = Budgets::default();
        for at in places {
            if !may_make_room(facts, nodes, class, at, asker) {
                continue;
            }
            if self.examined == EXAMINED_MAX {
                return match best {
                    Some((harm, tasks)) => made(facts, nodes, class, harm, tasks, asker),
                    None => {
                        if let Some((at, ending)) = held {
                            let comes = coming(facts, nodes, class, at, asker);
                            nodes.hold(at, task, &class.needs, ending, comes);
                        }
                        PreemptionResult::Later
                    }
                };
            }
            self.examined += 1;
            if let Some(tasks) = victims(facts, nodes, class, at, asker, &mut budgets) {
                let harm = harm(facts, &tasks, at);
                if best.as_ref().is_none_or(|(least, _)| harm < *least) {
                    best = Some((harm, tasks));
                }
            }
            if best.as_ref().is_some_and(|(_, tasks)| tasks.is_empty()) {
                break;
            }
        }
        match best {
            Some((harm, tasks)) => made(facts, nodes, class, harm, tasks, asker),
            None => {
                class.yields_nowhere = only.is_none();
                PreemptionResult::None
            }
        }
    }

    /// Whether tasks of `class` may still search for room in this round.
    fn has_turn(&self, facts: RoundContext<'_>, class: &Class<'_>, nodes: usize) -> bool {
        let share = (EXAMINED_MAX - EXAMINED_IN_ORDER).checked_div(nodes).unwrap_or(1).max(1);
        let rounds = self.services.div_ceil(share).max(1);
        let second = u128::from(facts.now.as_millis() / 1000);
        let seed = class.service.id.raw() ^ (second << 64) ^ second;
        let mixed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835) >> 64;
        let rounds = u128::try_from(rounds).unwrap_or(u128::MAX);
        self.examined < EXAMINED_IN_ORDER || mixed.is_multiple_of(rounds)
    }
}

/// Reserves room on the node whose position is the last field of `harm`, and returns `tasks` as the victims.
fn made<'a>(
    facts: RoundContext<'a>,
    nodes: &mut NodeSet<'a>,
    class: &Class<'a>,
    harm: Harm,
    tasks: Vec<&'a Task>,
    asker: Asker<'_>,
) -> PreemptionResult<'a> {
    let (_, _, _, at) = harm;
    let Some(task) = asker.task else { return PreemptionResult::None };
    let mut comes = coming(facts, nodes, class, at, asker);
    for victim in &tasks {
        comes.add(&victim.needs());
    }
    nodes.hold(at, task, &class.needs, tasks.len(), comes);
    if tasks.is_empty() { PreemptionResult::None } else { PreemptionResult::Victims(tasks) }
}

/// The plan replaces the waiting task `before` by a new task of `class`. Keeps the room that was being made for
/// `before` reserved for the new task, if that room is sufficient.
pub(super) fn pass_on<'a>(
    facts: RoundContext<'a>,
    nodes: &mut NodeSet<'a>,
    class: &Class<'a>,
    before: &Task,
    fate: &dyn Fn(&Task) -> Fate,
) {
    let asker = Asker { task: Some(before), fate };
    let makers: Vec<&Arc<Task>> = facts.view.makers_of_room(before.id).collect();
    let node = makers.first().and_then(|task| task.node);
    let Some(at) = node.and_then(|node| nodes.position(node)) else { return };
    let comes = coming(facts, nodes, class, at, asker);
    let enough = is_nothing(&nodes.lacks(at, &class.needs, &comes));
    if enough && may_make_room(facts, nodes, class, at, asker) {
        nodes.hold(at, before, &class.needs, makers.len(), comes);
    }
}

fn is_nothing(resources: &Resources) -> bool {
    *resources == Resources::default()
}

/// The resources on the node at `at` that become free without further changes. If the task that needs room has an
/// ending predecessor in its slot, the predecessor's resources are included, however long the predecessor takes to
/// end.
fn coming(
    facts: RoundContext<'_>,
    nodes: &NodeSet<'_>,
    class: &Class<'_>,
    at: usize,
    asker: Asker<'_>,
) -> Resources {
    let node = nodes.at(at).node.id;
    let mut comes = freed_resources::total(facts.view, node, asker.fate);
    let own = |before: &&Arc<Task>| {
        let ends = freed_resources::ends(before, asker.fate)
            && !freed_resources::ends_soon(before, asker.fate);
        before.node == Some(node) && ends
    };
    let slot = asker.task.map(|task| task.slot);
    let slot = slot.into_iter().flat_map(|slot| facts.view.tasks_in(class.service.id, slot));
    for before in slot.filter(own) {
        comes.add(&before.template.needs());
    }
    comes
}

/// Whether the node at `at` could take a task of `class` once enough resources are free.
fn may_make_room<'a>(
    facts: RoundContext<'a>,
    nodes: &mut NodeSet<'a>,
    class: &Class<'a>,
    at: usize,
    asker: Asker<'_>,
) -> bool {
    let node = nodes.at(at).node;
    let reserved = &class.service.template.resources.reservations;
    let rejected = class.shares[at].rejected.is_some();
    if rejected || !node.description.resources.covers(reserved) || !class.may_use(nodes, at) {
        return false;
    }
    let mut place = class.candidate(nodes, at);
    place.held = place.held.saturating_add(nodes.held_by(at, class.service.id));
    if filter::check_held(&place).is_ok() {
        return true;
    }
    // Tasks that are ending count as ended.
    let own = |task: &&Arc<Task>| task.service == class.service.id;
    let ending = facts.view.tasks_on(node.id).filter(own);
    let ending = ending.filter(|task| freed_resources::ends(task, asker.fate)).count();
    place.held = place.held.saturating_sub(u32::try_from(ending).unwrap_or(u32::MAX));
    filter::check_held(&place).is_ok()
}

/// Whether `task` already fits in its reserved room on the node at `at`, without waiting for the tasks that are
/// still ending on that node.
pub(super) fn fits_by_itself(
    nodes: &NodeSet<'_>,
    class: &Class<'_>,
    task: &Task,
    at: usize,
) -> bool {
    let mut place = class.candidate(nodes, at);
    place.free = nodes.free_for(at, place.needs, task.id);
    filter::check(&place).is_ok()
}

fn priority_of(facts: RoundContext<'_>, task: &Task) -> Priority {
    facts.view.services.get(&task.service).map_or(Priority::default(), |it| it.spec.priority)
}

/// The tasks to stop on the node at `at`. Tasks are chosen by lowest priority, then those that can move, then
/// youngest first. No more are chosen than needed.
/// Empty if enough room is freed by tasks that are already ending. `None` if stopping all
/// candidates would not be enough.
fn victims<'a>(
    facts: RoundContext<'a>,
    nodes: &NodeSet<'a>,
    class: &Class<'a>,
    at: usize,
    asker: Asker<'_>,
    budgets: &mut Budgets,
) -> Option<Vec<&'a Task>> {
    let comes = coming(facts, nodes, class, at, asker);
    let short = nodes.lacks(at, &class.needs, &comes);
    if is_nothing(&short) {
        return Some(Vec::new());
    }
    let node = nodes.at(at).node.id;
    // Whether the new task's service depends on the service of `task`. If so, `task` is never preempted, because
    // the new task could not start without that dependency.
    let needed = |task: &Task| {
        let service = facts.view.services.get(&task.service);
        service.is_some_and(|it| class.service.spec.depends_on.contains(&it.spec.name))
    };
    let below = |task: &&'a Task| {
        let lesser = priority_of(facts, task) < class.service.spec.priority
            && !needed(task)
            && is_within_reach(facts, class.service, task);
        task.is_active() && task.holds_node() && lesser && (asker.fate)(task) == Fate::Open
    };
    let mut lower: Vec<&Task> =
        facts.view.tasks_on(node).map(AsRef::as_ref).filter(below).collect();
    lower.order_by_key(|task| {
        let service = facts.view.services.get(&task.service);
        let cannot_move = service.is_some_and(|service| is_at_home(facts.view, service, task));
        (priority_of(facts, task), cannot_move, Reverse(task.meta.created_at), task.id)
    });
    let mut freed = Resources::default();
    let (mut chosen, mut spent) = (Vec::new(), Spent::default());
    let ends = |task: &Task| freed_resources::ends(task, asker.fate);
    for task in lower {
        if freed.covers(&short) {
            break;
        }
        if helps(&task.needs(), &short, &freed)
            && budgets.allow(facts, task, &chosen, &mut spent, &ends)
        {
            freed.add(&task.needs());
            chosen.push(task);
        }
    }
    if !freed.covers(&short) {
        return None;
    }
    // Spare the chosen tasks that need not be stopped after all, starting with the highest priority.
    for at in (0..chosen.len()).rev() {
        let without = freed.clone().minus(&chosen[at].needs());
        if without.covers(&short) {
            freed = without;
            chosen.remove(at);
        }
    }
    Some(chosen)
}

/// Whether `more` contains a resource that is still missing. `short` is the amount that must be freed, and `freed`
/// is the amount that is freed so far.
fn helps(more: &Resources, short: &Resources, freed: &Resources) -> bool {
    more.cpu.0 > 0 && freed.cpu < short.cpu
        || more.memory.0 > 0 && freed.memory < short.memory
        || short
            .generic
            .iter()
            .any(|(kind, count)| more.generic(kind) > 0 && freed.generic(kind) < *count)
}

fn harm(facts: RoundContext<'_>, tasks: &[&Task], at: usize) -> Harm {
    let priorities = || tasks.iter().map(|task| priority_of(facts, task));
    let highest = priorities().max().unwrap_or(Priority(0));
    let sum = priorities().map(|priority| u32::from(priority.0)).sum();
    (highest, sum, tasks.len(), at)
}

/// The best node on which room could be made for one more task of `class`, and the tasks that would have to be
/// stopped there. `None` if no room can be made, or if no task would have to be stopped.
pub(super) fn outlook<'a>(
    facts: RoundContext<'a>,
    nodes: &mut NodeSet<'a>,
    class: &Class<'a>,
) -> Option<(usize, Vec<&'a Task>)> {
    let asker = Asker { task: None, fate: &|_| Fate::Open };
    let mut budgets = Budgets::default();
    let found = (0..nodes.len()).filter_map(|at| {
        if !may_make_room(facts, nodes, class, at, asker) {
            return None;
        }
        let tasks = victims(facts, nodes, class, at, asker, &mut budgets)?;
        Some((harm(facts, &tasks, at), at, tasks))
    });
    let (_, at, tasks) = found.min_by_key(|(harm, _, _)| *harm)?;
    Some((at, tasks)).filter(|(_, tasks)| !tasks.is_empty())
}

/// Whether `service` may preempt `task`. A sandboxed tenant reaches other namespaces only with a priority above
/// the default, which needs an allowance.
fn is_within_reach(facts: RoundContext<'_>, service: &Service, task: &Task) -> bool {
    let (view, own) = (facts.view, &service.spec.namespace);
    service.spec.priority > Priority::default()
        || !view.namespaces.get(own).is_some_and(|it| it.is_sandboxed())
        || view.services.get(&task.service).is_some_and(|it| it.spec.namespace == *own)
}
