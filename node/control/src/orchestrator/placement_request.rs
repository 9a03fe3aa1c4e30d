//! The tasks that the orchestrator needs the scheduler to place.
//!
//! This module has only plain data and the conversion into a `NewTask`. It places nothing.

use std::collections::BTreeMap;
use std::rc::Rc;

use swarm_model::id::{IdSource, NodeId, ServiceId, TaskId};
use swarm_model::node::Node;
use swarm_model::plan::NewTask;
use swarm_model::restart::RestartRecord;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::enforcer::{Stance, meets_constraints, takes};
use crate::host_ports::{may_stop_first, needs_port_of};
use crate::scheduler::{Scheduler, Wish, is_rejection};

/// All tasks to place in one call of `reconcile`.
#[derive(Debug, Default)]
pub(crate) struct PlacementRequests<'a> {
    /// Existing tasks without a node.
    pub(crate) waiting: Vec<(&'a Task, PlacementRequest<'a>)>,
    /// Tasks that do not exist yet.
    pub(crate) new: Vec<(Seed, PlacementRequest<'a>)>,
    /// For services in an update: how many tasks may be retried.
    pub(crate) permits: BTreeMap<ServiceId, usize>,
}

/// A request to place one task.
#[derive(Debug)]
pub(crate) struct PlacementRequest<'a> {
    /// Its service.
    pub(crate) service: &'a Service,
    /// Its slot.
    pub(crate) slot: Slot,
    /// The preferred node.
    pub(crate) wish: Wish,
    /// The task that runs in the slot in the meantime.
    pub(crate) old: Option<Old<'a>>,
    /// Ended tasks that the new one replaces.
    pub(crate) replaced: Vec<&'a Task>,
    /// Whether the task can be postponed while another task of the service starts.
    pub(crate) voluntary: bool,
    /// The task's role in an update. The update limits how many tasks start at a time.
    pub(crate) trial: Trial,
}

/// The role of a new task in an update of its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Trial {
    /// The task is not part of an update.
    #[default]
    None,
    /// The first attempt to run the new version in this slot.
    First,
    /// The new version failed in this slot, and the old task is still running. The new task is placed only if a
    /// permit is free. No task is stopped to make room for the new task.
    Retry,
    /// The previous attempt found no node in time. The new version has not failed, so the old task may be stopped
    /// to make room for this attempt. In all other respects, this attempt is treated like a retry.
    Late,
}

impl Trial {
    /// Whether an earlier attempt has already made the slot count as failed.
    pub(crate) fn is_late(self) -> bool {
        match self {
            Self::Retry | Self::Late => true,
            Self::None | Self::First => false,
        }
    }
}

/// A task that keeps running until its replacement runs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Old<'a> {
    /// The task.
    pub(crate) task: &'a Task,
    /// Why the task is replaced.
    pub(crate) stance: Stance,
}

impl Old<'_> {
    /// Whether to stop the old task when its replacement has found no node. An outdated task is stopped if
    /// stopping it makes enough room for the replacement (stop-first). A task must be stopped if its node no
    /// longer meets its constraints. A task on a drained node keeps running until the drain's deadline, because
    /// the replacement could not use the resources on that node anyway.
    pub(crate) fn yields(&self, service: &Service, scheduler: &Scheduler<'_>) -> bool {
        match self.stance {
            Stance::Forbidden => true,
            Stance::Outdated => {
                may_stop_first(service)
                    && !service.is_paused()
                    && scheduler.fits_in_place(service, self.task)
            }
            Stance::Drained { .. }
            | Stance::Evicted { .. }
            | Stance::Good
            | Stance::Lost
            | Stance::Held => false,
        }
    }

    /// Whether the new version is still to be tried on this task's node, where only a port keeps it out. The
    /// port may be free on other nodes in name only, because a foreign program has it there.
    pub(super) fn has_untried_place(&self, view: &View, service: &Service) -> bool {
        let is_untried = |id: NodeId| {
            let is_suitable =
                |node: &Node| takes(view, service, node) && meets_constraints(service, node);
            view.nodes.get(&id).is_some_and(|node| is_suitable(node))
                && !view
                    .tasks_on(id)
                    .any(|it| it.service == service.id && is_rejection(it, service))
        };
        self.stance == Stance::Outdated
            && !service.is_paused()
            && needs_port_of(service, self.task)
            && self.task.node.is_some_and(is_untried)
    }

    /// The node that a user asked to move the task to, if any. No other node is acceptable.
    pub(crate) fn moves_to(&self) -> Option<NodeId> {
        match self.stance {
            Stance::Evicted { to } => Some(to),
            Stance::Forbidden
            | Stance::Outdated
            | Stance::Drained { .. }
            | Stance::Good
            | Stance::Lost
            | Stance::Held => None,
        }
    }
}

/// The restart data of a new task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Seed {
    /// The restart record of its slot.
    pub(crate) record: RestartRecord,
    /// The end of its restart delay.
    pub(crate) not_before: Option<Timestamp>,
}

impl Seed {
    /// Creates the task. `placed` is the task's node, or the reason why the task has to wait for a node.
    pub(crate) fn into_task(
        self,
        need: &PlacementRequest<'_>,
        placed: Result<&NodeId, &Rc<str>>,
        now: Timestamp,
        ids: &mut dyn IdSource,
    ) -> NewTask {
        let PlacementRequest { service, slot, .. } = *need;
        let not_before = self.not_before.filter(|until| *until > now);
        NewTask {
            id: TaskId::draw(ids),
            service: service.id,
            template_version: service.template_version,
            slot,
            node: placed.ok().copied(),
            pending: placed.err().map(ToString::to_string).unwrap_or_default(),
            desired: match not_before {
                Some(_) => DesiredState::Ready,
                None => DesiredState::Running,
            },
            not_before,
            restart: self.record,
            voluntary: need.trial != Trial::None,
        }
    }
}
