//! `/v1/rebalance`: moves tasks that would be better placed on another node, or only lists them.

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_gate::backend::Applied;
use swarm_model::command::{Op, RELOCATIONS_MAX, Relocation};
use swarm_model::outcome::Done;

use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::consistency::Read;
#[cfg(test)]
use crate::serving::guards::IfRevision;
use crate::serving::request::{GUARD, Params, Write};
use crate::state::Api;
use crate::types::{Move, Rebalanced};

/// Default number of moves.
const MOVES: usize = 10;

/// Moves tasks to other nodes, choosing the tasks that benefit most. Each replacement starts before the old task
/// stops. The response is sent when the moves are committed, before the tasks have moved.
#[cfg_attr(test, utoipa::path(post, path = "/v1/rebalance", tag = "services",
    params(("dry-run" = Option<bool>, Query, description = "only return the moves"),
        ("max-moves" = Option<u64>, Query, description = "maximum number of moves, 1 to 100; default 10"),
        IfRevision),
    responses((status = 200, body = Rebalanced, description = "the moves"))))]
pub(crate) async fn rebalance(
    State(api): State<Api>,
    params: Params,
    write: Write,
    read: Read,
) -> Result<Response, ApiError> {
    let params = params.allow(&["dry-run", "max-moves", GUARD])?;
    let dry = params.switch("dry-run")?.unwrap_or(false);
    let most = params.count("max-moves", 1..=RELOCATIONS_MAX)?.unwrap_or(MOVES);
    let (view, now) = (read.view.clone(), api.backend.now());
    let moves = api.planning.alone(move || swarm_control::rebalance(&view, most, now)).await?;
    if dry || moves.is_empty() {
        return Ok(read.answer(&Rebalanced { moves, applied: 0, refused: 0 }));
    }
    let relocation = |it: &Move| Relocation { task: it.task, version: it.version, to: it.to.id };
    let op = Op::Evict { moves: moves.iter().map(relocation).collect() };
    // Reset the deadline, so that the time spent on planning the moves, and on waiting to plan, does not count.
    let write = Write { deadline: api.write_deadline(), ..write };
    let Applied { done, .. } = api.propose(&write, op).await?;
    let (applied, refused) = match done {
        Done::Plan { applied, refused } => (applied, refused),
        Done::Nothing | Done::Service(..) | Done::Object(..) | Done::Node(..) | Done::Token(_) => {
            (0, 0)
        }
    };
    Ok(answer::json(StatusCode::OK, &Rebalanced { moves, applied, refused }))
}
