//! `/v1/tasks/{ref}/terminal`: `exec` for browsers, over a WebSocket.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use swarm_control::node_names::NodeNames;
use swarm_net::transport::MessageStream;
use swarm_runtime::chunk::{Chunk, Ended, Size};

use super::exec::ExecSpec;
use super::session::{self, Slot};
use super::upgrade;
use crate::errors::ApiError;
use crate::serving::consistency::Read;
use crate::serving::request::Params;
use crate::serving::{answer, resolve};
use crate::state::Api;

const SHELL: [&str; 3] = ["sh", "-c", "command -v bash >/dev/null && exec bash; exec sh"];
/// The exit code of a session that was refused.
const REFUSED: u8 = 125;

/// Runs a program with a terminal in a task.
///
/// The request opens a WebSocket with the protocols `swarm-chunks` and `bearer.TOKEN`: see docs/reference/api.md.
#[cfg_attr(test, utoipa::path(get, path = "/v1/tasks/{ref}/terminal", tag = "tasks",
    params(("ref" = String, Path, description = "id, unique prefix of the id, or name like web.1"),
        ("namespace" = Option<String>, Query, description = "in place of the header Swarm-Namespace"),
        ("command" = Option<Vec<String>>, Query, description = "program and arguments; default: bash or sh"),
        ("container" = Option<String>, Query, description = "a sidecar or companion"),
        ("rows" = Option<u16>, Query), ("columns" = Option<u16>, Query), ("stale" = Option<bool>, Query)),
    responses((status = 101, description = "each binary message is a chunk"))))]
pub(crate) async fn terminal(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    read: Read,
    request: Request,
) -> Result<Response, ApiError> {
    params.allow(&["columns", "command", "container", "namespace", "rows", "stale"])?;
    let respond = upgrade::to_websocket(&mut request.into_parts().0)?;
    let slot = Slot::reserve(&api)?;
    let opened = async {
        let ask = spec(&params)?.into_reach()?;
        let task = session::running(&api, &read.view, resolve::task(&read.view, &reference)?)?;
        session::reach(&api, &read.view, task, ask(task.id)).await
    };
    let ApiError { status, message, .. } = match opened.await {
        Ok((stream, place)) => return Ok(respond(slot.session(&api, stream, place))),
        Err(error) => error,
    };
    // A page cannot read the response to a failed handshake.
    let (stream, other) = MessageStream::pair(2);
    let (mut sender, _receiver) = other.split();
    sender.send(Chunk::Ended(Ended { code: REFUSED, message }).to_message()).await.ok();
    sender.finish();
    let place = NodeNames::of(&read.view).get(api.backend.node_id());
    Ok(answer::refused(status, respond(slot.session(&api, stream, place))))
}

fn spec(params: &Params) -> Result<ExecSpec, ApiError> {
    let length = |key, default| {
        let given = params.count(key, 1..=u16::MAX.into());
        given.map(|it| it.and_then(|it| u16::try_from(it).ok()).unwrap_or(default))
    };
    let (given, Size { rows, columns }) = (params.texts("command"), Size::default());
    let command = if given.is_empty() { SHELL.to_vec() } else { given };
    Ok(ExecSpec {
        command: command.into_iter().map(str::to_owned).collect(),
        env: vec!["TERM=xterm-256color".to_owned()],
        user: None,
        work_dir: None,
        terminal: Some(Size { rows: length("rows", rows)?, columns: length("columns", columns)? }),
        input: true,
        container: params.text("container").map(str::to_owned),
    })
}
