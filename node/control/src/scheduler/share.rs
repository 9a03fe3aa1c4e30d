//! What each node means to one service: its tasks and failures there, and what keeps it off the node.

use std::time::Duration;

use swarm_model::fence::Barrier;
use swarm_model::meta::Version;
use swarm_model::neighbours::Relation;
use swarm_model::service::Service;
use swarm_model::taint::Effect;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;

use super::node_info::NodeSet;
use crate::enforcer::{Stance, stance};
use crate::host_ports::listens_unpublished;
use crate::rootless::has_node_with_root;
use crate::round_context::{RoundContext, is_current};
use crate::taints;

/// A node is the last choice if this many tasks of the service failed there within [`FAILURES_WITHIN`]. (The
/// values are swarmkit's.)
const FAILURES_MAX: u32 = 5;
/// Failures that are older than this do not count.
const FAILURES_WITHIN: Duration = Duration::from_secs(300);

/// The tasks of one service on one node.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Share {
    /// Number of tasks that occupy the node, including tasks that are ending. `max_replicas_per_node` limits this
    /// number.
    pub(super) held: u32,
    /// Tasks that will stay. Spreading uses only this number, because counting tasks that are about to be replaced
    /// would leave the service unevenly spread after an update.
    pub(super) staying: u32,
    /// Number of recent failures.
    pub(super) failures: u32,
    /// Set if the node has rejected the current version of the service. The value is the `meta.version` of the
    /// last rejected task, so it shows which of two rejections is older.
    pub(super) rejected: Option<Version>,
    /// The effect of the taints that the service does not tolerate.
    pub(super) taint: Option<Effect>,
    /// Why the service's namespace cannot use the node.
    pub(super) barrier: Option<Barrier>,
    /// Whether the tasks are containers that stay away, because the node has no root.
    pub(super) lacks_root: bool,
    /// Number of outdated tasks that may listen on a port of the service without publishing it.
    pub(super) listeners: u32,
    /// A rule about other tasks that a new task would break.
    pub(super) broken: Option<Relation>,
}

impl Share {
    /// Whether the node is the last choice because of failures or a taint.
    pub(super) fn is_last_choice(&self) -> bool {
        self.fails_often() || self.taint == Some(Effect::PreferNoSchedule)
    }

    /// Whether tasks of the service failed on the node repeatedly.
    pub(super) fn fails_often(&self) -> bool {
        self.failures >= FAILURES_MAX
    }

    /// Whether a taint keeps new tasks away.
    pub(super) fn is_barred(&self) -> bool {
        self.taint >= Some(Effect::NoSchedule) || self.barrier.is_some() || self.lacks_root
    }
}

/// Whether the node of `task` rejected the current version of `service`.
pub(crate) fn is_rejection(task: &Task, service: &Service) -> bool {
    task.status.state == ObservedState::Rejected && is_current(task, service)
}

/// Counts the tasks of `service` on each of `nodes`.
pub(super) fn shares(
    facts: RoundContext<'_>,
    nodes: &NodeSet<'_>,
    service: &Service,
) -> Vec<Share> {
    let mut shares = vec![Share::default(); nodes.len()];
    let fence = facts.view.namespaces.fence_of(service);
    if !fence.is_open() {
        for (at, share) in shares.iter_mut().enumerate() {
            share.barrier = fence.check(nodes.at(at).node).err();
        }
    }
    for &at in nodes.tainted() {
        shares[at].taint = taints::effect_on_new(facts.view, service, nodes.at(at).node);
    }
    if service.template.runtime.container().is_some() && has_node_with_root(facts.view, service) {
        nodes.rootless().iter().for_each(|at| shares[*at].lacks_root = true);
    }
    for task in facts.view.tasks_of(service.id) {
        let Some(at) = task.node.and_then(|node| nodes.position(node)) else { continue };
        let share = &mut shares[at];
        match task.status.state {
            ObservedState::Failed | ObservedState::Rejected => {
                let ended_at = task.status.since.min(task.meta.updated_at);
                let recent = facts.now.since(ended_at) <= FAILURES_WITHIN;
                share.failures += u32::from(recent && is_current(task, service));
                if is_rejection(task, service) {
                    share.rejected = share.rejected.max(Some(task.meta.version));
                }
            }
            ObservedState::Complete | ObservedState::Shutdown | ObservedState::Orphaned => {}
            ObservedState::New
            | ObservedState::Pending
            | ObservedState::Assigned
            | ObservedState::Accepted
            | ObservedState::Preparing
            | ObservedState::Ready
            | ObservedState::Starting
            | ObservedState::Running => {
                share.held += 1;
                share.listeners += u32::from(listens_unpublished(service, task));
                let stays = task.is_active()
                    && matches!(stance(facts, service, task), Stance::Good | Stance::Held);
                share.staying += u32::from(stays);
            }
        }
    }
    shares
}
