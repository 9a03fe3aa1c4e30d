//! Finds the containers of one node in a view, and derives their states. This module does no I/O.

use std::sync::Arc;

use swarm_control::{Outlook, outlook};
use swarm_model::address::Holder;
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::job::RunPhase;
use swarm_model::ordering::OrderBy as _;
use swarm_model::restart::RestartCondition;
use swarm_model::service::Service;
use swarm_model::standalone::unscoped;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::resolve;
use crate::types::{ContainerEntry, ContainerState};

/// The exit code of a program that could not be started.
pub(super) const NOT_STARTED: i32 = 128;

/// A standalone container, or the container of a service's task.
#[derive(Debug, Clone)]
pub(super) struct Container {
    pub(super) service: Arc<Service>,
    /// Its tasks, the oldest first. Only a standalone container can have several tasks.
    pub(super) tasks: Vec<Arc<Task>>,
}

/// All containers of `node`.
pub(super) fn all(view: &View, node: NodeId) -> impl Iterator<Item = Container> {
    let own =
        view.services_with(Feature::Standalone).filter_map(move |it| standalone(view, node, it));
    own.chain(view.tasks_on(node).filter_map(move |task| of_task(view, node, task)))
}

/// The container of `service`, if the service is a standalone container on `node`.
pub(super) fn standalone(view: &View, node: NodeId, service: &Arc<Service>) -> Option<Container> {
    service.template.standalone().filter(|it| it.node == node)?;
    let mut tasks: Vec<_> = view.tasks_of(service.id).cloned().collect();
    tasks.order_by_key(|task| (task.slot.run(), task.restart.attempts, task.meta.created_at));
    Some(Container { service: service.clone(), tasks })
}

fn of_task(view: &View, node: NodeId, task: &Arc<Task>) -> Option<Container> {
    let container = task.template.runtime.container()?;
    let service = view.services.get(&task.service)?.clone();
    let is_own = task.node == Some(node) && container.standalone.is_none();
    is_own.then(|| Container { service, tasks: vec![task.clone()] })
}

/// Finds a container of `node` by its id, its name, or a unique prefix of its id.
///
/// # Errors
/// When no container matches, or several do.
pub(super) fn one(view: &View, node: NodeId, reference: &str) -> Result<Container, ApiError> {
    let name = reference.trim_start_matches('/');
    let exact = name.parse().ok().and_then(|id: ServiceId| view.services.get(&id));
    let named = exact.or_else(|| view.service_named(&name.parse().ok()?));
    if let Some(found) = named.and_then(|service| standalone(view, node, service)) {
        return Ok(found);
    }
    // The name of a service, or of a container on another node, is never taken as a prefix of an id.
    let is_prefix = !name.is_empty() && named.is_none();
    let is_meant = |it: &Container| (is_prefix && it.id().starts_with(name)) || it.name() == name;
    let mut found: Vec<_> = all(view, node).filter(is_meant).take(2).collect();
    if found.len() > 1 {
        return Err(ApiError::ambiguous(format!(
            "the ids of several containers begin with {name}"
        )));
    }
    let in_slot = || of_task(view, node, resolve::task(view, name).ok()?);
    let missing = || ApiError::no_route(format!("this node has no container {name}"));
    found.pop().or_else(in_slot).ok_or_else(missing)
}

/// Whether a container without a running program will be restarted. `state`, `attempts` and `outlook` belong to
/// its newest task. A restart that is already scheduled takes place even if the restart policy has changed since.
fn is_restarting(
    state: ObservedState,
    attempts: u32,
    outlook: &Outlook,
    condition: RestartCondition,
) -> bool {
    let is_last = matches!(outlook, Outlook::Done | Outlook::GivenUp { .. });
    if state.is_terminal() { condition != RestartCondition::None && !is_last } else { attempts > 0 }
}

/// The state of a container whose program is about to start. `previous` is the phase of the run before the active
/// one. A restart replaces that run, whereas a start follows its end.
fn starting_state(has_exited: bool, previous: Option<&RunPhase>) -> ContainerState {
    if !has_exited {
        ContainerState::Starting
    } else if previous.is_some_and(|phase| *phase != RunPhase::Replaced) {
        ContainerState::Relaunching
    } else {
        // Docker Compose stops following a container that is neither running nor restarting after its exit.
        ContainerState::Restarting
    }
}

impl Container {
    /// The task, if this is the container of a service's task.
    pub(super) fn of_service(&self) -> Option<&Arc<Task>> {
        self.tasks.first().filter(|_task| self.service.template.standalone().is_none())
    }

    pub(super) fn id(&self) -> String {
        self.of_service().map_or_else(|| self.service.id.to_string(), |task| task.id.to_string())
    }

    pub(super) fn name(&self) -> String {
        let name = &self.service.spec.name;
        self.of_service().map_or_else(
            || unscoped(name.as_str()).to_owned(),
            |it| format!("{name}.{}.{}", it.slot, it.id),
        )
    }

    /// The same container in a newer view; `None` if the container is gone.
    pub(super) fn again(&self, view: &View, node: NodeId) -> Option<Self> {
        match self.of_service() {
            Some(task) => of_task(view, node, view.tasks.get(&task.id)?),
            None => standalone(view, node, view.services.get(&self.service.id)?),
        }
    }

    /// Refuses the action `verb` unless this is a standalone container.
    pub(super) fn check_standalone(&self, verb: &str) -> Result<(), ApiError> {
        let Some(task) = self.of_service() else { return Ok(()) };
        Err(ApiError::conflict(format!(
            "cannot {verb} container {}: it is a task of the service {}, so only the service can change it",
            task.id, self.service.spec.name
        )))
    }

    /// The task whose program is running.
    pub(super) fn running(&self) -> Option<&Arc<Task>> {
        // A service's task stays in the starting state until it is healthy, although its program already runs.
        let runs = |task: &&Arc<Task>| {
            task.status.runs() || task.holds_node() && task.status.pid.is_some()
        };
        self.tasks.iter().rfind(runs)
    }

    /// The exit code of the most recent program that ended or failed to start.
    pub(super) fn exit_code(&self) -> i32 {
        let code = |task: &Arc<Task>| match task.status.state {
            ObservedState::Rejected => Some(NOT_STARTED),
            _ => {
                let before_restart = task.status.restarts.and_then(|it| it.last_exit);
                task.status.exit.or(before_restart).map(|exit| exit.shell_code())
            }
        };
        self.tasks.iter().rev().find_map(code).unwrap_or_default()
    }

    pub(super) fn state(&self, view: &View) -> ContainerState {
        if self.running().is_some() {
            return ContainerState::Running;
        }
        let run = view.newest_run(self.service.id).filter(|_run| self.of_service().is_none());
        let run = run.filter(|run| run.is_active() && !self.service.removing);
        let of_run = |task: &&Arc<Task>| run.is_some_and(|run| task.slot.run() == Some(run.number));
        let condition = self.service.restart_policy().condition;
        let restarts = |task: &Task| {
            let outlook = outlook(view, task, task.meta.updated_at);
            is_restarting(task.status.state, task.restart.attempts, &outlook, condition)
        };
        let has_exited = self.tasks.iter().any(|task| task.status.exit.is_some());
        let previous =
            run.and_then(|run| view.runs.get(&(run.service, run.number.saturating_sub(1))));
        let starting = starting_state(has_exited, previous.map(|run| &run.phase));
        match self.tasks.last().filter(of_run) {
            _ if self.tasks.last().is_some_and(|task| task.status.is_restarting()) => {
                ContainerState::Restarting
            }
            Some(task) if restarts(task) => ContainerState::Restarting,
            None if run.is_some() => starting,
            _ if self.tasks.iter().any(|task| task.takes_slot()) => starting,
            _ if has_exited => ContainerState::Exited,
            _ => ContainerState::Created,
        }
    }

    /// The container in the API's format. The caller has to set the field `paused`, because only the runtime knows
    /// whether the container is paused.
    pub(super) fn entry(&self, view: &View, node: NodeId) -> ContainerEntry {
        let running = self.running();
        let newest = running.or(self.tasks.last());
        let template = self.of_service().map_or(&self.service.template, |task| &task.template);
        let address = |network: &swarm_model::reference::NetworkReference| {
            let address = view.addresses.get(&(network.network, Holder::Task(running?.id)))?;
            Some((network.name.clone(), *address))
        };
        ContainerEntry {
            id: self.id(),
            name: self.name(),
            service: self.service.id,
            service_name: self.service.spec.name.to_string(),
            node,
            created_at: self.of_service().map_or(self.service.meta, |task| task.meta).created_at,
            task_template: (**template).clone(),
            state: self.state(view),
            paused: false,
            ports_closed: swarm_gate::networks::has_closed_ports(view, template),
            task: newest.map(|task| task.id),
            status: newest.map(|task| task.status.clone()),
            started_at: newest.map(|task| task.not_before.unwrap_or(task.meta.created_at)),
            exit_code: if running.is_some() { 0 } else { self.exit_code() },
            restarts: newest.map_or(0, |task| task.restart.attempts),
            addresses: template.runtime.program().networks.iter().filter_map(address).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scheduled_restart_is_shown_after_the_policy_is_turned_off() {
        let open = &Outlook::Open;
        assert!(is_restarting(ObservedState::Assigned, 3, open, RestartCondition::None));
        assert!(!is_restarting(ObservedState::Rejected, 3, open, RestartCondition::None));
        assert!(!is_restarting(ObservedState::Assigned, 0, open, RestartCondition::Any));
        assert!(is_restarting(ObservedState::Rejected, 0, open, RestartCondition::Any));
    }

    #[test]
    fn starting_a_stopped_container_is_not_a_restart() {
        for ended in
            [RunPhase::Complete, RunPhase::Stopped, RunPhase::Failed { reason: String::new() }]
        {
            assert_eq!(starting_state(true, Some(&ended)), ContainerState::Relaunching);
        }
        assert_eq!(starting_state(true, Some(&RunPhase::Replaced)), ContainerState::Restarting);
        assert_eq!(starting_state(false, None), ContainerState::Starting);
    }

    #[test]
    fn no_restart_is_shown_after_the_last_attempt_or_a_success() {
        let (policy, used_up) =
            (RestartCondition::OnFailure, Outlook::GivenUp { reason: String::new() });
        assert!(is_restarting(ObservedState::Failed, 2, &Outlook::Open, policy));
        assert!(!is_restarting(ObservedState::Failed, 3, &used_up, policy));
        assert!(!is_restarting(ObservedState::Complete, 0, &Outlook::Done, policy));
    }
}
