//! Carries the chunks of a session over a WebSocket: each binary message has a chunk's kind and body.

use std::io;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use futures::FutureExt as _;
use swarm_runtime::chunk::{Chunk, ChunkReader, ChunkWriter, DATA_MAX};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::websocket::{BINARY, CLOSE, Decoder, Event, PONG, frame};

/// The interval of keep-alives. They also detect a lost client while the program reads no input.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// Time for the closing handshake.
const LINGER: Duration = Duration::from_millis(500);
const NORMAL_CLOSURE: u16 = 1000;
const INPUT: u8 = 0;
/// The length of the longest message other than input.
const CONTROL_MAX: usize = 5;

/// Translates between `client`, of which `read` was already read, and the chunks on `session`, until one ends.
pub(crate) async fn carry(client: UnixStream, read: &[u8], session: UnixStream) {
    let ((from_client, to_client), (from_session, to_session)) =
        (client.into_split(), session.into_split());
    let (ping, pings) = mpsc::channel(1);
    // The end of the input closes `to_session`, which ends the session and its output.
    let input = input(from_client, read.into(), ChunkWriter::new(to_session), ping);
    let output = output(ChunkReader::new(from_session, &[]), to_client, pings);
    tokio::select! {
        () = input.then(|_ended| sleep(LINGER)) => {}
        () = output.then(|_ended| sleep(LINGER)) => {}
    }
}

async fn input(
    mut from: OwnedReadHalf,
    mut buffer: BytesMut,
    mut to: ChunkWriter<OwnedWriteHalf>,
    ping: mpsc::Sender<Bytes>,
) -> Option<()> {
    let (mut decoder, mut head) = (Decoder::default(), Vec::new());
    loop {
        match decoder.take(&mut buffer).ok()? {
            Some(Event::Data { mut bytes, is_first }) => {
                if is_first {
                    head = vec![bytes.get_u8()];
                }
                let chunk = if head == [INPUT] {
                    (!bytes.is_empty()).then_some(Chunk::Input(bytes))
                } else if head.len() + bytes.len() <= CONTROL_MAX {
                    head.extend(bytes);
                    Chunk::of_message(head.clone().into()).ok()
                } else {
                    return None;
                };
                if let Some(chunk @ (Chunk::Input(_) | Chunk::InputEnd | Chunk::Resize(_))) = chunk
                {
                    // The program may have ended while its output is still on the way.
                    to.send(&chunk).await.ok();
                }
            }
            Some(Event::Ping(payload)) => ping.send(payload).await.ok()?,
            Some(Event::Close) => return None,
            None => {
                buffer.reserve(DATA_MAX);
                from.read_buf(&mut buffer).await.ok().filter(|count| *count > 0)?;
            }
        }
    }
}

async fn output(
    mut from: ChunkReader<OwnedReadHalf>,
    mut to: OwnedWriteHalf,
    mut pings: mpsc::Receiver<Bytes>,
) -> io::Result<()> {
    loop {
        let next = tokio::select! {
            chunk = from.next() => match chunk {
                Ok(Some(chunk)) => frame(BINARY, &[&chunk.to_message()]),
                Ok(None) | Err(_) => break,
            },
            Some(payload) = pings.recv() => frame(PONG, &[&payload]),
            () = sleep(KEEP_ALIVE) => frame(PONG, &[]),
        };
        to.write_all(&next).await?;
    }
    to.write_all(&frame(CLOSE, &[&NORMAL_CLOSURE.to_be_bytes()])).await
}
