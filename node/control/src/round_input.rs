//! Collects the objects for a round, which is one call of `reconcile`: the services in the round's scope, and all
//! waiting or rejected tasks.
//!
//! The cost depends on the size of the scope. A service outside the scope cannot miss a deadline. The earlier
//! round that found the deadline has requested a wake-up: another round at that time, with the service in its
//! scope.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use swarm_model::feature::Feature;
use swarm_model::id::ServiceId;
use swarm_model::ordering::OrderBy as _;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::task::{Eviction, REBALANCED_WITHIN, Task};
use swarm_model::task_state::DesiredState;
use swarm_model::view::View;

use crate::draft::Draft;
use crate::round_context::{Gate, Gates, Host, RoundContext, is_current};
use crate::scope::Scope;
use crate::{anchoring, dependencies, lifecycle, restart};

/// The services and tasks that one round considers.
#[derive(Debug)]
pub(crate) struct RoundInput<'a> {
    /// The services to consider, by priority.
    pub(crate) services: Vec<&'a Service>,
    /// Tasks without an existing service.
    pub(crate) strays: Vec<&'a Task>,
    /// Whether the dependencies of each service are up. Has entries for the services in `services`, and for any
    /// other service that has waiting tasks.
    pub(crate) gates: Gates,
}

impl<'a> RoundInput<'a> {
    /// Finds the objects in `scope`, and all tasks that wait for a node. If a task still waits for its
    /// dependencies, the task is found only if its service or a dependency is in `scope`.
    pub(crate) fn new(view: &'a View, scope: &Scope) -> Self {
        let mut ids: BTreeSet<ServiceId> = scope.services.clone();
        for node in &scope.nodes {
            ids.extend(view.tasks_on(*node).map(|task| task.service));
        }
        if scope.all {
            ids.extend(view.services.keys());
            // Also add the services of all tasks, because a task's service may no longer exist. The index is
            // ordered by service, so most ids repeat the previous id.
            ids.extend(view.service_tasks.iter().map(|(service, _, _)| *service));
        } else if !scope.nodes.is_empty() {
            // An update fails when the last node that meets its constraints is gone.
            let affected = view
                .services_with(Feature::FollowsNodes)
                .filter(|it| is_global(it) || it.is_rolling());
            ids.extend(affected.map(|service| service.id));
        }
        // A prepared task may wait for the end of a removed service's task on its node.
        let removed = ids.iter().filter(|id| view.services.get(*id).is_some_and(|it| it.removing));
        let nodes = removed.flat_map(|id| view.tasks_of(*id)).filter_map(|task| task.node);
        let nodes: BTreeSet<_> = nodes.collect();
        let there = nodes.into_iter().flat_map(|it| view.tasks_on(it));
        ids.extend(there.filter(|it| it.desired == DesiredState::Ready).map(|task| task.service));
        // Always reconsider rejected tasks. Any change may add a node, or make room on a node, that has not yet
        // rejected the task's version of the service.
        let rejected = view.rejected.iter().filter_map(|task| view.tasks.get(task));
        ids.extend(rejected.map(|task| task.service));
        let waiting = view.waiting.iter().filter_map(|task| view.tasks.get(task));
        let waiting: BTreeSet<ServiceId> = waiting.map(|task| task.service).collect();
        // A service with dependencies is considered when one of its dependencies changes.
        let touched = ids.iter().filter_map(|id| view.services.get(id));
        let dependents = touched.flat_map(|service| view.dependents_of(&service.spec.name));
        let held_up = dependents.filter(|it| it.is_rolling() || waiting.contains(&it.id));
        let held_up: Vec<ServiceId> = held_up.map(|service| service.id).collect();
        ids.extend(held_up);
        let services = ids.union(&waiting).filter_map(|id| view.services.get(id));
        let gates = dependencies::gates(view, services.map(AsRef::as_ref));
        let shut = |id: &ServiceId| matches!(gates.get(id), Some(Gate::Shut { .. }));
        ids.extend(waiting.into_iter().filter(|id| !shut(id)));
        // The replacement of a task that has run does not wait for dependencies.
        let gated = view.waiting.iter().filter_map(|task| view.tasks.get(task));
        let has_run = |task: &Task| {
            let Some(service) = view.services.get(&task.service) else { return false };
            let former = (!is_current(task, service)).then(|| view.former(service)).flatten();
            anchoring::has_run(view, former.as_ref().unwrap_or(service), task.slot)
        };
        ids.extend(gated.filter(|it| shut(&it.service) && has_run(it)).map(|task| task.service));
        let mut survey = Self { services: Vec::new(), strays: Vec::new(), gates };
        for id in ids {
            match view.services.get(&id) {
                Some(service) => survey.services.push(service),
                None => survey.strays.extend(view.tasks_of(id).map(AsRef::as_ref)),
            }
        }
        survey.services.order_by_key(|service| (Reverse(service.spec.priority), service.id));
        survey
    }
}

fn is_global(service: &Service) -> bool {
    match service.spec.mode {
        ServiceMode::Global {} | ServiceMode::GlobalJob {} => true,
        ServiceMode::Replicated { .. } | ServiceMode::ReplicatedJob { .. } => false,
    }
}

/// Requests a wake-up if `task` needs a change at a later time.
pub(crate) fn note_wake(facts: RoundContext<'_>, task: &Task, draft: &mut Draft) {
    if task.status.state.is_terminal() {
        return;
    }
    if task.is_active() && task.desired == DesiredState::Ready {
        restart::delayed_until(task, facts.now)
            .into_iter()
            .for_each(|at| draft.wake(task.service, at));
    }
    if task.is_active()
        && let Some(Eviction::Rebalanced { at, .. }) = task.eviction
    {
        let lapses = at.after(REBALANCED_WITHIN);
        let ahead = lapses > facts.now && at.since(facts.now) < REBALANCED_WITHIN;
        ahead.then_some(lapses).into_iter().for_each(|at| draft.wake(task.service, at));
    }
    let service = facts.view.services.get(&task.service);
    let wait = service.and_then(|service| anchoring::wait(facts, service, task));
    // A wait without a practical end needs no timer.
    let ends = wait.and_then(|wait| wait.until).filter(|at| at.as_millis() < u64::MAX);
    ends.into_iter().for_each(|at| draft.wake(task.service, at));
    let due_at = match facts.host(task.node) {
        Host::Unplaced | Host::Gone => None,
        Host::Down(_) if task.is_active() => None,
        Host::Down(node) => Some(lifecycle::gives_up_at(node.status.since)),
        Host::Alive(node) if task.is_active() => node.drain.and_then(|drain| drain.deadline),
        Host::Alive(_) => None,
    };
    due_at.filter(|at| *at > facts.now).into_iter().for_each(|at| draft.wake(task.service, at));
}
