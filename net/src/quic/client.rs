//! Makes calls to other nodes. Each call uses its own stream on the connection to the peer, and must end within
//! the caller's deadline.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quinn::{Connection, ConnectionError};
use swarm_model::id::NodeId;
use tokio::time::{Instant, timeout_at};

use super::framed::{FrameReader, FrameWriter};
use super::link::Link;
use super::shared::Shared;
use crate::frame;
use crate::rpc::wire::{RequestHead, Status};
use crate::rpc::{Kind, Method, Refusal, RefusalCode};
use crate::stream::{MessageReceiver, MessageSender, MessageStream};
use crate::transport::CallError;

/// A call that is being made.
pub(crate) struct Call {
    pub(crate) to: NodeId,
    pub(crate) method: Method,
    pub(crate) body: Bytes,
    pub(crate) deadline: Instant,
}

impl Call {
    pub(crate) fn new(to: NodeId, method: Method, body: Bytes, deadline: Duration) -> Self {
        Self { to, method, body, deadline: Instant::now() + deadline }
    }

    /// Sends a unary call and waits for its response.
    pub(crate) async fn unary(self, shared: Arc<Shared>) -> Result<Bytes, CallError> {
        self.check(Kind::Unary)?;
        let (answer, _stream) = self.exchange(&shared).await?;
        Ok(answer)
    }

    /// Makes sure that there is a connection.
    pub(crate) async fn connect(self, shared: Arc<Shared>) -> Result<(), CallError> {
        let link = shared.pool.link(self.to, self.method.rule().lane);
        self.connection(&link, &shared).await.map(drop)
    }

    /// Opens a stream and waits until the peer admits the stream.
    pub(crate) async fn stream(self, shared: Arc<Shared>) -> Result<MessageStream, CallError> {
        self.check(Kind::Stream)?;
        let (_empty, (writer, mut reader)) = self.exchange(&shared).await?;
        reader._link =
            shared.pool.known(self.to, self.method.rule().lane).map(|it| it.streams.clone());
        let (sender, receiver) =
            (MessageSender::from_quic(writer), MessageReceiver::from_quic(reader, None));
        Ok(MessageStream::new(sender, receiver))
    }

    /// Checks the kind of the call and the size of the request before anything is sent.
    fn check(&self, kind: Kind) -> Result<(), CallError> {
        if self.method.rule().kind != kind {
            let message = format!("{:?} is not a {kind:?} call", self.method);
            return Err(Refusal::new(RefusalCode::UnknownMethod, message).into());
        }
        let (size, limit) = (self.body.len(), self.method.longest_request());
        if size > limit {
            return Err(CallError::TooLarge { size, limit });
        }
        Ok(())
    }

    async fn exchange(
        &self,
        shared: &Arc<Shared>,
    ) -> Result<(Bytes, (FrameWriter, FrameReader)), CallError> {
        let link = shared.pool.link(self.to, self.method.rule().lane);
        let (mut again, mut was_sent) = (true, false);
        loop {
            let connection = match self.connection(&link, shared).await {
                // The first attempt sent the request, so the peer may have acted on it. The error from connecting
                // again would tell the caller the opposite, so return `Closed` instead.
                Err(error) if was_sent && !error.may_have_executed() => {
                    return Err(CallError::Closed);
                }
                connected => connected?,
            };
            let attempt = attempt(&connection, self.method, self.body.clone(), self.deadline);
            let result = match timeout_at(self.deadline, attempt).await {
                Ok(result) => result,
                Err(_elapsed) => return Err(CallError::DeadlineExceeded),
            };
            match result {
                Err(Fault::NotSent) if again => {}
                // The peer has restarted and does not know this connection, so no response will ever arrive on it.
                // The request is sent once more, on a new connection.
                Err(Fault::Call(CallError::Closed)) if again && was_reset(&connection) => {
                    was_sent = true
                }
                Err(Fault::NotSent) => return Err(CallError::Closed),
                Err(Fault::Call(error)) => return Err(error),
                Ok(answered) => return Ok(answered),
            }
            link.lost(&connection);
            again = false;
        }
    }

    async fn connection(
        &self,
        link: &Arc<Link>,
        shared: &Arc<Shared>,
    ) -> Result<Connection, CallError> {
        if let Some(connection) = link.live() {
            return Ok(connection);
        }
        timeout_at(self.deadline, link.connection(shared)).await.unwrap_or_else(|_elapsed| {
            let reason = "no connection before the deadline".to_owned();
            Err(CallError::Unreachable { node: self.to, reason })
        })
    }
}

/// How one attempt failed.
pub(crate) enum Fault {
    /// The connection was lost before the request was sent.
    NotSent,
    /// The call failed after the request was sent.
    Call(CallError),
}

impl From<CallError> for Fault {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}

fn was_reset(connection: &Connection) -> bool {
    matches!(connection.close_reason(), Some(ConnectionError::Reset))
}

/// Sends one request on its own stream and reads the response.
pub(crate) async fn attempt(
    connection: &Connection,
    method: Method,
    body: Bytes,
    deadline: Instant,
) -> Result<(Bytes, (FrameWriter, FrameReader)), Fault> {
    let (to, from) = connection.open_bi().await.map_err(|_lost| Fault::NotSent)?;
    let (mut writer, mut reader) = (FrameWriter::new(to), FrameReader::new(from));
    let head = RequestHead {
        method: method.number(),
        deadline: deadline.saturating_duration_since(Instant::now()),
        length: body.len(),
    };
    writer.request(head, body).await?;
    let unary = method.rule().kind == Kind::Unary;
    if unary {
        writer.finish();
    }
    let (status, answer) = reader.answer().await?;
    match status {
        Status::Refused => {
            let refusal: Refusal = frame::decode(&answer).map_err(CallError::Protocol)?;
            Err(CallError::Refused(refusal).into())
        }
        Status::Done => {
            if unary {
                reader.end().await?;
            }
            Ok((answer, (writer, reader)))
        }
    }
}
