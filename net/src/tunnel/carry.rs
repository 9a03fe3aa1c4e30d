//! What both ends of a tunnel do: read an HTTP head, then move packets between a pipe and the WebSocket.
//!
//! The messages form a stream of bytes, in which each packet follows its length (u16, big-endian).

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quinn::Side;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::switch::{PACKET_MAX, Pipe};
use crate::port::Duplex;
use crate::websocket::{self, BINARY, Decoder, Event, PONG};

/// The header by which a client gets its virtual address back when it connects again.
pub(super) const ID_HEADER: &str = "Swarm-Tunnel";
const HEAD_MAX: usize = 8 << 10;
/// A message of this size takes no further packet, so that it fits one TLS record.
const BATCH: usize = 14 << 10;
/// Longer than the idle timeout of any QUIC connection.
const IDLE: Duration = Duration::from_secs(100);
/// A tunnel is broken if it takes no bytes or gives no answer for this long. Behind a proxy, TCP cannot tell.
const STALL: Duration = Duration::from_secs(10);
/// Fewer messages may be acknowledgements, which get no answer.
const UNANSWERED: u32 = 6;
const WAITING_PINGS: usize = 1;

/// Reads the head of an HTTP message, and nothing after it.
pub(super) async fn read_head(stream: &mut Box<dyn Duplex>) -> io::Result<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() == HEAD_MAX {
            return Err(io::Error::other("the HTTP head is too long"));
        }
        head.push(stream.read_u8().await?);
    }
    Ok(String::from_utf8_lossy(&head).into_owned())
}

pub(super) fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    headers.find(|it| it.0.eq_ignore_ascii_case(name)).map(|it| it.1.trim())
}

/// An estimate of what `bytes` cost with the headers of TLS, TCP and IP, and with TCP's acknowledgements.
fn on_wire(bytes: usize) -> u64 {
    (bytes + bytes / 16 + 100) as u64
}

/// Carries packets until the connection breaks, or the pipe is idle or has ended. Returns whether any were sent.
pub(super) async fn carry(stream: Box<dyn Duplex>, pipe: &Pipe, side: Side) -> bool {
    let (reader, writer) = tokio::io::split(stream);
    let (pinged, pings) = mpsc::channel(WAITING_PINGS);
    let ends = Ends { pipe, side, has_heard: AtomicBool::new(true), has_sent: false.into() };
    let ended = tokio::select! {
        () = pipe.outlet.ended.cancelled() => return false,
        ended = ends.read(reader, pinged) => ended,
        ended = ends.write(writer, pings) => ended,
    };
    tracing::debug!(?ended, "tunnel closed");
    ends.has_sent.into_inner()
}

struct Ends<'a> {
    pipe: &'a Pipe,
    side: Side,
    has_heard: AtomicBool,
    has_sent: AtomicBool,
}

impl Ends<'_> {
    async fn read(
        &self,
        mut reader: ReadHalf<Box<dyn Duplex>>,
        pinged: mpsc::Sender<Bytes>,
    ) -> io::Result<()> {
        let mut decoder =
            if self.side.is_client() { Decoder::for_client() } else { Decoder::default() };
        let (mut frames, mut packets) = (BytesMut::new(), BytesMut::new());
        loop {
            frames.reserve(4 << 10);
            let count = reader.read_buf(&mut frames).await?;
            if count == 0 {
                return Ok(());
            }
            self.pipe.switch.traffic.0.fetch_add(on_wire(count), Relaxed);
            while let Some(event) = decoder.take(&mut frames).map_err(io::Error::other)? {
                match event {
                    Event::Data { bytes, .. } => packets.extend_from_slice(&bytes),
                    Event::Ping(payload) => drop(pinged.try_send(payload)),
                    Event::Close => return Ok(()),
                }
            }
            while let Some(length) = packets.first_chunk().map(|it| u16::from_be_bytes(*it)) {
                let length = usize::from(length);
                if length > PACKET_MAX {
                    return Err(io::Error::other("a packet is too long"));
                }
                let Some(packet) = packets.get(2..2 + length) else { break };
                self.pipe.deliver(Bytes::copy_from_slice(packet));
                self.has_heard.store(true, Relaxed);
                packets.advance(2 + length);
                tokio::task::coop::consume_budget().await;
            }
        }
    }

    async fn write(
        &self,
        mut writer: WriteHalf<Box<dyn Duplex>>,
        mut pings: mpsc::Receiver<Bytes>,
    ) -> io::Result<()> {
        let (mut since, mut unanswered) = (Instant::now(), 0);
        loop {
            let (kind, payload) = tokio::select! {
                Some(payload) = pings.recv() => (PONG, payload),
                first = timeout(IDLE, self.pipe.outlet.queue.pop()) => (BINARY, self.batch(first?)),
            };
            unanswered = if self.has_heard.swap(false, Relaxed) { 0 } else { unanswered + 1 };
            if unanswered <= UNANSWERED {
                since = Instant::now();
            } else if since.elapsed() > STALL {
                return Err(io::ErrorKind::TimedOut.into());
            }
            let frame = match self.side {
                Side::Client => websocket::masked_frame(kind, &payload),
                Side::Server => websocket::frame(kind, &[&payload]),
            };
            self.pipe.switch.traffic.1.fetch_add(on_wire(frame.len()), Relaxed);
            let writing = async {
                writer.write_all(&frame).await?;
                writer.flush().await
            };
            timeout(STALL, writing).await??;
        }
    }

    fn batch(&self, first: Bytes) -> Bytes {
        self.has_sent.store(true, Relaxed);
        let rest = std::iter::from_fn(|| Some(self.pipe.outlet.queue.try_pop()?.1));
        let mut batch = BytesMut::new();
        for packet in std::iter::once(first).chain(rest) {
            batch.put_uint(packet.len() as u64, 2);
            batch.put_slice(&packet);
            if batch.len() >= BATCH {
                break;
            }
        }
        batch.freeze()
    }
}
