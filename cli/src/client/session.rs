//! An interactive connection to a task, after the HTTP upgrade.

use http::{Method, StatusCode, header};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde::Serialize;
use swarm_native::PROTOCOL;
use swarm_runtime::chunk::{ChunkReader, ChunkWriter};
use tokio::io::{ReadHalf, WriteHalf};

use super::{Client, DEADLINE, Query, connection, refusal, target, too_slow};
use crate::exit::{Exit, Failure};

type Io = TokioIo<Upgraded>;

/// Both directions of the connection.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) reader: ChunkReader<ReadHalf<Io>>,
    pub(crate) writer: ChunkWriter<WriteHalf<Io>>,
}

impl Client {
    /// Starts a session. Dropping the session ends the program or connection at the remote end.
    ///
    /// # Errors
    /// When the API refuses the request, with the matching exit code. `Exit::Unreachable` if no node responds.
    pub(crate) async fn open_session<B: Serialize + Sync>(
        &self,
        path: &str,
        query: Query<'_>,
        body: &B,
    ) -> Result<Session, Failure> {
        let body = serde_json::to_vec(body)
            .map_err(|error| Failure::failed(format!("cannot write the request: {error}")))?;
        let request = connection::Request::new(Method::POST, target(path, query), None, Some(body))
            .upgrade(PROTOCOL);
        let open = connection::open(&self.destination, &request, &self.tasks);
        let answer = tokio::time::timeout(DEADLINE, open)
            .await
            .map_err(|_elapsed| too_slow(&self.destination))?
            .map_err(|error| error.into_failure(&self.destination))?;
        if answer.status() != StatusCode::SWITCHING_PROTOCOLS {
            let reply = connection::collect(answer)
                .await
                .map_err(|error| error.into_failure(&self.destination))?;
            return Err(refusal::failure(reply.status, &reply.body));
        }
        if answer.headers().get(header::UPGRADE).is_none_or(|name| name != PROTOCOL) {
            return Err(Failure::failed("the node's answer is not understood: wrong protocol"));
        }
        let upgraded = hyper::upgrade::on(answer)
            .await
            .map_err(|error| Failure::failed(format!("the connection was lost: {error}")))?;
        let (reading, writing) = tokio::io::split(TokioIo::new(upgraded));
        Ok(Session { reader: ChunkReader::new(reading, &[]), writer: ChunkWriter::new(writing) })
    }
}

/// The error for a connection that was closed too early.
pub(crate) fn lost(why: &str) -> Failure {
    Failure::new(Exit::Unreachable, format!("the connection to the node was lost: {why}"))
}
