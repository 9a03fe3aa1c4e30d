//! A connection that was upgraded to WebSocket or SPDY: reads the client's messages, and writes the messages of
//! many senders in turn.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use futures::future::BoxFuture;
use swarm_native::websocket::{self, Event};
use swarm_runtime::chunk::DATA_MAX;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::spdy;

/// Maximum number of frames that are queued for the client.
const FRAMES_MAX: usize = 8;
/// The interval between keep-alives while the program in the container does not read its input. During that time,
/// the server does not read the client's pings either. The keep-alives stand in for the missing pongs, because
/// kubectl gives up after a minute without a pong.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// When no input is pending, a keep-alive is sent only once in this many `KEEP_ALIVE` intervals. This rate is
/// enough to notice a lost client. More frequent keep-alives would prevent kubectl from timing out when kubectl
/// can no longer write.
const SPARSE: u32 = 18;
/// How long to wait for a silent client to close the connection after its session has ended.
const LINGER: Duration = Duration::from_secs(30);
/// The status code of a WebSocket that is closed normally.
const NORMAL_CLOSURE: u16 = 1000;

/// The protocol that a connection was upgraded to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    WebSocket,
    Spdy,
}

/// The reading side of a connection.
pub(super) struct Reader {
    io: Box<dyn AsyncRead + Send + Unpin>,
    buffer: BytesMut,
    decoder: websocket::Decoder,
    /// The channel of the current message.
    channel: u8,
    /// Whether the server has read everything that the client has sent.
    is_idle: Arc<AtomicBool>,
    pub(super) writer: Writer,
}

/// The writing side of a connection. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Writer {
    frames: mpsc::Sender<Bytes>,
    transport: Transport,
}

/// One of the byte streams from the server to the client.
#[derive(Debug, Clone)]
pub(super) enum Outlet {
    /// A WebSocket channel: the messages that begin with this byte.
    Channel(Writer, u8),
    /// The SPDY stream with this id.
    Stream(Writer, u32),
}

/// Runs `protocol` on a connection, and then closes the connection. Ends early if writing fails.
pub(super) async fn serve(
    io: impl AsyncRead + AsyncWrite + Send + 'static,
    transport: Transport,
    protocol: impl FnOnce(&mut Reader) -> BoxFuture<'_, ()>,
) {
    let ((from, to), (frames, queue)) = (split(io), mpsc::channel(FRAMES_MAX));
    let (buffer, decoder) = Default::default();
    let writer = Writer { frames, transport };
    let is_idle = Arc::<AtomicBool>::default();
    let write = write(Box::new(to), transport, queue, is_idle.clone());
    let mut reader = Reader { io: Box::new(from), buffer, decoder, channel: 0, is_idle, writer };
    let read = async move {
        protocol(&mut reader).await;
        let Reader { mut io, writer, .. } = reader;
        drop(writer);
        // Closing a socket with unread data resets the connection, and the client could then lose the last output.
        let mut ignored = vec![0; DATA_MAX];
        while let Ok(Ok(1..)) = timeout(LINGER, io.read(&mut ignored)).await {}
        Ok(())
    };
    if let Err(error) = tokio::try_join!(read, write) {
        tracing::debug!(%error, "a stream to a kubectl client broke");
    }
}

/// Writes frames until all writers are dropped.
async fn write(
    mut io: Box<dyn AsyncWrite + Send + Unpin>,
    transport: Transport,
    mut queue: mpsc::Receiver<Bytes>,
    is_idle: Arc<AtomicBool>,
) -> io::Result<()> {
    let keep_alive = match transport {
        Transport::WebSocket => websocket::frame(websocket::PONG, &[]),
        // Pings from a server have even ids.
        Transport::Spdy => spdy::control(spdy::PING, 2, &[]).into(),
    };
    let mut ticks = interval(KEEP_ALIVE);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks.reset();
    let mut skipped = 0;
    loop {
        let frame = tokio::select! {
            frame = queue.recv() => frame,
            _tick = ticks.tick() => {
                skipped = if is_idle.load(Relaxed) { (skipped + 1) % SPARSE } else { 0 };
                if skipped > 0 {
                    continue;
                }
                Some(keep_alive.clone())
            }
        };
        let Some(frame) = frame else { break };
        io.write_all(&frame).await?;
        if queue.is_empty() {
            io.flush().await?;
        }
    }
    if transport == Transport::WebSocket {
        io.write_all(&websocket::frame(websocket::CLOSE, &[&NORMAL_CLOSURE.to_be_bytes()])).await?;
    }
    io.shutdown().await
}

/// Takes the event out of a decoder's result. A protocol violation is logged and gives `None`, which ends the
/// session.
pub(super) fn decoded<T>(result: Result<T, &'static str>) -> Option<T> {
    result.inspect_err(|error| tracing::debug!(error, "a kubectl client sent invalid data")).ok()
}

impl Reader {
    /// The next bytes, and whether they begin a WebSocket message; `None` at the end.
    pub(super) async fn next(&mut self) -> Option<(Bytes, bool)> {
        loop {
            if self.writer.transport == Transport::Spdy && !self.buffer.is_empty() {
                return Some((self.buffer.split().freeze(), false));
            }
            match decoded(self.decoder.take(&mut self.buffer))? {
                Some(Event::Data { bytes, is_first }) => return Some((bytes, is_first)),
                Some(Event::Ping(payload)) => {
                    let pong = websocket::frame(websocket::PONG, &[&payload]);
                    self.writer.frames.send(pong).await.ok()?;
                }
                Some(Event::Close) => return None,
                None => {
                    self.buffer.reserve(DATA_MAX);
                    self.is_idle.store(true, Relaxed);
                    self.io.read_buf(&mut self.buffer).await.ok().filter(|count| *count > 0)?;
                    self.is_idle.store(false, Relaxed);
                }
            }
        }
    }

    /// The next bytes with their channel, which is the first byte of each WebSocket message; `None` at the end.
    pub(super) async fn next_on_channel(&mut self) -> Option<(u8, Bytes)> {
        loop {
            let (mut bytes, is_first) = self.next().await?;
            if is_first {
                self.channel = bytes.get_u8();
            }
            if !bytes.is_empty() {
                return Some((self.channel, bytes));
            }
        }
    }
}

impl Writer {
    /// Sends `parts` as one message. Waits if the client is not reading and the queue is full.
    pub(super) async fn send(&self, parts: &[&[u8]]) {
        let frame = match self.transport {
            Transport::WebSocket => websocket::frame(websocket::BINARY, parts),
            Transport::Spdy => parts.concat().into(),
        };
        // If the connection is broken, `serve` ends the session.
        self.frames.send(frame).await.ok();
    }
}

impl Outlet {
    /// Sends bytes. Waits if the client is not reading and the queue is full.
    pub(super) async fn write(&self, bytes: &[u8]) {
        for part in bytes.chunks(DATA_MAX) {
            match self {
                Self::Channel(to, channel) => to.send(&[&[*channel], part]).await,
                Self::Stream(to, id) => {
                    to.send(&[&spdy::data_head(*id, 0, part.len()), part]).await
                }
            }
        }
    }

    /// Tells the client that no more data follows. A WebSocket channel cannot be closed on its own, and ends only
    /// with the connection.
    pub(super) async fn close(self) {
        if let Self::Stream(to, id) = self {
            to.send(&[&spdy::data_head(id, spdy::FIN, 0)]).await;
        }
    }
}
