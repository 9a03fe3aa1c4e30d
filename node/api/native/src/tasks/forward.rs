//! `/v1/services/{ref}/forward`, `/v1/tasks/{ref}/forward`: a connection to a port of a running task.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarm_control::task_name;
use swarm_gate::remote::request::{ForwardAsk, Reach};
use swarm_model::node::Reachability;
use swarm_model::node_name::NodeName;
use swarm_model::ordering::OrderBy as _;
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_net::transport::MessageStream;
use swarm_runtime::chunk::Chunk;
use tokio::time::{sleep, timeout};

use super::session;
use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::serving::request::Params;
use crate::serving::resolve;
use crate::state::Api;
use crate::tasks::session::{Session, Slot};

/// Maximum number of a service's tasks that are tried for one connection.
const TRIES_MAX: usize = 5;
/// How long a task's node may take to connect, or to report that the task refuses the connection.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long the first task is tried alone. After that, the next task is tried in parallel. Whichever task accepts
/// first gets the connection.
const HEAD_START: Duration = Duration::from_secs(1);

pub(crate) fn port(params: &Params) -> Result<u16, ApiError> {
    let port = params.text("port").and_then(|text| text.parse().ok());
    port.filter(|port| *port > 0).ok_or_else(|| {
        ApiError::invalid("the parameter `port` is missing or invalid: give a port from 1 to 65535")
    })
}

/// Connects to a port of a ready task of a service, choosing the tasks in turn.
///
/// Needs `Connection: Upgrade` and `Upgrade: swarm-chunks`; docs/reference/api.md describes the data that
/// follows the response.
#[cfg_attr(test, utoipa::path(post, path = "/v1/services/{ref}/forward", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("port" = u16, Query, description = "port on which the task listens"),
        ("stale" = Option<bool>, Query)),
    responses((status = 101, description = "the connection is upgraded, and carries chunks"))))]
pub(crate) async fn to_service(
    api: &Call,
    reference: &str,
    port: u16,
) -> Result<Session, ApiError> {
    let read = api.read_unmarked().await?;
    let slot = Slot::reserve(api)?;
    let service = read.found(resolve::service(&read.view, reference))?;
    let takes = |task: &&Arc<Task>| task.takes_work();
    let mut running: Vec<_> = read.view.tasks_of(service.id).filter(takes).collect();
    if running.is_empty() {
        let name = &service.spec.name;
        let hint = format!("`swarm service ps {name}` shows the reason");
        return Err(ApiError::conflict(format!("service {name} has no ready task: {hint}")));
    }
    running.order_by_key(|task| task.slot);
    let turn = api.turn.fetch_add(1, Ordering::Relaxed) % running.len();
    running.rotate_left(turn);
    let node = |task: &Task| task.node.and_then(|node| read.view.nodes.get(&node));
    running.order_by_key(|task| {
        node(task).is_none_or(|node| node.status.reachability == Reachability::Down)
    });
    let tries = running.into_iter().take(TRIES_MAX);
    let tries = tries.map(|task| connect(api, &read.view, task, port));
    match first(tries).await {
        Ok((stream, place)) => Ok(slot.session(api, stream, place)),
        Err(refusals) => {
            let refusals: Vec<_> = refusals.into_iter().map(|error| error.message).collect();
            Err(ApiError::unavailable(refusals.join("; ")))
        }
    }
}

/// Runs the attempts in `tries` until one succeeds, and returns that attempt's result. The next attempt starts
/// after [`HEAD_START`], or at once if an attempt fails. If all attempts fail, returns the errors.
async fn first<T, E>(
    mut tries: impl Iterator<Item = impl Future<Output = Result<T, E>>>,
) -> Result<T, Vec<E>> {
    let (mut going, mut failures) = (FuturesUnordered::new(), Vec::new());
    loop {
        let next = tries.next();
        let is_last = next.is_none();
        going.extend(next);
        let head_start = async {
            if is_last {
                pending::<()>().await;
            }
            sleep(HEAD_START).await;
        };
        tokio::select! {
            tried = going.next() => match tried {
                Some(Ok(found)) => return Ok(found),
                Some(Err(failure)) => failures.push(failure),
                None => return Err(failures),
            },
            () = head_start => {}
        }
    }
}

/// Connects to a port of a running task.
///
/// Needs `Connection: Upgrade` and `Upgrade: swarm-chunks`; docs/reference/api.md describes the data that
/// follows the response.
#[cfg_attr(test, utoipa::path(post, path = "/v1/tasks/{ref}/forward", tag = "tasks",
    params(("ref" = String, Path,
            description = "id, unique prefix of the id, or name like web.1"),
        ("port" = u16, Query, description = "port on which the task listens"),
        ("stale" = Option<bool>, Query)),
    responses((status = 101, description = "the connection is upgraded, and carries chunks"))))]
pub(crate) async fn to_task(api: &Call, reference: &str, port: u16) -> Result<Session, ApiError> {
    let read = api.read_unmarked().await?;
    let slot = Slot::reserve(api)?;
    let task = read.found(resolve::task(&read.view, reference))?;
    let task = session::running(api, &read.view, task)?;
    let (stream, place) = connect(api, &read.view, task, port).await?;
    Ok(slot.session(api, stream, place))
}

/// Connects to `port` of the task, and waits at most [`PATIENCE`] until the task has accepted the connection.
async fn connect(
    api: &Api,
    view: &View,
    task: &Task,
    port: u16,
) -> Result<(MessageStream, NodeName), ApiError> {
    let name = task_name(view, task);
    let silent = |_late| ApiError::unavailable(format!("{name}: its node does not answer"));
    timeout(PATIENCE, accepted(api, view, task, port)).await.map_err(silent)?
}

async fn accepted(
    api: &Api,
    view: &View,
    task: &Task,
    port: u16,
) -> Result<(MessageStream, NodeName), ApiError> {
    let ask = Reach::Forward(ForwardAsk { task: task.id, port });
    let (mut stream, place) = session::reach(api, view, task, ask).await?;
    let said = match stream.recv().await {
        Ok(Some(message)) => Chunk::of_message(message).map_err(|error| error.to_string()),
        Ok(None) => Err("its node closed the connection".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    let name = task_name(view, task);
    match said {
        Ok(Chunk::Ping) => Ok((stream, place)),
        Ok(Chunk::Ended(ended)) => Err(ApiError::unavailable(ended.message)),
        Ok(_) => Err(ApiError::unavailable(format!("{name}: its node sent an unexpected answer"))),
        Err(why) => Err(ApiError::unavailable(format!("{name}: {why}"))),
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{BoxFuture, FutureExt as _};
    use tokio::time::Instant;

    use super::*;

    type Try = BoxFuture<'static, Result<&'static str, &'static str>>;

    fn silent() -> Try {
        async {
            sleep(PATIENCE).await;
            Err("silent")
        }
        .boxed()
    }

    fn at_once(what: Result<&'static str, &'static str>) -> Try {
        async move { what }.boxed()
    }

    #[tokio::test(start_paused = true)]
    async fn silent_nodes_do_not_prevent_a_connection_to_others() {
        let begun = Instant::now();
        let all = [silent(), silent(), at_once(Err("refused")), at_once(Ok("fine"))];
        assert_eq!(first(all.into_iter()).await, Ok("fine"));
        assert_eq!(begun.elapsed(), 2 * HEAD_START);
        let begun = Instant::now();
        let all = [silent(), at_once(Err("refused")), silent()];
        assert_eq!(first(all.into_iter()).await, Err(vec!["refused", "silent", "silent"]));
        assert_eq!(begun.elapsed(), HEAD_START + PATIENCE);
        let nothing: [Try; 0] = [];
        assert_eq!(first(nothing.into_iter()).await, Err(vec![]));
    }
}
