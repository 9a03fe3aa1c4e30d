//! `DELETE /v1/tasks/{ref}`: removes an ended task from the history of its job.

use swarm_gate::backend::{Applied, ProposeError};
use swarm_model::command::Op;
use swarm_model::id::RequestId;
use swarm_model::outcome::{Done, Rejection};
use swarm_model::plan::Change;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::serving::resolve;

/// Maximum number of attempts. The request is evaluated again if the task or the leader changes in the meantime.
const ATTEMPTS: u128 = 8;

/// Removes an ended task of a job, with its output. The run keeps its numbers of successes and failures.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/tasks/{ref}", tag = "tasks", operation_id = "remove_task",
    params(("ref" = String, Path, description = "id, unique prefix of the id, or name like batch.run3.7"),
        ("dry-run" = Option<bool>, Query, description = "only check the request")),
    responses((status = 200, description = "false if the task was already being removed", body = bool))))]
pub(crate) async fn remove(api: &Call, reference: &str, is_dry: bool) -> Result<bool, ApiError> {
    let write = api.write()?;
    let id = api.settle(reference, |view| Ok(resolve::task(view, reference)?.id)).await?;

    let desired = DesiredState::Remove;
    for attempt in 0..ATTEMPTS {
        // Ignore a failure: if there is no majority, proposing the change will report that.
        api.barrier().await.ok();
        let view = api.backend.view();
        let Some(task) = view.tasks.get(&id).filter(|task| task.desired < desired) else {
            return Ok(false);
        };
        if let Some(reason) = why_needed(&view, task) {
            return Err(ApiError::conflict(format!("task {id} cannot be removed: {reason}")));
        }
        if is_dry {
            return Ok(true);
        }
        let changes = vec![Change::SetDesired { task: id, version: task.meta.version, desired }];
        let op = Op::ApplyPlan { term: api.backend.consensus().term, base: view.revision, changes };
        // The cluster remembers the result of a request id, so each attempt needs its own id.
        let request = RequestId::from_raw(write.request.raw().wrapping_add(attempt));
        match api.try_propose(&write, request, op).await {
            Ok(Applied { done: Done::Plan { applied: 1.., .. }, .. }) => return Ok(true),
            Ok(_) | Err(ProposeError::Rejected(Rejection::StaleTerm { .. })) => {}
            Err(error) => return Err(api.refused(error)),
        }
    }
    Err(ApiError::unavailable("the task keeps changing: try again"))
}

/// Why the cluster still needs `task`; `None` if the task is only kept as history.
fn why_needed(view: &View, task: &Task) -> Option<&'static str> {
    let Some(number) = task.slot.run().filter(|_| task.template.standalone().is_none()) else {
        return Some("it does not belong to a job");
    };
    if !task.status.state.is_terminal() {
        return Some("it has not ended");
    }
    let run = view.runs.get(&(task.service, number)).filter(|run| run.is_active())?;
    let is_open = run.index_of(task.slot).is_some_and(|index| !run.succeeded.contains(index));
    let mut slot = view.tasks_in(task.service, task.slot);
    let is_replaced = slot.any(|it| it.meta.created_at > task.meta.created_at);
    (is_open && !is_replaced)
        .then_some("the job needs it to count attempts until a new task replaces it")
}
