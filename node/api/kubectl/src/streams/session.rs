//! Opens sessions with tasks through the native API.

use bytes::Bytes;
use futures::FutureExt as _;
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::handshake;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use swarm_native::PROTOCOL;
use swarm_native::types::ErrorBody;
use swarm_runtime::chunk::{ChunkReader, ChunkWriter};
use tokio::io::{ReadHalf, WriteHalf, split};

use crate::node::{Node, parse};
use crate::reply::Error;

/// The message if a session ends without a result.
pub(super) const LOST: &str = "the session with the pod was lost";

type Io = TokioIo<Upgraded>;
/// The two halves of a session. The session stays open until both halves are dropped.
pub(super) type Session = (ChunkWriter<WriteHalf<Io>>, ChunkReader<ReadHalf<Io>>);

/// Opens a session: posts `body` to the route `path` of the native API, and upgrades the connection.
///
/// # Errors
/// When the node refuses.
pub(super) async fn open(node: &Node, path: &str, body: Bytes) -> Result<Session, Error> {
    let stream = node.0.connect().map_err(Error::internal)?;
    let (mut sender, connection) =
        handshake(TokioIo::new(stream)).await.map_err(Error::internal)?;
    node.0.spawn("inner api client", connection.with_upgrades().map(drop).boxed());
    let request = Request::post(path)
        .header(header::HOST, "swarm")
        .header(header::CONNECTION, "upgrade")
        .header(header::UPGRADE, PROTOCOL)
        .body(Full::new(body));
    let request = request.map_err(Error::internal)?;
    let answer = sender.send_request(request).await.map_err(Error::internal)?;
    let status = answer.status();
    if status != StatusCode::SWITCHING_PROTOCOLS {
        let body = answer.into_body().collect().await.map_err(Error::internal)?.to_bytes();
        return Err(Error::new(status, parse::<ErrorBody>(&body)?.message));
    }
    let upgraded = hyper::upgrade::on(answer).await.map_err(Error::internal)?;
    let (from, to) = split(TokioIo::new(upgraded));
    Ok((ChunkWriter::new(to), ChunkReader::new(from, &[])))
}
