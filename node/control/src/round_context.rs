//! The inputs of a round, which is one call of `reconcile`: the view, the time, and the state of each task's node.
//!
//! This module only reads the view, and makes no decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use swarm_model::id::{NodeId, ServiceId};
use swarm_model::meta::Version;
use swarm_model::node::{Node, Reachability};
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::platforms::Platforms;

/// Whether new tasks of a service may start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Gate {
    /// All dependencies of the service are up.
    Open {
        /// The time since which the dependencies have been up. The time is exact only for services in an update,
        /// because only updates need the exact time.
        since: Timestamp,
    },
    /// The tasks must wait.
    Shut {
        /// The services that the tasks wait for, and why those services are not up.
        why: Rc<str>,
    },
}

/// The gates of services that depend on others.
pub(crate) type Gates = BTreeMap<ServiceId, Gate>;

/// Service versions that one node has rejected, but that have not been tried on every suitable node yet.
pub(crate) type Untried = BTreeSet<(ServiceId, Version)>;

/// The arguments of a round; cheap to copy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RoundContext<'a> {
    pub(crate) view: &'a View,
    pub(crate) now: Timestamp,
    /// When the leader was elected, on the same clock as `now`.
    pub(crate) led_since: Timestamp,
    /// Whether schedules and deadlines of jobs are ignored.
    pub(crate) still: bool,
    /// A copy of each service that is being updated, with the template from before the update. Slots that the
    /// update has not reached yet use this template.
    pub(crate) former: &'a BTreeMap<ServiceId, Service>,
    /// The versions that can still be tried on another node.
    pub(crate) untried: &'a Untried,
    /// The gates of services that depend on others.
    pub(crate) gates: &'a Gates,
    /// The platforms that each image lacks, as far as they are known.
    pub(crate) platforms: &'a Platforms,
}

/// Empty placeholder data, used to read a view outside of a round.
#[derive(Debug, Default)]
pub(crate) struct Nothing {
    former: BTreeMap<ServiceId, Service>,
    untried: Untried,
    gates: Gates,
    platforms: Platforms,
}

/// Builds [`RoundContext::former`] for `services`.
pub(crate) fn former<'s>(
    view: &View,
    services: impl Iterator<Item = &'s Service>,
) -> BTreeMap<ServiceId, Service> {
    services.filter_map(|service| Some((service.id, view.former(service)?))).collect()
}

/// The state of a task's node.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Host<'a> {
    /// The task has no node yet.
    Unplaced,
    /// The node was removed from the cluster.
    Gone,
    /// The node is down.
    Down(&'a Node),
    /// The node is reachable, or has not been contacted yet.
    Alive(&'a Node),
}

impl<'a> Host<'a> {
    /// Classifies a node that is a member of the cluster.
    pub(crate) fn member(node: &'a Node) -> Self {
        match node.status.reachability {
            Reachability::Down => Self::Down(node),
            Reachability::Unknown | Reachability::Ready => Self::Alive(node),
        }
    }
}

impl<'a> RoundContext<'a> {
    /// A context for reading `view` outside of a round.
    pub(crate) fn for_reading(view: &'a View, now: Timestamp, nothing: &'a Nothing) -> Self {
        let Nothing { former, untried, gates, platforms } = nothing;
        let (led_since, still) = (Timestamp::default(), false);
        Self { view, now, led_since, still, former, untried, gates, platforms }
    }

    /// Names the services that new tasks of `service` must wait for; `None` if there are none. The result does not
    /// say whether a node has room for the tasks.
    pub(crate) fn shut(&self, service: &Service) -> Option<&'a Rc<str>> {
        match self.gates.get(&service.id)? {
            Gate::Shut { why } => Some(why),
            Gate::Open { .. } => None,
        }
    }

    /// The state of `node`.
    pub(crate) fn host(&self, node: Option<NodeId>) -> Host<'a> {
        let Some(id) = node else { return Host::Unplaced };
        self.view.nodes.get(&id).map_or(Host::Gone, |node| Host::member(node))
    }

    /// Whether an unwanted `task` can be removed from the state, because the task has no process left.
    pub(crate) fn has_vanished(&self, task: &Task) -> bool {
        if task.status.state.is_terminal() {
            return true;
        }
        match self.host(task.node) {
            Host::Unplaced | Host::Gone => true,
            Host::Down(_) | Host::Alive(_) => false,
        }
    }
}

/// Whether `task` has the current template of its service.
pub(crate) fn is_current(task: &Task, service: &Service) -> bool {
    task.template_version == service.template_version
}

/// Whether tasks of `slot` can run on one node only.
pub(crate) fn is_bound(slot: Slot) -> bool {
    match slot {
        Slot::Node(_) | Slot::JobNode { .. } => true,
        Slot::Replica(_) | Slot::Job { .. } => false,
    }
}

/// Whether `task` ended without being stopped, and has not been replaced yet. (A replaced task has the desired
/// state Shutdown.)
pub(crate) fn ended_by_itself(task: &Task) -> bool {
    task.status.state.is_terminal() && task.desired <= DesiredState::Running
}

/// The sort key for the tasks of one slot, newest last. Inactive tasks that were stopped or replaced come first.
/// Active tasks come next, and tasks that ended by themselves and still await a replacement come last. Within each
/// group, tasks are sorted by the revision of their last change. Timestamps are not used, because time may jump
/// backwards when a node with a different clock becomes the leader.
pub(crate) fn recency(task: &Task) -> impl Ord + use<> {
    (ended_by_itself(task), task.is_active(), task.meta.version, task.id)
}
