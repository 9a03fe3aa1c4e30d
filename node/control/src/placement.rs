//! Chooses nodes for the tasks of a round, which is one call of `reconcile`. Tasks are placed by priority.
//! Existing tasks that wait for a node generally come before new tasks.
//!
//! If a task fits nowhere, its predecessor may be stopped first, or tasks of lower priority may be preempted.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use swarm_model::id::{IdSource, NodeId, ServiceId, TaskId};
use swarm_model::port::Port;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::units::Timestamp;

use crate::anchoring::has_run;
use crate::budget;
use crate::draft::Draft;
use crate::enforcer::{Stance, is_staged};
use crate::host_ports::{gives_up_port, may_stop_first};
use crate::orchestrator::handover::{can_stage, stages};
use crate::orchestrator::{Old, PlacementRequest, PlacementRequests, Seed, Trial};
use crate::reasons;
use crate::restart::delayed_until;
use crate::scheduler::{Fate, PreemptionResult, Scheduler, Wish};
use crate::shared_network;
use crate::surge::Surge;
use crate::transfer;
use crate::volume_affinity;

/// A round examines only a limited number of nodes for preemption. If other tasks have used up that limit, a task
/// searches for room again after this delay.
const LATER: Duration = Duration::from_secs(1);

/// Places the tasks in `needs`. Records each task's node in `draft`, or the reason why the task has no node.
pub(crate) fn place<'a>(
    scheduler: Scheduler<'a>,
    mut needs: PlacementRequests<'a>,
    draft: Draft,
    ids: &mut dyn IdSource,
) -> Draft {
    let permits = std::mem::take(&mut needs.permits);
    let (started, leaving, surge) = Default::default();
    let mut round = Placer { scheduler, draft, started, permits, leaving, surge };
    round.place(needs, ids);
    round.draft
}

/// The placement phase of a round.
struct Placer<'a> {
    scheduler: Scheduler<'a>,
    draft: Draft,
    /// Services with a task that was placed in this round.
    started: BTreeSet<ServiceId>,
    /// For services in an update: how many more tasks may be retried while the old tasks still run.
    permits: BTreeMap<ServiceId, usize>,
    /// For services with ports: tasks that are being stopped while their replacements run on other nodes.
    leaving: BTreeMap<ServiceId, Vec<&'a Task>>,
    /// What the placed tasks take of quotas.
    surge: Surge,
}

/// Why a task has no node yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wait {
    /// No node has room for the task.
    NoRoom,
    /// The task has to wait, regardless of free resources.
    HeldUp,
}

/// Whether `need` replaces a running task of an older template.
fn is_outdated(need: &PlacementRequest<'_>) -> bool {
    need.old.is_some_and(|old| old.stance == Stance::Outdated)
}

/// The sort key for placement: services with a higher priority come first.
fn importance(service: &Service) -> impl Ord + use<> {
    Reverse(service.spec.priority)
}

impl<'a> Placer<'a> {
    /// Places tasks by priority. Tasks of equal priority are placed in this order:
    ///
    /// 1. Tasks whose predecessor has just left its node. They come first so that no waiting task takes that room.
    /// 2. Waiting tasks, oldest first.
    /// 3. New tasks that inherit reserved room from their predecessor.
    /// 4. Replacements of preempted tasks. They come late so that they cannot take the room that was made for
    ///    other tasks.
    /// 5. All other new tasks.
    ///
    /// New tasks that can be postponed (`voluntary`) come after the tasks of all priorities. Finally, each waiting
    /// task that got no node is given the reason.
    fn place(&mut self, needs: PlacementRequests<'a>, ids: &mut dyn IdSource) {
        let PlacementRequests { mut waiting, new, .. } = needs;
        waiting.sort_by_cached_key(|(task, need)| {
            let displaced = task.restart.displaced;
            let order = (importance(need.service), displaced, !self.had_place(need, displaced));
            (order, task.meta.created_at, task.id)
        });
        let mut new: Vec<_> =
            new.into_iter().map(|(seed, need)| (self.replaced_task(&need), seed, need)).collect();
        new.sort_by_key(|(before, _, need)| {
            (need.voluntary, importance(need.service), before.is_none())
        });
        let (mut waiting, mut new) = (waiting.into_iter().peekable(), new.into_iter().peekable());
        let mut unplaced = Vec::new();
        loop {
            let first = match (waiting.peek(), new.peek()) {
                (None, None) => break,
                (Some(_), None) => true,
                (None, Some(_)) => false,
                (Some((task, waits)), Some((before, seed, comes))) => {
                    let displaced = task.restart.displaced;
                    let last = displaced && before.is_some()
                        || self.had_place(comes, seed.record.displaced)
                            && !self.had_place(waits, displaced);
                    let order = importance(waits.service).cmp(&importance(comes.service));
                    comes.voluntary || order.is_lt() || order.is_eq() && !last
                }
            };
            if first {
                let Some((task, need)) = waiting.next() else { break };
                if !self.place_waiting(task, &need) {
                    unplaced.push((task, need));
                }
            } else {
                let Some((before, seed, need)) = new.next() else { break };
                self.place_new(before, seed, &need, ids);
            }
        }
        unplaced.iter().for_each(|(task, need)| self.vacate(task, need));
        self.swap_ports(&unplaced);
        let (count, now) = (unplaced.len(), self.scheduler.now());
        for (turn, (task, need)) in reasons::in_turn(unplaced).into_iter().enumerate() {
            let held_up = self.held_up(&need, delayed_until(task, now));
            let wish = self.wish(&need);
            let refusal = || self.scheduler.refusal(task, need.service, &wish);
            let reason = held_up.unwrap_or_else(refusal);
            reasons::tell(task, &reason, (turn, count), now, &mut self.draft);
            reasons::tell_overdue(need.service, task, &reason, now, &mut self.draft);
        }
    }

    /// Whether the slot of `need` has no running task now, but had a task on a node. Always false if `displaced`
    /// is set, which means that the earlier task was preempted.
    fn had_place(&self, need: &PlacementRequest<'_>, displaced: bool) -> bool {
        let view = self.scheduler.facts().view;
        let mut tasks = view.tasks_in(need.service.id, need.slot);
        !displaced && need.old.is_none() && tasks.any(|task| task.node.is_some())
    }

    /// Why a task is not placed, regardless of free resources. The task may wait for other services, for a volume
    /// or for an update permit. If its template has not run in the slot yet, a task with dependencies also waits
    /// until its restart `delay` is over, because the dependencies may be down again by then.
    fn held_up(&self, need: &PlacementRequest<'_>, delay: Option<Timestamp>) -> Option<Rc<str>> {
        let PlacementRequest { service, trial, .. } = need;
        let facts = self.scheduler.facts();
        if let Err(why) = shared_network::narrow(facts.view, service, need.slot, need.wish) {
            return Some(why);
        }
        if let Some(why) = transfer::wait_reason(facts.view, service, need.slot, need.wish.only) {
            return Some(why);
        }
        if !service.spec.depends_on.is_empty() && !has_run(facts.view, service, need.slot) {
            if let Some(why) = facts.shut(service) {
                return Some(Rc::clone(why));
            }
            if delay.is_some() {
                return Some("waits for its restart delay to end".into());
            }
        }
        let is_staged = |old| stages(facts.view, service, old, true) && can_stage(facts.view);
        if !need.old.is_some_and(is_staged)
            && let Some(why) = volume_affinity::in_use(facts.view, service, need.slot)
        {
            return Some(why);
        }
        if let Some(why) = volume_affinity::namesake(facts.view, service, need.slot)
            .or_else(|| volume_affinity::share_in_use(facts.view, service, need.slot))
            .or_else(|| {
                volume_affinity::unrestored(facts.view, service, need.slot, need.wish.only?)
            })
            .or_else(|| self.surge.obstacle(facts.view, service, need.slot))
        {
            return Some(why);
        }
        let full = trial.is_late() && self.permits.get(&service.id).is_none_or(|left| *left == 0);
        full.then(|| "waits for its turn: other tasks of the new version are being tried".into())
    }

    /// The nodes that the task of `need` may have, unless it is held up.
    fn wish(&self, need: &PlacementRequest<'_>) -> Wish {
        let view = self.scheduler.facts().view;
        shared_network::narrow(view, need.service, need.slot, need.wish).unwrap_or(need.wish)
    }

    /// Records that the task of `need` was placed.
    fn start(&mut self, need: &PlacementRequest<'_>) {
        self.started.insert(need.service.id);
        self.surge.add(self.scheduler.facts().view, need.service);
        self.take_permit(need);
    }

    /// Takes a permit for `need` if it is a retry.
    fn take_permit(&mut self, need: &PlacementRequest<'_>) {
        if need.trial.is_late()
            && let Some(left) = self.permits.get_mut(&need.service.id)
        {
            *left = left.saturating_sub(1);
        }
    }

    /// Places the waiting `task`. Returns whether it got a node.
    fn place_waiting(&mut self, task: &'a Task, need: &PlacementRequest<'a>) -> bool {
        if self.held_up(need, delayed_until(task, self.scheduler.now())).is_some() {
            self.yield_place(need, Wait::HeldUp);
            return false;
        }
        let facts = self.scheduler.facts();
        let resumed =
            need.wish.only.filter(|it| transfer::resumes_on(facts, need.service, need.slot, *it));
        let wish = self.wish(need);
        match self
            .scheduler
            .place_waiting(task, need.service, &wish)
            .or_else(|why| resumed.ok_or(why))
        {
            Ok(node) => {
                self.start(need);
                self.draft.assign(task, node, None);
                true
            }
            Err(_reason) => {
                let is_staged = is_staged(task) && is_outdated(need) && can_stage(facts.view);
                let gets_room = match need.old.filter(|old| is_staged && self.may_follow(need, old))
                {
                    Some(_) if self.has_port_coming(need) => true,
                    Some(old) => return self.place_in_place(task, need, old.task),
                    None => !is_staged && self.yield_place(need, Wait::NoRoom),
                };
                if !gets_room && !need.trial.is_late() {
                    self.preempt(task, need);
                }
                false
            }
        }
    }

    /// Whether the staged task of `need` may take the room of `old`. A version that has run and failed may not.
    fn may_follow(&self, need: &PlacementRequest<'a>, old: &Old<'_>) -> bool {
        let facts = self.scheduler.facts();
        need.wish.allows(old.task.node)
            && !(need.trial == Trial::Retry && has_run(facts.view, need.service, need.slot))
            && self.draft.fate(old.task) == Fate::Open
            && old.yields(need.service, &self.scheduler)
            && self.draft.may_stop(facts, need.service, old.task, &[])
    }

    /// Assigns the staged `task` to the node of `old`, where it fits once `old` has ended. Returns whether it did.
    fn place_in_place(&mut self, task: &Task, need: &PlacementRequest<'a>, old: &Task) -> bool {
        let Some(node) = self.scheduler.place_in_place(need.service, old) else { return false };
        self.start(need);
        self.draft.assign(task, node, Some(old.id));
        true
    }

    /// Chooses the node for a new task. An update leaves a task that writes to a node's files on that node, if it
    /// fits.
    fn choose(&mut self, need: &PlacementRequest<'a>) -> Result<NodeId, Rc<str>> {
        let writes = need.service.template.default_order().is_some();
        let wish = self.wish(need);
        let stays = is_outdated(need) && writes && wish.is_open();
        let old = need.old.and_then(|old| old.task.node).filter(|_| stays);
        let near = old.and_then(|node| self.scheduler.place(need.service, &Wish::on(node)).ok());
        near.map_or_else(|| self.scheduler.place(need.service, &wish), Ok)
    }

    /// Finds a task in the slot of `need` that this plan removes while other tasks are being preempted to make
    /// room for it. The new task can inherit that room.
    fn replaced_task(&self, need: &PlacementRequest<'a>) -> Option<&'a Task> {
        let view = self.scheduler.facts().view;
        if view.making_room.is_empty() {
            return None;
        }
        let mut tasks = view.tasks_in(need.service.id, need.slot).map(AsRef::as_ref);
        tasks.find(|task: &&Task| {
            self.draft.removes(task.id) && view.makers_of_room(task.id).next().is_some()
        })
    }

    /// Creates the task for `need`, and places it if there is room. `before` is the result of
    /// [`Self::replaced_task`].
    fn place_new(
        &mut self,
        before: Option<&Task>,
        mut seed: Seed,
        need: &PlacementRequest<'a>,
        ids: &mut dyn IdSource,
    ) {
        if need.voluntary && need.trial == Trial::None && self.started.contains(&need.service.id) {
            return;
        }
        if self.draft.is_full() {
            self.draft.leave(need.service.id);
            return;
        }
        let now = self.scheduler.now();
        let delay = seed.not_before.filter(|until| *until > now);
        let held_up = self.held_up(need, delay);
        if held_up.is_some() && need.trial == Trial::Retry {
            return;
        }
        let placed = match &held_up {
            Some(why) => Err(Rc::clone(why)),
            None => self.choose(need),
        };
        if placed.is_err() && need.old.is_some_and(|old| old.moves_to().is_some()) {
            return;
        }
        if placed.is_err() {
            // Tasks of higher priority were placed earlier in this round, and may have preempted the task that the
            // new task replaces.
            let view = self.scheduler.facts().view;
            let mut tasks = view.tasks_in(need.service.id, need.slot);
            seed.record.displaced |= tasks.any(|task| self.draft.preempts(task.id));
        }
        let mut task = seed.into_task(need, placed.as_ref(), now, ids);
        let view = self.scheduler.facts().view;
        // A template from before pods passes the id itself as the uid.
        if need.service.template.pod().is_some() && need.service.spec.owner.resource.is_some() {
            task.id = TaskId::from_raw(view.new_uid(task.id.raw()));
        }
        let is_staged = need.old.is_some_and(|old| stages(view, need.service, old, placed.is_ok()));
        let writers = volume_affinity::removed_writers(view, need.service);
        if is_staged || writers.iter().any(|it| task.node.is_none_or(|node| node == *it)) {
            task.desired = DesiredState::Ready;
        }
        if let Some(until) = task.not_before {
            self.draft.wake(need.service.id, until);
        }
        self.draft.create(task);
        for ended in &need.replaced {
            self.draft.stop(ended);
        }
        let wait = held_up.map_or(Wait::NoRoom, |_why| Wait::HeldUp);
        if placed.is_ok() {
            self.start(need);
        } else if (is_staged && is_outdated(need) || !self.yield_place(need, wait))
            && wait == Wait::NoRoom
            && let Some(before) = before
        {
            let draft = &self.draft;
            self.scheduler.pass_on(before, need.service, &|task| draft.fate(task));
        }
    }

    /// Stops the old task before the replacement has a node. The old task is stopped if that makes room for the
    /// replacement, or if the old task must not stay on its node. Returns true if the old task is stopped, or if
    /// another stopping task will free the room.
    fn yield_place(&mut self, need: &PlacementRequest<'a>, wait: Wait) -> bool {
        let helps = |old: &Old<'_>| match wait {
            Wait::NoRoom if need.trial == Trial::Retry => false,
            Wait::NoRoom => old.yields(need.service, &self.scheduler),
            Wait::HeldUp => old.stance == Stance::Forbidden,
        };
        let old = need.old.filter(helps);
        let Some(old) = old else { return false };
        match old.stance {
            Stance::Outdated if self.has_port_coming(need) => {}
            Stance::Outdated => {
                let facts = self.scheduler.facts();
                let ends = self.draft.give_way_within(facts, need.service, old.task, &[]);
                if ends {
                    self.take_permit(need);
                }
                return ends;
            }
            Stance::Good
            | Stance::Drained { .. }
            | Stance::Forbidden
            | Stance::Evicted { .. }
            | Stance::Lost
            | Stance::Held => self.draft.stop(old.task),
        }
        true
    }

    /// Whether another task of the same service is already being stopped and will free a port for `need`. If so,
    /// no further task has to be stopped.
    fn has_port_coming(&mut self, need: &PlacementRequest<'a>) -> bool {
        let service = need.service;
        if !service.template.ports.iter().any(Port::is_counted) || need.wish.only.is_some() {
            return false;
        }
        let (view, draft) = (self.scheduler.facts().view, &self.draft);
        let ends = |task: &Task| !task.is_active() || draft.fate(task) == Fate::Ending;
        let leaves = |task: &&Task| {
            let mut others = view.tasks_in(service.id, task.slot);
            let mut replaced = || others.any(|other| !ends(other) && other.node.is_some());
            task.holds_node() && ends(task) && replaced()
        };
        let leaving = self.leaving.entry(service.id);
        let leaving = leaving.or_insert_with(|| {
            view.tasks_of(service.id).map(AsRef::as_ref).filter(leaves).collect()
        });
        leaving.iter().any(|task| self.scheduler.fits_in_place(service, task))
    }

    /// Handles a `task` that waits to replace an old task on a drained node. If the ports of `task` are in use on
    /// all other nodes, `task` cannot start, and the old task would never leave the drained node. In that case,
    /// this function stops the old task if the service runs elsewhere, and its `--min-available` allows it.
    fn vacate(&mut self, task: &Task, need: &PlacementRequest<'a>) {
        let Some(Old { task: old, stance: Stance::Drained { .. } }) = need.old else { return };
        let (facts, service) = (self.scheduler.facts(), need.service);
        let may_come = facts.shut(service).is_some() || self.scheduler.keeps_room(task);
        let draft = &self.draft;
        let ends = |task: &Task| task.id == old.id || draft.fate(task) == Fate::Ending;
        if !may_come
            && self.scheduler.lacks_ports(service, &|task| draft.fate(task))
            && !budget::served(facts, service, &ends).is_empty()
        {
            self.draft.give_way_within(facts, service, old, &[]);
        }
    }

    /// Stops old tasks first if their updates wait for each other's host ports.
    fn swap_ports(&mut self, unplaced: &[(&'a Task, PlacementRequest<'a>)]) {
        let (facts, mut in_cycles) = (self.scheduler.facts(), None);
        for (task, need) in unplaced {
            let Some(Old { task: old, stance: Stance::Outdated }) = need.old else { continue };
            let may_yield = gives_up_port(need.service, old)
                && may_stop_first(need.service)
                && need.trial != Trial::Retry
                && self.held_up(need, delayed_until(task, facts.now)).is_none();
            if !may_yield {
                continue;
            }
            let (scheduler, draft) = (&mut self.scheduler, &self.draft);
            let in_cycles =
                in_cycles.get_or_insert_with(|| scheduler.in_port_cycles(&|task| draft.fate(task)));
            if in_cycles.contains(&old.id)
                && self.draft.give_way_within(facts, need.service, old, &[])
            {
                self.take_permit(need);
            }
        }
    }

    /// Stops tasks of lower priority if that makes room for `task`.
    fn preempt(&mut self, task: &'a Task, need: &PlacementRequest<'a>) {
        let draft = &self.draft;
        let fate = |task: &Task| draft.fate(task);
        let left = draft.changes_left();
        match self.scheduler.make_room(task, need.service, &need.wish, &fate) {
            PreemptionResult::None => {}
            PreemptionResult::Later => {
                let now = self.scheduler.now();
                self.draft.wake(need.service.id, now.after(LATER));
            }
            // Stopping only some of the victims would not free enough room.
            PreemptionResult::Victims(victims) if victims.len() > left => {
                self.draft.leave(need.service.id)
            }
            PreemptionResult::Victims(victims) => {
                victims.into_iter().for_each(|victim| self.draft.preempt(victim, task.id));
            }
        }
    }
}
