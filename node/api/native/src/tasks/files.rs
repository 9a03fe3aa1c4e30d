//! `/v1/tasks/{ref}/files`: copies files out of and into the working directory of a running task.

use swarm_gate::remote::request::{FilesAsk, Reach};
use swarm_runtime::archive::Transfer;

use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::tasks::session::{Session, Slot};

/// Copies files out of or into a task, as a tar stream.
///
/// Needs `Connection: Upgrade` and `Upgrade: swarm-chunks`; docs/reference/api.md describes the data that
/// follows the response.
#[cfg_attr(test, utoipa::path(post, path = "/v1/tasks/{ref}/files", tag = "tasks", request_body = Transfer,
    params(("ref" = String, Path,
            description = "id, unique prefix of the id, or name like web.1"),
        ("stale" = Option<bool>, Query)),
    responses((status = 101, description = "the connection is upgraded, and carries chunks"))))]
pub(crate) async fn copy(
    api: &Call,
    reference: &str,
    transfer: Transfer,
) -> Result<Session, ApiError> {
    let read = api.read_unmarked().await?;

    let ask = |task| Reach::Files(FilesAsk { task, transfer });
    Slot::reserve(api)?.open(api, &read, reference, ask).await
}
