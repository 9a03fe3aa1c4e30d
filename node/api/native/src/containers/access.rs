//! The output, the input and the files of a container.

use std::collections::VecDeque;

use futures::{StreamExt as _, stream};
use swarm_control::node_names::NodeNames;
use swarm_gate::remote::request::{ExecAsk, Reach};
use swarm_runtime::ExecRequest;
use swarm_runtime::archive::Transfer;
use swarm_runtime::logs::LogQuery;

use super::target::Target;
use crate::errors::ApiError;
use crate::serving::answer::Lines;
use crate::serving::call::Call;
use crate::tasks::logs;
use crate::tasks::node_log_stream::NodeLogStream;
use crate::tasks::session::{self, Session, Slot};
use crate::types::LogEntry;

/// Streams the output of a container, including the output of earlier starts.
#[cfg_attr(test, utoipa::path(get, path = "/v1/containers/{ref}/logs", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("follow" = Option<bool>, Query, description = "continue until the program ends or `until` is reached"),
        ("since" = Option<String>, Query, description = "a time"),
        ("until" = Option<String>, Query, description = "a time"),
        ("tail" = Option<String>, Query, description = "number of last lines, or `all`"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "one entry per line", body = LogEntry,
            content_type = "application/x-ndjson"))))]
pub(crate) async fn output(
    api: &Call,
    reference: &str,
    wanted: LogQuery,
) -> Result<Lines<LogEntry>, ApiError> {
    let target = Target::find(api, reference).await?;
    let Target { node, found, .. } = target;
    let now = api.backend.now();
    let query = logs::as_of(wanted, now);
    let backend = api.backend.clone();
    let lines =
        move |task, query| NodeLogStream::new(backend.clone(), node, vec![task], query).entries();
    let live = found.running().map(|task| task.id).filter(|_task| query.follow);
    let past = LogQuery { follow: false, ..query };
    // `tail` limits the total number of lines across all tasks. The newest task's lines are counted first.
    let (mut shares, mut left) = (VecDeque::new(), query.tail);
    for task in found.tasks.iter().rev().map(|task| task.id) {
        let own = if live == Some(task) { query } else { past };
        if left != Some(0) || own.follow {
            shares.push_front((task, LogQuery { tail: left, ..own }));
        }
        if let Some(tail) = left.filter(|left| *left > 0 && found.tasks.len() > 1) {
            let count = lines(task, LogQuery { tail: Some(tail), ..past }).count().await;
            left = Some(tail.saturating_sub(count));
        }
    }
    let all = stream::iter(shares).flat_map(move |(task, query)| lines(task, query)).boxed();
    Ok(api.lines(logs::in_time(all, query, now).map(Ok)))
}

/// Attaches to the program of a standalone container. If no program is running, the session waits until the
/// program starts.
///
/// Needs `Connection: Upgrade` and `Upgrade: swarm-chunks`; docs/reference/api.md describes the data that
/// follows the response.
#[cfg_attr(test, utoipa::path(post, path = "/v1/containers/{ref}/attach", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 101, description = "the connection is upgraded, and carries chunks"))))]
pub(crate) async fn attach(api: &Call, reference: &str) -> Result<Session, ApiError> {
    let target = Target::find(api, reference).await?;
    target.found.check_standalone("attach to")?;
    target
        .api
        .backend
        .check_compliance(target.found.service.id, None)
        .map_err(ApiError::forbidden)?;
    let slot = Slot::reserve(api)?;
    let stream = target.local()?.attach(target.found.service.id).await;
    let place = NodeNames::of(&target.view).get(target.node);
    Ok(slot.session(&target.api, stream.map_err(ApiError::unavailable)?, place))
}

/// Copies files out of or into a container, as its root user. A standalone container does not have to be running.
///
/// Needs `Connection: Upgrade` and `Upgrade: swarm-chunks`; docs/reference/api.md describes the data that
/// follows the response.
#[cfg_attr(test, utoipa::path(post, path = "/v1/containers/{ref}/files", tag = "containers",
    request_body = Transfer,
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 101, description = "the connection is upgraded, and carries chunks"))))]
pub(crate) async fn files(
    api: &Call,
    reference: &str,
    transfer: Transfer,
) -> Result<Session, ApiError> {
    let target = Target::find(api, reference).await?;
    let slot = Slot::reserve(api)?;
    let request = ExecRequest { user: Some("0".to_owned()), ..ExecRequest::copy(transfer) };
    let place = NodeNames::of(&target.view).get(target.node);
    let stream = if let Some(task) = target.found.running() {
        let ask = Reach::Exec(ExecAsk { task: task.id, request });
        session::to_node(&target.api, &place, ask).await?
    } else {
        target.found.check_standalone("copy files of the stopped")?;
        target
            .api
            .backend
            .check_compliance(target.found.service.id, None)
            .map_err(ApiError::forbidden)?;
        let local = target.local()?;
        Box::pin(local.copy(&target.found.service, request)).await.map_err(ApiError::conflict)?
    };
    Ok(slot.session(&target.api, stream, place))
}
