//! `/v1/tasks/{ref}/files`: copies files out of and into the working directory of a running task.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use swarm_gate::remote::request::{FilesAsk, Reach};
use swarm_runtime::archive::Transfer;

use super::session::Client;
use crate::errors::ApiError;
use crate::serving::consistency::Read;
use crate::serving::request::Params;
use crate::state::Api;
use crate::types::ErrorBody;

/// Copies files out of or into a task, as a tar stream.
///
/// Needs `Connection: Upgrade` and `Upgrade: swarm-chunks`; docs/reference/api.md describes the data that
/// follows the response.
#[utoipa::path(post, path = "/v1/tasks/{ref}/files", tag = "tasks", request_body = Transfer,
    params(("ref" = String, Path,
            description = "id, unique prefix of the id, or name like web.1"),
        ("stale" = Option<bool>, Query)),
    responses((status = 101, description = "the connection is upgraded, and carries chunks"),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(crate) async fn copy(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    read: Read,
    request: Request,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let (client, transfer) = Client::asking(request, &api).await?;
    let ask = |task| Reach::Files(FilesAsk { task, transfer });
    client.open_and_forward(&api, &read, &reference, ask).await
}
