//! The orchestrator: decides for each service which tasks are stopped, which change, and which are needed.
//!
//! The orchestrator chooses no nodes. The needed tasks are passed to the scheduler after all services have been
//! handled.

mod addresses;
mod clock;
pub(crate) mod completed;
mod failure_text;
mod fallback;
mod global;
pub(crate) mod handover;
pub(crate) mod job;
mod obstacles;
mod overlap;
mod paced;
mod permits;
mod placement_request;
mod replicated;
mod retry;
mod round;
pub(crate) mod rule;
mod slot;
mod stage;
mod surplus;
mod template_choice;
mod update;
mod update_monitor;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use swarm_model::id::{NodeId, TaskId};
use swarm_model::meta::Version;
use swarm_model::ordering::OrderBy as _;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;

use self::round::{Round, by_slot, history_limit};
use crate::draft::Draft;
use crate::lifecycle;
use crate::round_context::RoundContext;
use crate::scheduler::REJECTIONS_MAX;

pub(crate) use placement_request::{Old, PlacementRequest, PlacementRequests, Seed, Trial};

/// Decides for one service.
pub(crate) fn plan_service<'a>(
    facts: RoundContext<'a>,
    service: &'a Service,
    tasks: &[&'a Task],
    needs: &mut PlacementRequests<'a>,
    draft: &mut Draft,
) {
    if service.removing {
        lifecycle::remove_service(facts, service, tasks, draft);
        return;
    }
    let rejections = rejections(tasks);
    let mut round = Round { facts, service, rejections, needs, draft };
    match service.spec.mode {
        ServiceMode::Replicated { replicas } => replicated::plan(&mut round, tasks, replicas),
        ServiceMode::Global {} => global::plan(&mut round, tasks),
        ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob {} => {
            job::plan(&mut round, tasks);
        }
    }
}

/// The newest rejected task for each combination of node and template version. The set holds at most
/// `REJECTIONS_MAX` tasks. More are not needed, because after that many rejections the scheduler treats all nodes
/// as tried.
fn rejections(tasks: &[&Task]) -> BTreeSet<TaskId> {
    let mut newest: BTreeMap<(Version, Option<NodeId>), &Task> = BTreeMap::new();
    for task in tasks.iter().filter(|task| task.status.state == ObservedState::Rejected) {
        let known = newest.entry((task.template_version, task.node)).or_insert(task);
        if known.meta.version < task.meta.version {
            *known = task;
        }
    }
    let mut newest: Vec<&Task> = newest.into_values().collect();
    newest.order_by_key(|task| Reverse(task.meta.version));
    newest.iter().take(REJECTIONS_MAX).map(|task| task.id).collect()
}
