//! Relays sessions to clients of Docker's API. A session carries the input and output of `exec`, `attach` or `cp`
//! as chunks.

use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _};
use http::{HeaderValue, StatusCode, header};
use swarm_native::{SessionInput, SessionOutput};
use swarm_runtime::chunk::{Chunk, DATA_MAX, Ended, Size};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::watch;

use super::call::Call;
use super::detach::DetachKeys;
use super::logs::{STDERR, STDOUT, content_type, frame};
use super::reply::{self, Reply};
use super::upgraded;

/// The next chunk. If the session breaks, returns a final chunk with exit code 1.
pub(crate) async fn next(from: &mut SessionOutput) -> Chunk {
    let lost = || Ended { code: 1, message: "the session with the container was lost".to_owned() };
    from.next().await.ok().flatten().unwrap_or_else(|| Chunk::Ended(lost()))
}

/// The streams that a client wants.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Streams {
    pub(crate) stdin: bool,
    pub(crate) stdout: bool,
    pub(crate) stderr: bool,
    pub(crate) has_terminal: bool,
    pub(crate) has_frames: bool,
}

impl Streams {
    /// The output of a session in Docker's form. The callback `ended` is called with the exit code before the
    /// stream ends.
    pub(crate) fn output(
        self,
        from: SessionOutput,
        ended: Box<dyn FnOnce(u8) + Send>,
    ) -> BoxStream<'static, Bytes> {
        let pieces = stream::unfold(Some((from, ended)), move |state| async move {
            let (mut from, ended) = state?;
            let piece = match next(&mut from).await {
                Chunk::Output(data) if self.stdout => self.framed(STDOUT, &data),
                Chunk::Errors(data) if self.stderr => self.framed(STDERR, &data),
                Chunk::Ended(Ended { code, message }) => {
                    ended(code);
                    let last = (!message.is_empty()).then(|| format!("{message}\r\n"));
                    return last.map(|line| (self.framed(STDERR, line.as_bytes()), None));
                }
                _ => Bytes::new(),
            };
            Some((piece, Some((from, ended))))
        });
        pieces.boxed()
    }

    fn framed(self, stream: u8, data: &[u8]) -> Bytes {
        let mut out = BytesMut::new();
        match self.has_frames {
            true => frame(stream, data, &mut out),
            false => out.extend_from_slice(data),
        }
        out.freeze()
    }

    /// Responds with `output`. If the client upgrades its connection, the client's input is forwarded to `input`.
    pub(crate) fn connect(
        self,
        call: &mut Call,
        input: Option<InputRelay>,
        mut output: BoxStream<'static, Bytes>,
    ) -> Reply {
        let kind = content_type(call.version, !self.has_frames);
        let Some(upgrade) = call.upgrade.take() else {
            return reply::stream(kind, output.map(Ok));
        };
        let relay = async move {
            let Some((from, mut to)) = upgrade.await.ok().and_then(upgraded::split) else { return };
            let show = async {
                while let Some(piece) = output.next().await {
                    if to.write(&piece).await.is_err() {
                        break;
                    }
                }
            };
            let outlasts = input.as_ref().is_some_and(|input| input.outlasts_client);
            let detached = async {
                let has_left = match input {
                    Some(input) => input.forward(from, self).await,
                    None => false,
                };
                if !has_left {
                    std::future::pending::<()>().await;
                }
            };
            let is_detached = tokio::select! {
                () = show => false,
                () = detached => true,
            };
            if is_detached && outlasts {
                drop(to);
                output.count().await;
            }
        };
        call.node.0.spawn_session("docker session", relay.boxed());
        let mut reply = reply::empty(StatusCode::SWITCHING_PROTOCOLS);
        for (name, value) in [
            (header::CONNECTION, "Upgrade"),
            (header::UPGRADE, "tcp"),
            (header::CONTENT_TYPE, kind),
        ] {
            reply.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        reply
    }
}

/// Forwards a client's input and terminal size to a program.
#[derive(Debug)]
pub(crate) struct InputRelay {
    pub(crate) to: SessionInput,
    /// The sizes of the client's terminal.
    pub(crate) sizes: watch::Receiver<Size>,
    pub(crate) keys: DetachKeys,
    /// Whether the session stays open after the client detaches. Closing an exec session would end its program.
    pub(crate) outlasts_client: bool,
}

impl InputRelay {
    /// Forwards input and terminal sizes until the client detaches, the session fails, or both sources have ended.
    /// Returns whether the client has detached.
    async fn forward(mut self, mut from: impl AsyncRead + Unpin, streams: Streams) -> bool {
        let (mut buffer, mut is_open, mut has_left) = (vec![0; DATA_MAX], streams.stdin, false);
        let mut keys = if streams.has_terminal { self.keys } else { DetachKeys::default() };
        while !has_left {
            let chunk = tokio::select! {
                read = from.read(&mut buffer), if is_open => match read {
                    Ok(count @ 1..) => {
                        let passed;
                        (passed, has_left) = keys.pass(&buffer[..count]);
                        Chunk::Input(passed.into())
                    }
                    Ok(0) | Err(_) => {
                        is_open = false;
                        Chunk::InputEnd
                    }
                },
                Ok(()) = self.sizes.changed() => Chunk::Resize(*self.sizes.borrow_and_update()),
                else => break,
            };
            if self.to.send(&chunk).await.is_err() {
                break;
            }
        }
        has_left
    }
}
