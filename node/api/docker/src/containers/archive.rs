//! `/containers/{id}/archive`: copies files from and to a container as tar streams.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{HeaderName, HeaderValue, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::json;
use swarm_model::units::Timestamp;
use swarm_native::{SessionInput, SessionOutput};
use swarm_runtime::archive::{FileFacts, Owners, Transfer};
use swarm_runtime::chunk::{Chunk, DATA_MAX};

use super::{find, image, missing};
use crate::call::Call;
use crate::error::Error;
use crate::node::Node;
use crate::reply::{self, Reply};
use crate::session;

const STAT: HeaderName = HeaderName::from_static("x-docker-container-path-stat");
/// The mask for the file type in a mode.
const TYPE: u32 = 0o170_000;
const DIRECTORY: u32 = 0o040_000;
const LINK: u32 = 0o120_000;
/// Maps file types and special bits to Go's `FileMode`. Each entry has a mask, the masked value in a Unix mode,
/// and the corresponding bits in `FileMode`.
const GO_MODES: [(u32, u32, u32); 9] = [
    (TYPE, DIRECTORY, 1 << 31),
    (TYPE, LINK, 1 << 27),
    (TYPE, 0o060_000, 1 << 26),
    (TYPE, 0o020_000, 1 << 26 | 1 << 21),
    (TYPE, 0o010_000, 1 << 25),
    (TYPE, 0o140_000, 1 << 24),
    (0o4000, 0o4000, 1 << 23),
    (0o2000, 0o2000, 1 << 22),
    (0o1000, 0o1000, 1 << 20),
];

async fn open(
    node: &Node,
    container: &str,
    transfer: Transfer,
) -> Result<(SessionInput, SessionOutput), Error> {
    let session = node.ask().copy_in_container(container, transfer).await;
    Ok(session.map_err(missing(container))?.connect()?)
}

/// The next output of a transfer; `None` when the transfer has succeeded.
async fn next_output(from: &mut SessionOutput) -> Result<Option<Bytes>, Error> {
    let mut stderr = String::new();
    loop {
        match session::next(from).await {
            Chunk::Output(data) => return Ok(Some(data)),
            Chunk::Errors(text) => stderr.push_str(&String::from_utf8_lossy(&text)),
            Chunk::Ended(ended) if ended.code == 0 => return Ok(None),
            Chunk::Ended(ended) => {
                let message = format!("{}{}", stderr.trim_end(), ended.message);
                let is_missing = stderr.contains("no such file or directory");
                return Err(if is_missing {
                    Error::not_found(message)
                } else {
                    Error::invalid(message)
                });
            }
            _ => {}
        }
    }
}

/// Returns the query parameter `path`, and the metadata of the file at that path. `slash` is either empty or `/`,
/// and is appended to the path for the lookup.
async fn stat_path(
    call: &Call,
    container: &str,
    slash: &str,
) -> Result<(String, FileFacts), Error> {
    let path = call.query.text("path").ok_or_else(|| Error::invalid("path cannot be empty"))?;
    let look = Transfer::Look { path: format!("{path}{slash}") };
    let (mut output, mut text) = (open(&call.node, container, look).await?.1, Vec::new());
    let absent = |error: Error| match error.is_not_found() {
        true => {
            Error::not_found(format!("Could not find the file {path} in container {container}"))
        }
        false => error,
    };
    while let Some(data) = next_output(&mut output).await.map_err(absent)? {
        text.extend_from_slice(&data);
    }
    let facts =
        serde_json::from_slice(&text).map_err(|error| Error::internal(error.to_string()))?;
    Ok((path.to_owned(), facts))
}

fn with_stat(mut reply: Reply, path: &str, facts: &FileFacts) -> Result<Reply, Error> {
    let special = GO_MODES.iter().filter(|(mask, bits, _)| facts.mode & mask == *bits);
    let stat = json!({
        "name": path.split('/').rfind(|part| !part.is_empty()).unwrap_or("/"),
        "size": facts.size,
        "mode": special.fold(facts.mode & 0o777, |mode, (_, _, go)| mode | go),
        "mtime": Timestamp::from_millis(u64::try_from(facts.modified).unwrap_or_default().saturating_mul(1000)),
        "linkTarget": if facts.mode & TYPE == LINK { &facts.resolved } else { "" },
    });
    let stat = HeaderValue::try_from(STANDARD.encode(stat.to_string()));
    reply.headers_mut().insert(STAT, stat.map_err(|error| Error::internal(error.to_string()))?);
    Ok(reply)
}

/// Returns the metadata of a file in a header.
pub(crate) async fn stat(call: &Call, container: &str) -> Result<Reply, Error> {
    let (path, facts) = stat_path(call, container, "").await?;
    with_stat(reply::empty(StatusCode::OK), &path, &facts)
}

/// Sends a file or a directory.
pub(crate) async fn get(call: &Call, container: &str) -> Result<Reply, Error> {
    let (path, facts) = stat_path(call, container, "").await?;
    let (_input, mut output) =
        open(&call.node, container, Transfer::PackEntry { path: path.clone() }).await?;
    // Waiting for the first output lets an early error set the HTTP status.
    let first = next_output(&mut output).await?;
    let rest = stream::try_unfold(output, |mut output| async move {
        let piece = next_output(&mut output).await.map_err(|error| error.message)?;
        Ok(piece.map(|piece| (piece, output)))
    });
    with_stat(
        reply::stream("application/x-tar", stream::iter(first.map(Ok)).chain(rest)),
        &path,
        &facts,
    )
}

/// The user that a container runs as, if the container or its image names a user.
async fn user(node: &Node, container: &str) -> Result<Option<String>, Error> {
    let entry = find(node, container).await?;
    let user = match entry.task_template.runtime.program().user.clone() {
        Some(user) => user,
        None => image(node, &entry).await?.config.user,
    };
    Ok(Some(user).filter(|user| !user.is_empty()))
}

/// Unpacks an archive into a directory. As in Docker, `copyUIDGID` gives the files to the container's user.
pub(crate) async fn put(call: &mut Call, container: &str) -> Result<Reply, Error> {
    let owners = match call.query.flag("copyUIDGID") {
        true => user(&call.node, container).await?.map_or(Owners::Required, Owners::User),
        false => Owners::Preferred,
    };
    let (path, facts) = stat_path(call, container, "/").await?;
    if facts.mode & TYPE != DIRECTORY {
        return Err(Error::invalid(format!("extraction point {path} is not a directory")));
    }
    let unpack = Transfer::Restore { path: facts.resolved, owners };
    let (mut input, mut output) = open(&call.node, container, unpack).await?;
    let mut archive = call.take_body().into_data_stream();
    let feed = async {
        // Errors of `send` are ignored here: the output of the session reports them.
        while let Some(data) = archive.next().await {
            let cut = |error| Error::invalid(format!("the archive is incomplete: {error}"));
            let mut data = data.map_err(cut)?;
            while !data.is_empty() {
                let part = data.split_to(data.len().min(DATA_MAX));
                let _unread = input.send(&Chunk::Input(part)).await;
            }
        }
        let _unread = input.send(&Chunk::InputEnd).await;
        Ok(())
    };
    let ((), _end) = futures::future::try_join(feed, next_output(&mut output)).await?;
    Ok(reply::empty(StatusCode::OK))
}
