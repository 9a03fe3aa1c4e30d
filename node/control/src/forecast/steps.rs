//! Describes a forecast in terms of tasks: start, replace, move, wait, stop, preempt.
//!
//! A forecast simulates a change by running `reconcile` in rounds. Its *trace* records when each task was created,
//! placed and stopped. This module reads the trace, and the views before and after the simulation.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::forecast::{Forecast, RunForecast, ServiceForecast, Step, StepKind};
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::node::Availability;
use swarm_model::node_name::NodeName;
use swarm_model::ordering::OrderBy as _;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::{Eviction, Task};
use swarm_model::task_state::ObservedState;
use swarm_model::units::{self, Timestamp};
use swarm_model::update::{UpdateKind, UpdateState};
use swarm_model::view::View;

use super::STEPS_MAX;
use super::trace::{Moment, TaskTrace, Trace};
use crate::dependencies;
use crate::node_names::NodeNames;
use crate::schedule::Schedule;
use crate::wait_reasons::WaitReasons;

/// Describes `trace`, which ended in the view `after` at `now`.
pub(super) fn tell(trace: &Trace, after: &View, now: Timestamp, finished: bool) -> Forecast {
    let (held, node_names) = (held_back(trace, after, now), NodeNames::of(&trace.before));
    let teller = Teller { trace, after, held, node_names };
    let mut slots: BTreeMap<(ServiceId, Slot), Vec<&TaskTrace>> = BTreeMap::new();
    for traced in trace.traces.values() {
        slots.entry((traced.task.service, traced.task.slot)).or_default().push(traced);
    }
    let mut told = Vec::new();
    let mut services = trace.subjects.clone();
    for ((service, _), mut traces) in slots {
        traces.order_by_key(|traced| (traced.born, traced.task.id));
        let steps = teller.slot(&traces);
        services.extend((!steps.is_empty()).then_some(service));
        told.extend(steps);
    }
    services.extend(teller.stuck());
    let waiting = teller.waiting(&services);
    told.extend(waiting.map(|task| teller.waits(task, task.status.error.clone())));
    told.extend(teller.held.iter().map(|(task, why)| teller.waits(task, why.clone())));
    told.order_by_key(|(moment, step)| (*moment, step.service, step.slot, step.kind));
    number_batches(&mut told);
    let last = told.iter().map(|(_, step)| step.after_ms).max();
    let mut steps: Vec<_> = told.into_iter().map(|(_, step)| step).collect();
    let services = services.into_iter().filter_map(|id| teller.service(id, &steps)).collect();
    let left_out = steps.len().saturating_sub(STEPS_MAX);
    steps.truncate(STEPS_MAX);
    Forecast {
        revision: trace.before.revision,
        finished,
        lasts_ms: last.unwrap_or_default(),
        services,
        steps,
        left_out: u64::try_from(left_out).unwrap_or(u64::MAX),
        warnings: Vec::new(),
    }
}

/// Numbers the batches. A batch consists of all tasks that an update creates for a service in one round.
fn number_batches(told: &mut [(Moment, Step)]) {
    let mut batches: BTreeMap<ServiceId, (Option<Moment>, u32)> = BTreeMap::new();
    for (moment, step) in told.iter_mut().filter(|(_, step)| step.kind == StepKind::Replace) {
        let (last, count) = batches.entry(step.service).or_default();
        if *last != Some(*moment) {
            (*last, *count) = (Some(*moment), *count + 1);
        }
        step.batch = *count;
    }
}

/// The tasks that should leave their node but cannot, each with the reason. Only nodes that the change affects are
/// considered. A task with a waiting replacement is left out, because the reason is reported for the replacement.
fn held_back<'a>(trace: &Trace, after: &'a View, now: Timestamp) -> Vec<(&'a Task, String)> {
    let mut held = WaitReasons::new(after, now);
    let drained = trace.nodes.iter().filter(|id| is_closed(after, **id));
    let tasks = drained.flat_map(|id| after.tasks_on(*id)).map(AsRef::as_ref);
    let is_followed = |task: &Task| {
        let mut others = after.tasks_in(task.service, task.slot);
        others.any(|other| after.waiting.contains(&other.id))
    };
    let alone = tasks.filter(|task| !is_followed(task));
    alone.filter_map(|task| Some((task, held.why(task)?))).collect()
}

/// Whether all tasks must leave node `id`.
fn is_closed(view: &View, id: NodeId) -> bool {
    let node = view.nodes.get(&id);
    node.is_none_or(|node| node.spec.availability == Availability::Drain)
}

struct Teller<'a> {
    trace: &'a Trace,
    after: &'a View,
    /// The tasks that cannot leave their node, with the reason.
    held: Vec<(&'a Task, String)>,
    /// The names of the nodes before the change. They stay valid, because no node joins during a forecast.
    node_names: NodeNames<'a>,
}

impl<'a> Teller<'a> {
    /// The steps in one slot. `traces` are its changed tasks, newest last.
    fn slot(&self, traces: &[&'a TaskTrace]) -> Vec<(Moment, Step)> {
        let first = traces.first().map(|traced| &traced.task);
        let mut before = first.and_then(|task| self.served(task));
        let mut told = Vec::new();
        let is_placed = |traced: &&&TaskTrace| traced.placed.is_some();
        for (at, traced) in traces.iter().enumerate() {
            if let Some(moment) = traced.placed {
                told.push((moment, self.comes(&traced.task, before)));
                before = Some(&traced.task);
            }
            let Some(ended) = traced.ended.filter(|_| traced.task.node.is_some()) else { continue };
            let preempted = match traced.task.eviction {
                Some(Eviction::Preempted { by }) => Some(self.name_of(by)),
                Some(Eviction::Rebalanced { .. }) | None => None,
            };
            let followed = traces[at + 1..].iter().any(|next| is_placed(&next));
            if let Some(by) = preempted {
                let reason = format!("makes room for {by}");
                told.push((ended, self.goes(&traced.task, StepKind::Preempt, reason)));
            } else if !followed && traced.task.status.state != ObservedState::Complete {
                told.push((ended, self.goes(&traced.task, StepKind::Stop, String::new())));
            }
        }
        told
    }

    /// The active, placed task that was in the slot of `task` before the change.
    fn served(&self, task: &Task) -> Option<&'a Task> {
        let tasks = self.trace.before.tasks_in(task.service, task.slot).map(AsRef::as_ref);
        let active = tasks.filter(|task| task.is_active() && task.node.is_some());
        active.max_by_key(|task| (task.status.state, task.meta.version, task.id))
    }

    fn comes(&self, task: &Task, before: Option<&Task>) -> Step {
        let kind = match before {
            Some(old) if old.template_version != task.template_version => StepKind::Replace,
            Some(old) if old.node != task.node => StepKind::Move,
            Some(_) | None => StepKind::Start,
        };
        let moment = self.trace.traces.get(&task.id).and_then(|traced| traced.placed);
        Step {
            task: before.map(|old| old.id).filter(|id| self.trace.before.tasks.contains_key(id)),
            from: before.and_then(|old| self.place(old.node)),
            to: self.place(task.node),
            ..self.step(task, kind, moment, String::new())
        }
    }

    fn goes(&self, task: &Task, kind: StepKind, reason: String) -> Step {
        let moment = self.trace.traces.get(&task.id).and_then(|traced| traced.ended);
        Step {
            task: Some(task.id).filter(|id| self.trace.before.tasks.contains_key(id)),
            from: self.place(task.node),
            ..self.step(task, kind, moment, reason)
        }
    }

    /// The services that have a stuck task. A task is stuck if the change affects a node, and the task therefore
    /// has to wait or cannot leave its node. Such a service belongs in the forecast even if nothing else happens
    /// to it.
    fn stuck(&self) -> impl Iterator<Item = ServiceId> {
        let waits = self.after.waiting.iter().filter_map(|id| self.after.tasks.get(id));
        let waits = waits.map(AsRef::as_ref).filter(|task| self.lacks_changed_node(task));
        waits.chain(self.held.iter().map(|(task, _)| *task)).map(|task| task.service)
    }

    /// Whether `task` waits because of a node that the change affects. Either the task can run only on that node,
    /// or the task's slot must leave that node.
    fn lacks_changed_node(&self, task: &Task) -> bool {
        let node = match task.slot {
            Slot::Node(node) | Slot::JobNode { node, .. } => Some(node),
            Slot::Replica(_) | Slot::Job { .. } => self.served(task).and_then(|old| old.node),
        };
        let is_new = self.trace.traces.get(&task.id).is_some_and(|traced| traced.born.is_some());
        let changed = node.filter(|node| self.trace.nodes.contains(node));
        changed.is_some_and(|node| is_new || is_closed(self.after, node))
    }

    /// Tasks of `services` that are still waiting when the forecast ends, and new tasks that waited until they
    /// were given up.
    fn waiting(&self, services: &BTreeSet<ServiceId>) -> impl Iterator<Item = &'a Task> + use<'a> {
        let waits = self.after.waiting.iter().filter_map(|id| self.after.tasks.get(id));
        let services = services.clone();
        let traces = self.trace.traces.values();
        let given_up = traces.filter(|traced| traced.born.is_some() && traced.ended.is_some());
        let given_up = given_up.map(|traced| traced.task.as_ref());
        let all = waits.map(AsRef::as_ref).chain(given_up.filter(|task| task.node.is_none()));
        all.filter(move |task| services.contains(&task.service))
    }

    fn waits(&self, task: &Task, reason: String) -> (Moment, Step) {
        let began = Moment { at: self.trace.began, round: 0 };
        let born = self.trace.traces.get(&task.id).and_then(|traced| traced.born);
        let moment = born.unwrap_or(began);
        let from = self.place(task.node);
        (moment, Step { from, ..self.step(task, StepKind::Wait, Some(moment), reason) })
    }

    fn step(&self, task: &Task, kind: StepKind, at: Option<Moment>, reason: String) -> Step {
        let after = at.map(|moment| moment.at.since(self.trace.began)).unwrap_or_default();
        Step {
            after_ms: units::millis(after),
            batch: 0,
            kind,
            service: task.service,
            name: self.name(task),
            slot: task.slot,
            task: None,
            from: None,
            to: None,
            reason,
        }
    }

    fn service(&self, id: ServiceId, steps: &[Step]) -> Option<ServiceForecast> {
        let before = self.trace.before.services.get(&id);
        let after = self.after.services.get(&id);
        let name = after.or(before)?.spec.name.to_string();
        let mut counts: BTreeMap<StepKind, u64> = BTreeMap::new();
        let own = steps.iter().filter(|step| step.service == id);
        own.for_each(|step| *counts.entry(step.kind).or_default() += 1);
        let stays = |task: &&std::sync::Arc<Task>| {
            let now = self.after.tasks.get(&task.id);
            let held = self.held.iter().any(|(held, _)| held.id == task.id);
            let stays = task.is_active() && task.node.is_some() && !held;
            stays && now.is_some_and(|now| now.is_active())
        };
        let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
        let waits = self.after.tasks_of(id).filter(|task| self.after.waiting.contains(&task.id));
        let held = self.held.iter().filter(|(task, _)| task.service == id);
        fn update(service: Option<&std::sync::Arc<Service>>) -> Option<&UpdateState> {
            service.and_then(|service| service.update.as_ref())
        }
        let ends = update(after).filter(|ends| update(before) != Some(ends));
        let kind = |update: Option<&UpdateState>| update.map(|update| update.kind);
        let asked = kind(update(self.trace.asked.services.get(&id)));
        Some(ServiceForecast {
            id,
            name,
            named: self.trace.subjects.contains(&id),
            steps: counts,
            unchanged: count(self.trace.before.tasks_of(id).filter(stays).count()),
            waiting: count(waits.count() + held.count()),
            update: ends.map(|ends| ends.word().to_owned()).unwrap_or_default(),
            reason: ends.map(|ends| self.reason(id, ends)).unwrap_or_default(),
            turns_back: asked == Some(UpdateKind::Update)
                && kind(ends) == Some(UpdateKind::Rollback),
            run: self.run(id),
            next_run_at: self.next_run_at(id),
        })
    }

    /// Why the update of `service` ended in the state `ends`, or which services it still waits for.
    fn reason(&self, service: ServiceId, ends: &UpdateState) -> String {
        let waits = self.after.services.get(&service).filter(|_| ends.is_open());
        let waits = waits.and_then(|service| dependencies::why_shut(self.after, service));
        waits.filter(|_| ends.reason.is_empty()).map_or(ends.reason.clone(), |why| why.to_string())
    }

    /// The run of job `id` that the change starts.
    fn run(&self, id: ServiceId) -> Option<RunForecast> {
        let run = self.after.newest_run(id)?;
        let begins = !self.trace.before.runs.contains_key(&(id, run.number));
        begins.then(|| RunForecast {
            number: run.number,
            state: run.phase.word().to_owned(),
            reason: run.phase.reason().to_owned(),
            completions: run.completions,
            succeeded: run.succeeded.count(),
        })
    }

    /// The next due time of job `id`, if the change refers to that job.
    fn next_run_at(&self, id: ServiceId) -> Option<Timestamp> {
        let service = self.after.services.get(&id).filter(|_| self.trace.subjects.contains(&id))?;
        let (spec, state) = (service.spec.schedule.as_ref()?, service.schedule?);
        Schedule::new(spec).ok()?.next(state.cursor.max(self.trace.began))
    }

    fn place(&self, node: Option<NodeId>) -> Option<NodeName> {
        node.map(|id| self.node_names.get(id))
    }

    fn name(&self, task: &Task) -> String {
        let services = [&self.after.services, &self.trace.before.services];
        let service = services.iter().find_map(|services| services.get(&task.service));
        let service = service.map_or("?", |service| service.spec.name.as_str());
        format!("{service}.{}", task.slot)
    }

    fn name_of(&self, id: TaskId) -> String {
        let known = self.trace.traces.get(&id).map(|traced| &traced.task);
        let task = known.or_else(|| self.trace.before.tasks.get(&id));
        task.map_or_else(|| "a more important task".to_owned(), |task| self.name(task))
    }
}
