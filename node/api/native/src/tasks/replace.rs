//! `/v1/tasks/{ref}/replace`: stops one task. The leader then starts another task in the same slot.

use std::collections::BTreeSet;

use swarm_gate::backend::{Applied, ProposeError};
use swarm_model::command::Op;
use swarm_model::id::{RequestId, TaskId};
use swarm_model::node::Reachability;
use swarm_model::outcome::{Done, Rejection};
use swarm_model::plan::Change;
use swarm_model::service::ServiceMode;
use swarm_model::task::Task;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::serving::request::{Params, Write};
use crate::serving::resolve;
use crate::state::Api;

/// Maximum number of attempts. The request is evaluated again if the service or its tasks change in the meantime.
const ATTEMPTS: u128 = 16;

/// Stops a task, so that a new task takes its slot. This does not count as a restart. The response is sent before
/// the task has ended.
#[cfg_attr(test, utoipa::path(post, path = "/v1/tasks/{ref}/replace", tag = "tasks",
    params(("ref" = String, Path, description = "id, unique prefix of the id, or name like web.1"),
        ("keep-available" = Option<bool>, Query,
            description = "answer 409 if fewer ready tasks than MinAvailable would be left"),
        ("force" = Option<bool>, Query,
            description = "count the task as ended if its node is down"),
        ("dry-run" = Option<bool>, Query, description = "only check the request")),
    responses((status = 200, description = "false if the task was already stopping or has ended", body = bool))))]
pub(crate) async fn replace(
    api: &Call,
    reference: &str,
    how: Replacement,
) -> Result<bool, ApiError> {
    let write = api.write()?;
    let Replacement { is_dry, is_forced, keeps_available } = how;
    let id = api.settle(reference, |view| Ok(resolve::task(view, reference)?.id)).await?;
    let is_changed = is_forced && !is_dry && write_off(api, &write, id).await?
        || give_up(api, &write, id, keeps_available, is_dry).await?;
    Ok(is_changed)
}

/// Counts the task `id` as ended, so that its slot no longer waits for it. Returns `false` unless the task's node
/// is down.
async fn write_off(api: &Api, write: &Write, id: TaskId) -> Result<bool, ApiError> {
    let decide = |view: &View| {
        let task = view.tasks.get(&id).filter(|task| task.holds_node());
        let is_down = |task: &&std::sync::Arc<Task>| {
            let node = task.node.and_then(|node| view.nodes.get(&node));
            node.is_some_and(|node| node.status.reachability == Reachability::Down)
        };
        let reason = "a user gave it up while its node was down".to_owned();
        Ok(task.filter(is_down).map(|it| Change::Orphan {
            task: id,
            version: it.meta.version,
            reason,
        }))
    };
    change_task(api, write, ATTEMPTS, decide, false).await
}

/// Makes the task `id` give up its slot. Returns `false` if the task was stopping already, or has ended.
pub(crate) async fn give_up(
    api: &Api,
    write: &Write,
    id: TaskId,
    keeps_available: bool,
    is_dry: bool,
) -> Result<bool, ApiError> {
    let decide = |view: &View| {
        let Some(task) = view.tasks.get(&id).filter(|task| task.is_active()) else {
            return Ok(None);
        };
        if keeps_available {
            check_minimum(view, task)?;
        }
        // The change is refused if any task of the service has changed since the view. This keeps two concurrent
        // requests from each stopping a task when the service can spare only one.
        Ok(Some(Change::Yield { task: id, version: task.meta.version }))
    };
    change_task(api, write, 0, decide, is_dry).await
}

/// Applies the change that `decide` derives from the newest view. Returns `false` if there is none. The attempts
/// are numbered from `first`.
async fn change_task(
    api: &Api,
    write: &Write,
    first: u128,
    decide: impl Fn(&View) -> Result<Option<Change>, ApiError>,
    is_dry: bool,
) -> Result<bool, ApiError> {
    for attempt in first..first + ATTEMPTS {
        // Ignore a failure: if there is no majority, proposing the change will report that.
        api.barrier().await.ok();
        let view = api.backend.view();
        let Some(change) = decide(&view)? else { return Ok(false) };
        if is_dry {
            return Ok(true);
        }
        let changes = vec![change];
        let op = Op::ApplyPlan { term: api.backend.consensus().term, base: view.revision, changes };
        // The cluster remembers the result of a request id, so each attempt has its own id.
        let request = RequestId::from_raw(write.request.raw().wrapping_add(attempt));
        match api.try_propose(write, request, op).await {
            Ok(Applied { done: Done::Plan { applied: 1.., .. }, .. }) => return Ok(true),
            Ok(_) | Err(ProposeError::Rejected(Rejection::StaleTerm { .. })) => {}
            Err(error) => return Err(api.refused(error)),
        }
    }
    Err(ApiError::unavailable("the tasks of the service keep changing: try again"))
}

/// Checks that the service still meets its `MinAvailable` without `task`. Only ready tasks count.
fn check_minimum(view: &View, task: &Task) -> Result<(), ApiError> {
    let Some(spec) = view.services.get(&task.service).map(|it| &it.spec) else { return Ok(()) };
    let serves = |it: &Task| {
        let node = it.node.and_then(|node| view.nodes.get(&node));
        it.takes_work() && node.is_some_and(|node| node.status.reachability != Reachability::Down)
    };
    let slots = |counts: &dyn Fn(&Task) -> bool| {
        let tasks = view.tasks_of(task.service).filter(|it| counts(it));
        tasks.map(|it| it.slot).collect::<BTreeSet<_>>().len()
    };
    let wanted = match spec.mode {
        ServiceMode::Replicated { replicas } => usize::try_from(replicas).unwrap_or(usize::MAX),
        ServiceMode::Global {} => slots(&Task::takes_slot),
        ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob {} => return Ok(()),
    };
    let least = spec.min_available.map_or(0, |share| share.of(wanted));
    let left = slots(&|it| it.id != task.id && serves(it));
    if serves(task) && left < least {
        let name = &spec.name;
        let message =
            format!("service {name} needs {least} ready tasks, but only {left} would be left");
        return Err(ApiError::conflict(message));
    }
    Ok(())
}

/// How a task is replaced.
#[derive(Debug, Clone, Copy, Default)]
pub struct Replacement {
    /// Only checks.
    pub is_dry: bool,
    /// Also gives up a task whose node does not answer.
    pub is_forced: bool,
    /// Refuses if too few tasks would stay available.
    pub keeps_available: bool,
}

impl Replacement {
    pub(crate) fn of(query: &Params) -> Result<Self, ApiError> {
        let [is_dry, is_forced, keeps] =
            ["dry-run", "force", "keep-available"].map(|key| query.flag(key));
        Ok(Self { is_dry: is_dry?, is_forced: is_forced?, keeps_available: keeps? })
    }
}
